"""Decides whether lost writes are the bounded tail that asynchronous replication allows. Pure.

That depends on which member acknowledged each write, and on what that member was then.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Sequence
from collections.abc import Set as AbstractSet
from enum import Enum, auto
from functools import cached_property
from itertools import pairwise
from operator import attrgetter
from typing import Any, Final, NamedTuple

import attrs

from k8slite.grammar.fields import DURATION, Invalid, Type, duration_text, shown
from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.journal import Call, FaultSpan
from k8slite.lab.journal.application_records import MemberRolledBack, Replicated
from k8slite.lab.journal.service_records import PodTerminating
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Check, seconds
from k8slite.lab.journal.work_records import PodProcess
from k8slite.lab.kits.database.runs import DatabaseRun, unknown_settings

LAG_SECONDS: Final = 10.0
"""A write that is this much older than a fault was not lost to ordinary replication lag."""
DEMOTION_SECONDS: Final = 30.0
"""How long after healing a former primary may take to learn of its successor."""
HANDOVER_SECONDS: Final = 2.0
"""How long a planned handover may leave the application with the former primary."""
SYNC_SECONDS: Final = 2.0
"""How much later than its settings say a busy server may have synced a write."""
LOADED_SECONDS: Final = 5.0
NEAR_SECONDS: Final = 1.0
"""More than the pause between two calls of a direct client, or two polls for a role."""
END: Final = attrgetter("end")
BOUNDED: Final = "bounded"
LIMIT_DIGITS_MAX: Final = 300
"""A number of writes with many more digits does not fit into a float."""
END_SECONDS: Final = 2.0
"""A primary that acknowledges writes this close to the end of a partition has not stopped."""
BURST_SECONDS: Final = 2.0
"""Lost writes that are further apart than this belong to separate losses."""
RESTART_SECONDS: Final = 3.0
"""A shorter crash is an immediate restart, which races with the failover."""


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


UNBOUNDED: Final = {
    Author.SUCCESSOR: "after it had taken over",
    Author.UNFOLLOWED: "as a primary from which its successor never replicated",
    Author.RETURNED: "after it had been replaced and had restarted",
    Author.HANDING_OVER: "after the handover",
    Author.LINGERING: "long after the fault had ended",
    Author.EARLY: f"more than {LAG_SECONDS:g} seconds before the fault",
    Author.UNHARMED: "while no fault was hitting it",
}
"""The authors whose lost writes are never tolerated."""


@attrs.frozen
class LossLimit:
    """The largest tolerated loss, as a number of writes or as the time that they cover."""

    writes: float = math.inf
    seconds: float = math.inf

    def written(self) -> int | str:
        if math.isfinite(self.writes):
            return int(self.writes)
        return duration_text(self.seconds) if math.isfinite(self.seconds) else BOUNDED


NO_LOSS: Final = LossLimit(writes=0)


def _read_limit(value: Any) -> LossLimit:
    if value == BOUNDED:
        return LossLimit()
    if str(value).isdecimal():
        if len(str(value)) > LIMIT_DIGITS_MAX:
            raise Invalid(f"{shown(value)} writes are too many: for no limit, write {BOUNDED}")
        return LossLimit(writes=int(value))
    try:
        limit = DURATION.read(value)
    except ValueError:
        kinds = f"a number of writes, a time such as 2s, or {BOUNDED}"
        raise Invalid(f"must be {kinds}, not {shown(value)}") from None
    return LossLimit(seconds=limit) if limit else NO_LOSS


LOSS_LIMIT: Final = Type(_read_limit, {"type": ["integer", "string"]}, LossLimit.written)


@attrs.frozen(slots=False)
class Loss:
    """The writes of a run that no final read has, by their `invoked` lines."""

    run: DatabaseRun
    lines: AbstractSet[int]

    @classmethod
    def found_by(cls, check: Check, run: DatabaseRun) -> Loss:
        return cls(run, {mark.invoked for mark in check.marks if mark.label == "lost"})

    @cached_property
    def authors(self) -> Authors:
        return Authors(self.run, self.lines)

    @cached_property
    def _lost(self) -> list[Call]:
        return [call for call in self.run.adds if call.invoked in self.lines]

    @cached_property
    def _by_author(self) -> dict[Author, list[Call]]:
        found: dict[Author, list[Call]] = {}
        for call in self._lost:
            found.setdefault(self.authors.author_of(call), []).append(call)
        return found

    def by(self, author: Author) -> Sequence[Call]:
        return self._by_author.get(author, ())

    def name_of(self, author: Author) -> str:
        """Name the members that acknowledged these lost writes."""
        pods = dict.fromkeys(map(self.authors.member_of, self.by(author)))
        return " and ".join(map(pod_name, pods))

    @cached_property
    def unrouted(self) -> list[Call]:
        """The lost writes that no application would have sent. They do not decide the verdict."""
        replicated = {call.invoked for call in self.replicated}
        return [call for call in self.by(Author.UNROUTED) if call.invoked not in replicated]

    @cached_property
    def calls(self) -> list[Call]:
        """The lost writes that decide the verdict."""
        unrouted = {call.invoked for call in self.unrouted}
        return [call for call in self._lost if call.invoked not in unrouted]

    @property
    def seconds(self) -> float:
        """The total time in which writes were accepted and then lost."""
        steps = (later.end - earlier.end for earlier, later in pairwise(self.calls))
        return sum(step for step in steps if step < BURST_SECONDS)

    @cached_property
    def unsynced(self) -> list[Call]:
        """The lost writes that the settings had left in memory when all members lost power.

        No replica protects these. A server that never syncs, or has no volume, gets no excuse.
        """
        run = self.run
        span = run.blackout
        if not (span and run.have_all_lost_power and run.unsynced_text):
            return []
        window = run.engine.unsynced_seconds(run.settings) + SYNC_SECONDS
        if math.isinf(window):
            return []
        dead = span.in_force[0] if span.in_force else span.start + NEAR_SECONDS
        return [call for call in self._lost if span.start - window < call.end and call.t < dead]

    @property
    def text(self) -> str:
        kind = "unsynced" if self.unsynced else "unreplicated"
        count = f"{len(self.calls):,} {kind} write{'s' * (len(self.calls) != 1)}"
        lost = f"lost {count}, spanning {seconds(self.seconds)}"
        if self.unsynced:
            return f"{lost}, as {self.run.unsynced_text} allows when all members lose power"
        if len(self.run.members) == 1:
            return f"{lost}, as a server that does not sync each write may"
        return f"{lost}, {self._two_primaries or 'as asynchronous replication allows'}"

    @property
    def _two_primaries(self) -> str:
        """Name a member that acknowledged lost writes while another also took writes, if any."""
        run = self.run
        lost = [call for call in self.calls if call.outcome == "ok" and run.is_direct(call)]
        if not lost:
            return ""
        pod = run.pod_of(lost[-1])
        since = lost[-1].end
        for call in reversed(lost):
            if run.pod_of(call) == pod and since - call.end < BURST_SECONDS:
                since = call.end
        for call in run.adds:
            is_rival = call.outcome == "ok" and run.is_direct(call) and run.pod_of(call) != pod
            if is_rival and since < call.t and call.end < lost[-1].t:
                names = f"{pod_name(pod)} and {pod_name(run.pod_of(call))}"
                length = seconds(lost[-1].end - call.end)
                return f"and {names} both acknowledged writes for {length}"
        return ""

    @cached_property
    def replicated(self) -> list[Call]:
        """The lost writes that all members had, or that two members had before the first fault.

        During a failover, a replica may still receive writes from the former primary.
        """
        run = self.run
        records = (r for r in run.journal.of(Replicated) if r.load == run.load.load)
        first = min((span.start for span in run.faults), default=math.inf)
        safe = {value for r in records if r.everywhere or r.t < first for value in r.values}
        return [call for call in self._lost if call.value in safe]

    @cached_property
    def rolled_back(self) -> MemberRolledBack | None:
        """A member that took the application's writes while it lacked replicated data.

        A failover may bring that data back, but only if it happens before the replicas copy the
        member. The verdict must not depend on who wins this race.
        """
        run = self.run
        served = {call.value for call in self._lost if not run.is_direct(call)}
        return next((r for r in run.rollbacks if served.intersection(r.values)), None)

    @property
    def notes(self) -> list[str]:
        """Describe what members took, and then lost, while the application was elsewhere."""
        lost = {call.value for call in self._lost}
        empty = {record.pod for record in self.run.rollbacks if lost.intersection(record.values)}
        risk = "if it starts before the failover, its replicas may copy it"
        notes = [
            f"{pod_name(pod)} came back as a primary without its data: {risk}"
            for pod in sorted(empty)
            if not (self.rolled_back or self.replicated)
        ]
        for pod, count in sorted(Counter(map(self.run.pod_of, self.unrouted)).items()):
            writes = f"{count:,} direct write{'s' * (count != 1)}"
            notes.append(
                f"{pod_name(pod)} took and lost {writes} while no endpoint led to it, which does "
                "not count"
            )
        return notes

    @cached_property
    def unfenced(self) -> str:
        """A pod that still accepted writes, which it then lost, when its partition ended."""
        for span in self.run.partitions:
            victims = self.run.victims(span)
            for call in self.calls:
                is_late = call.outcome == "ok" and 0 < _healing(span) - call.end < END_SECONDS
                if is_late and (pod := self.authors.member_of(call)) in victims:
                    return pod
        return ""

    def objection(self, limit: LossLimit) -> str:
        """Say why this loss fails, as the end of a sentence. Returns "" if it is tolerated."""
        others = Loss(self.run, self.lines - {call.invoked for call in self.unsynced})
        if reason := (others if self.unsynced else self)._why_unbounded():
            return reason
        if len(self.calls) > limit.writes:
            return f"more than the limit of {limit.written()}"
        if self.seconds > limit.seconds:
            return f"spanning {seconds(self.seconds)}, more than the limit of {limit.written()}"
        return ""

    def _why_unbounded(self) -> str:
        if not self.calls:
            return ""
        if promise := self.run.promise:
            return f"although {promise} promises to lose none"
        if self.replicated and len(self.run.members) == 1:
            return "including those from before the test"
        if self.replicated:
            return f"of which {len(self.replicated):,} had been replicated"
        if record := self.rolled_back:
            lacked = f"{record.missing:,} writes that had been replicated"
            return f"while {pod_name(record.pod)} served clients without {lacked}"
        if self.unfenced:
            return "and the loss grows with the partition"
        for author, when in UNBOUNDED.items():
            if calls := self.by(author):
                return f"of which {self.name_of(author)} acknowledged {len(calls):,} {when}"
        return ""

    @property
    def doubt(self) -> str:
        """Say why the run cannot show that the loss is bounded, or return ""."""
        run = self.run
        if (lag := run.slowest) and not lag.outlasted:
            behind = f"{pod_name(lag.pod)} was more than {seconds(lag.seconds)} behind"
            return f"{behind} the primary, so the fault came before it had any of the load's writes"
        unknown = unknown_settings(run.engine, run.settings, len(run.members))
        if self.calls and unknown:
            return self._unread(unknown)
        if pod := self._restarted_empty:
            return (
                f"{pod_name(pod)} restarted as a primary without its data, and only a quicker "
                "failover kept its replicas from copying it: make it keep its data, or start it "
                "as a replica"
            )
        direct = [call for call in run.adds if run.is_direct(call)]
        if not any(self._hits_loaded_primary(span, direct) for span in run.faults):
            return "no fault hit the primary while it was acknowledging writes"
        for span in run.partitions:
            victims = run.victims(span)
            end = _healing(span)
            tried = [c for c in direct if run.pod_of(c) in victims and span.start < c.t < end]
            # After an early success, only a later refusal shows that the primary has stopped.
            if not tried or (tried[-1].outcome == "ok" and tried[-1].end < end - END_SECONDS):
                return f"no write was sent to the pod that was cut off, late in `{span.text}`"
        return ""

    @property
    def _restarted_empty(self) -> str:
        """A member that restarted at once, and then took writes without its data."""
        run = self.run
        brief = (span for span in run.faults if span.end - span.start < RESTART_SECONDS)
        crashes = (span for span in brief if span.has(Trait.CRASHES))
        crashed = set[str]().union(*map(run.victims, crashes))
        lost = {call.value for call in self._lost}
        empty = (record.pod for record in run.rollbacks if lost.intersection(record.values))
        return next((pod for pod in empty if pod in crashed), "")

    def _unread(self, names: Sequence[str]) -> str:
        count = f"{len(self.calls):,} write{'s' * (len(self.calls) != 1)}"
        pod = pod_name(self.run.first_primary.pod)
        return (
            f"lost {count}, and whether the database's settings allow that is unknown, because "
            f"{' and '.join(names)} cannot be read from {pod}: run the test again as a user that "
            "may read the settings, or tolerate no loss with `--max-loss 0` (`maxLoss: 0`)"
        )

    def _hits_loaded_primary(self, span: FaultSpan, direct: Sequence[Call]) -> bool:
        victims = self.run.victims(span)
        if leaders := self.run.leaders_at(span.start):
            victims &= set(leaders)
        recent = (call for call in direct if span.start - LOADED_SECONDS < call.end < span.start)
        return any(call.outcome == "ok" and self.run.pod_of(call) in victims for call in recent)


def _healing(span: FaultSpan) -> float:
    return span.in_force[1] if span.in_force else span.end
