"""Topology hints for Services with topology-mode Auto: the zone that each endpoint serves (pure).

Zones get endpoints in proportion to the CPU of their nodes. Most endpoints serve their own zone;
zones with too few get some from others. If an endpoint would be overloaded by more than 20 %, there
are no hints, and an event gives the reason.
Source: "Topology Aware Routing" in the Kubernetes documentation.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.api.values.quantity import milli_value
from k8slite.controllers.actions import Note

ZONE: Final = "topology.kubernetes.io/zone"
OLD_ANNOTATION: Final = "service.kubernetes.io/topology-aware-hints"
ANNOTATION: Final = "service.kubernetes.io/topology-mode"
NOT_FOR_PODS: Final = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master")
OVERLOAD: Final = 0.2
ENABLED: Final = "TopologyAwareHintsEnabled"
DISABLED: Final = "TopologyAwareHintsDisabled"

NO_ZONE: Final = "One or more endpoints do not have a zone specified"
NODES_UNKNOWN: Final = (
    "Insufficient Node information: allocatable CPU or zone not specified on one or more nodes"
)
TOO_FEW: Final = "Insufficient number of endpoints"
OVERLOADED: Final = (
    "Unable to allocate minimum required endpoints to each zone "
    "without exceeding overload threshold"
)


class Unhinted(Exception):
    """Raised when hints are not possible. The message is for the event."""


class Share(NamedTuple):
    """The minimum, maximum and desired number of endpoints of a zone."""

    minimum: int
    maximum: int
    desired: float


def is_auto(service: Obj) -> bool:
    """Return whether the annotation requests hints.

    It takes precedence over trafficDistribution.
    """
    annotations = service["metadata"].get("annotations") or {}
    return annotations.get(OLD_ANNOTATION, annotations.get(ANNOTATION)) in ("Auto", "auto")


def zone_share(node: Obj) -> tuple[str, int] | None:
    """Return a node's zone and allocatable CPU (in millicores), or None if it takes no pods."""
    labels = meta.labels(node)
    if not meta.condition_is(node, "Ready") or any(role in labels for role in NOT_FOR_PODS):
        return None
    allocatable = (node.get("status") or {}).get("allocatable") or {}
    return labels.get(ZONE, ""), milli_value(str(allocatable.get("cpu", "0")))


def processors_by_zone(nodes: Iterable[Obj]) -> dict[str, int]:
    """Return the allocatable CPU (in millicores) of each zone's ready nodes.

    Returns {} if a node has no zone or no allocatable CPU, or if there are fewer than two zones.
    """
    found: Counter[str] = Counter()
    for zone, processors in filter(None, map(zone_share, nodes)):
        if not zone or not processors:
            return {}
        found[zone] += processors
    return dict(found) if len(found) > 1 else {}


def allot(
    zones: Mapping[str, str], before: Mapping[str, str], processors: Mapping[str, int]
) -> dict[str, str]:
    """Assign each ready endpoint to a zone. Raises Unhinted.

    `zones` is the zone of each endpoint by uid ("": unknown). `before` gives the present hints,
    which are kept if possible, so that a change of one pod does not move the traffic of others.
    """
    shares = _shares(len(zones), processors)
    if not all(zones.values()):
        raise Unhinted(NO_ZONE)
    kept = {uid: before[uid] for uid in zones if before.get(uid) in shares}
    counts = Counter(kept.values())
    if len(kept) == len(zones) and all(
        share.minimum <= counts[zone] <= share.maximum for zone, share in shares.items()
    ):
        return kept
    hints = dict(zones)
    giving, receiving = _moves(shares, Counter(hints.values()))
    for uid in sorted(zones):
        if giving[zones[uid]] > 0 and receiving:
            giving[zones[uid]] -= 1
            hints[uid] = receiving.pop()
    return hints


def _shares(count: int, processors: Mapping[str, int]) -> dict[str, Share]:
    if not processors:
        raise Unhinted(NODES_UNKNOWN)
    numbers = f"({count} endpoints, {len(processors)} zones)"
    if len(processors) > count:
        raise Unhinted(f"{TOO_FEW} {numbers}")
    total = sum(processors.values())
    desired = {zone: count * own / total for zone, own in processors.items()}
    minimum = {zone: math.ceil(wanted / (1 + OVERLOAD)) for zone, wanted in desired.items()}
    spare = count - sum(minimum.values())
    if spare < 0:
        raise Unhinted(f"{OVERLOADED} {numbers}")
    return {
        zone: Share(least, least + spare, max(desired[zone], least))
        for zone, least in minimum.items()
    }


def _moves(
    shares: Mapping[str, Share], counts: Mapping[str, int]
) -> tuple[Counter[str], list[str]]:
    """Return how many endpoints zones give away, and the zones that get them, one item for each."""
    surplus = {zone: counts[zone] - share.desired for zone, share in shares.items()}
    giving: Counter[str] = Counter()
    receiving: list[str] = []
    while True:
        giver: str = max(sorted(surplus), key=surplus.__getitem__)
        taker: str = min(sorted(surplus), key=surplus.__getitem__)
        gives, takes = surplus[giver], -surplus[taker]
        if min(gives, takes) < 0.5 or max(gives, takes) < 1:
            return giving, receiving[::-1]
        giving[giver] += 1
        receiving.append(taker)
        surplus[giver] -= 1
        surplus[taker] += 1


def add_hints(
    service: Obj,
    family: str,
    endpoints: Mapping[str, Obj],
    slices: Sequence[Obj],
    processors: Mapping[str, int],
) -> list[Note]:
    """Add hints to the endpoints of one IP family (by the uid of their pods), if the Service
    requests them.

    Returns events. `slices` gives the present ones.
    """
    before = _hinted(slices)
    if not is_auto(service):
        if before and not service["spec"].get("trafficDistribution"):
            return [_note(service, DISABLED, "Topology Aware Hints has been disabled", family)]
        return []
    zones = {
        uid: endpoint.get("zone", "")
        for uid, endpoint in endpoints.items()
        if endpoint["conditions"]["ready"]
    }
    try:
        hints = allot(zones, before, processors)
    except Unhinted as error:
        return [_note(service, DISABLED, str(error), family)]
    for uid, zone in hints.items():
        endpoints[uid]["hints"] = {"forZones": [{"name": zone}]}
    if before:
        return []
    return [_note(service, ENABLED, "Topology Aware Hints has been enabled", family)]


def _note(service: Obj, reason: str, message: str, family: str) -> Note:
    kind = "Normal" if reason == ENABLED else "Warning"
    return Note(service, kind, reason, f"{message}, addressType: {family}")


def _hinted(slices: Sequence[Obj]) -> dict[str, str]:
    """Return the hinted zone of endpoints, by the uid of their pods."""
    found = {}
    for one in slices:
        for endpoint in one.get("endpoints") or ():
            zones = (endpoint.get("hints") or {}).get("forZones") or ()
            if zones:
                found[(endpoint.get("targetRef") or {}).get("uid", "")] = zones[0]["name"]
    return found
