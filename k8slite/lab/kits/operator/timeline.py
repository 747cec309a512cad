"""Builds the timeline of user, operator and fault actions that led to a violation. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby
from typing import Final, TypeAlias

from k8slite.lab.checkers.object_history import Change, History
from k8slite.lab.faults.api_requests import changed_fields
from k8slite.lab.journal import Journal
from k8slite.lab.kits.operator.views import plain_fields

Row: TypeAlias = tuple[float, str, str]
"""A row of `Violation.timeline`."""

ROWS_AROUND: Final = 12
"""How many rows are shown before and after a fault, and before the violation."""
FAULTS_SHOWN: Final = 12
HITS: Final = {
    "crash-after-write": "the write is stored, but never answered",
    "lost-reply": "the write is stored, but its reply is lost",
    "refusal": "the request is refused, and not carried out",
    "conflict": "somebody else has changed the object just before",
    "lagging-watch": "its watch gets no events for a while",
    "time-travel": "the answer is from the past",
}
"""The timeline's text for a request that a fault hits, by perturbation."""
BEGINNINGS: Final = {
    "lagging-watch": "its watch gets no events for a while",
    "coalesced-events": "its watches get no events, and then end with 410",
    "broken-watch": "its watches are ended",
    "silent-watch": "its watches fall silent",
    "time-travel": "its next lists come from the past",
}
"""The timeline's text for the start of a fault that needs no request, by perturbation."""


def timeline_of(journal: Journal, history: History, t: float, violation: str) -> list[Row]:
    """Build the timeline rows around the faults and leading up to the violation at `t`."""
    start = history.processes[0].t
    rows = [*_of_changes(history), *_of_requests(history), *_of_faults(journal, history)]
    rows = sorted((row for row in rows if start <= row[0] <= t), key=lambda row: row[0])
    rows.append((t, "violation", violation))
    faults = [number for number, row in enumerate(rows) if row[1] == "fault"][:FAULTS_SHOWN]

    def is_shown(number: int) -> bool:
        return any(abs(number - each) <= ROWS_AROUND for each in (*faults, len(rows) - 1))

    shown: list[Row] = []
    for is_near, numbers in groupby(range(len(rows)), is_shown):
        group = [rows[number] for number in numbers]
        is_gap = not is_near and len(group) > 1
        shown += [(group[0][0], "gap", f"{len(group)} rows are left out")] if is_gap else group
    return shown


def _of_changes(history: History) -> Iterator[Row]:
    """The changes by others of the objects that matter.

    A change has no exact time, so it is placed among the operator's writes by its revision.
    """
    writes = history.writes()
    touched = history.snapshot().touched
    own = {write.revision for write in writes}
    for change in history.changes:
        if change.ref in touched and change.revision not in own:
            earlier = (w.time + 1e-6 for w in writes if w.revision < change.revision)
            later = (w.time for w in writes if w.revision > change.revision)
            t = min([max([change.after, *earlier]), *later])
            yield t, "cluster", f"{change.ref} {_describe(change)}"


def _describe(change: Change) -> str:
    if change.old is None or change.new is None:
        return "is created" if change.old is None else "is gone"
    paths = changed_fields(change.old, change.new)
    values = plain_fields(change.new)
    if "metadata.deletionTimestamp" in paths:
        return "is deleted, and waits for its finalizers"
    fields = (f"{path} = {values[path][:40]}" if path in values else path for path in paths[:3])
    return f"is changed -> {', '.join(fields)}"


def _of_requests(history: History) -> Iterator[Row]:
    """All writes, and from the first fault on also the reads. One that repeats is shown once."""
    began = min(history.faults.values(), default=0.0)
    last = ""
    replicas = list(dict.fromkeys(each.credential for each in history.requests))
    has_replicas = any(each.replica > 1 for each in history.processes)
    for request in history.requests:
        hits = [f"{name}: {HITS[name]}" for name in request.faults if name in HITS]
        who = f"replica {replicas.index(request.credential) + 1}: " if has_replicas else ""
        text = f"{who}{request.action} -> {request.outcome}"
        is_telling = history.is_work(request) and (request.effect or request.time >= began)
        if text != last and (hits or is_telling):
            yield request.time, "hit" if hits else "write" if request.effect else "read", text
            yield from ((request.time, "fault", hit) for hit in hits)
            last = text


def _of_faults(journal: Journal, history: History) -> Iterator[Row]:
    for span in journal.faults:
        options = span.fault.step.get("api", {})
        name = options.get("fault")
        only = f" ({options['watches']})" if "watches" in options else ""
        if name in BEGINNINGS:
            if "verb" not in options:
                yield span.start, "fault", f"{name}: {BEGINNINGS[name]}{only}"
            yield span.end, "fault", f"{name} ends{only}"
    has_replicas = any(each.replica > 1 for each in history.processes)
    for each in history.processes:
        who = f"replica {each.replica}" if has_replicas else "the operator"
        if each.event == "exited":
            yield each.t, "write", f"{who} exits with code {each.code}"
        else:
            yield each.t, "read" if each.event == "started" else "fault", f"{who} is {each.event}"
