"""Divides the work of network faults between the components and the nodes' switch. Pure.

Each process drops packets from its peers, and delays the connections that it opens (`links_of`).
If nodes have their own networks, their switch drops packets instead (`switch_rules`), which also
affects their pods.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import permutations, product
from typing import Final

from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, components
from k8slite.lab.faults.effects import LinkState
from k8slite.lab.faults.states import link_state
from k8slite.lab.faults.values import Resolved
from k8slite.lab.injection.processes.addresses import hosts_of, is_node
from k8slite.lab.injection.processes.fake_nodes import FLEET, names_single_nodes
from k8slite.network.cuts import Cut

SWITCH_PORT_OF_CONTROL: Final = "host"
"""The port of the switch (`network.topology`) that leads to the control plane."""
FROM_PORT, TO_PORT = "-m physdev --physdev-in", "-m physdev --physdev-out"
LOAD_BALANCER: Final = "load balancer"
"""No target has this name, so only a fault against all other hosts affects its links."""


def links_of(
    host: str, faults: Sequence[Resolved], spec: ClusterSpec
) -> dict[str, tuple[LinkState, LinkState]]:
    """Compute the outbound and inbound link states that a host must apply for each peer."""
    hosts = hosts_of(spec)
    control = [each for each in hosts if not is_node(each)]

    def state(source: str, destination: str) -> LinkState:
        is_shared = spec.has_fleet and FLEET in (source, destination)
        own = (
            each
            for each in faults
            if not (is_shared and names_single_nodes(each))
            if not (spec.bridged and _is_on_switch(each, source, destination, control))
        )
        return link_state(own, source, destination)

    links = {peer: (state(host, peer), state(peer, host)) for peer in hosts if peer != host}
    return {peer: link for peer, link in links.items() if link != (LinkState(), LinkState())}


def cut_off_from_users(faults: Sequence[Resolved], spec: ClusterSpec) -> list[str]:
    """List the API servers that a load balancer cannot reach."""
    return [
        each.name
        for each in components(spec)
        if each.role == "apiserver"
        and any(
            link_state(faults, *ends).loss >= 1 for ends in permutations((each.name, LOAD_BALANCER))
        )
    ]


def _loss_of(fault: Resolved) -> float:
    effect = fault.fault.effect
    return effect.loss if isinstance(effect, LinkState) else 0.0


def _is_on_switch(fault: Resolved, source: str, destination: str, control: Sequence[str]) -> bool:
    """Whether the switch drops the packets of a fault between two hosts.

    The control plane shares one port of the switch. So faults between a node and only a part of it
    are left to the processes, except for traffic at `Distribution.switch_addresses`.
    """
    if not _loss_of(fault) or not (is_node(source) or is_node(destination)):
        return False
    sources = [source] if is_node(source) else control
    destinations = [destination] if is_node(destination) else control
    return all(fault.carries(one, other) for one in sources for other in destinations)


def _ports(spec: ClusterSpec, control: Sequence[str]) -> dict[str, str]:
    """The switch's ports, by host. The first host of the control plane stands for all of it."""
    # A node's port has its number, also if the node has a name of its own.
    ports = {each.node: f"node-{each.number}" for each in components(spec) if each.node}
    # The wildcard adds the port of `network.control_planes`.
    ports[control[0]] = SWITCH_PORT_OF_CONTROL + ("+" if spec.has_plane_addresses else "")
    return ports


def _links_to_users(fault: Resolved, spec: ClusterSpec) -> Iterator[tuple[str, str]]:
    """Yield a fault's links between the machine and the control planes' nodes, if they have any."""
    for node in map(spec.node_name, spec.plane_nodes.values()):
        for source, destination in permutations((node, LOAD_BALANCER)):
            if fault.carries(source, destination):
                yield source, destination


def switch_cuts(faults: Mapping[int, Resolved], spec: ClusterSpec, place: Place) -> tuple[Cut, ...]:
    """List the ports between which nothing may pass, not even ARP.

    A link that is cut in only one direction keeps ARP, without which the other would fail too.
    """
    control = [host for host in hosts_of(spec) if not is_node(host)]
    ports = _ports(spec, control)
    addresses = {spec.node_name(number): place.node_address(number) for number in spec.node_numbers}
    lost = [
        (number, ends)
        for number, fault in faults.items()
        if _loss_of(fault) >= 1
        for ends in permutations(ports, 2)
        if _is_on_switch(fault, *ends, control)
    ]
    lost += [
        (number, ends)
        for number, fault in faults.items()
        if _loss_of(fault) >= 1
        for ends in _links_to_users(fault, spec)
    ]
    ports[LOAD_BALANCER] = SWITCH_PORT_OF_CONTROL
    links = {ends for _, ends in lost}
    return tuple(
        Cut(number, ports[source], ports[destination], addresses.get(destination, ""))
        for number, (source, destination) in lost
        if (destination, source) in links
    )


def unlearned_ports(cuts: Iterable[Cut], spec: ClusterSpec) -> tuple[str, ...]:
    """List the ports of nodes that would attract frames which the cuts then drop.

    That is a port with a group of others beyond its reach, as if they were on another switch.
    """
    nodes = [f"node-{number}" for number in spec.node_numbers]
    ports = {SWITCH_PORT_OF_CONTROL, *nodes}
    reached = {port: set(ports) for port in ports}
    for cut in cuts:
        reached[cut.source.rstrip("+")].discard(cut.destination.rstrip("+"))
    groups = [group for group in reached.values() if len(group) > 1]
    return tuple(node for node in nodes if any(map(reached[node].isdisjoint, groups)))


def switch_rules(
    faults: Mapping[int, Resolved], spec: ClusterSpec, place: Place | None = None
) -> str:
    """Rules for iptables-restore in the switch's namespace; empty if it has nothing to drop.

    Each fault has a chain that is named after its id, and so has its own count of packets.
    """
    hosts = hosts_of(spec)
    control = [host for host in hosts if not is_node(host)]
    ports = _ports(spec, control)
    addresses = distribution_of(spec).switch_addresses(place) if place else {}

    def matches(fault: Resolved) -> Iterator[str]:
        for ends in _links_to_users(fault, spec):
            first, second = (ports.get(end, SWITCH_PORT_OF_CONTROL) for end in ends)
            yield f"{FROM_PORT} {first} --physdev-out {second}"
        for source, destination in permutations({**ports, **addresses}, 2):
            if not fault.carries(source, destination):
                continue
            if _is_on_switch(fault, source, destination, control):
                if source in ports and destination in ports:
                    yield f"{FROM_PORT} {ports[source]} --physdev-out {ports[destination]}"
                continue
            sources = [f"-s {ip}" for ip in addresses.get(source, ())]
            destinations = [f"-d {ip}" for ip in addresses.get(destination, ())]
            if is_node(source):
                sources = [f"{FROM_PORT} {ports[source]}"]
            if is_node(destination):
                destinations = [f"{TO_PORT} {ports[destination]}"]
            # ip6tables-restore gets the same rules, and skips those with -4.
            yield from (f"-4 {one} {other}" for one, other in product(sources, destinations))

    chains, lines = [], []
    for number, fault in faults.items():
        loss = _loss_of(fault)
        chance = "" if loss >= 1 else f" -m statistic --mode random --probability {loss:g}"
        found = matches(fault) if loss else ()
        jumps = [f"-A FORWARD {match}{chance} -j fault-{number}" for match in found]
        if jumps:
            chains.append(f":fault-{number} - [0:0]")
            lines += [*jumps, f"-A fault-{number} -j DROP"]
    if not lines:
        return ""
    return "\n".join(["*filter", ":FORWARD ACCEPT [0:0]", *chains, *lines, "COMMIT", ""])


def dropped_by_switch(saved: str) -> dict[int, int]:
    """The packets that each fault has dropped, by id, from the output of `iptables-save -c`."""
    dropped: dict[int, int] = {}
    for packets, number in re.findall(r"^\[(\d+):\d+\] -A fault-(\d+) -j DROP", saved, re.M):
        dropped[int(number)] = dropped.get(int(number), 0) + int(packets)
    return dropped
