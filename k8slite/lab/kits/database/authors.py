"""Tells which database member acknowledged each write, and what that member was then. Pure."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from collections.abc import Set as AbstractSet
from enum import Enum, auto
from functools import cached_property
from operator import attrgetter
from typing import Final, NamedTuple

import attrs

from k8slite.lab.journal import Call, FaultSpan
from k8slite.lab.journal.service_records import PodTerminating
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.work_records import PodProcess
from k8slite.lab.kits.database.runs import DatabaseRun

LAG_SECONDS: Final = 10.0
"""A write that is this much older than a fault was not lost to ordinary replication lag."""
DEMOTION_SECONDS: Final = 30.0
"""How long after healing a former primary may take to learn of its successor."""
HANDOVER_SECONDS: Final = 2.0
"""How long a planned handover may leave the application with the former primary."""
LOADED_SECONDS: Final = 5.0
NEAR_SECONDS: Final = 1.0
"""More than the pause between two calls of a direct client, or two polls for a role."""
END: Final = attrgetter("end")


class Author(Enum):
    """What the member that acknowledged a lost write was at that time."""

    FORMER = auto()
    """The primary that a fault hit, shortly before the fault or until it stopped."""
    UNROUTED = auto()
    """A member to which no endpoint led, so that no application would have written there."""
    EARLY = auto()
    """The primary, long before the fault."""
    LINGERING = auto()
    """The former primary, long after the fault had ended."""
    HANDING_OVER = auto()
    """The former primary, after a planned handover to its successor."""
    RETURNED = auto()
    """The former primary, which restarted as a primary although it had been replaced."""
    UNFOLLOWED = auto()
    """A successor that was hit in turn, and of whose writes the next primary had none."""
    SUCCESSOR = auto()
    UNHARMED = auto()
    """A primary that no fault hit."""


class _Hit(NamedTuple):
    """A fault, or one eviction of a maintenance task, reached the primary `pod` at `t`."""

    pod: str
    t: float
    span: FaultSpan


@attrs.frozen(slots=False)
class Authors:
    """The members behind the writes of a run. `lost` has the lost writes' `invoked` lines."""

    run: DatabaseRun
    lost: AbstractSet[int]

    def member_of(self, call: Call) -> str:
        """The member that acknowledged a write.

        Where the server did not name itself, it is the member whose own client's writes had the
        same fate at that time.
        """
        if named := self.run.server_of(call):
            return named
        peers = self._direct_by_fate[call.invoked in self.lost]
        index = bisect_left(peers, call.end, key=END)
        around = peers[max(0, index - 1) : index + 1]
        near = min(around, key=lambda peer: abs(peer.end - call.end), default=None)
        if near and abs(near.end - call.end) < NEAR_SECONDS:
            return self.run.pod_of(near)
        return next(iter(self.run.leaders_at(call.end)), self.run.pod_of(call))

    def author_of(self, call: Call) -> Author:
        pod = self.member_of(call)
        hits = [hit for hit in self._hits if hit.pod == pod]
        if not (self._is_led_to(call) or any(self._has_kept_clients(hit, call) for hit in hits)):
            return Author.UNROUTED
        authors = [self._after(hit, call) for hit in hits if hit.t - LAG_SECONDS <= call.end]
        if authors:
            return Author.FORMER if Author.FORMER in authors else authors[-1]
        if any(hit.pod != pod and hit.t < call.end for hit in self._hits):
            return Author.SUCCESSOR
        return Author.EARLY if hits else Author.UNHARMED

    def _after(self, hit: _Hit, call: Call) -> Author:
        """Judge a write of a former primary by one of the faults that hit it."""
        succeeded = self._successions[hit.pod, hit.t]
        if succeeded < self._next_start(hit) < call.end:
            return Author.RETURNED
        if call.end > hit.span.end + DEMOTION_SECONDS:
            return Author.LINGERING
        is_late = call.end > succeeded + HANDOVER_SECONDS
        if is_late and hit.span.fault.is_maintenance and not self.run.is_direct(call):
            return Author.HANDING_OVER
        if self._unfollowed.get((hit.pod, hit.t), math.inf) < call.end < self._next_start(hit):
            return Author.UNFOLLOWED
        return Author.FORMER

    def _has_kept_clients(self, hit: _Hit, call: Call) -> bool:
        """Whether applications could still reach a former primary when the endpoints had left.

        They keep their connections, and those that are cut off with it learn of no successor.
        """
        is_cut_off = hit.span.has(Trait.CUTS_LINKS) and call.end < hit.span.end
        return hit.t <= call.end and (is_cut_off or call.end < self._next_start(hit))

    def _next_start(self, hit: _Hit) -> float:
        return next((t for t in self._starts.get(hit.pod, ()) if t > hit.t), math.inf)

    def _is_led_to(self, call: Call) -> bool:
        return not self.run.is_direct(call) or call.invoked in self._routed

    @cached_property
    def _acknowledged(self) -> list[Call]:
        return [call for call in self.run.adds if call.outcome == "ok"]

    @cached_property
    def _direct_by_fate(self) -> dict[bool, list[Call]]:
        found: dict[bool, list[Call]] = {False: [], True: []}
        for call in filter(self.run.is_direct, self._acknowledged):
            found[call.invoked in self.lost].append(call)
        return found

    @cached_property
    def _routed(self) -> set[int]:
        """The direct writes of each writable period in which an endpoint led to the member."""
        led: dict[str, list[float]] = {}
        for call in self._acknowledged:
            if not self.run.is_direct(call):
                led.setdefault(self.member_of(call), []).append(call.end)
        routed: set[int] = set()
        for pod, calls in self.run.direct_adds.items():
            times = [*led.get(pod, ()), math.inf]
            for period in _writable_periods(calls):
                # An endpoint that led to the previous server need not lead to this one.
                starts = (t for t in self._starts.get(pod, ()) if t < period[0].end)
                since = max([period[0].t - NEAR_SECONDS, *starts])
                first = times[bisect_left(times, since)]
                if first < period[-1].end + NEAR_SECONDS:
                    routed.update(call.invoked for call in period)
        return routed

    @cached_property
    def _served(self) -> list[tuple[float, str]]:
        """When which member acknowledged a write, of those members that endpoints led to."""
        return [(c.end, self.member_of(c)) for c in self._acknowledged if self._is_led_to(c)]

    @cached_property
    def _hits(self) -> list[_Hit]:
        evictions = self.run.journal.of(PodTerminating)
        hits = []
        for span in self.run.faults:
            hits += [_Hit(pod, span.start, span) for pod in sorted(self.run.victims(span))]
            if span.fault.is_maintenance:
                hits += [_Hit(e.pod, e.t, span) for e in evictions if span.start < e.t < span.end]
        return sorted(filter(self._has_hit_primary, hits), key=attrgetter("t"))

    def _has_hit_primary(self, hit: _Hit) -> bool:
        leaders = {*self.run.leaders_at(hit.t - NEAR_SECONDS), *self.run.leaders_at(hit.t)}
        served = {pod for t, pod in self._served if hit.t - LOADED_SECONDS < t <= hit.t}
        return hit.pod in served and (hit.pod in leaders or not leaders)

    @cached_property
    def _successions(self) -> dict[tuple[str, float], float]:
        return {(hit.pod, hit.t): self._succession(hit) for hit in self._hits}

    def _succession(self, hit: _Hit) -> float:
        """When the next member that served the application became a primary.

        That can be long before its first write, if it refuses writes until a replica follows it.
        """
        later = ((t, pod) for t, pod in self._served if t > hit.t and pod != hit.pod)
        began, successor = next(later, (math.inf, ""))
        for state in reversed([s for s in self.run.states if hit.t < s.t < began]):
            if successor not in state.leaders:
                break
            began = state.t
        return began

    @cached_property
    def _unfollowed(self) -> dict[tuple[str, float], float]:
        """For each hit on a successor whose writes were all lost, when its predecessor was hit.

        Replication lag explains only a tail. Losing a whole term shows that the member that led
        next had never replicated from this one, however short that term was.
        """
        found = {}
        for hit in self._hits:
            earlier = (other.t for other in self._hits if other.pod != hit.pod and other.t < hit.t)
            began = max(earlier, default=math.inf)
            stopped = self._next_start(hit)
            term = (call for call in self._acknowledged if began < call.end < stopped)
            own = [call for call in term if self.member_of(call) == hit.pod]
            has_led = any(call.end < hit.t for call in own)
            if has_led and all(call.invoked in self.lost for call in own):
                found[hit.pod, hit.t] = began
        return found

    @cached_property
    def _starts(self) -> dict[str, list[float]]:
        """When each member's server started. If a connection outlived a start, a sidecar did."""
        starts: dict[str, list[float]] = {}
        for record in self.run.journal.of(PodProcess):
            periods = _writable_periods(self.run.direct_adds.get(record.pod, ()))
            has_outlived = (calls[0].end < record.t < calls[-1].t for calls in periods)
            if record.event == "started" and not any(has_outlived):
                starts.setdefault(record.pod, []).append(record.t)
        return starts


def _writable_periods(calls: Sequence[Call]) -> Iterator[list[Call]]:
    """Split a member's direct writes wherever it refused one, or its client had to reconnect."""
    period: list[Call] = []
    for call in calls:
        if period and (call.outcome == "fail" or call.process != period[-1].process):
            yield period
            period = []
        if call.outcome == "ok":
            period.append(call)
    if period:
        yield period
