"""Computes the state of links, disks and clocks from the set of active faults. Pure.

Real and simulated clusters compute these states anew whenever a fault begins or ends. So faults
combine in the same way in both, and can be healed in any order.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import TypeVar

from k8slite.lab.faults.effects import ClockOffset, DiskState, LinkState
from k8slite.lab.faults.values import Resolved

T = TypeVar("T")


def _effects(active: Iterable[Resolved], kind: type[T]) -> list[T]:
    return [effect for each in active if isinstance(effect := each.fault.effect, kind)]


def combine(states: Iterable[LinkState]) -> LinkState:
    """Combine faults of one link: delays add up, each loss applies, and the lowest rate holds."""
    loss, delay, jitter, rate = 0.0, 0.0, 0.0, math.inf
    for each in states:
        loss = 1.0 if 1 in (loss, each.loss) else loss + (1 - loss) * each.loss
        delay, jitter, rate = delay + each.delay, jitter + each.jitter, min(rate, each.rate)
    return LinkState(loss, delay, jitter, rate)


def link_state(active: Iterable[Resolved], source: str, destination: str) -> LinkState:
    """The state of the link that carries packets from one host to another."""
    return combine(_effects((f for f in active if f.carries(source, destination)), LinkState))


def disk_state(active: Iterable[Resolved], host: str) -> DiskState:
    """The state of the disk of a store member or a node."""
    states = _effects((each for each in active if host in each.hit.hosts), DiskState)
    return DiskState(
        delay=sum(state.delay for state in states),
        hangs=any(state.hangs for state in states),
        full=any(state.full for state in states),
    )


def clock_offset(active: Iterable[Resolved], component: str) -> float:
    """The seconds by which the wall clock of a component is ahead."""
    offsets = _effects((each for each in active if component in each.hit.components), ClockOffset)
    return sum(offset.seconds for offset in offsets)
