"""Tells writes that are late from writes that are lost, by what the replicas show over time. Pure.

No wait can prove a loss, so this looks for evidence. A write counts as lost if no replica has it,
later writes through the same pod have overtaken it, and nothing has arrived for as long as the last
arrival took. Without such evidence the wait goes on, and at its limit the question stays open.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet
from enum import Enum, auto
from typing import Any, Final, NamedTuple

__all__ = ["Convergence", "Reading", "State"]

FRESH_SECONDS: Final = 0.75
"""The writes of the load's last moments met no fault, so a prompt system shows all of them."""
PATIENCE_SECONDS: Final = 20.0
"""How long a silent pod, a second leader, or a follower that is ahead may delay the decision."""
MARKINGS_MAX: Final = 3

Values = AbstractSet[Any]


class State(Enum):
    WAITING = auto()
    COMPLETE = auto()
    LOST = auto()
    """No replica has some of the writes."""
    LOST_BY_LEADER = auto()
    """Only followers have some of the writes, and the leader does not learn from followers."""
    DIVERGED = auto()
    UNDECIDED = auto()
    """The limit is reached, and what is missing may still come."""


class Reading(NamedTuple):
    """One round of reads, which began at `t`."""

    t: float
    views: Mapping[str, Values]
    """What was found beside each pod that has answered. There is at least one."""
    leader: str = ""
    """The pod that leads, if exactly one does."""
    is_whole: bool = True
    """Whether every pod that serves clients has answered, and at most one pod leads."""


class _Write(NamedTuple):
    pod: str
    invoked: float
    certain: float = math.inf
    """When the write was acknowledged, or else first read."""


class _Progress:
    """The writes that one view lacks, and when that set last changed."""

    def __init__(self, t: float, missing: Values) -> None:
        self.missing = missing
        self._began = self._changed = self._arrived = t
        self._been_there: set[Any] = set()
        self._been_missing = set(missing)

    def update(self, t: float, missing: Values) -> None:
        """Note what is missing now. A value counts once, as reads may alternate replicas."""
        if arrived := self.missing - missing - self._been_there:
            self._been_there |= arrived
            self._changed = self._arrived = t
        if not missing <= self._been_missing:
            self._been_missing |= missing
            self._changed = t
        self.missing = missing

    def has_stopped(self, t: float, steady: float) -> bool:
        return t - self._changed >= max(steady, self._arrived - self._began)


class Convergence:
    """Decides from a load's writes and the reads after it whether writes are late or lost.

    `steady`: for how long nothing must arrive before anything is called lost. `waits_out`: whether
    a loss is only declared at the limit.
    """

    def __init__(self, steady: float, *, waits_out: bool = False) -> None:
        self.expected: set[Any] = set()
        """The values that were acknowledged or have been read, so that every replica needs them."""
        self._steady, self._waits_out = steady, waits_out
        self._writes: dict[Any, _Write] = {}
        self._seen: set[Any] = set()
        self._markers: set[Any] = set()
        self._markings = 0
        self._progress: dict[str | None, _Progress] = {}
        """The progress of each pod, and under None that of all pods together."""
        self._views: dict[str, Values] = {}
        self._heard: dict[str, float] = {}
        self._went_back = self._marked = -math.inf
        self._load_ended = math.inf

    def wrote(self, value: Any, pod: str, invoked: float, acknowledged: float = math.inf) -> None:
        """Take note of a write that has or may have taken effect."""
        self._writes[value] = _Write(pod, invoked, acknowledged)
        if math.isfinite(acknowledged) or value in self._seen:
            self.expected.add(value)
            if invoked >= self._load_ended:
                self._markers.add(value)

    def saw(self, values: Values, t: float) -> None:
        """Take note of values that a read has returned."""
        for value in (values - self.expected) & self._writes.keys():
            self._writes[value] = self._writes[value]._replace(certain=t)
            self.expected.add(value)
        self._seen |= values

    def end_load(self, t: float) -> None:
        """From now on, writes are markers: they show whether the system is prompt."""
        self._load_ended = t

    def wants_markers(self) -> bool:
        """Whether to write through every pod now. Markers that a deposed leader took are gone."""
        is_due = not self._markers or self._went_back > self._marked
        is_missing = any(self._progress[pod].missing for pod in self._views)
        return is_missing and is_due and (not self._markers or self._markings < MARKINGS_MAX)

    def marked(self, t: float) -> None:
        self._marked, self._markings = t, self._markings + bool(self._markers)

    def observe(self, reading: Reading) -> None:
        t, views = reading.t, reading.views
        for pod, found in views.items():
            self.saw(found, t)
            self._heard[pod] = t
            if (self._views.get(pod, set()) - found) & self.expected:
                self._went_back = t
        self._views = dict(views)
        due = {value for value in self.expected if self._writes[value].certain <= t}
        lacking: dict[str | None, Values] = {pod: due - found for pod, found in views.items()}
        lacking[None] = due.difference(*views.values())
        for key, missing in lacking.items():
            self._progress.setdefault(key, _Progress(t, missing)).update(t, missing)

    def missing(self, pod: str | None = None) -> Values:
        """The values that a pod lacked in the last reading; by default, those that all lacked."""
        return self._progress[pod].missing

    def lags(self) -> dict[str, int]:
        """How many writes each pod lacked when it was last heard, if it lacked any."""
        return {pod: len(self.missing(pod)) for pod in sorted(self._heard) if self.missing(pod)}

    def silent(self, reading: Reading) -> set[str]:
        """The pods that have answered lately, but not this time."""
        lately = {pod for pod, t in self._heard.items() if reading.t - t < PATIENCE_SECONDS}
        return lately - reading.views.keys()

    def decide(self, reading: Reading, *, is_last: bool) -> State:
        """Observe a reading after the load. With `is_last`, the result is never WAITING."""
        self.observe(reading)
        t, views, leader = reading.t, reading.views, reading.leader
        is_late = is_last or t - self._load_ended >= PATIENCE_SECONDS
        if not any(map(self.missing, views)):
            if any(map(self.missing, self.silent(reading))):
                return State.UNDECIDED if is_last else State.WAITING
            is_steady = t - self._went_back >= self._steady
            is_done = is_last or (is_steady and (reading.is_whole or is_late))
            return State.COMPLETE if is_done else State.WAITING
        may_end = is_last or not self._waits_out
        agree = all(self.missing(pod) == self.missing() for pod in views)
        # Unless a leader has the last word, a pod that has not answered may have the writes.
        unheard = self.silent(reading) | (self.writers(self.missing()) - views.keys())
        is_clear = agree and reading.is_whole and (bool(leader) or not unheard)
        if may_end and (is_last or is_clear) and self._is_lost(None, reading, is_last):
            return State.LOST
        if may_end and is_late and leader in views and self._is_lost(leader, reading, is_last):
            return State.LOST_BY_LEADER
        if not is_last:
            return State.WAITING
        return State.DIVERGED if self._has_diverged(reading) else State.UNDECIDED

    def _is_lost(self, pod: str | None, reading: Reading, is_last: bool) -> bool:
        missing = self.missing(pod)
        if not missing or not self._progress[pod].has_stopped(reading.t, self._steady):
            return False
        found = reading.views[pod] if pod else set().union(*reading.views.values())
        overtaken = self._overtaken(missing, found)
        if self._markers & found:
            # A pod that takes no more writes cannot overtake its own, so any marker does.
            takers = self.writers(self._markers)
            overtaken |= {value for value in missing if self._writes[value].pod not in takers}
        if not is_last:
            fresh = self._load_ended - FRESH_SECONDS
            return overtaken == missing and all(self._writes[v].invoked < fresh for v in missing)
        has_vanished = pod is None and not missing.isdisjoint(self._seen)
        takes_nothing = pod is None and not self._markers and reading.is_whole
        return bool(overtaken) or has_vanished or takes_nothing

    def _overtaken(self, missing: Values, found: Values) -> set[Any]:
        """The missing values after which the same pod took a write that was found."""
        newest: dict[str, float] = {}
        for pod, invoked, _ in self._known(found):
            newest[pod] = max(invoked, newest.get(pod, -math.inf))
        writes = ((value, self._writes[value]) for value in missing)
        return {v for v, write in writes if newest.get(write.pod, -math.inf) >= write.certain}

    def _has_diverged(self, reading: Reading) -> bool:
        """Whether the differences have stopped changing, and lag does not explain them.

        A replica that lags has the older writes of a pod and lacks the newer ones. Two replicas
        that once got each other's writes, and have both ceased to, no longer replicate.
        """
        behind = {pod: found for pod, found in reading.views.items() if self.missing(pod)}
        stopped = (self._progress[pod].has_stopped(reading.t, self._steady) for pod in behind)
        if self.missing() or not all(stopped):
            return False
        if any(self._overtaken(self.missing(pod), found) for pod, found in behind.items()):
            return True
        ceased = {
            (pod, writer)
            for pod, found in behind.items()
            for writer in self.writers(self.missing(pod)) & self.writers(found)
            if writer != pod and self.missing(pod) & behind.get(writer, set())
        }
        return any((writer, pod) in ceased for pod, writer in ceased)

    def _known(self, values: Values) -> Iterable[_Write]:
        return (self._writes[value] for value in values if value in self._writes)

    def writers(self, values: Values) -> set[str]:
        """The pods that took these writes."""
        return {write.pod for write in self._known(values)}
