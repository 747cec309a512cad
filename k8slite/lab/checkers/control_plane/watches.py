"""Checks that each watcher received every change once and in order."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import Final

from k8slite.lab.checkers.changes import (
    SPARED,
    Changes,
    Sighting,
    all_changes,
    describe,
    spared_control_plane,
    time_of,
)
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.store.replayed import Change
from k8slite.lab.checkers.store.watches import WatchViolation, check_watch
from k8slite.lab.journal import Journal, WatchEvent, WatchStarted
from k8slite.lab.journal.verdict import Check, Measurement, Subject, Violation

_encoded: Final = lru_cache(maxsize=4096)(str.encode)
"""Encodes a key. The cache lets all changes of a key share one bytes object."""


class Watches(Checker):
    kind = "watches"
    subject = Subject.CONTROL_PLANE
    always = True
    safety = True

    def check(self, journal: Journal) -> Check:
        if spared_control_plane(journal):
            return self.skip(SPARED)
        loads = journal.derived(all_changes)
        found: list[Violation] = []
        for load in loads:
            starts = [each for each in journal.of(WatchStarted) if each.load == load.load]
            changes = [_change(load.at[revision]) for revision in sorted(load.at)]
            for number, start in enumerate(starts):
                later = (each for each in starts[number + 1 :] if each.watcher == start.watcher)
                found += _watch(journal, load, changes, start, next(later, None))
        events = sum(len(load.events) for load in loads)
        measured = [
            Measurement("events", events),
            Measurement("wrong streams", len(found), limit=0),
        ]
        watched = {each.load for each in journal.of(WatchStarted)}
        unwatched = [f"nothing watched {each.load}" for each in loads if each.load not in watched]
        doubt = "; ".join(unwatched) if events else "no watcher received an event"
        if found and journal.holes:  # a damaged line may hold the event that seems to be missed
            check = self.conclude("", (), measured, found[0].text)
            return check.doubted("the journal is damaged", None)
        return self.conclude("watches are ordered and complete", found, measured, doubt)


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
    """Whether an event came after a watcher's start. On virtual time, revisions break ties."""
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
