"""The checks of what clients saw: no lost write, linearizability, and watches. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import Final

from k8slite.lab.checkers.changes import (
    Changes,
    Seen,
    Sighting,
    describe,
    register_loads,
    time_of,
)
from k8slite.lab.checkers.linearizability import anomalies
from k8slite.lab.checkers.outcomes import conclude
from k8slite.lab.journal import Journal, Op, WatchEvent, WatchStarted
from k8slite.lab.journal.verdict import Check, Measurement, Violation
from k8slite.lab.store_checkers.linearizable import SearchTooLong
from k8slite.lab.store_checkers.replayed import Change
from k8slite.lab.store_checkers.watches import WatchViolation, check_watch

__all__ = ["check_consistency"]


_encoded: Final = lru_cache(maxsize=4096)(str.encode)
"""The changes of a key share its bytes."""


def check_consistency(journal: Journal) -> list[Check]:
    loads = [Changes(journal, name) for name in register_loads(journal)]
    return [_writes(loads), _linearizable(journal, loads), _watches(journal, loads)]


def _writes(loads: Sequence[Changes]) -> Check:
    acknowledged = sum(op.acknowledged for load in loads for op in load.ops)
    lost = {op: (t, proof) for load in loads for op, t, proof in _lost(load)}
    doubt = ""
    if not acknowledged:
        doubt = "no write was acknowledged"
    elif any(load.final is None for load in loads):
        doubt = "the keys were not read after the recovery"
    return conclude(
        "writes",
        "no acknowledged write is lost",
        (
            Violation(t, f"an acknowledged write of {op.key} is lost", (describe(op), proof))
            for op, (t, proof) in lost.items()
        ),
        [Measurement("acknowledged", acknowledged), Measurement("lost", len(lost), limit=0)],
        doubt,
    )


def _lost(load: Changes) -> Iterator[tuple[Op, float, str]]:
    """The acknowledged writes that are not in the store's history, each with a time and proof."""
    for fork in load.forks:
        earlier, later = sorted(fork, key=time_of)
        for op, other in ((earlier, later), (later, earlier)):
            if isinstance(op, Op) and op.acknowledged:
                yield op, time_of(later), describe(other)
                break
    final = load.final
    state = {item[0]: Seen(final.end, *item) for item in final.items} if final else {}
    for op in load.ops:
        if not op.acknowledged or not op.revision:
            continue
        if op.kind == "cas" and op.expected:
            before = load.newest(op.key, op.revision - 1)
            if isinstance(before, Op) and before.acknowledged and before.revision > op.expected:
                yield before, before.end, describe(op)
        if final is None or op.end >= final.t:
            continue
        seen = state.get(op.key)
        if seen is not None and seen.revision < op.revision:
            yield op, op.end, describe(seen)
        absent = seen is None and op.value is not None
        if absent and load.deletion_after(op.key, op.revision, final.end) is None:
            yield op, op.end, f"{final.end:.3f}s: a listing lacks {op.key}"


def _linearizable(journal: Journal, loads: Sequence[Changes]) -> Check:
    answered = sum(op.outcome == "ok" for load in loads for op in load.ops)
    doubt = "" if answered else "no read or write was answered"
    found: list[Violation] = []
    for load in loads:
        try:
            found += anomalies(load, complete=journal.complete)
        except SearchTooLong:
            doubt = f"the answers of {load.load} have no revisions, and the search gave up"
    measured = [Measurement("answers", answered), Measurement("anomalies", len(found), limit=0)]
    return conclude("linearizable", "the history is linearizable", found, measured, doubt)


def _watches(journal: Journal, loads: Sequence[Changes]) -> Check:
    found: list[Violation] = []
    for load in loads:
        starts = [each for each in journal.of(WatchStarted) if each.load == load.load]
        changes = [_change(load.at[revision]) for revision in sorted(load.at)]
        for number, start in enumerate(starts):
            later = (each for each in starts[number + 1 :] if each.watcher == start.watcher)
            found += _watch(journal, load, changes, start, next(later, None))
    events = sum(len(load.events) for load in loads)
    measured = [Measurement("events", events), Measurement("wrong streams", len(found), limit=0)]
    doubt = "" if events else "no watcher received an event"
    return conclude("watches", "watches are ordered and complete", found, measured, doubt)


def _change(seen: Sighting) -> Change:
    value = None if seen.value is None else seen.value.encode()
    return Change(seen.revision, _encoded(seen.key), value)


def _watch(
    journal: Journal,
    load: Changes,
    changes: list[Change],
    start: WatchStarted,
    again: WatchStarted | None,
) -> Iterator[Violation]:
    """Judge one watcher from its start until it starts again."""
    events = [e for e in load.events if e.watcher == start.watcher and _follows(e, start)]
    complete_to = None
    if again is not None:
        events = [event for event in events if not _follows(event, again)]
    elif load.final is not None and journal.complete:
        complete_to = max((item[2] for item in load.final.items), default=0)
    batches = ((_change(event),) for event in events)
    try:
        check_watch(batches, changes, start=start.revision + 1, complete_to=complete_to)
    except WatchViolation:
        wanted = [
            load.at[change.revision] for change in changes if change.revision > start.revision
        ]
        yield _first_difference(start, events, wanted)


def _follows(event: WatchEvent, start: WatchStarted) -> bool:
    """On virtual time, events can arrive in the instant in which a watcher starts again."""
    return (event.t, event.revision) > (start.t, start.revision)


def _first_difference(
    start: WatchStarted, events: list[WatchEvent], wanted: list[Sighting]
) -> Violation:
    who = f"watcher {start.watcher} of {start.load}"
    received = {event.revision for event in events}
    for position, event in enumerate(events):
        due = wanted[position] if position < len(wanted) else None
        if due is not None and _change(due) == _change(event):
            continue
        lines = [describe(each) for each in events[max(0, position - 1) : position + 1]]
        if due is None or event.revision < due.revision:
            return Violation(event.t, f"{who} received revision {event.revision} again", lines)
        if event.revision == due.revision:
            text = f"{who} received a wrong change for revision {due.revision}"
        elif due.revision in received:
            text = f"{who} received revision {event.revision} before {due.revision}"
        else:
            text = f"{who} missed revision {due.revision}"
        return Violation(event.t, text, [*lines, describe(due)])
    due = wanted[len(events)]
    text = f"{who} never received revision {due.revision} or any later one"
    return Violation(time_of(due), text, [describe(each) for each in (*events[-1:], due)])
