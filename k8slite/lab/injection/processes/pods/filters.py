"""Implements network and DNS faults, which share the same packet queues."""

from __future__ import annotations

from collections.abc import Sequence

from k8slite.lab.injection.processes.pods import aiming
from k8slite.lab.injection.processes.pods.mechanism import Part, PodCluster, PodMechanism
from k8slite.lab.injection.processes.pods.node_network import NodeNetworks
from k8slite.lab.injection.processes.pods.relays import Relays
from k8slite.lab.injection.processes.pods.traffic import PacketEffect
from k8slite.lab.targets.pods import PodInfo

__all__ = ["PacketFilters"]


class PacketFilters(PodMechanism[PacketEffect]):
    """Filters packets on the nodes, or in the proxies' relays if pods are plain processes."""

    def __init__(self, cluster: PodCluster) -> None:
        super().__init__(cluster)
        layout, spec = cluster.context.layout, cluster.context.spec
        self._network: NodeNetworks | Relays = (
            NodeNetworks(layout.network(spec.name), cluster.traffic, cluster.nursery)
            if spec.bridged
            else Relays(layout.socket.parent, cluster.traffic)
        )

    async def apply(self, parts: Sequence[Part[PacketEffect]]) -> None:
        pods = self.cluster.pods.all() if parts else []
        by_node: dict[str, list[PodInfo]] = {}
        for pod in pods:
            by_node.setdefault(pod.node, []).append(pod)
        local = {node: aiming.addresses_of(each) for node, each in by_node.items() if node}
        await self._network.apply([aiming.filter_of(p.id, p.aimed, pods) for p in parts], local)
