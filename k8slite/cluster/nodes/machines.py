"""The machines of the local cloud: which nodes exist, in which zone, with which addresses.

They are in one file, `cloud.json`, in the cluster's data. The controllers of `k8slite.cloud` read
it; only the supervisor writes it. A deleted machine stays away, also after `stop` and `start`,
until it is restored.
"""

from __future__ import annotations

import json
from typing import Any, Final

from k8slite.cluster.settings.endpoint import PLANE_NODES_AFTER
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from raftkv.base.atomic_files import write_file

REGION: Final = "local"


def provider_prefix(spec: ClusterSpec) -> str:
    return f"k8slite://{spec.name}/"


def node_names(spec: ClusterSpec) -> list[str]:
    return [spec.node_name(number) for number in spec.node_numbers]


def zone_of(spec: ClusterSpec, number: int) -> str:
    """Return a node's configured zone, or else assign `local-a`, `local-b`, ... round-robin."""
    settings = spec.settings_of(number)
    own = settings.all_labels.get("topology.kubernetes.io/zone") if settings else ""
    if spec.control_plane_endpoint and number > PLANE_NODES_AFTER:
        number -= PLANE_NODES_AFTER  # the node is in the zone of its control plane
    return own or f"local-{chr(ord('a') + (number - 1) % spec.zones)}"


def marks_of(spec: ClusterSpec, number: int) -> dict[str, Any]:
    """The `labels` and `taints` of the cluster's description; empty if the node has none."""
    settings = spec.settings_of(number)
    if settings is None or not (settings.all_labels or settings.taints):
        return {}
    return {"labels": settings.all_labels, "taints": settings.api_taints}


def labels_of(spec: ClusterSpec, number: int) -> dict[str, str]:
    """The labels with which a node registers. The cloud controller restores missing ones."""
    return {
        "topology.kubernetes.io/zone": zone_of(spec, number),
        "topology.kubernetes.io/region": REGION,
        "node.kubernetes.io/instance-type": type_of(spec),
    }


def type_of(spec: ClusterSpec) -> str:
    return f"k8slite.{spec.runtime}"


def deleted(layout: Layout) -> set[str]:
    """Nodes whose machine was deleted."""
    try:
        return set(json.loads(layout.machines.read_bytes())["deleted"])
    except FileNotFoundError:
        return set()


def write(layout: Layout, spec: ClusterSpec, place: Place, gone: set[str]) -> None:
    """Write the file with all machines except for deleted ones. Raises OSError."""
    machines: dict[str, Any] = {}
    for number, name in zip(spec.node_numbers, node_names(spec), strict=True):
        if name not in gone:
            machines[name] = {
                "provider_id": provider_prefix(spec) + name,
                "addresses": [] if spec.has_fleet else [["InternalIP", place.node_address(number)]],
                "type": type_of(spec),
                "zone": zone_of(spec, number),
                "region": REGION,
                **({"marks": marks} if (marks := marks_of(spec, number)) else {}),
            }
    text = json.dumps({"machines": machines, "deleted": sorted(gone)}, indent=1) + "\n"
    write_file(layout.machines, text.encode(), 0o600)
