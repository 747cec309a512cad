"""Describes active faults as the entries of `faults` in `k8slite status -o json`. Pure.

A fault has one entry for each host that it hits, which the verdict on the cluster's health reads.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

import attrs

from k8slite.cluster.health.reasons import listed
from k8slite.lab.base.fields import duration_text
from k8slite.lab.faults import values as faults
from k8slite.lab.faults.effects import combine
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.options import RATE
from k8slite.lab.faults.resolution import OTHERS, Flow, Hit
from k8slite.lab.faults.vocabulary import describe

__all__ = ["FaultEntry", "entries_of"]


@attrs.frozen
class FaultEntry:
    """`others`: the hosts at the other end; empty for all. `loss`: the share of lost packets; 1 is
    a partition. `delay`: in seconds.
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
    if not injection.components:
        pods = f" ({listed(injection.targets)})" if injection.targets else ""
        words = describe(attrs.evolve(fault, seconds=None)) + pods
        entry = FaultEntry(str(getattr(fault, "target", fault.kind)))
        return [{**entry.to_json(), **common, "words": words}]
    if isinstance(fault, faults.NetworkFault):
        common["words"] = _network_words(fault, injection.flows)
        entries = _network_entries(fault, injection.flows, hosts)
        return [{**entry.to_json(), **common} for entry in entries]
    is_full = isinstance(fault, faults.Fill)
    return [
        {**FaultEntry(name, disk_full=is_full).to_json(), **common, "words": _words(fault, name)}
        for name in hit.names
    ]


def _links(fault: faults.NetworkFault, flows: Sequence[Flow]) -> list[Flow]:
    """The flows without their ways back, each with the target as its source."""
    if fault.direction == "from":
        return [Flow(flow.destinations, flow.sources) for flow in flows]
    return [f for at, f in enumerate(flows) if Flow(f.destinations, f.sources) not in flows[:at]]


def _network_entries(
    fault: faults.NetworkFault, flows: Sequence[Flow], hosts: Sequence[str]
) -> list[FaultEntry]:
    state, entries = combine([fault]), []
    loss = fault.percent / 100 if isinstance(fault, faults.Drop) else state.loss
    for link in _links(fault, flows):
        others = link.destinations
        if others == OTHERS:  # the parts of a target still reach each other
            others = tuple(h for h in hosts if h not in link.sources and len(link.sources) > 1)
        entries += [FaultEntry(host, others, loss, state.delay) for host in link.sources]
    return entries


def _network_words(fault: faults.NetworkFault, flows: Sequence[Flow]) -> str:
    return "; ".join(_link_words(fault, link) for link in _links(fault, flows))


def _link_words(fault: faults.NetworkFault, link: Flow) -> str:
    near = listed(link.sources)
    far = "all others" if link.destinations == OTHERS else ", ".join(link.destinations)
    if isinstance(fault, faults.Partition) and fault.direction == "both":
        return f"{near} {'is' if len(link.sources) == 1 else 'are'} cut off from {far}"
    way = {"to": f"from {near} to {far}", "from": f"from {far} to {near}"}.get(
        fault.direction, f"between {near} and {far}"
    )
    if isinstance(fault, faults.Delay):
        jitter = f" ± {fault.jitter * 1000:g}" if fault.jitter else ""
        return f"packets {way} take {fault.by * 1000:g}{jitter} ms longer"
    if isinstance(fault, faults.Bandwidth):
        return f"each link {way} carries at most {RATE.write(fault.rate)}"
    if isinstance(fault, faults.Reset):
        again = f" every {duration_text(fault.every)}" if fault.seconds else ""
        return f"connections {way} are reset{again}"
    share = f"{fault.percent:g} % of the" if isinstance(fault, faults.Drop) else "all"
    return f"{share} packets {way} are lost"


def _words(fault: faults.Fault, name: str) -> str:
    if isinstance(fault, faults.SlowDisk):
        return f"each sync of {name} takes {fault.by * 1000:g} ms longer"
    if isinstance(fault, faults.Skew):
        way = "ahead" if fault.by > 0 else "behind"
        return f"the clock of {name} is {duration_text(abs(fault.by))} {way}"
    return {
        "kill": "{} is killed",
        "pause": "{} is paused",
        "restart": "{} is being restarted",
        "fill": "{} has no space left on its disk",
        "hang-disk": "the disk of {} hangs",
        "lose-disk": "{} has lost its disk",
    }[fault.kind].format(name)
