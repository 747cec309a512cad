"""Distinguishes late writes from lost writes by watching the replicas over time. Pure.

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

FRESH_SECONDS: Final = 0.75
"""The writes of the load's last moments met no fault, so a prompt system shows all of them."""
PATIENCE_SECONDS: Final = 20.0
"""How long a silent pod, a second leader, or a follower that is ahead may delay the decision."""
MARKINGS_MAX: Final = 3
IN_FLIGHT_SECONDS: Final = 5.0
"""How long after its start a write without an answer is assumed to have taken effect, if ever."""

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


class _Stage(Enum):
    """The stage of the wait after a load. Later stages accept weaker evidence."""

    EARLY = auto()
    LATE = auto()
    """`PATIENCE_SECONDS` have passed."""
    LAST = auto()
    """The limit is reached."""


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
        self._missing_since = dict.fromkeys(missing, t)

    def update(self, t: float, missing: Values) -> None:
        """Record the missing values. Each counts once, as reads may alternate between replicas."""
        if arrived := self.missing - missing - self._been_there:
            self._been_there |= arrived
            self._changed = self._arrived = t
        if not missing <= self._been_missing:
            self._been_missing |= missing
            self._changed = t
        self.missing = missing
        self._missing_since = {value: self._missing_since.get(value, t) for value in missing}

    def missing_since(self, t: float) -> Values:
        """The values that every reading from `t` on has lacked."""
        return {value for value, since in self._missing_since.items() if since <= t}

    def has_stopped(self, t: float, steady: float) -> bool:
        """Whether nothing has changed for `steady`, nor for as long as the last arrival took."""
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
        self._seen: dict[Any, float] = {}
        """When each value was first read."""
        self._markers: set[Any] = set()
        self._markings = 0
        self._progress: dict[str | None, _Progress] = {}
        """The progress of each pod, and under None that of all pods together."""
        self._views: dict[str, Values] = {}
        self._heard: dict[str, float] = {}
        self._went_back = self._marked = -math.inf
        self._load_ended = math.inf

    def wrote(self, value: Any, pod: str, invoked: float, acknowledged: float = math.inf) -> None:
        """Record a write that has, or may have, taken effect."""
        certain = acknowledged if math.isfinite(acknowledged) else self._seen.get(value, math.inf)
        self._writes[value] = _Write(pod, invoked, certain)
        if math.isfinite(certain):
            self.expected.add(value)
            if invoked >= self._load_ended:
                self._markers.add(value)

    def saw(self, values: Values, t: float) -> None:
        """Record the values that a read returned."""
        for value in (values - self.expected) & self._writes.keys():
            self._writes[value] = self._writes[value]._replace(certain=t)
            self.expected.add(value)
        for value in values:
            self._seen.setdefault(value, t)

    def end_load(self, t: float) -> None:
        """Record the end of the load. Later writes are markers that reveal replication lag."""
        self._load_ended = t

    def wants_markers(self) -> bool:
        """Whether to write through every pod now. Markers that a deposed leader took are gone."""
        if not any(map(self.missing, self._views)):
            return False
        if not self._markers:
            return True
        return self._went_back > self._marked and self._markings < MARKINGS_MAX

    def marked(self, t: float) -> None:
        """Record an attempt to write markers. Attempts count only once a marker is acknowledged."""
        self._marked = t
        if self._markers:
            self._markings += 1

    def observe(self, reading: Reading) -> None:
        """Record the values that are missing from each pod, and from all pods."""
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
        """Return the values missing from a pod's last read, or by default from every pod's."""
        return self._progress[pod].missing

    def lags(self) -> dict[str, int]:
        """Count the writes that each lagging pod was missing when it last answered."""
        return {pod: len(self.missing(pod)) for pod in sorted(self._heard) if self.missing(pod)}

    def silent(self, reading: Reading) -> set[str]:
        """The pods that have answered lately, but not this time."""
        lately = {pod for pod, t in self._heard.items() if reading.t - t < PATIENCE_SECONDS}
        return lately - reading.views.keys()

    def decide(self, reading: Reading, *, is_last: bool) -> State:
        """Observe a reading after the load. With `is_last`, the result is never WAITING."""
        self.observe(reading)
        stage = self._stage(reading.t, is_last)
        if not any(map(self.missing, reading.views)):
            if self._is_complete(reading, stage):
                return State.COMPLETE
        elif self._is_lost_everywhere(reading, stage):
            return State.LOST
        elif self._is_lost_by_leader(reading, stage):
            return State.LOST_BY_LEADER
        elif stage is _Stage.LAST and self._has_diverged(reading):
            return State.DIVERGED
        return State.UNDECIDED if stage is _Stage.LAST else State.WAITING

    def _stage(self, t: float, is_last: bool) -> _Stage:
        if is_last:
            return _Stage.LAST
        return _Stage.LATE if t - self._load_ended >= PATIENCE_SECONDS else _Stage.EARLY

    def _is_complete(self, reading: Reading, stage: _Stage) -> bool:
        """Whether to trust a reading in which nothing is missing."""
        if any(map(self.missing, self.silent(reading))):
            return False  # a pod that lacked writes has merely not answered
        if stage is _Stage.LAST:
            return True
        if reading.t - self._went_back < self._steady:
            return False  # writes have just vanished, and may do so again
        return reading.is_whole or stage is _Stage.LATE

    def _is_lost_everywhere(self, reading: Reading, stage: _Stage) -> bool:
        gone = self._gone(None, reading.t)
        if not gone:
            return False
        found = set().union(*reading.views.values())
        if stage is not _Stage.LAST:
            return self._is_unanimous(reading) and self._is_lost_early(gone, found)
        has_vanished = not gone.isdisjoint(self._seen)
        takes_no_writes = not self._markers and reading.is_whole
        return has_vanished or takes_no_writes or bool(self._left_behind(gone, found))

    def _is_lost_by_leader(self, reading: Reading, stage: _Stage) -> bool:
        if stage is _Stage.EARLY or reading.leader not in reading.views:
            return False
        gone = self._gone(reading.leader, reading.t)
        found = reading.views[reading.leader]
        if stage is _Stage.LAST:
            return bool(self._left_behind(gone, found))
        return bool(gone) and self._is_lost_early(gone, found)

    def _gone(self, pod: str | None, t: float) -> Values:
        """The values that a pod, or every pod, keeps lacking. None while others still arrive.

        A value that only some reads lack is not gone: those may come from a replica that lags.
        """
        progress = self._progress[pod]
        if not progress.has_stopped(t, self._steady):
            return set()
        return progress.missing_since(t - self._steady)

    def _is_unanimous(self, reading: Reading) -> bool:
        """Whether all pods that matter have answered, and lack the same writes."""
        if not reading.is_whole or any(
            self.missing(pod) != self.missing() for pod in reading.views
        ):
            return False
        # Unless a leader has the last word, a pod that has not answered may have the writes.
        unheard = self.silent(reading) | (self.writers(self.missing()) - reading.views.keys())
        return bool(reading.leader) or not unheard

    def _is_lost_early(self, gone: Values, found: Values) -> bool:
        """Whether a loss is evident before the limit: the system is prompt, but for these."""
        if self._waits_out:
            return False
        fresh = self._load_ended - FRESH_SECONDS
        is_prompt = all(self._writes[value].invoked < fresh for value in gone)
        return is_prompt and self._left_behind(gone, found) == gone

    def _left_behind(self, missing: Values, found: Values) -> set[Any]:
        """The missing values that a later write or a marker has overtaken."""
        overtaken = self._overtaken(missing, found)
        if self._markers & found:
            # A pod that takes no more writes cannot overtake its own, so any marker does.
            takers = self.writers(self._markers)
            overtaken |= {value for value in missing if self._writes[value].pod not in takers}
        return overtaken

    def _overtaken(self, missing: Values, found: Values) -> set[Any]:
        """The missing values after which the same pod took a write that was found."""
        newest: dict[str, float] = {}
        for pod, invoked, _ in self._known(found):
            newest[pod] = max(invoked, newest.get(pod, -math.inf))
        writes = ((value, self._writes[value]) for value in missing)
        return {v for v, write in writes if newest.get(write.pod, -math.inf) >= write.certain}

    def skipped(self, missing: Values, found: Values) -> set[Any]:
        """The missing values that come before a found one in a log that orders all writes."""
        newest = max((write.invoked for write in self._known(found)), default=-math.inf)
        writes = ((value, self._writes[value]) for value in missing if value in self._writes)
        return {v for v, w in writes if min(w.certain, w.invoked + IN_FLIGHT_SECONDS) <= newest}

    def _has_diverged(self, reading: Reading) -> bool:
        """Whether the differences have stopped changing, and lag does not explain them."""
        behind = {pod: found for pod, found in reading.views.items() if self.missing(pod)}
        stopped = (self._progress[pod].has_stopped(reading.t, self._steady) for pod in behind)
        if self.missing() or not all(stopped):
            return False
        # A replica that only lags has the older writes of a pod, and lacks the newer ones.
        has_gap = any(
            self._overtaken(self._gone(pod, reading.t), found) for pod, found in behind.items()
        )
        return has_gap or self._has_split(behind)

    def _has_split(self, behind: Mapping[str, Values]) -> bool:
        """Whether two replicas once got each other's writes, and have both ceased to."""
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
