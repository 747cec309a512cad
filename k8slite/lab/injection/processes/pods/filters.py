"""Implements network and DNS faults, which share the same packet queues."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from k8slite.lab.injection.processes.pods import aiming
from k8slite.lab.injection.processes.pods.mechanism import Part, PodCluster, PodMechanism
from k8slite.lab.injection.processes.pods.node_network import NodeNetworks
from k8slite.lab.injection.processes.pods.relays import Relays
from k8slite.lab.injection.processes.pods.traffic import PacketEffect
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget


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
        # The built-in network is known to pass every packet through the node's hooks.
        self._has_plugins = bool(spec.cni_conf or spec.disable_default_cni)
        self._checked: set[tuple[int, str, str]] = set()
        """The fault, pod and address of each link that was found to pass the hooks, or not to."""

    async def check(self, part: Part[PacketEffect]) -> list[str]:
        for reason in self._bypasses(part):
            raise NoTarget(f"{reason}; faults of whole nodes, and reset, still work")
        return []

    def _bypasses(self, part: Part[PacketEffect]) -> Iterator[str]:
        """Say which of a part's pods are out of its reach. Each is checked once it is connected."""
        if not self._has_plugins:
            return
        from k8slite.lab.injection.processes.pods.node_links import NOT_ROUTED, why_bypassed

        own, peers = part.aimed.update(self.cluster.pods.all())
        unchecked: dict[str, dict[str, PodInfo]] = {}
        for pod in (pod for pod in (*own, *peers) if pod.node and not pod.has_ended):
            for address in aiming.ips_of(pod.obj):
                if (part.id, pod.uid, address) not in self._checked:
                    unchecked.setdefault(self.cluster.namespace_of(pod.node), {})[address] = pod
        unchecked.pop("", None)
        table = self.cluster.list_processes()
        for netns, pods in unchecked.items():
            for address, reason in why_bypassed(netns, pods).items():
                pod = pods[address]
                if reason == NOT_ROUTED and not table.containers_of(pod):
                    continue  # its node is dead, or its address is from before
                self._checked.add((part.id, pod.uid, address))
                if reason:
                    yield f"the packets of {pod.key} bypass the hooks of pod faults: {reason}"

    async def apply(self, parts: Sequence[Part[PacketEffect]]) -> None:
        pods = self.cluster.pods.all() if parts else []
        by_node: dict[str, list[PodInfo]] = {}
        for pod in pods:
            by_node.setdefault(pod.node, []).append(pod)
        local = {node: aiming.addresses_of(each) for node, each in by_node.items() if node}
        await self._network.apply([self.cluster.filter_of(part, pods) for part in parts], local)
        ids = {part.id for part in parts}
        self._checked = {key for key in self._checked if key[0] in ids}
        for part in parts:
            for reason in self._bypasses(part):
                self.ledger.counters[part.id][aiming.BYPASSED] += 1
                self.ledger.observed[part.id].append(reason)
