"""Shortens a long log to the lines that explain a run, and marks what it leaves out. Pure."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from k8slite.lab.journal import AppState, FaultEnded, FaultStarted, Journal, LogLine, Record
from k8slite.lab.journal.cluster_records import LogGap
from k8slite.lab.journal.fatal_errors import fatal_lines

NEAR_LINES: Final = 50
"""How many lines are kept on each side of a fault's start or end, or of a change of the leader."""
NEAR_LINES_TOTAL: Final = 2000
TELLING_LINES: Final = 100
ELECTION: Final = re.compile(r"(?i)lead(er|ing)|\blease|(?<![a-z])elect|primary|promot|failover")
ALARM: Final = re.compile(r"(?i)error|fatal|panic|exception|warn|fail|^[EWF]\d{4} ")
VARYING: Final = re.compile(r"[\w.:/-]*[\d-][\w.:/-]*")
"""A time, a number or a name, in which repetitions of one message differ."""


class Moments:
    """The times at which a fault began or ended, or an application's leaders changed."""

    def __init__(self) -> None:
        self.times: list[float] = []
        self._leaders: dict[str, set[str]] = {}

    @classmethod
    def of(cls, journal: Journal) -> Moments:
        moments = cls()
        records: list[Record] = [*journal.of(FaultStarted), *journal.of(FaultEnded)]
        records += journal.of(AppState)
        for record in records:
            moments.saw_record(record)
        return moments

    def saw_record(self, record: Record) -> None:
        if isinstance(record, FaultStarted | FaultEnded):
            self.times.append(record.t)
        elif isinstance(record, AppState):
            if set(record.leaders) != self._leaders.get(record.app, set()):
                self.times.append(record.t)
            self._leaders[record.app] = set(record.leaders)


def abridged(
    lines: Sequence[LogLine], moments: Sequence[float], tail: int
) -> Iterator[LogLine | LogGap]:
    """Yield one container's last lines, those near the moments, and those that tell the most."""
    if len(lines) <= tail:
        yield from lines
        return
    texts = [line.text for line in lines]
    kept = {*range(len(lines) - tail, len(lines)), *fatal_lines(texts), *_telling(texts)}
    times = [line.t for line in lines]
    # The lines of a moment just outside of this part of the log are at its edge.
    positions = {bisect_left(times, moment) for moment in moments}
    for position in positions:
        near = min(NEAR_LINES, max(1, NEAR_LINES_TOTAL // (2 * len(positions))))
        kept.update(range(position - near, position + near))
    for is_kept, indexes in groupby(range(len(lines)), kept.__contains__):
        part = [lines[index] for index in indexes]
        if is_kept:
            yield from part
        else:
            yield LogGap(part[0].t, part[-1].t, part[0].source, len(part))


def _telling(texts: Sequence[str]) -> list[int]:
    """Find the first and last time of each message, preferring elections, errors and rare ones.

    A failed renewal comes many seconds after its fault, which is far away in a busy log.
    """
    by_message = defaultdict(list)
    for index, text in enumerate(texts):
        by_message[VARYING.sub("", text)].append(index)

    def rank(indexes: list[int]) -> tuple[bool, bool, int]:
        text = texts[indexes[0]]
        return not ELECTION.search(text), not ALARM.search(text), len(indexes)

    best = sorted(by_message.values(), key=rank)[:TELLING_LINES]
    return [index for indexes in best for index in (indexes[0], indexes[-1])]


def gap_line(gap: LogGap) -> LogLine:
    """Describe a gap as a line of its log."""
    count = f"{gap.lines:,} {'line is' if gap.lines == 1 else 'lines are'} left out"
    what = count if gap.lines else "lines may be missing"
    return LogLine(gap.t, gap.source, f"[... {what} from here to {gap.end:.3f}s ...]")
