"""Describes active faults as the entries of `faults` in `k8slite status -o json`. Pure.

A fault has one entry for each host that it hits, which the verdict on the cluster's health reads.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

import attrs

from k8slite.cluster.health.reasons import listed
from k8slite.lab.faults.effects import DiskState, Effect, LinkState
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.kinds.network import NetworkFault
from k8slite.lab.faults.points import Traced
from k8slite.lab.faults.vocabulary import describe
from k8slite.lab.targets.resolution import OTHERS, Flow, Hit


@attrs.frozen
class FaultEntry:
    """A fault's effect on one host, as listed under `faults` in the cluster status.

    `others` are the hosts at the other end; empty for all. `loss` is the share of lost packets,
    where 1 is a partition. `delay` is in seconds.
    """

    host: str
    others: tuple[str, ...] = ()
    loss: float = 0.0
    delay: float = 0.0
    disk_full: bool = False

    def to_json(self) -> dict[str, Any]:
        return attrs.asdict(self)


def entries_of(
    injection: Injection, hit: Hit, hosts: Sequence[str], seconds_left: float
) -> list[dict[str, Any]]:
    """The entries of a fault that still applies to `hit`, in a cluster with these hosts."""
    fault = injection.fault
    common = {
        "kind": fault.kind,
        "seconds": max(0.0, seconds_left) if math.isfinite(seconds_left) else None,
        "id": injection.id,
    }
    if injection.is_armed or type(fault.effect) is Traced:
        common["passive"] = True  # it does nothing yet, so the cluster stays healthy
    if not injection.components:
        pods = f" ({listed(injection.targets)})" if injection.targets else ""
        words = describe(attrs.evolve(fault, seconds=None)) + pods
        entry = FaultEntry(str(fault.ends().get("target", fault.kind)))
        return [{**entry.to_json(), **common, "words": words}]
    if isinstance(fault, NetworkFault):
        links = _links(fault, injection.flows)
        common["words"] = "; ".join(fault.link_words(f.sources, _far_end(f)) for f in links)
        return [{**e.to_json(), **common} for e in _network_entries(fault.effect, links, hosts)]
    is_full = isinstance(effect := fault.effect, DiskState) and effect.full
    entries = (FaultEntry(name, disk_full=is_full) for name in hit.names)
    return [{**e.to_json(), **common, "words": fault.status_words(e.host)} for e in entries]


def _links(fault: NetworkFault, flows: Sequence[Flow]) -> list[Flow]:
    """The flows of a fault in one direction only, each with the target as its source."""
    if fault.direction == "from":
        return [Flow(flow.destinations, flow.sources) for flow in flows]
    return [f for at, f in enumerate(flows) if Flow(f.destinations, f.sources) not in flows[:at]]


def _network_entries(
    effect: Effect, links: Sequence[Flow], hosts: Sequence[str]
) -> list[FaultEntry]:
    state = effect if isinstance(effect, LinkState) else LinkState()
    entries = []
    for link in links:
        others = link.destinations
        if others == OTHERS:  # the parts of a target still reach each other
            others = tuple(h for h in hosts if h not in link.sources and len(link.sources) > 1)
        entries += [FaultEntry(host, others, state.loss, state.delay) for host in link.sources]
    return entries


def _far_end(link: Flow) -> str:
    return "all others" if link.destinations == OTHERS else ", ".join(link.destinations)
