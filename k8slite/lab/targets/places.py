"""Chooses the node or zone that `node-of:APP` and `zone-of:APP` stand for. Pure."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping

from k8slite.lab.targets.notation import Target, parse_target


def nodes_to_hit(
    zones: Mapping[str, str],
    own: Iterable[str],
    services: Iterable[Iterable[str]],
    *,
    whole_zone: bool,
) -> list[str]:
    """Choose the node or zone with most of an application's pods, and return its nodes.

    `own` has the node of each such pod, and `services` the nodes of each Service's ready pods.
    The choice avoids the only place of a Service, whose outage would hide what the pods do.
    """
    places = {node: zone if whole_zone else node for node, zone in zones.items()}
    counts = Counter(places[node] for node in own if node in places)
    others = [{places[node] for node in nodes if node in places} for nodes in services]
    chosen = min(counts, key=lambda at: (others.count({at}), -counts[at], at), default=None)
    return [node for node, place in places.items() if place == chosen]


def nodes_target(nodes: Iterable[str]) -> Target:
    """The target of the nodes with these names."""
    return parse_target([n if re.fullmatch(r"node-[1-9]\d*", n) else f"host:{n}" for n in nodes])
