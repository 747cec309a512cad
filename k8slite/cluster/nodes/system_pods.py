"""Exposes a cluster's own processes as the system pods that tools expect in a kind cluster.

Only clusters whose nodes have the role control-plane have these pods. The first such node shows the
processes of control plane 1, and so on. Every node also shows its network process as kindnet.
"""

from __future__ import annotations

from typing import Final

from k8slite.cluster.layout import Layout
from k8slite.cluster.spec import ClusterSpec, Component, components
from k8slite.kubelet.node.agent_records import announce, read_records, withdraw

__all__ = ["announce_pod", "withdraw_stale_pods"]

CONTROL_PLANE: Final = "node-role.kubernetes.io/control-plane"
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
    if not spec.node_settings or spec.has_fleet:
        return {}
    everything = components(spec)
    planes = [
        each.node
        for each in everything
        if each.role == "kubelet"
        and (settings := spec.settings_of(each.number))
        and CONTROL_PLANE in settings.all_labels
    ]
    return {
        each.name: (each.node or planes[each.number - 1], POD_NAMES[each.role])
        for each in everything
        if planes and each.role in POD_NAMES and (each.node or each.number <= len(planes))
    }


def announce_pod(layout: Layout, spec: ClusterSpec, component: Component) -> None:
    """Register this process as the component's system pod, if it has one. Raises OSError."""
    if shown := pods_of(spec).get(component.name):
        node, name = shown
        announce(layout.node(node), name, layout.log(component.name))


def withdraw_stale_pods(layout: Layout, spec: ClusterSpec) -> None:
    """Remove the pods of components that a change has removed or moved. Raises OSError."""
    wanted = set(pods_of(spec).values())
    for node in (each.node for each in components(spec) if each.role == "kubelet"):
        for name in read_records(layout.node(node)):
            if name in POD_NAMES.values() and (node, name) not in wanted:
                withdraw(layout.node(node), name)
