"""Finds the loads that still waited when an application's new leader was ready. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from k8slite.lab.journal import Call, ClientStarted, Journal, LoadStarted, Op
from k8slite.lab.journal.application_records import DirectClient
from k8slite.lab.journal.contents import MOMENT_SECONDS
from k8slite.lab.journal.leadership.leaders import Tenure, is_write


class Wait(NamedTuple):
    """A load was served at `end`, or never. Until `certain`, it waited for the new leader."""

    end: float
    certain: float = -math.inf


class _Request(NamedTuple):
    sent: float
    end: float
    is_ok: bool
    is_at_old: bool
    """Whether the old leader answered it, or its client was on the old leader's side."""


def waits(
    journal: Journal,
    app: str,
    old: Tenure,
    new: Tenure,
    start: float,
    ready: float,
    traffic: Iterable[Sequence[Op]],
) -> Iterator[Wait]:
    """Yield the wait of each load that had not recovered by `ready` from the loss at `start`.

    The loads are those aimed at the application, and the leader's http `traffic`.
    """
    if ready == math.inf:
        return
    next_fault = next((f.start for f in journal.faults if f.start > ready), math.inf)
    for requests in _writes_by_load(journal, app, old):
        if wait := _wait(requests, old, new, start, ready, next_fault):
            yield wait
    for ops in traffic:
        requests = [_Request(op.sent, op.end, op.outcome == "ok", op.pod == old.pod) for op in ops]
        if wait := _wait(requests, old, new, start, ready, next_fault):
            # A load that the old leader's pod serves again may need that pod, and not a leader.
            is_tied = any(r.is_ok and r.is_at_old and r.end == wait.end for r in requests)
            yield Wait(wait.end) if is_tied and old.pod != new.pod else wait


def _writes_by_load(journal: Journal, app: str, old: Tenure) -> Iterator[list[_Request]]:
    beside_old = {(e.load, e.process) for e in journal.of(ClientStarted) if e.pod == old.pod}
    direct = {(e.load, e.process) for e in journal.of(DirectClient)}
    for load in (started.load for started in journal.of(LoadStarted) if started.app == app):
        yield [
            _Request(call.t, call.end, call.outcome == "ok", (load, call.process) in beside_old)
            for call in journal.of(Call)
            if call.load == load and is_write(call)
            # A replica rightly refuses its direct client, which is not waiting for a leader.
            if call.outcome == "ok" or (load, call.process) not in direct
        ]


def _wait(
    requests: Sequence[_Request],
    old: Tenure,
    new: Tenure,
    start: float,
    ready: float,
    next_fault: float,
) -> Wait | None:
    if not any(r.is_ok and r.sent <= start for r in requests):
        return None  # the old leader did not serve it either
    recent = [r for r in requests if start < r.end <= new.end]
    # A leader that is cut off may go on answering.
    successes = [
        r for r in recent if r.is_ok and r.sent > start and not (r.is_at_old and r.sent < old.end)
    ]
    last = max((r.sent for r in successes if r.end < ready), default=-math.inf)
    served = min((r for r in successes if r.end >= ready), key=attrgetter("end"), default=None)
    end = served.end if served else math.inf
    failed = [r for r in recent if not r.is_ok and last < r.sent < end]
    has_failed = any(r.sent < next_fault for r in failed)
    if served is None:
        return Wait(end) if has_failed and any(r.end > ready for r in failed) else None
    is_held = last < served.sent < ready and served.end - served.sent > MOMENT_SECONDS
    if end == ready or not (has_failed or is_held):
        return None
    # Between two requests, the load might have been served if it had asked.
    idle = 0.0 if is_held else max(0.0, served.sent - max(r.end for r in failed))
    return Wait(end, end - idle)
