"""Finds the node that holds a virtual address, for targets such as `holder:endpoint`."""

from __future__ import annotations

from typing import Final

import attrs

from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.lab.faults.values import Fault
from k8slite.lab.injection.processes.active import SupervisorView
from k8slite.lab.targets.addresses import ENDPOINT
from k8slite.lab.targets.notation import Target, parse_target, parts_of
from k8slite.lab.targets.pods import Pods
from k8slite.lab.targets.resolution import NoTarget, Snapshot

ANSWER_SECONDS: Final = 0.1


def why_not_observed(address: str, spec: ClusterSpec) -> str:
    """Explain why this cluster can never show who holds the address, or return ""."""
    if address == ENDPOINT and not spec.endpoint:
        return "this cluster has no endpoint: create it with --control-plane-endpoint"
    if not spec.bridged:
        return f"a virtual address needs containers, and --runtime {spec.runtime} has none"
    if spec.user_namespace:
        return "observing a virtual address needs root, to reach the nodes' network: use sudo"
    return ""


async def find_holders(cluster: SupervisorView, address: str) -> list[str]:
    """List the nodes that answer the machine's ARP requests for an address. Raises NoTarget."""
    from k8slite.network.arp_probe import open_arp_probe

    spec = cluster.spec
    if reason := why_not_observed(address, spec):
        raise NoTarget(reason)
    ip = spec.endpoint.host if spec.endpoint and address == ENDPOINT else address
    nodes = {number: spec.node_name(number) for number in spec.node_numbers}
    try:
        with open_arp_probe(cluster.layout.network(spec.name), ip) as probe:
            answers = await probe.ask(nodes, ANSWER_SECONDS)
    except OSError as error:
        raise NoTarget(f"the address {address} cannot be observed: {error}") from error
    return [nodes[number] for number in sorted(answers.reachable)]


def with_holder_nodes(fault: Fault, snapshot: Snapshot) -> Fault:
    """Replace the `holder` of each pod selector by the node that holds it now. Raises NotNow."""

    def placed(part: Target) -> Target:
        if isinstance(part, Pods) and part.holder:
            return attrs.evolve(part, holder="", nodes=(snapshot.holder_of(part.holder),))
        return part

    if not any(isinstance(part, Pods) and part.holder for part in fault.targets()):
        return fault
    return fault.retargeted(lambda end: parse_target([*map(placed, parts_of(end))]))
