"""Decides which fault deposed a leader, and when the failover began. Pure."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

from k8slite.lab.journal import FaultSpan
from k8slite.lab.journal.contents import MOMENT_SECONDS
from k8slite.lab.journal.leadership.dependencies import Dependency
from k8slite.lab.journal.leadership.silences import Silence
from k8slite.lab.journal.traits import Trait

LINGER_SECONDS: Final = 1.0
"""A fault that was healed this long before an election began can still be its cause."""
NOTICE_SECONDS: Final = 3.0
"""A leader's loss may go unnoticed for so long: until its next renewal, or the next question."""


class Loss(NamedTuple):
    """The known facts about how a leader lost its leadership."""

    leader: str
    since: float
    """When the former leader began to lead."""
    won: float
    """When its successor began to lead."""
    active: float
    """A fault that was healed before this time is too old to have deposed the leader."""
    stalled: float = math.inf
    """From when the leader was seen not to work; infinity if nothing shows that."""
    members: int = 3
    node: str = ""
    """The node of a leader that is a pod."""

    def is_hit_by(self, span: FaultSpan) -> bool:
        targets = {target.removeprefix("pod/") for target in span.fault.targets}
        # The pods of a node keep running while it restarts.
        return self.leader in targets or (self.node in targets and not span.has(Trait.SHUTS_DOWN))

    def is_stopped_by(self, span: FaultSpan) -> bool:
        """Whether the leader cannot lead under this fault: it does not run, or is in a minority."""
        stops = span.has(Trait.STOPS | Trait.SHUTS_DOWN) or isolates(span, self.members)
        return stops and self.is_hit_by(span)


class Onset(NamedTuple):
    """A failover began at `start`, or up to `uncertainty` seconds later."""

    start: float
    uncertainty: float = 0.0

    def cause_among(self, cause: FaultSpan | None, loss: Loss) -> FaultSpan | None:
        """Rule out a fault elsewhere that began when the leader had already stopped serving."""
        if cause is None or loss.is_hit_by(cause):
            return cause
        return cause if cause.start <= self.start + self.uncertainty + MOMENT_SECONDS else None

    def dated(self, cause: FaultSpan | None) -> float:
        """Return the time by which windows select the failover."""
        return max(self.start, cause.start) if cause else self.start + self.uncertainty


def find_cause(faults: Sequence[FaultSpan], loss: Loss) -> FaultSpan | None:
    """Find the fault that deposed a leader: one that targeted it, or else the most recent.

    Of several on the leader, it is the last unless that one found the leader gone already.
    """
    begun = [fault for fault in faults if fault.start <= loss.won]
    aimed: list[FaultSpan] = [
        fault for fault in begun if loss.is_hit_by(fault) and fault.end >= loss.since
    ]
    cause: FaultSpan | None = next(
        (f for f in reversed(aimed) if f.once or f.end >= loss.active), None
    )
    if cause is None:
        return next((fault for fault in reversed(begun) if fault.end >= loss.active), None)
    for earlier in reversed(aimed[: aimed.index(cause)]):
        reach = earlier.end
        if earlier.once and not loss.is_stopped_by(cause):
            reach += NOTICE_SECONDS
        was_stopped = loss.is_stopped_by(earlier) and cause.start <= reach + MOMENT_SECONDS
        was_stalled = loss.stalled + LINGER_SECONDS < cause.start
        if was_stopped or (was_stalled and earlier.end + NOTICE_SECONDS >= loss.stalled):
            cause = earlier
    return cause


def backdated(
    start: float,
    silence: Silence,
    loss: Loss,
    faults: Sequence[FaultSpan],
    needs: Sequence[Dependency] = (),
) -> Onset:
    """Move a failover's `start` back to when the leader fell silent, if that was earlier.

    The exception is a silence that began with another fault, and during which a fault hit the
    leader. It does not count if one of the clients' `needs` was down throughout. Otherwise either
    the leader or that other fault may be to blame, so the onset is uncertain.
    """
    if silence.overdue >= start or silence.last < loss.since:
        return Onset(start)
    is_hit = any(loss.is_hit_by(f) and silence.last <= f.start <= start for f in faults)
    others = [fault for fault in faults if not loss.is_hit_by(fault)]
    if is_hit and any(map(silence.began_with, others)):
        lasting = [f for f in others if f.start <= silence.overdue and start <= f.end]
        if any(need.is_down_under(lasting) for need in needs):
            return Onset(start)
        return Onset(silence.last, start - silence.last)
    if start - silence.overdue < MOMENT_SECONDS:  # one answer was a little late
        return Onset(silence.overdue, start - silence.overdue)
    return Onset(silence.last, 0.0 if silence.is_exact else silence.overdue - silence.last)


def isolates(span: FaultSpan, members: int) -> bool:
    """Whether a fault cuts a minority of so many members off from everything else."""
    options = span.fault.step.get(span.fault.kind, {})
    is_total = span.fault.kind == "partition" and {
        "peers",
        "groups",
        "shape",
        "direction",
    }.isdisjoint(options)
    return is_total and 2 * len(span.fault.targets) < max(members, 3)
