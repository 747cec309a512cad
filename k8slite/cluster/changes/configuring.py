"""Compares a cluster with an edited config file, and decides which changes are allowed (pure)."""

from __future__ import annotations

from typing import Any, Final

import attrs

from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec
from k8slite.cluster.settings.up_options import Use, options_with

ROLLING: Final = options_with(Use.ROLLS)
STORE_SETTINGS: Final = tuple(option for option in ROLLING if option != "upstream_dir")
COPIED: Final = options_with(Use.CHANGES_BY_FILE)
CHANGEABLE: Final = (
    *COPIED,
    *options_with(Use.SCALES),
    "vacant",
    "node_settings",
    "plane_settings",
)
IMPLIED: Final = (
    "name", "user_namespace", "runtime_endpoint", "etcd_servers", "store_argument", "store_package",
    "load_image", "realistic", "test_process", "runs_only_shipped",
)  # fmt: skip


def unchangeable(old: ClusterSpec, wanted: ClusterSpec) -> list[tuple[str, object, object]]:
    """Each option that differs and cannot change, with the value that it has and that wanted."""

    def value(spec: ClusterSpec, option: str) -> Any:
        found = getattr(spec, {"runtime": "runtime_flag", "store": "kept_in"}.get(option, option))
        return ",".join(sorted(found.split(","))) if option == "feature_gates" else found

    options = [f.name for f in attrs.fields(ClusterSpec) if f.name not in (*CHANGEABLE, *IMPLIED)]
    differing = (option for option in options if value(old, option) != value(wanted, option))
    return [(option, value(old.shown, option), value(wanted.shown, option)) for option in differing]


def staying(old: ClusterSpec, wanted: ClusterSpec) -> list[int]:
    """The numbers of the nodes that both have."""
    both = sorted(set(old.worker_numbers) & set(wanted.worker_numbers))
    return [number for number in both if old.node_name(number) == wanted.node_name(number)]


def with_changeable(old: ClusterSpec, wanted: ClusterSpec) -> ClusterSpec:
    """The old spec with all that is wanted and needs no scaling. Its nodes keep their names.

    Raises InvalidSpec if two nodes would then have one name.
    """
    nodes = list(wanted.node_settings)
    for number in old.worker_numbers:
        own = old.settings_of(number)
        if number <= len(nodes):
            nodes[number - 1] = attrs.evolve(nodes[number - 1], name=own.name if own else "")
        elif own is not None and own.name:
            nodes += [type(own)()] * (number - 1 - len(nodes)) + [type(own)(name=own.name)]
    planes = list(wanted.plane_settings)
    for plane, number in old.plane_nodes.items():
        if plane <= len(planes):
            planes[plane - 1] = attrs.evolve(planes[plane - 1], name=old.node_name(number))
        elif plane <= len(old.plane_settings):
            planes += old.plane_settings[len(planes) : plane]  # it keeps its name until it leaves
    names = [node.name for node in (*nodes, *planes) if node.name]
    if len(set(names)) < len(names):
        raise InvalidSpec("two nodes would have one name: run the command again")
    return attrs.evolve(
        old,
        **{option: getattr(wanted, option) for option in COPIED},
        node_settings=tuple(nodes),
        plane_settings=tuple(planes),
    )


def with_rolling_of(old: ClusterSpec, wanted: ClusterSpec) -> ClusterSpec:
    """Return the old spec with only the options in `ROLLING` updated from `wanted`."""
    return attrs.evolve(old, **{option: getattr(wanted, option) for option in ROLLING})


def with_ports_of(old: ClusterSpec, wanted: ClusterSpec) -> ClusterSpec:
    """Return the old spec with only its ports updated from `wanted`."""
    nodes = []
    kept = set(staying(old, wanted))
    for number, node in enumerate(old.node_settings, 1):
        other = wanted.settings_of(number) if number in kept else None
        nodes.append(attrs.evolve(node, publish=other.publish if other else ""))
    return attrs.evolve(
        old,
        publish=wanted.publish,
        host_loopback_ports=wanted.host_loopback_ports,
        node_settings=tuple(nodes),
    )


def capacity_of(spec: ClusterSpec, number: int) -> dict[str, str]:
    """Return the capacity overrides that the config file sets for a node."""
    own = spec.settings_of(number)
    return dict(own.capacity) if own else {}


def kubelets_to_restart(old: ClusterSpec, new: ClusterSpec) -> list[int]:
    """List the nodes whose kubelets must restart because their settings have changed."""

    def read(spec: ClusterSpec, number: int) -> tuple[object, ...]:
        own = spec.settings_of(number)
        eviction = own.eviction_hard if own else ()
        return spec.registry_mirrors, capacity_of(spec, number), spec.mounts_of(number), eviction

    return [n for n in new.node_numbers if read(old, n) != read(new, n)]
