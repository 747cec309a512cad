"""Exposes a cluster's own processes as the system pods that tools expect in a kind cluster.

Clusters whose nodes have the role control-plane have these pods. The first such node shows the
processes of control plane 1, and so on. Every node also shows its network process as kindnet.
With `up --metrics`, the cluster's first node shows the control planes that have no such node.
"""

from __future__ import annotations

from typing import Final

from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import CONTROL_ROLES, ClusterSpec, Component, components
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.node.agent_records import announce, link, program_of, read_records, withdraw

POD_NAMES: Final = {
    "raftkv": "etcd",
    "apiserver": "kube-apiserver",
    "controller-manager": "kube-controller-manager",
    "scheduler": "kube-scheduler",
    "proxy": "kindnet",
}
"""The name of the system pod for each role of a component."""


def pods_of(spec: ClusterSpec) -> dict[str, tuple[str, str]]:
    """Map each component that appears as a system pod to its node name and pod name."""
    if not (spec.node_settings or spec.plane_nodes) or spec.has_fleet:
        return {}
    everything = components(spec)
    labelled = map(spec.node_name, spec.labelled_nodes)
    own = {plane: spec.node_name(number) for plane, number in spec.plane_nodes.items()}
    planes = own or dict(enumerate(labelled, 1))
    return {
        each.name: (each.node or planes[each.number], POD_NAMES[each.role])
        for each in everything
        if planes and each.role in POD_NAMES and (each.node or each.number in planes)
    }


def _all_pods(spec: ClusterSpec) -> dict[str, tuple[str, str]]:
    """Extend `pods_of` by the control planes that have no node, if Prometheus must find them."""
    pods = pods_of(spec)
    if spec.metrics and spec.nodes and not spec.has_fleet:
        first = spec.node_name(spec.node_numbers[0])
        for each in components(spec):
            if each.role in CONTROL_ROLES:
                pods.setdefault(each.name, (first, f"{POD_NAMES[each.role]}-{each.number}"))
    return pods


def announce_pod(
    layout: Layout, spec: ClusterSpec, component: Component, place: Place | None = None
) -> None:
    """Register this process as the component's system pod, if it has one. Raises OSError."""
    shown = _all_pods(spec).get(component.name)
    log = layout.log(component.name)
    if _is_scraped(spec, component):
        # The record is outside the node, so that the pod can move when the node is removed.
        address = place.control_plane_address(component.number) if place else ""
        announce(layout.data(""), component.name, log, address)
        if shown:
            link(layout.node(shown[0]), shown[1], layout.data(""), component.name)
    elif shown:
        announce(layout.node(shown[0]), shown[1], log)


def _is_scraped(spec: ClusterSpec, component: Component) -> bool:
    return spec.metrics and component.role in CONTROL_ROLES


def withdraw_stale_pods(layout: Layout, spec: ClusterSpec) -> None:
    """Remove the pods of components that a change has removed or moved. Raises OSError.

    Pods that Prometheus scrapes appear on their new node at once, and others at their next start.
    """
    pods = _all_pods(spec)
    wanted = set(pods.values())
    for each in components(spec):
        if _is_scraped(spec, each) and (shown := pods.get(each.name)):
            link(layout.node(shown[0]), shown[1], layout.data(""), each.name)
        elif each.role == "kubelet":
            for name in read_records(layout.node(each.node)):
                if program_of(name) in POD_NAMES.values() and (each.node, name) not in wanted:
                    withdraw(layout.node(each.node), name)
