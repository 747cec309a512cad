"""The hosts of a cluster, and the addresses by which faults recognise their packets. Pure.

A host is a control plane component, or a node with everything on it.
"""

from __future__ import annotations

import attrs

from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import CONTROL_ROLES, ClusterSpec, Component, components
from raftkv.base.host import Address


@attrs.frozen
class Pattern:
    """The source of a peer's packets; port 0 matches all."""

    address: str
    port: int = 0


def hosts_of(spec: ClusterSpec) -> list[str]:
    """All hosts, the control plane first."""
    return list(dict.fromkeys(component.node or component.name for component in components(spec)))


def is_node(host: str) -> bool:
    return _component(host) is None


def _component(host: str) -> Component | None:
    """The component of a host; None for a node."""
    role, _, number = host.rpartition("-")
    return Component(role, int(number)) if role in CONTROL_ROLES and number.isdigit() else None


def _number(node: str, spec: ClusterSpec | None) -> int:
    named = spec.named_nodes() if spec else {}
    return named.get(node) or int(node.rpartition("-")[2])


def source_of(host: str, spec: ClusterSpec, place: Place) -> str:
    """The source address of a host's connections, by which others recognise it.

    Empty for nodes with their own network, and thus their own address.
    """
    component = _component(host)
    if component is not None:
        return place.component_address(CONTROL_ROLES.index(component.role), component.number)
    return "" if spec.bridged else place.node_address(_number(host, spec))


def listeners_of(host: str, place: Place, spec: ClusterSpec | None = None) -> list[Address]:
    """The addresses on which a host accepts connections from its peers.

    The spec is needed for nodes with names of their own.
    """
    component = _component(host)
    if component is None:
        return [place.kubelet(_number(host, spec))]
    number = component.number
    # Without a switch, pods reach an API server's own address through their node's proxy.
    is_relayed = spec and not spec.bridged and not spec.timings.protections.shared_endpoint
    for_pods = [place.apiserver_for_pods(number)] if is_relayed else []
    return {
        "raftkv": [place.raft_client(number), place.raft_peer(number)],
        "apiserver": [*place.apiserver_addresses(number), *for_pods],
    }.get(component.role, [])


def patterns_of(host: str, spec: ClusterSpec, place: Place) -> list[Pattern]:
    """The sources of a host's packets."""
    if _component(host) is None:
        return [Pattern(place.node_address(_number(host, spec)))]
    return [
        Pattern(source_of(host, spec, place)),
        *(Pattern(*a) for a in listeners_of(host, place, spec)),
    ]
