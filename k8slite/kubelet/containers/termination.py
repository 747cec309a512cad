"""Stops containers gracefully (`preStop`, stop signal, grace period, kill; sidecars last), and
removes what remains of a pod.
"""

from __future__ import annotations

import contextlib
import logging
import os
import re
from collections.abc import Sequence
from functools import partial

import trio

from k8slite.api.meta import Obj, deleting, key, namespace
from k8slite.kubelet.containers.hooks import run_hook
from k8slite.kubelet.containers.server_watch import EXIT_SECONDS, ServerWatch, watch_server
from k8slite.kubelet.containers.signal_tracing import is_trace_requested
from k8slite.kubelet.context import Context
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.pods import find_container, init_containers, is_sidecar
from k8slite.kubelet.runtime.interface import ContainerState, ContainerStatus, RuntimeFailure
from k8slite.kubelet.volumes.volume_files import remove_pod_directory
from raftkv.base.linux.deleting import delete_tree
from raftkv.base.reports import LISTENERS, report

log = logging.getLogger(__name__)

AFTER_HOOK_SECONDS = 2.0  # the minimum grace period after the hook
ONLY_SLEEPS = re.compile(r"([\w/]*sh -c )?[\w/]*sleep [\d.]+s?")


async def stop_containers(
    context: Context,
    pod: Obj,
    running: Sequence[ContainerStatus],
    grace: float,
    *,
    tell: bool = False,
) -> None:
    """Stop a pod's containers on a best-effort basis, with sidecars last and in reverse order.

    If `tell` is true, records an event for each container.
    """
    ends_at = trio.current_time() + grace
    order = [c["name"] for c in init_containers(pod) if is_sidecar(c)]
    sidecars = sorted(
        (s for s in running if s.name in order), key=lambda s: order.index(s.name), reverse=True
    )
    async with trio.open_nursery() as nursery:
        for status in running:
            if status.name not in order:
                nursery.start_soon(_stop, context, pod, status, ends_at, grace, tell)
    for status in sidecars:
        await _stop(context, pod, status, ends_at, grace, tell)


async def _stop(
    context: Context, pod: Obj, status: ContainerStatus, ends_at: float, grace: float, tell: bool
) -> None:
    if tell:
        context.event(pod, "Normal", "Killing", f"Stopping container {status.name}", status.name)
    if not deleting(pod):  # its Event may be dropped, and its status shows nothing until it exits
        report("containerKilled", pod=key(pod), container=status.name)
    container = find_container(pod, status.name) or {}
    watch = await _watch_server(context, pod, container, status) if grace > 0 else None
    has_stopped = False
    try:
        has_stopped = await _hook_and_signal(context, pod, container, status, ends_at, grace)
    finally:
        if watch is not None:
            with trio.CancelScope(shield=True):
                seconds = EXIT_SECONDS if has_stopped else 0.0
                fields = await trio.to_thread.run_sync(watch.result, seconds)
            if has_stopped:
                report("serverStopped", pod=key(pod), container=status.name, **fields)


async def _hook_and_signal(
    context: Context,
    pod: Obj,
    container: Obj,
    status: ContainerStatus,
    ends_at: float,
    grace: float,
) -> bool:
    """Run the preStop hook, and then stop the container. Returns whether it has stopped."""
    hook = (container.get("lifecycle") or {}).get("preStop")
    if hook and grace > 0:
        await _pre_stop(context, pod, container, status, hook, ends_at)
    left = max(0.0, ends_at - trio.current_time())
    if hook and grace > 0:
        left = max(left, AFTER_HOOK_SECONDS)
    _report(pod, status, "signal", grace=left)
    try:
        with context.metrics.operation("stop_container"):
            await context.runtime.stop_container(status.id, left)
    except RuntimeFailure as failure:  # the worker will find the container running and retry
        log.warning("stop failed container=%s pod=%s: %s", status.name, status.pod_uid, failure)
        text = f"error killing container: {failure}"
        context.event(pod, "Warning", "FailedKillPod", text, status.name)
        return False
    with contextlib.suppress(RuntimeFailure):
        ended = await context.runtime.container_status(status.id)
        _report(pod, status, "exit", code=ended.exit_code)
    return True


async def _watch_server(
    context: Context, pod: Obj, container: Obj, status: ContainerStatus
) -> ServerWatch | None:
    if not (status.pid and LISTENERS and deleting(pod)):
        return None
    # A sidecar may have exited while it waited for its turn, and its PID may be in use again.
    with contextlib.suppress(RuntimeFailure):
        status = await context.runtime.container_status(status.id)
        if status.state is ContainerState.RUNNING:
            ports = {port["containerPort"] for port in container.get("ports") or ()}
            watch = partial(
                watch_server,
                has_hook=_may_signal((container.get("lifecycle") or {}).get("preStop")),
                traces=is_trace_requested(context.paths, namespace(pod), status.name),
            )
            return await trio.to_thread.run_sync(watch, status.pid, ports, status.stop_signal)
    return None


def _may_signal(hook: Obj | None) -> bool:
    """Whether a preStop hook does more than sleep."""
    if not hook or "sleep" in hook:
        return False
    return not ONLY_SLEEPS.fullmatch(" ".join((hook.get("exec") or {}).get("command") or ()))


def _report(pod: Obj, status: ContainerStatus, stage: str, **fields: object) -> None:
    """Tell experiments the exact order of events, which the pod's status does not show."""
    if deleting(pod):
        report("containerStopping", pod=key(pod), container=status.name, stage=stage, **fields)


async def _pre_stop(
    context: Context,
    pod: Obj,
    container: Obj,
    status: ContainerStatus,
    hook: Obj,
    ends_at: float,
) -> None:
    sandboxes = await context.runtime.list_pod_sandbox(status.pod_uid)
    ip = (sandboxes[0].ip if sandboxes else "") or context.config.node_ip
    problem = "it took longer than the grace period"
    code = 0
    _report(pod, status, "sleep" if "sleep" in hook else "hook")
    with trio.move_on_at(ends_at) as limit:
        problem, code = await run_hook(
            context.host, context.runtime, container, status.id, hook, ip
        )
    if problem:
        stage = "hookTimedOut" if limit.cancelled_caught else "hookFailed"
        _report(pod, status, stage, text=problem[:300], code=code)
        context.event(pod, "Warning", "FailedPreStopHook", "PreStopHook failed", status.name)


async def give_back(context: Context, pod_uid: str) -> None:
    """Release a stopped pod's ResourceClaims and volumes. Raises ConfigFailure or OSError."""
    await context.claims.unprepare(pod_uid)
    await context.storage.unmount(pod_uid)
    await context.attached.release(pod_uid)


async def remove_pod(context: Context, pod: Obj) -> None:
    """Remove everything that remains of a stopped pod that is no longer in the API."""
    meta = pod["metadata"]
    uid = meta["uid"]
    for sandbox in await context.runtime.list_pod_sandbox(uid):
        await context.runtime.remove_pod_sandbox(sandbox.id)
    await context.network.detach(uid, None)
    if context.on_disk:
        logs = context.paths.pod_logs(meta["namespace"], meta["name"], uid)
        await trio.to_thread.run_sync(remove_pod_directory, context.paths.pod(uid))
        await trio.to_thread.run_sync(lambda: delete_tree(logs, ignore_errors=True))
        await trio.to_thread.run_sync(_remove_links, context.paths, pod)


def _remove_links(paths: Paths, pod: Obj) -> None:
    """Remove the links to this pod's logs, but not to those of a new pod with the same name."""
    for link in paths.log_links.glob(paths.log_link(pod, "*", "*").name):
        if f"_{pod['metadata']['uid']}/" in os.readlink(link):
            link.unlink(missing_ok=True)
