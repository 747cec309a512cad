"""Joins the overlapping reads of a container's log into records for the journal. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.lab.checkers.log_abridging import abridged
from k8slite.lab.journal import LogLine
from k8slite.lab.journal.cluster_records import LogGap

TAIL_LINES: Final = 200
READ_LINES_MAX: Final = 20_000
LINE_BYTES_MIN: Final = 40
"""The length of a line's prefix in a CRI log file."""
PENDING_MAX: Final = 2000
"""How many records wait for a pod that may never be hit."""


class ReadLine(NamedTuple):
    stamp: str
    line: LogLine


@attrs.define
class ContainerLog:
    """What has been read of one container's logs, over all of its restarts."""

    source: str
    restarts: int = 0
    """Its restart count at the last read."""
    is_complete: bool = False
    """Whether it had terminated before the last read."""
    _pending: list[LogLine | LogGap] = attrs.Factory(list)
    _last_lines: set[tuple[str, str]] = attrs.Factory(set)
    """The timestamp and text of the last line that was read from each of its logs."""
    _read_until: float = 0.0

    def add(self, read: Sequence[ReadLine], moments: Sequence[float], *, is_cut: bool) -> None:
        """Take the new lines of a read. `is_cut`: lines before the first one were not returned."""
        if not read:
            return
        keys = [(stamp, line.text) for stamp, line in read]
        known = next((n for n in reversed(range(len(keys))) if keys[n] in self._last_lines), None)
        if known is not None:
            self._last_lines.remove(keys[known])
        elif is_cut and read[0].line.t > 0:
            self.mark_missing(read[0].line.t)
        self._last_lines.add(keys[-1])
        new = [line for _, line in read[0 if known is None else known + 1 :] if line.t >= 0]
        self._pending += abridged(new, moments, TAIL_LINES)
        self._read_until = max(self._read_until, read[-1].line.t)
        if len(self._pending) > 2 * PENDING_MAX:
            gap = LogGap(self._pending[0].t, self._pending[-PENDING_MAX].t, self.source)
            self._pending[:-PENDING_MAX] = [gap]

    def mark_missing(self, end: float) -> None:
        """Note that whatever was logged between the last line that was read and `end` is lost."""
        self._pending.append(LogGap(min(self._read_until, end), end, self.source))

    def take(self) -> list[LogLine | LogGap]:
        """Return the records that have not been taken yet."""
        pending, self._pending = self._pending, []
        return pending


class Growth(NamedTuple):
    """How a pod's log files have changed since they were last read."""

    size: int
    has_rotated: bool

    @classmethod
    def between(cls, old: Mapping[str, int], new: Mapping[str, int]) -> Growth:
        rotated = [path for path in new if not path.endswith(".log")]
        has_rotated = any(new[path] != old.get(path) for path in rotated)
        before = {} if has_rotated else old
        current = (path for path in new if path not in rotated)
        return cls(sum(max(0, new[path] - before.get(path, 0)) for path in current), has_rotated)

    @property
    def lines(self) -> int:
        """How many lines to ask for, so that the answer overlaps the last one."""
        return min(TAIL_LINES + self.size // LINE_BYTES_MIN, READ_LINES_MAX)
