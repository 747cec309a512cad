"""A run in the JSON trace format, which Perfetto (ui.perfetto.dev) opens. Pure.

Slices on one track must not overlap, so those that do are spread over several tracks.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from k8slite.lab.journal import (
    FirstCommit,
    Health,
    Journal,
    LeaseHeld,
    LogLine,
    Member,
    Note,
    Op,
    Phase,
    Readiness,
    RoleChanged,
    Step,
)
from k8slite.lab.journal.verdict import Verdict

Event = dict[str, Any]

REQUESTS_MAX: Final = 50_000
"""Of a load with more requests, the trace keeps all that failed and the slowest of each stretch."""


class _Slice(NamedTuple):
    start: float
    end: float
    name: str
    args: dict[str, Any] | None = None


def _microseconds(time: float) -> int:
    return max(0, round(time * 1e6))


class _Group:
    """A group of tracks, which the format calls a process."""

    def __init__(self, number: int, name: str) -> None:
        self._pid = number
        self._name = name
        self._tracks: dict[str, int] = {}

    def _track(self, name: str) -> Iterator[Event]:
        """Announce a track, and the group with its first one."""
        if not self._tracks:
            yield {
                "ph": "M",
                "name": "process_name",
                "pid": self._pid,
                "args": {"name": self._name},
            }
        if name not in self._tracks:
            self._tracks[name] = self._pid * 1_000_000 + len(self._tracks)
            yield {"ph": "M", "name": "thread_name", **self._on(name), "args": {"name": name}}

    def _on(self, track: str) -> Event:
        return {"pid": self._pid, "tid": self._tracks[track]}

    def slices(self, name: str, slices: Iterable[_Slice]) -> Iterator[Event]:
        """Emit slices, which must be ordered by their start."""
        busy: list[tuple[int, int]] = []
        free: list[int] = []
        for each in slices:
            start = _microseconds(each.start)
            end = max(start, _microseconds(each.end))
            while busy and busy[0][0] <= start:
                heapq.heappush(free, heapq.heappop(busy)[1])
            lane = heapq.heappop(free) if free else len(busy)
            heapq.heappush(busy, (end, lane))
            track = f"{name} ({lane + 1})" if lane else name
            yield from self._track(track)
            event = {
                "ph": "X",
                "name": each.name,
                "ts": start,
                "dur": end - start,
                **self._on(track),
            }
            yield {**event, "args": each.args} if each.args else event

    def states(
        self, name: str, changes: Sequence[tuple[float, str]], end: float
    ) -> Iterator[Event]:
        """Emit a slice for each state until the next one. An empty state leaves a gap."""
        kept = [now for n, now in enumerate(changes) if n == 0 or now[1] != changes[n - 1][1]]
        ends = [t for t, _ in kept[1:]] + [end]
        pairs = zip(kept, ends, strict=False)
        return self.slices(name, (_Slice(t, until, state) for (t, state), until in pairs if state))

    def instant(self, track: str, time: float, name: str) -> Iterator[Event]:
        yield from self._track(track)
        yield {"ph": "i", "s": "t", "name": name, "ts": _microseconds(time), **self._on(track)}

    def counter(self, name: str, time: float, values: dict[str, int]) -> Event:
        return {
            "ph": "C",
            "name": name,
            "ts": _microseconds(time),
            "pid": self._pid,
            "args": values,
        }


def trace_events(journal: Journal, verdict: Verdict) -> Iterator[Event]:
    """Yield the items of `traceEvents`."""
    yield from _scenario(_Group(1, "Scenario"), journal, verdict)
    yield from _leaders(_Group(2, "Leaders"), journal, verdict)
    yield from _readiness(_Group(3, "Readiness"), journal)
    logs = _Group(4, "Logs")
    for line in journal.of(LogLine):
        yield from logs.instant(line.source, line.t, line.text)
    for number, (name, ops) in enumerate(journal.ops.items(), 5):
        yield from _load(_Group(number, f"Load {name}"), ops)


def _scenario(group: _Group, journal: Journal, verdict: Verdict) -> Iterator[Event]:
    yield from group.states("phases", [(p.t, p.name) for p in journal.of(Phase)], journal.duration)
    faults = []
    for span in journal.faults:
        evidence = "; ".join(each.text for each in span.evidence)
        args = {"command": span.fault.command, "evidence": evidence}
        faults.append(_Slice(span.start, span.end, span.text, args))
    yield from group.slices("faults", faults)
    steps = (_Slice(s.t, s.end, s.text, {"error": s.error}) for s in journal.of(Step))
    yield from group.slices("steps", steps)
    for check in verdict.checks:
        if violation := check.violation:
            yield from group.instant("violations", violation.t, f"{check.name}: {violation.text}")
    for note in journal.of(Note):
        yield from group.instant("notes", note.t, note.text)


def _leaders(group: _Group, journal: Journal, verdict: Verdict) -> Iterator[Event]:
    tracks: dict[str, list[tuple[float, str]]] = {}
    roles: list[RoleChanged | Member] = [*journal.of(RoleChanged), *journal.of(Member)]
    reported: dict[str, RoleChanged] = {}
    for each in sorted(roles, key=lambda each: each.t):
        if isinstance(each, RoleChanged):
            reported[each.member] = each
        # A sample may be seconds old when it arrives, so the member's own reports come first.
        best = max(reported.get(each.member, each), each, key=lambda known: known.term)
        state = each.role if each.role == "down" else f"{best.role}, term {best.term}"
        tracks.setdefault(each.member, []).append((each.t, state))
    for held in journal.of(LeaseHeld):
        tracks.setdefault(held.lease, []).append((held.t, held.component or held.holder))
    for name, changes in tracks.items():
        yield from group.states(name, changes, journal.duration)
    for first in journal.of(FirstCommit):
        yield from group.instant("commits", first.t, f"first commit of term {first.term}")
    for sample in journal.of(Member):
        if sample.role != "down":
            yield group.counter(sample.member, sample.t, {"applied": sample.applied})
    phases = []
    for failover in verdict.failovers:
        start = failover.start
        args = {"of": failover.role, "from": failover.old, "to": failover.new}
        for name, length in failover.phases:
            phases.append(_Slice(start, start + length, name, args))
            start += length
    yield from group.slices("failovers", sorted(phases, key=lambda phase: phase.start))


def _readiness(group: _Group, journal: Journal) -> Iterator[Event]:
    tracks = {"cluster": [(h.t, "; ".join(h.problems) or "healthy") for h in journal.of(Health)]}
    for each in journal.of(Readiness):
        state = "" if each.state == "gone" else ": ".join(filter(None, (each.state, each.reason)))
        tracks.setdefault(f"{each.kind} {each.name}", []).append((each.t, state))
    for name, changes in tracks.items():
        yield from group.states(name, changes, journal.duration)


def _load(group: _Group, ops: Sequence[Op]) -> Iterator[Event]:
    stride = (len(ops) - 1) // REQUESTS_MAX + 1
    name = "requests" if stride == 1 else f"failed requests, and the slowest of each {stride}"
    yield from group.slices(name, map(_request, _notable(ops, stride)))
    ended = Counter((int(op.end), op.outcome) for op in ops)
    # A second without answers must show as zero, also at the end of a stall.
    for second in sorted({second + after for second, _ in ended for after in (0, 1)}):
        counts = {outcome: ended[second, outcome] for outcome in ("ok", "fail", "unknown")}
        yield group.counter("answers per second", second, counts)


def _notable(ops: Sequence[Op], stride: int) -> Iterator[Op]:
    for first in range(0, len(ops), stride):
        stretch = ops[first : first + stride]
        slowest = max(stretch, key=lambda op: op.end - op.t)
        yield from (op for op in stretch if op is slowest or op.outcome != "ok")


def _request(op: Op) -> _Slice:
    name = op.kind if op.outcome == "ok" else f"{op.kind}: {op.outcome}"
    args = {"key": op.key, "revision": op.revision, "error": op.error}
    return _Slice(op.t, op.end, name, {key: value for key, value in args.items() if value})
