"""Tells the user which kernel settings pods have written, as those do not reach the machine."""

from __future__ import annotations

import itertools
import logging
from collections.abc import Sequence
from typing import Final, NoReturn

import trio

from k8slite.api.meta import Obj
from k8slite.kubelet.context import Context
from k8slite.kubelet.host.kernel_settings import Change
from k8slite.kubelet.pods import all_containers, find_container
from k8slite.kubelet.runtime.interface import ContainerStatus

log = logging.getLogger(__name__)

REASON: Final = "KernelSettingNotApplied"
SYNC_SECONDS: Final = 5.0
QUIET_TURNS: Final = 6
"""A node without privileged pods syncs only once in so many turns: a sync reads many files."""
SLACK_SECONDS: Final = 0.1
"""The times of files lag behind the clock by some milliseconds."""


async def keep_settings_in_sync(context: Context) -> NoReturn:
    turns = itertools.count(1)
    while True:
        await trio.sleep(SYNC_SECONDS)
        containers = (each for pod in context.pods() for each in all_containers(pod))
        if next(turns) % QUIET_TURNS == 0 or any(map(_is_privileged, containers)):
            await sync_settings(context)


def _is_privileged(container: Obj) -> bool:
    return bool((container.get("securityContext") or {}).get("privileged"))


async def sync_settings(context: Context) -> None:
    """Record an event for each written setting: on the node, and on the pod that wrote it."""
    try:
        changes = context.config.host.sync_with_machine()
    except OSError as error:
        log.warning("cannot compare the node's kernel settings with the machine's: %s", error)
        return
    name = context.config.node_name
    node = {"apiVersion": "v1", "kind": "Node", "name": name, "uid": name}
    statuses = await context.runtime.list_containers() if changes else []
    for change in changes:
        message = message_for(change, name)
        context.recorder.event_for(node, "Warning", REASON, message)
        if pod := likely_writer(change, context.pods(), statuses):
            context.event(pod, "Warning", REASON, message)


def message_for(change: Change, node: str) -> str:
    kept = f"keeps {change.on_machine}" if change.on_machine else "is unchanged"
    return (
        f"{change.name} was set to {change.value} on {node}. Its pods read that value, but the "
        f"machine's kernel {kept}. If they need it, run on the machine: {change.command}"
    )


def likely_writer(
    change: Change, pods: Sequence[Obj], statuses: Sequence[ContainerStatus]
) -> Obj | None:
    """Return the pod of the newest privileged container that ran during the change. Pure."""
    by_uid = {pod["metadata"]["uid"]: pod for pod in pods}
    for status in sorted(statuses, key=lambda each: each.created_at, reverse=True):
        pod = by_uid.get(status.pod_uid)
        container = (find_container(pod, status.name) if pod else None) or {}
        ended = status.finished_at or change.written_at
        ran = status.created_at - SLACK_SECONDS <= change.written_at <= ended + SLACK_SECONDS
        if ran and _is_privileged(container):
            return pod
    return None
