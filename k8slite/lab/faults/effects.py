"""Computes the state of links, disks and clocks from the set of active faults. Pure.

Real and simulated clusters both apply these states, and nothing else. So faults combine in the
same way in both, and can be healed in any order.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

import attrs

from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.faults.resolution import Resolved
from k8slite.lab.faults.values import (
    Bandwidth,
    Delay,
    Drop,
    Fault,
    Fill,
    HangDisk,
    Kill,
    LoseDisk,
    Partition,
    PowerLoss,
    Reset,
    Restart,
    Skew,
    SlowDisk,
)
from k8slite.lab.targets.notation import Pods, parts_of

__all__ = [
    "DiskState", "LinkState", "clock_offset", "combine", "disk_state", "duration_of", "link_state",
]  # fmt: skip


@attrs.frozen
class LinkState:
    """One direction of a link. The default is a link without faults.

    `loss` is the share of lost packets; 1 is a partition. The delay of a packet is spread evenly
    over `delay` ± `jitter` seconds, but is never negative. `rate` is in bytes per second.
    """

    loss: float = 0.0
    delay: float = 0.0
    jitter: float = 0.0
    rate: float = math.inf


@attrs.frozen
class DiskState:
    """A disk. `delay` is added to each sync, and syncs do not return while it `hangs`."""

    delay: float = 0.0
    hangs: bool = False
    full: bool = False


def combine(faults: Iterable[Fault]) -> LinkState:
    """The state of a link with all these faults: delays add up, each loss applies, and the lowest
    rate holds.
    """
    passes, delay, jitter, rate = 1.0, 0.0, 0.0, math.inf
    for fault in faults:
        if isinstance(fault, Partition):
            passes = 0.0
        elif isinstance(fault, Drop):
            passes *= 1 - fault.percent / 100
        elif isinstance(fault, Delay):
            delay, jitter = delay + fault.by, jitter + fault.jitter
        elif isinstance(fault, Bandwidth):
            rate = min(rate, fault.rate)
    return LinkState(1 - passes, delay, jitter, rate)


def link_state(active: Iterable[Resolved], source: str, destination: str) -> LinkState:
    """The state of the link that carries packets from one host to another."""
    return combine(
        each.fault for each in active if any(f.carries(source, destination) for f in each.flows)
    )


def disk_state(active: Iterable[Resolved], host: str) -> DiskState:
    """The state of the disk of a store member or a node."""
    faults = [each.fault for each in active if host in each.hit.hosts]
    return DiskState(
        delay=sum(fault.by for fault in faults if isinstance(fault, SlowDisk)),
        hangs=any(isinstance(fault, HangDisk) for fault in faults),
        full=any(isinstance(fault, Fill) for fault in faults),
    )


def clock_offset(active: Iterable[Resolved], component: str) -> float:
    """The seconds by which the wall clock of a component is ahead."""
    skews = [each.fault for each in active if component in each.hit.components]
    return sum(fault.by for fault in skews if isinstance(fault, Skew))


def duration_of(fault: Fault, takeover_seconds: float) -> float:
    """How long a fault lasts. `takeover_seconds` is long enough for any standby to take over."""
    if isinstance(fault, ChaosMesh) and not fault.manifest.fault.lasts:
        return 0.0
    if fault.seconds is not None:
        return fault.seconds
    if isinstance(fault, Kill) and all(isinstance(part, Pods) for part in parts_of(fault.target)):
        return 0.0
    if isinstance(fault, Kill | PowerLoss):
        return takeover_seconds
    return 0.0 if isinstance(fault, Restart | Reset | LoseDisk) else math.inf
