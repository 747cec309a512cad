"""Runs many fake nodes in one process (hollow nodes): real kubelets with shared components.

One informer watches the pods of all nodes, and one client carries their requests. There are no
servers, and no events, as thousands of nodes would create too many. Owns the kubelets; if one of
them fails, all are stopped.

A fleet starts in three steps, so that no node counts as lost while others start their pods: it
renews the existing Leases, registers the nodes, and only then runs pods.
"""

from __future__ import annotations

import ipaddress
import logging
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final, cast

import attrs
import trio

from k8slite.api.kinds import LEASES, PODS
from k8slite.api.meta import Obj, format_micro_time, name
from k8slite.client.api import Api
from k8slite.client.client import open_client
from k8slite.client.concurrency import for_each
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.events import EventRecorder
from k8slite.client.informer import Handler, Informer, open_informer
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.fleet_machine import FakeMachine
from k8slite.kubelet.kubelet import Kubelet, Shared, open_kubelet_with
from k8slite.kubelet.metrics import KubeletMetrics
from k8slite.kubelet.network import LoopbackNetwork
from k8slite.kubelet.node.heartbeat import NAMESPACE
from k8slite.kubelet.runtime.fake import open_fake_runtime
from k8slite.kubelet.status_manager import StatusManager
from raftkv.base.host import Host
from raftkv.base.nursery import open_background

log = logging.getLogger(__name__)

CAPACITY: Final[Mapping[str, str]] = {"cpu": "32", "memory": "256Gi", "ephemeral-storage": "1Ti"}
"""The capacity of each node, independent of the host's."""
PODS_OF_NODES: Final = ipaddress.IPv4Network("10.64.0.0/10")
ADDRESSES_OF_NODES: Final = ipaddress.IPv4Network("10.32.0.0/16")
STARTING_MAX: Final = 32
PATCHES_MAX: Final = 32
"""The most concurrent status patches of all nodes together."""


class PodsByNode:
    """One informer for all pods, which provides a separate view for each node."""

    def __init__(self, informer: Informer, machines: Mapping[str, FakeMachine]) -> None:
        self.informer = informer
        self.may_run = trio.Event()
        """Set when all nodes are registered and all pods are known."""
        self._turn = trio.StrictFIFOLock()
        self._machines = machines
        informer.add_index("node", lambda pod: [_node_of(pod)])
        informer.add_handler(self._on_pod)

    def of(self, node: str) -> PodsOfNode:
        return PodsOfNode(self, node, self._machines[node])

    async def wait_turn(self) -> None:
        """Let one node at a time start its pods, so that heartbeats run in between."""
        async with self._turn:
            await trio.lowlevel.checkpoint()

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        before = _node_of(old)
        after = _node_of(new)
        for node in dict.fromkeys((before, after)):
            if (machine := self._machines.get(node)) is not None:
                machine.deliver(old if before == node else None, new if after == node else None)


@attrs.frozen
class PodsOfNode:
    """The part of the informer interface that kubelets use."""

    _pods: PodsByNode
    _node: str
    _machine: FakeMachine

    async def wait_synced(self) -> None:
        """Wait until the node may run pods. A kubelet calls this once it has registered."""
        self._machine.registered.set()
        await self._pods.may_run.wait()
        await self._pods.wait_turn()

    def add_handler(self, handler: Handler) -> None:
        self._machine.handlers.append(handler)
        for pod in self._pods.informer.by_index("node", self._node):
            handler(None, pod)


def _node_of(pod: Obj | None) -> str:
    return "" if pod is None else pod["spec"].get("nodeName") or ""


class _Silent(EventRecorder):
    def event_for(self, reference: Obj, type_: str, reason: str, message: str) -> None:
        return


@attrs.define
class Fleet:
    """Kubelets by node name."""

    kubelets: dict[str, Kubelet] = attrs.field(factory=dict)

    def statistics(self) -> dict[str, int]:
        pods = sum(len(kubelet.pods()) for kubelet in self.kubelets.values())
        return {"nodes": len(self.kubelets), "pods": pods}


Labels = Callable[[int], Mapping[str, str]]
"""Returns the labels of node 1, 2, ..."""


def node_configs(
    template: KubeletConfig, numbers: Sequence[int], labels: Labels
) -> Iterator[KubeletConfig]:
    """Yield a configuration for each `node-N`, with unique addresses."""
    ranges = PODS_OF_NODES.network_address
    for number in numbers:
        yield attrs.evolve(
            template,
            node_name=f"node-{number}",
            node_ip=str(ADDRESSES_OF_NODES[number]),
            pod_cidr=f"{ranges + number * 256}/24",
            labels=labels(number),
            capacity={**CAPACITY, "pods": str(template.max_pods)},
            provider_id=f"{template.provider_id}node-{number}",
            serve=False,
            service_links=False,
        )


@asynccontextmanager
async def open_fleet(
    template: KubeletConfig,
    host: Host,
    numbers: Sequence[int],
    labels: Labels = lambda number: {},
    adapt: Callable[[int, KubeletConfig], KubeletConfig] = lambda number, config: config,
    machine_of: Callable[[str], FakeMachine] = lambda node: FakeMachine(),
) -> AsyncIterator[Fleet]:
    """Run many kubelets in one process, entering once all their nodes are registered.

    The caller sets the timeout. `adapt` can override the configuration of each node, numbered from
    1. `machine_of` returns the machine of a node, through which faults reach it.
    """
    configs = [*map(adapt, numbers, node_configs(template, numbers, labels))]
    machines = {config.node_name: machine_of(config.node_name) for config in configs}
    async with open_client(template.client, host) as api, open_background() as nursery:
        await _renew_leases(api, host, machines)
        async with open_informer(api, PODS, host) as informer:
            nodes = _Nodes(api, host, PodsByNode(informer, machines), _Silent(api, host, "kubelet"))

            async def register(config: KubeletConfig) -> None:
                machine = machines[config.node_name]
                nursery.start_soon(machine.run, partial(nodes.run_kubelet, config, machine))
                await machine.registered.wait()

            await for_each(configs, register, STARTING_MAX)
            await informer.wait_synced()
            nodes.pods.may_run.set()
            for machine in machines.values():
                await machine.started.wait()
            yield nodes.fleet


async def _renew_leases(api: Api, host: Host, machines: Mapping[str, FakeMachine]) -> None:
    """Renew the Leases from before a restart, with one request each. Registering needs five."""

    async def renew(lease: Obj) -> None:
        spec = {**(lease.get("spec") or {}), "renewTime": format_micro_time(host.now())}
        try:
            await api.update(LEASES, {**lease, "spec": spec})
        except REQUEST_ERRORS as error:
            log.info("lease not renewed node=%s: %s", name(lease), error)

    try:
        leases = await api.list(LEASES, NAMESPACE)
    except REQUEST_ERRORS as error:
        log.info("leases not listed: %s", error)  # each node renews its own once it has registered
        return
    healthy = {node for node, machine in machines.items() if not machine.has_fault}
    await for_each([lease for lease in leases.items if name(lease) in healthy], renew, STARTING_MAX)


@attrs.frozen
class _Nodes:
    """What the kubelets of a fleet share."""

    api: Api
    host: Host
    pods: PodsByNode
    recorder: EventRecorder
    fleet: Fleet = attrs.field(factory=Fleet)
    metrics: KubeletMetrics = attrs.field(factory=KubeletMetrics)
    patches: trio.Semaphore = attrs.field(factory=lambda: trio.Semaphore(PATCHES_MAX))

    async def run_kubelet(self, config: KubeletConfig, machine: FakeMachine) -> None:
        """Run one node from its boot until cancelled."""
        node = config.node_name
        host = machine.host(self.host)
        # The limit comes after the machine's link, so that a node that is cut off holds no slot.
        status_api = machine.api(cast(Api, _LimitedPatches(self.api, self.patches)))
        statuses = StatusManager(status_api, retry_seconds=config.timings.retry)
        shared = Shared(self.pods.of(node), self.recorder, statuses, self.metrics)
        network = LoopbackNetwork(config.pod_cidr)
        api = machine.api(self.api)
        async with (
            open_fake_runtime(host) as runtime,
            open_kubelet_with(api, config, host, runtime, network, shared=shared) as kubelet,
        ):
            self.fleet.kubelets[node] = kubelet
            machine.started.set()
            try:
                await statuses.run()
            finally:
                machine.handlers.clear()
                del self.fleet.kubelets[node]


@attrs.frozen
class _LimitedPatches:
    """The API of the status managers, whose patches must leave connections free for heartbeats."""

    _api: Api
    _slots: trio.Semaphore

    async def patch(self, *args: Any, **kwargs: Any) -> Obj:
        async with self._slots:
            return await self._api.patch(*args, **kwargs)
