"""Network faults of a cluster, and their effects on each component. Pure.

A host is a control plane component, or a node with everything on it. A fault is between one host
and some others. Each process gets the state of the links to its peers (`links_of`). If nodes have
their own networks, their switch gets rules (`switch_rules`), which also affect pods.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

import attrs

from k8slite.cluster.spec import CONTROL_ROLES, ClusterSpec, Component, Place, components
from raftkv.base.host import Address

__all__ = [
    "Fault", "Link", "Pattern", "hosts_of", "links_of", "listeners_of", "patterns_of", "source_of",
    "switch_rules",
]  # fmt: skip

SWITCH_PORT_OF_CONTROL: Final = "host"
"""The port of the switch (`network.topology`) that leads to the control plane."""


@attrs.frozen
class Fault:
    """`others`: empty for all other hosts. `loss`: the share of lost packets; 1 is a partition.
    `delay`: in seconds, in each direction. `disk_full` affects only the host itself.
    """

    host: str
    others: tuple[str, ...] = ()
    loss: float = 0.0
    delay: float = 0.0
    disk_full: bool = False

    @property
    def kind(self) -> str:
        """The action of `k8slite chaos` that makes it."""
        if self.disk_full:
            return "fill"
        return "delay" if self.delay else "partition" if self.loss >= 1 else "drop"

    def repeats(self, other: Fault) -> bool:
        """Whether both are of the same kind and between the same hosts."""
        ends, other_ends = ({(f.host, peer) for peer in f.others or ("",)} for f in (self, other))
        return self.kind == other.kind and other_ends in (ends, {(b, a) for a, b in ends})

    def is_between(self, a: str, b: str) -> bool:
        for host, other in ((a, b), (b, a)):
            if host == self.host and other != host and (not self.others or other in self.others):
                return True
        return False

    def to_json(self) -> dict[str, Any]:
        return attrs.asdict(self)


@attrs.frozen
class Link:
    """The quality of the connection to a peer, with all faults combined."""

    loss: float = 0.0
    delay: float = 0.0


@attrs.frozen
class Pattern:
    """The source of a peer's packets; port 0 matches all."""

    address: str
    port: int = 0


def hosts_of(spec: ClusterSpec) -> list[str]:
    """All hosts, the control plane first."""
    return list(dict.fromkeys(component.node or component.name for component in components(spec)))


def links_of(host: str, faults: Sequence[Fault], spec: ClusterSpec) -> dict[str, Link]:
    """The links of a host that are affected by faults, by peer."""
    control = _control(spec)
    links = {}
    for peer in hosts_of(spec):
        passes, delay = 1.0, 0.0
        for fault in faults:
            if fault.is_between(host, peer):
                delay += fault.delay
                if not (spec.bridged and _is_on_switch(fault, host, peer, control)):
                    passes *= 1 - fault.loss
        links[peer] = Link(1 - passes, delay)
    return {peer: link for peer, link in links.items() if link != Link()}


def _control(spec: ClusterSpec) -> list[str]:
    return [host for host in hosts_of(spec) if _component(host) is not None]


def _is_on_switch(fault: Fault, a: str, b: str, control: Sequence[str]) -> bool:
    """Whether the switch drops the packets of a fault between two hosts.

    The control plane shares one port of the switch. So faults between a node and only a part of it
    are handled by the processes.
    """
    nodes = [host for host in (a, b) if _component(host) is None]
    if len(nodes) == 1:
        return all(fault.is_between(nodes[0], peer) for peer in control)
    return len(nodes) == 2


def _component(host: str) -> Component | None:
    """The component of a host; None for a node."""
    role, _, number = host.rpartition("-")
    return Component(role, int(number)) if role in CONTROL_ROLES else None


def source_of(host: str, spec: ClusterSpec, place: Place) -> str:
    """The source address of a host's connections, by which others recognise it. Empty for nodes
    with their own network, and thus their own address.
    """
    component = _component(host)
    if component is not None:
        return place.component_address(CONTROL_ROLES.index(component.role), component.number)
    return "" if spec.bridged else place.node_address(int(host.rpartition("-")[2]))


def listeners_of(host: str, place: Place) -> list[Address]:
    """The addresses on which a host accepts connections from its peers."""
    component = _component(host)
    if component is None:
        return [place.kubelet(int(host.rpartition("-")[2]))]
    number = component.number
    return {
        "raftkv": [place.raft_client(number), place.raft_peer(number)],
        "apiserver": place.apiserver_addresses(number),
    }.get(component.role, [])


def patterns_of(host: str, spec: ClusterSpec, place: Place) -> list[Pattern]:
    """The sources of a host's packets."""
    if _component(host) is None:
        return [Pattern(place.node_address(int(host.rpartition("-")[2])))]
    return [
        Pattern(source_of(host, spec, place)),
        *(Pattern(*a) for a in listeners_of(host, place)),
    ]


def switch_rules(faults: Iterable[Fault], spec: ClusterSpec) -> str:
    """Rules for iptables-restore in the switch's namespace; empty without faults."""
    control = _control(spec)
    nodes = [host for host in hosts_of(spec) if host not in control]
    lines = []
    for fault in faults:
        for number, node in enumerate(nodes if fault.loss else ()):
            ports = [peer for peer in nodes[:number] if fault.is_between(node, peer)]
            if _is_on_switch(fault, node, control[0], control):
                ports.append(SWITCH_PORT_OF_CONTROL)
            for port in ports:
                lines += [_drop(node, port, fault.loss), _drop(port, node, fault.loss)]
    if not lines:
        return ""
    return "\n".join(["*filter", ":FORWARD ACCEPT [0:0]", *lines, "COMMIT", ""])


def _drop(source: str, target: str, loss: float) -> str:
    by_chance = "" if loss >= 1 else f" -m statistic --mode random --probability {loss:g}"
    ports = f"--physdev-in {source} --physdev-out {target}"
    return f"-A FORWARD -m physdev {ports}{by_chance} -j DROP"
