"""The kubelet: runs the pods of its node and reports their status.

Owns the node's registration and heartbeats, one worker per pod, the periodic relist of the runtime,
and the server. Pods come from an informer. Containers of pods that are not in the API are stopped.
When the kubelet exits, containers keep running, and the next kubelet adopts them.
"""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import AsyncGenerator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Protocol

import attrs
import trio

from k8slite.api.kinds import PODS, SERVICES
from k8slite.api.meta import Obj
from k8slite.client.api import Api
from k8slite.client.client import Client, open_client
from k8slite.client.events import EventRecorder, open_event_recorder
from k8slite.client.informer import Handler, Informer, open_informer
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.containers.kernel_settings import keep_settings_in_sync
from k8slite.kubelet.containers.termination import stop_containers
from k8slite.kubelet.context import Context
from k8slite.kubelet.eviction.manager import EvictionManager
from k8slite.kubelet.image_garbage import collect_images
from k8slite.kubelet.metrics import KubeletMetrics
from k8slite.kubelet.node.admission import Rejection, admit, depends_on_node
from k8slite.kubelet.node.agents import Agents
from k8slite.kubelet.node.apparmor import is_enabled
from k8slite.kubelet.node.heartbeat import Heartbeat
from k8slite.kubelet.node.node import allocatable, read_machine
from k8slite.kubelet.node.static_pods import StaticPods
from k8slite.kubelet.node_plugins import NodePlugins, open_node_plugins
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.plan import backoff_key
from k8slite.kubelet.pods import TERMINAL, Observed, all_containers, grace_seconds, is_mirror, phase
from k8slite.kubelet.problem import describe
from k8slite.kubelet.runtime.interface import (
    ConfigFailure,
    ContainerStatus,
    PodNetwork,
    Runtime,
    SandboxStatus,
)
from k8slite.kubelet.serving.authorization import Gate
from k8slite.kubelet.serving.http_server import serve
from k8slite.kubelet.serving.server import Server
from k8slite.kubelet.serving.stats import Stats
from k8slite.kubelet.stats.machine import Measure, read_machine_state
from k8slite.kubelet.stats.sampler import Sampler
from k8slite.kubelet.status_manager import StatusManager
from k8slite.kubelet.volumes.volume_files import remove_pod_directory, share
from k8slite.kubelet.worker import PodWorker
from k8slite.kubelet.workers import PodWorkers
from raftkv.base.backoff import Backoff
from raftkv.base.host import Address, Host, Listener
from raftkv.base.nursery import open_background

log = logging.getLogger(__name__)

STARTING = "Starting kubelet."


class PodSource(Protocol):
    """The part of an informer that the kubelet uses."""

    async def wait_synced(self) -> None: ...
    def add_handler(self, handler: Handler) -> None: ...


@attrs.frozen
class Shared:
    """Components that several kubelets of a process can share. Their creator runs them."""

    pods: PodSource
    """The pods of this kubelet's node."""
    recorder: EventRecorder
    statuses: StatusManager
    metrics: KubeletMetrics = attrs.field(factory=KubeletMetrics)


class Kubelet:
    """A running kubelet, created by `open_kubelet`."""

    def __init__(
        self,
        context: Context,
        nursery: trio.Nursery,
        workers: PodWorkers,
        heartbeat: Heartbeat,
        address: Address,
    ) -> None:
        self._context = context
        self._nursery = nursery
        self._workers = workers.by_uid
        self.pods, self.evict = workers.pods, workers.evict
        self.address = address
        self.conditions = heartbeat.pressures
        """The node's current pressure conditions."""
        self.node, self.refresh_node = heartbeat.node, heartbeat.refresh
        """Returns the Node as last read; `refresh_node` reads it again."""
        self._doubted: dict[str, Obj] = {}
        """Pods whose admission waits for `refresh_node`."""

    @property
    def node_name(self) -> str:
        return self._context.config.node_name

    def statistics(self) -> dict[str, int]:
        return {"workers": len(self._workers), "patches": self._context.statuses.patches}

    async def restart_pod(self, uid: str) -> list[ContainerStatus]:
        """Stop the running containers of a pod as for its deletion, and return their last statuses.

        They start again whatever their restart policy. Raises RuntimeFailure.
        """
        context = self._context
        worker = self._workers.get(uid)
        if worker is None:
            return []
        running = Observed((), tuple(await context.runtime.list_containers(uid))).running()
        ids = {each.id for each in running}
        worker.replace(ids)
        await stop_containers(context, worker.pod, running, grace_seconds(worker.pod), tell=True)
        return [each for each in await context.runtime.list_containers(uid) if each.id in ids]

    def forget_back_off(self, uid: str) -> None:
        """Reset the restart backoff of a pod's containers, so that they start immediately."""
        worker = self._workers.get(uid)
        if worker:
            for container in all_containers(worker.pod):
                self._context.backoff.forget(backoff_key(worker.pod, container))
            worker.wake()

    def on_pod(self, old: Obj | None, new: Obj | None) -> None:
        """Handle an informer event for one of the node's pods."""
        if old is not None and (new is None or new["metadata"]["uid"] != old["metadata"]["uid"]):
            worker = self._workers.get(old["metadata"]["uid"])
            if worker is not None:
                worker.removed()
            self._doubted.pop(old["metadata"]["uid"], None)
        if new is not None and not is_mirror(new):
            if phase(new) in TERMINAL:
                self._context.devices.release(new["metadata"]["uid"])
            worker = self._workers.get(new["metadata"]["uid"])
            if new["metadata"]["uid"] in self._doubted:
                self._doubted[new["metadata"]["uid"]] = new
            elif worker is None:
                self.admit(new)
            else:
                worker.update(new)

    def end(self, uid: str) -> None:
        """Terminate a static pod whose manifest was removed."""
        worker = self._workers.get(uid)
        if worker is not None:
            worker.removed()

    def admit(self, pod: Obj) -> None:
        """Start the pod's worker, after admission unless an earlier kubelet has started the pod."""
        refused = self._refusal(pod)
        if refused is not None and depends_on_node(refused):
            self._doubted[pod["metadata"]["uid"]] = pod
            self._nursery.start_soon(self._admit_later, pod["metadata"]["uid"])
        else:
            self._start(pod, refused)

    async def _admit_later(self, uid: str) -> None:
        """Check again with a current Node; the scheduler may have used a newer version."""
        await self.refresh_node()
        pod = self._doubted.pop(uid, None)
        if pod is not None:
            self._start(pod, self._refusal(pod))

    def _refusal(self, pod: Obj) -> Rejection | None:
        begun = (pod.get("status") or {}).get("startTime")
        if begun or pod["metadata"].get("deletionTimestamp"):
            return None
        try:
            return self._check(pod)
        except Exception as error:  # of any type, for the reasons given at `problem.step`
            return Rejection("UnexpectedAdmissionError", describe(error))

    def _check(self, pod: Obj) -> Rejection | None:
        return admit(
            pod,
            [allocation.held for allocation in self._context.allocations()],
            allocatable=self._allocatable(),
            conditions=self.conditions(),
            node=self.node() or None,
            # Runtimes without mounts report the missing feature to the container instead.
            apparmor=is_enabled() or not self._context.runtime.features.mounts,
        )

    def _allocatable(self) -> dict[str, str]:
        healthy = {name: str(n) for name, (_, n) in self._context.devices.counts().items()}
        return {**allocatable(self._context.config, self._context.machine), **healthy}

    def _start(self, pod: Obj, refused: Rejection | None = None) -> PodWorker:
        worker = PodWorker(self._context, pod, done=self._forget)
        if refused is not None:
            worker.reject(*refused)
        self._workers[worker.uid] = worker
        self._nursery.start_soon(worker.run, name=f"pod {pod['metadata']['name']}")
        return worker

    def devices_changed(self, more: Callable[[], None] = lambda: None) -> None:
        """Update the pods' statuses, which contain the devices' health."""
        more()
        for worker in self._workers.values():
            worker.wake()

    def _forget(self, uid: str) -> None:
        del self._workers[uid]

    async def watch_runtime(self) -> None:
        """Wake the workers of pods for which the runtime sends events."""
        period = self._context.config.timings.container_poll

        async def wake_at_next_poll(worker: PodWorker) -> None:
            await trio.sleep(-self._context.host.now() % period)
            worker.wake()

        async for uid in self._context.runtime.events:
            worker = self._workers.get(uid)
            if worker is not None and period:
                self._nursery.start_soon(wake_at_next_poll, worker)
            elif worker is not None:
                worker.wake()

    async def relist(self) -> None:
        """Find lost events and orphaned containers periodically. Runs until cancelled."""
        while True:
            began = trio.current_time()
            await self._end_orphans()
            self._context.metrics.relist_seconds.observe(trio.current_time() - began)
            self._context.devices.keep_only(self._workers)
            await self._context.claims.keep_only(self._workers)
            await trio.sleep(self._context.config.timings.relist)

    async def _end_orphans(self) -> None:
        runtime = self._context.runtime
        await runtime.list_containers()  # detects exits and sends events for them
        for sandbox in await runtime.list_pod_sandbox():
            if sandbox.pod_uid not in self._workers:
                log.info("orphan pod=%s/%s", sandbox.namespace, sandbox.name)
                self._start(_orphan(sandbox)).removed()
        if self._context.on_disk:
            for path in self._stray_directories():
                try:
                    await self._context.storage.unmount(path.name)
                    await self._context.attached.release(path.name)
                    await self._context.network.detach(path.name, None)
                    await trio.to_thread.run_sync(remove_pod_directory, path)
                except (ConfigFailure, OSError) as error:
                    log.warning("cannot clean up after deleted pod=%s: %s", path.name, error)

    def _stray_directories(self) -> list[Path]:
        try:
            entries = list(os.scandir(self._context.paths.pods))
        except FileNotFoundError:
            return []
        return [Path(entry.path) for entry in entries if entry.name not in self._workers]


def _orphan(sandbox: SandboxStatus) -> Obj:
    """Return a pod object for a sandbox whose pod is unknown."""
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": sandbox.name,
            "namespace": sandbox.namespace,
            "uid": sandbox.pod_uid,
        },
        "spec": {
            "containers": [],
            "terminationGracePeriodSeconds": sandbox.grace_seconds,
            "hostNetwork": sandbox.host_network,
        },
        "status": {},
    }


def _node_reference(name: str) -> Obj:
    """Return the involved object of node events. As in Kubernetes, its uid is the node's name."""
    return {"apiVersion": "v1", "kind": "Node", "name": name, "uid": name}


@asynccontextmanager
async def open_kubelet(
    config: KubeletConfig,
    host: Host,
    runtime: Runtime,
    network: PodNetwork,
    measure: Measure = read_machine_state,
) -> AsyncGenerator[Kubelet]:
    """Run a kubelet; on entry, its Node is registered and its pods are known.

    `measure` reads memory and disk usage.

    Waits for the API server without a timeout. Pods keep running on exit.
    """
    async with open_client(config.client, host) as api:
        async with open_kubelet_with(
            api, config, host, runtime, network, measure=measure
        ) as kubelet:
            yield kubelet


def _make_directories(paths: Paths, shared: bool) -> None:
    """Create the directories that pods may mount.

    If `shared` is true, the kubelet sees the mounts that drivers create there from their pods.
    """
    drivers = paths.pods, paths.plugins
    for path in (*drivers, paths.logs, paths.log_links, paths.node_logs / "pods"):
        path.mkdir(parents=True, exist_ok=True)
    if shared and os.geteuid() == 0:
        with contextlib.suppress(OSError):
            for path in drivers:
                share(path)


async def _open_own(stack: AsyncExitStack, api: Api, config: KubeletConfig, host: Host) -> Shared:
    node = config.node_name
    recorder = await stack.enter_async_context(open_event_recorder(api, host, "kubelet", node))
    pods = open_informer(api, PODS, host, fields=f"spec.nodeName={node}")
    statuses = StatusManager(api, retry_seconds=config.timings.retry)
    return Shared(await stack.enter_async_context(pods), recorder, statuses)


@asynccontextmanager
async def open_kubelet_with(
    api: Api,
    config: KubeletConfig,
    host: Host,
    runtime: Runtime,
    network: PodNetwork,
    *,
    shared: Shared | None = None,
    measure: Measure = read_machine_state,
) -> AsyncGenerator[Kubelet]:
    """Run a kubelet with an existing API client, for tests and `fleet`. See `open_kubelet`."""
    if runtime.features.real_processes:
        await trio.to_thread.run_sync(
            _make_directories, Paths(Path(config.root_dir)), runtime.features.mounts
        )
    async with AsyncExitStack() as stack:
        parts = shared or await _open_own(stack, api, config, host)
        if isinstance(api, Client):
            parts.metrics.registry.include(api.metrics)
        services: Informer | None = None
        if config.service_links:
            services = await stack.enter_async_context(open_informer(api, SERVICES, host))
        listener: Listener | None = None
        if config.serve:
            listener = await host.net.listen(config.listen)
            stack.push_async_callback(listener.aclose)
        nursery = await stack.enter_async_context(open_background())
        workers = PodWorkers()
        plugins = await open_node_plugins(
            stack, nursery, api, config, runtime.features, workers.pods
        )
        context = Context(
            config=config,
            host=host,
            api=api,
            runtime=runtime,
            network=network,
            recorder=parts.recorder,
            statuses=parts.statuses,
            services=services.list if services is not None else tuple,
            machine=read_machine(config, real=runtime.features.real_processes),
            paths=Paths(Path(config.root_dir)),
            backoff=Backoff(config.timings.backoff_initial, config.timings.backoff_max),
            devices=plugins.devices,
            claims=plugins.claims,
            storage=plugins.storage,
            pods=workers.pods,
            metrics=parts.metrics,
            allocations=workers.allocations,
        )
        node = _Assembly(context, nursery, workers, plugins, listener, measure)
        await node.register()
        if shared is None:
            nursery.start_soon(context.statuses.run)
        await parts.pods.wait_synced()
        if services is not None:
            await services.wait_synced()
        node.run_pods(parts.pods)
        yield node.kubelet


class _Assembly:
    """Connects the parts of a kubelet, each to those made before it, and starts their tasks."""

    def __init__(
        self,
        context: Context,
        nursery: trio.Nursery,
        workers: PodWorkers,
        plugins: NodePlugins,
        listener: Listener | None,
        measure: Measure,
    ) -> None:
        self._context = context
        self._nursery = nursery
        config, host, runtime = context.config, context.host, context.runtime
        self._event = partial(context.recorder.event_for, _node_reference(config.node_name))
        self._sampler = Sampler(host, runtime, config.timings.stats)
        self._evictions = self._eviction_manager(workers, measure) if context.on_disk else None
        address = listener.address if listener is not None else config.listen
        self._heartbeat = heartbeat = Heartbeat(
            context.api,
            config,
            host,
            runtime,
            context.machine,
            address.port,
            pressures=self._evictions.conditions if self._evictions else frozenset,
            devices=plugins.devices.counts,
            volumes=lambda: [*plugins.volumes_in_use(), *context.attached.in_use()],
        )
        context.attached.subscribe(heartbeat.node, heartbeat.trigger_now)
        self.kubelet = kubelet = Kubelet(context, nursery, workers, heartbeat, address)
        plugins.subscribe(
            partial(kubelet.devices_changed, heartbeat.trigger_now), kubelet.devices_changed
        )
        mirrored = context.statuses.mirrored
        self._statics = StaticPods(
            config, host, context.api, heartbeat.node, kubelet.admit, kubelet.end, mirrored
        )
        self._agents = Agents(config, host, context.statuses, self._statics)
        self._sampler.agents = self._agents.processes
        if listener is not None:
            nursery.start_soon(serve, listener, self._server(measure).handle, config.tls)

    def _eviction_manager(self, workers: PodWorkers, measure: Measure) -> EvictionManager:
        context = self._context
        return EvictionManager(
            context.config,
            context.host,
            context.runtime,
            self._sampler,
            partial(trio.to_thread.run_sync, measure, context.config.root_dir, context.host.now()),
            workers.pods,
            workers.evict,
            partial(self._event, "Warning"),
            context.paths,
            count=context.metrics.evictions.add,
        )

    def _server(self, measure: Measure) -> Server:
        context, agents = self._context, self._agents
        config, host, runtime = context.config, context.host, context.runtime

        def pods() -> list[Obj]:
            return [*context.pods(), *agents.pods()]

        gate = None
        if config.tls is not None:
            gate = Gate(context.api, config.node_name, frozenset(config.authorized_users))
        stats = Stats(
            config, host, runtime, pods, self._sampler, context.network, measure, context.metrics
        )
        return Server(config, host, runtime, pods, gate, stats, agents)

    async def register(self) -> None:
        """Start the static pods, which need no API server; then register the Node."""
        self._statics.scan()
        if self._context.config.static_pod_path:
            self._nursery.start_soon(self._statics.watch_files)
        await self._heartbeat.register()
        self._event("Normal", "Starting", STARTING)
        if self._heartbeat.has_rebooted:
            name = self._context.config.node_name
            boot_id = self._heartbeat.node()["status"]["nodeInfo"]["bootID"]
            self._event("Warning", "Rebooted", f"Node {name} has been rebooted, boot id: {boot_id}")
        self._nursery.start_soon(self._heartbeat.renew_lease)
        self._nursery.start_soon(self._heartbeat.report_status)

    def run_pods(self, pods: PodSource) -> None:
        """Start everything that may act only once all pods of the node are known."""
        config, start = self._context.config, self._nursery.start_soon
        pods.add_handler(self.kubelet.on_pod)
        pods.add_handler(self._statics.on_pod)
        if config.static_pod_path:
            start(self._statics.keep_mirrors)
            start(self._agents.run)
        start(self.kubelet.watch_runtime)
        if config.serve or self._context.on_disk:
            start(self._sampler.run)
        if self._evictions is not None:
            start(self._evictions.run)
        start(collect_images, config, self._context.runtime, partial(self._event, "Warning"))
        if self._context.on_disk:
            start(keep_settings_in_sync, self._context)
        start(self.kubelet.relist)
