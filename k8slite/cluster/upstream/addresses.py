"""The addresses of the upstream programs in a cluster (pure).

Each program has its own network namespace on the nodes' switch, so that the switch can partition
any two of them. They talk to each other in a range that only these namespaces route. The API
servers also have their control plane's address, at which pods reach them.
"""

from __future__ import annotations

from typing import Final

from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import CONTROL_ROLES, ClusterSpec, components
from k8slite.cluster.settings.upstream_addresses import ETCD_CLIENT_PORT as ETCD_CLIENT_PORT
from k8slite.cluster.settings.upstream_addresses import ETCD_PEER_PORT as ETCD_PEER_PORT
from k8slite.cluster.settings.upstream_addresses import etcd_url as etcd_url
from k8slite.cluster.settings.upstream_addresses import private_address as private_address

SECURE_PORTS: Final = {"controller-manager": 10257, "scheduler": 10259}


def all_addresses(spec: ClusterSpec, place: Place) -> dict[str, list[str]]:
    """Return the IP addresses of each program, by the name of its component."""
    return {
        each.name: [
            private_address(each.role, each.number),
            *([place.control_plane_address(each.number)] if each.role == "apiserver" else []),
        ]
        for each in components(spec)
        if each.role in CONTROL_ROLES
    }
