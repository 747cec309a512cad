"""Runs many fake nodes in one process (hollow nodes): real kubelets with shared components.

One informer watches the pods of all nodes, and one status manager writes all statuses. There are no
servers, and no events, as thousands of nodes would create too many. Owns the kubelets; if one of
them fails, all are stopped.
"""

from __future__ import annotations

import ipaddress
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Final

import attrs
import trio

from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj
from k8slite.client.api import Api
from k8slite.client.client import open_client
from k8slite.client.events import EventRecorder
from k8slite.client.informer import Handler, Informer, open_informer
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.kubelet import Kubelet, Shared, open_kubelet_with
from k8slite.kubelet.metrics import KubeletMetrics
from k8slite.kubelet.network import LoopbackNetwork
from k8slite.kubelet.runtime.fake import open_fake_runtime
from k8slite.kubelet.status_manager import StatusManager
from raftkv.base.host import Host
from raftkv.base.nursery import open_background

__all__ = ["CAPACITY", "Fleet", "node_configs", "open_fleet"]

CAPACITY: Final[Mapping[str, str]] = {"cpu": "32", "memory": "256Gi", "ephemeral-storage": "1Ti"}
"""The capacity of each node, independent of the host's."""
PODS_OF_NODES: Final = ipaddress.IPv4Network("10.64.0.0/10")
ADDRESSES_OF_NODES: Final = ipaddress.IPv4Network("10.32.0.0/16")
STARTING_MAX: Final = 32
PATCHES_MAX: Final = 32


class PodsByNode:
    """One informer for all pods, which provides a separate view for each node."""

    def __init__(self, informer: Informer) -> None:
        self._informer = informer
        self._handlers: dict[str, list[Handler]] = {}
        informer.add_index("node", lambda pod: [_node_of(pod)])
        informer.add_handler(self._on_pod)

    def of(self, node: str) -> PodsOfNode:
        return PodsOfNode(self._informer, node, self._handlers.setdefault(node, []))

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        before = _node_of(old)
        after = _node_of(new)
        for node in {before, after} - {""}:
            for handler in self._handlers.get(node, ()):
                handler(old if before == node else None, new if after == node else None)


@attrs.frozen
class PodsOfNode:
    """The part of the informer interface that kubelets use."""

    _informer: Informer
    _node: str
    _handlers: list[Handler]

    async def wait_synced(self) -> None:
        await self._informer.wait_synced()

    def add_handler(self, handler: Handler) -> None:
        self._handlers.append(handler)
        for pod in self._informer.by_index("node", self._node):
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
) -> AsyncIterator[Fleet]:
    """Run many kubelets in one process, entering once all their nodes are registered.

    The caller sets the timeout. `adapt` can override the configuration of each node, numbered from
    1.
    """
    async with open_client(template.client, host) as api, open_background() as nursery:
        async with open_informer(api, PODS, host) as informer:
            await informer.wait_synced()
            pods = PodsByNode(informer)
            statuses = StatusManager(
                api, retry_seconds=template.timings.retry, patches_max=PATCHES_MAX
            )
            nursery.start_soon(statuses.run)
            recorder = _Silent(api, host, "kubelet")
            fleet = Fleet()
            metrics = KubeletMetrics()
            limit = trio.CapacityLimiter(STARTING_MAX)
            async with trio.open_nursery() as starting:
                for config in map(adapt, numbers, node_configs(template, numbers, labels)):
                    shared = Shared(pods.of(config.node_name), recorder, statuses, metrics)
                    starting.start_soon(_start, nursery, limit, api, host, config, shared, fleet)
            yield fleet


async def _start(
    nursery: trio.Nursery,
    limit: trio.CapacityLimiter,
    api: Api,
    host: Host,
    config: KubeletConfig,
    shared: Shared,
    fleet: Fleet,
) -> None:
    async with limit:
        await nursery.start(_live, api, host, config, shared, fleet)


async def _live(
    api: Api,
    host: Host,
    config: KubeletConfig,
    shared: Shared,
    fleet: Fleet,
    task_status: trio.TaskStatus[None],
) -> None:
    network = LoopbackNetwork(config.pod_cidr)
    async with (
        open_fake_runtime(host) as runtime,
        open_kubelet_with(api, config, host, runtime, network, shared=shared) as kubelet,
    ):
        fleet.kubelets[config.node_name] = kubelet
        task_status.started()
        await trio.sleep_forever()
