"""Extracts the outcome of each fault, and the timing of a run, from its journal. Pure."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from k8slite.lab.faults.points import Point, SeenCall, SeenPoint
from k8slite.lab.journal import (
    Call,
    FaultSpan,
    Journal,
    LoadEnded,
    LoadStarted,
    LogLine,
    Op,
    WorkloadState,
)
from k8slite.lab.journal.fault_records import CallsTraced, EmptyDirLost
from k8slite.lab.tools.search.planned_fault import Occasion, PlannedFault, Seen, Stage
from k8slite.lab.tools.search.schedule import Schedule

LOG_LINES_MAX: Final = 20
SKIPPED: Final = "..."


@attrs.frozen
class Phases:
    """The duration of each phase of a run, in seconds."""

    setup: float = 0.0
    steps: float = 0.0
    recovery: float = 0.0
    reading: float = 0.0

    @classmethod
    def of(cls, journal: Journal) -> Phases:
        end = journal.duration
        ended = next((each.t for each in journal.of(LoadEnded)), end)
        steps = journal.phase("steps") or end
        recovery = journal.phase("recovery") or end
        seconds = steps, recovery - steps, ended - recovery, end - ended
        return cls(*(round(each, 1) for each in seconds))


@attrs.frozen
class TraceResult:
    """The crash points that one trace observed, with its occasion and duration."""

    group: str
    occasion: Occasion
    seconds: float
    points: tuple[SeenPoint, ...]
    unseen: tuple[str, ...] = ()


class RunSummary:
    """Matches a journal to the schedule that produced it. Times count from the first step."""

    def __init__(self, schedule: Schedule, journal: Journal) -> None:
        self._faults, self._journal = schedule.faults, journal
        self.begin = journal.phase("steps") or 0.0
        self._calls = {each.name: each for each in journal.of(CallsTraced)}
        self._spans = {span.fault.name: span for span in journal.faults}
        if "" in self._spans and not (self._faults and self._faults[0].name in self._spans):
            names = (each.name for each in self._faults)  # its steps had no names
            self._spans = dict(zip(names, journal.faults, strict=False)) | self._spans
        self._ops = _requests_to_subject(journal)
        self._successes = sorted(op.sent for op in self._ops if op.outcome == "ok")

    def seen(self) -> Iterator[Seen]:
        """Yield the outcome of each fault that was started."""
        previous = 0.0
        for fault in self._faults:
            span = self._span_of(fault)
            calls = self._calls.get(fault.name)
            if span is not None:
                was_served = self._has_served(previous, span.start)
                yield attrs.evolve(self._seen_of(fault, span, calls), was_served=was_served)
                previous = span.in_force[0] if span.in_force else span.start
            elif calls is not None:
                yield Seen(self._time(calls.t), self._time(calls.end), took_effect=True)
            else:
                return

    def _span_of(self, fault: PlannedFault) -> FaultSpan | None:
        return self._spans.get(fault.name) or self._spans.get(f"{fault.name}-cause")

    def _seen_of(self, fault: PlannedFault, span: FaultSpan, calls: CallsTraced | None) -> Seen:
        works = any(each.effective for each in span.evidence)
        ids = (span.fault.id, self._spans.get(f"{fault.name}-cause", span).fault.id)
        lost = (name for e in self._journal.of(EmptyDirLost) if e.id in ids for name in e.volumes)
        return Seen(
            self._time(span.start),
            self._time(span.end),
            works,
            "" if works or not span.evidence else span.evidence[-1].text,
            armed=round(span.start - calls.t, 2) if calls else 0.0,
            members=tuple(sorted(each.removeprefix("pod/") for each in span.fault.targets)),
            reached=len(calls.reached) if calls else 0,
            lost_volumes=tuple(dict.fromkeys(lost)),
        )

    def traced(self) -> Iterator[TraceResult]:
        """Yield the result of each trace in the schedule."""
        for fault in self._faults:
            if fault.moment and not fault.point and (calls := self._calls.get(fault.name)):
                points = tuple(SeenPoint(Point(*each[:4]), each[4]) for each in calls.points)
                seconds = round(calls.end - calls.t, 1)
                occasion = fault.moment.occasion
                yield TraceResult(fault.group, occasion, seconds, points, tuple(calls.unseen))

    def tasks(self) -> Iterator[tuple[str, str, float]]:
        """The group, name and duration of each task that has run."""
        for fault in self._faults:
            task = (fault.prerequisite or fault).task
            span = self._spans.get(f"{fault.name}-cause") or self._spans.get(fault.name)
            if task and span and any(each.effective for each in span.evidence):
                yield fault.group, task, round(span.end - span.start, 2)

    def settling_seconds(self) -> float:
        """Return the longest time from the end of a fault with `settle` to the next success."""
        awaited = (self._span_of(each) for each in self._faults if each.settle)
        return round(max((self._next_success(e.end) - e.end for e in awaited if e), default=0.0), 1)

    def recovery_seconds(self) -> float:
        """Return how long pods stayed unready, or requests failed, after the last fault healed."""
        healed = self._journal.phase("recovery") or 0.0
        times = [healed, *(op.sent for op in self._ops if op.outcome != "ok")]
        unready = set[str]()
        for each in self._journal.of(WorkloadState):
            if each.state == "unready":
                unready.add(each.name)
            elif each.name in unready:
                unready.remove(each.name)
                times.append(each.t)
        early = (self._span_of(each) for each in self._faults if each.stage is Stage.FIRST_START)
        return round(max([max(times) - healed, *(self.begin - e.end for e in early if e)]), 1)

    def last_crash(self) -> tuple[tuple[SeenCall, ...], tuple[str, ...]]:
        """Return the syscalls before the last crash point reached, and that pod's later log."""
        reached = [each for each in self._calls.values() if each.reached]
        if not reached:
            return (), ()
        pod, recent = reached[-1].reached[0], reached[-1].recent
        t = recent[-1][0]
        calls = tuple(SeenCall(round(each[0] - t, 4), pod, *each[1:]) for each in recent)
        own = (each for each in self._journal.of(LogLine) if each.source.startswith(f"{pod}/"))
        lines = [each.text for each in own if each.t >= t and each.text.strip()]
        if len(lines) > LOG_LINES_MAX:
            lines = [*lines[: LOG_LINES_MAX // 4], SKIPPED, *lines[-LOG_LINES_MAX * 3 // 4 :]]
        return calls, tuple(lines)

    def had_data(self) -> bool:
        """Whether a write had been acknowledged when the last fault ended."""
        journal = self._journal
        ended = max((span.end for span in journal.faults), default=journal.duration)
        if calls := journal.of(Call):
            return any(e.outcome == "ok" and e.f != "read" and e.end <= ended for e in calls)
        # Other loads do not tell what they write, and the setup may have stored data as well.
        is_at_first_start = [each.stage for each in self._faults] == [Stage.FIRST_START]
        return not is_at_first_start or self._has_served(0.0, ended)

    def _time(self, t: float) -> float:
        return round(t - self.begin, 2)

    def _has_served(self, start: float, end: float) -> bool:
        return any(start <= op.sent and op.end <= end and op.outcome == "ok" for op in self._ops)

    def _next_success(self, t: float) -> float:
        index = bisect_left(self._successes, t)
        return self._successes[index] if index < len(self._successes) else self._journal.duration


def _requests_to_subject(journal: Journal) -> Sequence[Op]:
    """Return the requests to the application, or all requests if no load names one."""
    loads = [each.load for each in journal.of(LoadStarted) if each.app] or list(journal.ops)
    return [op for load in loads for op in journal.ops.get(load, ())]
