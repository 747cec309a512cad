"""Takes from a dead node everything that a machine loses when it reboots."""

from __future__ import annotations

from k8slite.cluster.components.context import Context
from k8slite.kubelet.cleanup import cleanup


def power_off(context: Context, node: str) -> None:
    """End a node's pods, and reset its host and its network. Raises OSError."""
    cleanup(context.layout.node(node))
    if context.spec.bridged:
        _reset_network(context, node)


def _reset_network(context: Context, name: str) -> None:
    """Reset a node's network, which also unplugs its pods.

    An unacknowledged FIN keeps a dead pod's network namespace alive for minutes. When the node
    returns, the namespace would deliver that FIN, and answer for an IP that another pod now has.
    """
    from k8slite.network import namespaces, topology  # pyroute2 is slow to import
    from k8slite.network.addresses import namespace_name

    spec, place = context.spec, context.place
    cluster = context.layout.network(spec.name)
    is_member = name in map(spec.node_name, spec.node_numbers)
    if not is_member or namespace_name(cluster, name) not in namespaces.names():
        return
    switch = topology.find_switch(cluster, place.subnet)
    nodes = {}
    for number in spec.node_numbers:
        netns = namespaces.path_of(namespace_name(cluster, spec.node_name(number)))
        node = topology.plan_node(switch, number, place.pod_cidr(number), netns)
        nodes[spec.node_name(number)] = node
    topology.reset_node(
        switch,
        nodes.pop(name),
        others=list(nodes.values()),
        cluster_cidr=place.cluster_cidr,
        service_cidrs=place.service_cidr.split(","),
        pod_network=spec.has_pod_network,
    )
