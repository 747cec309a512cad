"""Lists the pauses and kills that are in effect, from the states of the components."""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import Any

from k8slite.cluster.chaos.faults import Fault
from k8slite.cluster.processes.supervised import SupervisedProcess

__all__ = ["entry", "kind_of", "process_faults"]


def entry(fault: Fault, kind: str, seconds: float) -> dict[str, Any]:
    """A fault as `status` lists it. `seconds`: the time left; None in JSON if it has no end."""
    left = max(0.0, seconds) if math.isfinite(seconds) else None
    return {**fault.to_json(), "kind": kind, "seconds": left}


def kind_of(kept: SupervisedProcess) -> str:
    """The fault of a component's process: "kill", "pause" or none."""
    return "kill" if kept.dead_until is not None else "pause" if kept.paused else ""


def process_faults(
    components: Iterable[SupervisedProcess], paused_until: dict[str, float], now: float
) -> list[dict[str, Any]]:
    """One entry for each paused or killed component, or for a node if all of it is alike."""
    hosts: dict[str, list[SupervisedProcess]] = {}
    for kept in components:
        hosts.setdefault(kept.component.node or kept.name, []).append(kept)
    found = []
    for host, parts in hosts.items():
        alike = len({kind_of(kept) for kept in parts}) == 1
        for kept in parts[:1] if alike else parts:
            if kind := kind_of(kept):
                until = kept.dead_until or paused_until.get(kept.name, math.inf)
                found.append(entry(Fault(host if alike else kept.name), kind, until - now))
    return found
