"""Finds the times in which no leader did an application's work. Pure."""

from __future__ import annotations

from itertools import pairwise
from typing import NamedTuple

from k8slite.lab.journal.leadership.periods import steady_period
from k8slite.lab.journal.leadership.work import Work, bursts_of


class Gap(NamedTuple):
    """The time between two pieces of work, or from the last one to the end of the run."""

    start: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.start


def gaps_of(work: Work) -> list[Gap]:
    """Return the gaps that the faults may have caused. Late work does not end a gap.

    There are none unless the leader always has work, because it might simply have had nothing to
    do. Work that is only known to be periodic may also be finished some time after the faults.
    """
    done = [act for act in work.acts if act.succeeded and work.is_by_leader(act)]
    early = [act for act in done if act.t < work.calm_until]
    if not (done and (work.is_busy or steady_period(bursts_of(early), work.calm_until))):
        return []
    times = [*([] if early else [work.calm_until]), *(act.t for act in done)]
    gaps = (Gap(*pair) for pair in pairwise([*times, work.journal.duration]))
    faults = work.journal.faults
    return [
        gap
        for gap in gaps
        if gap.end > work.calm_until and gap.seconds > 0
        if work.is_busy or any(gap.start < span.end + work.lease_seconds for span in faults)
    ]
