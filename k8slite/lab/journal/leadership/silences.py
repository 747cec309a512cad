"""Finds when a leader stopped serving, from what its clients and its Lease show. Pure.

Faults and elections do not show that. A leader can hang without a fault, and its followers wait
for a timeout before they react.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from functools import cached_property, partial
from itertools import accumulate, pairwise
from operator import attrgetter
from typing import Final, NamedTuple

from k8slite.lab.journal import FaultSpan, Member, Op

LATE_RENEWAL_FACTOR: Final = 1.5
"""A renewal is overdue after so many of the usual pauses, which libraries vary at random."""
LATE_RENEWAL_SECONDS: Final = 0.5
ONSET_SECONDS: Final = 1.0
"""A leader may serve for this long under a fault that then stops its clients."""
SAMPLE_AGE_SECONDS: Final = 0.5
"""How old a member's status may be when it is recorded."""
_SENT: Final = attrgetter("sent")
_END: Final = attrgetter("end")
_DUE: Final = attrgetter("t")


class Silence(NamedTuple):
    """A leader served until `last` or later, and had stopped by `overdue`."""

    last: float = -math.inf
    overdue: float = math.inf
    """When the next sign of service should have come, or infinity if none was expected."""
    is_exact: bool = False
    """Whether service ended at `last`, because a Lease's holder serves by renewing it."""

    def began_with(self, fault: FaultSpan) -> bool:
        """Whether this fault can explain the silence, because both began together."""
        return self.last - ONSET_SECONDS <= fault.start <= self.overdue


class Writes:
    """The writes of one leader's clients. A rejected write shows neither service nor a stall."""

    def __init__(self, ops: Iterable[Op]) -> None:
        self._attempts = sorted((op for op in ops if not op.rejected), key=_DUE)
        self._served = sorted((op for op in self._attempts if op.outcome == "ok"), key=_END)
        # A write that was held up can be acknowledged after newer ones.
        self._newest: list[Op] = list(accumulate(self._served, partial(max, key=_SENT)))

    def silence_at(self, t: float) -> Silence:
        """Describe the time since the newest write that had been acknowledged by `t`."""
        position = bisect_right(self._served, t, key=_END)
        if not position:
            return Silence()
        newest = self._newest[position - 1]
        return Silence(newest.sent, self.next_due(newest.sent) + newest.end - newest.sent)

    def next_due(self, t: float) -> float:
        """Return when the first write after `t` was due, or infinity."""
        position = bisect_left(self._attempts, t + 1e-6, key=_DUE)
        return self._attempts[position].t if position < len(self._attempts) else math.inf

    def next_served(self, t: float) -> float:
        """Return when a write was first acknowledged from `t` on, or infinity."""
        position = bisect_left(self._served, t, key=_END)
        return self._served[position].end if position < len(self._served) else math.inf

    @cached_property
    def end(self) -> float:
        """When the last write ended or was given up."""
        return max(map(_END, self._attempts), default=-math.inf)


def renewal_silence(renewed: float, period: float) -> Silence:
    """Describe the time since a Lease's last renewal. `period` is 0 if it is unknown."""
    patience = LATE_RENEWAL_FACTOR * period + LATE_RENEWAL_SECONDS
    return Silence(renewed, renewed + patience if period else math.inf, is_exact=True)


def commit_signs(samples: Sequence[Member]) -> list[Member]:
    """List the samples after which the store committed more in the same term, in order.

    Each has the earliest time at which that commit can have happened.
    """
    by_member = sorted((s for s in samples if s.role != "down"), key=attrgetter("member"))
    signs = (
        old._replace(t=old.t - SAMPLE_AGE_SECONDS)
        for old, new in pairwise(by_member)
        if (old.member, old.term) == (new.member, new.term) and old.commit < new.commit
    )
    return sorted(signs)
