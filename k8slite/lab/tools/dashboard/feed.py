"""Buffers a running cluster's recent records, and sends pages incremental updates (pure)."""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable, Iterable, Sequence
from typing import Any, Final

from k8slite.lab import journal as r
from k8slite.lab.journal.component_records import LastRenewal, LeaseExpiry
from k8slite.lab.journal.leadership.failovers import failovers
from k8slite.lab.journal.service_records import ServiceEndpoints
from k8slite.lab.journal.verdict import Check, Failover
from k8slite.lab.report.calls import Lanes
from k8slite.lab.report.requests import Requests
from k8slite.lab.report.updates import DRAWN, failovers_json, record_json
from k8slite.lab.tools.dashboard.rounds import Rounds

RECORDS_MAX: Final = 20_000
REQUESTS_MAX: Final = 200_000
"""The most requests kept. At this limit or that of records, the older half is forgotten."""
SETTLE_SECONDS: Final = 15.0
"""For how long after a change of leader new records can complete the phases of its failover."""
RECENT_SECONDS: Final = 120.0


class Feed:
    """The history that a page shows. A page's `position` says how much of it the page has."""

    def __init__(self, records_max: int = RECORDS_MAX, requests_max: int = REQUESTS_MAX) -> None:
        self._records: list[r.Record] = []
        self._loads: dict[str, Requests] = {}
        self._records_max, self._requests_max = records_max, requests_max
        self._kept = 0
        self._start = 0.0
        self._generation = 0
        self._failovers = _Failovers()
        self._lanes = Lanes(self._loads)
        self._proofs: list[dict[str, Any]] = []
        self.rounds = Rounds()

    def add(self, record: r.Record) -> None:
        self._failovers.add(record)
        if (lane := self._lanes.add(record)) is not None:
            is_full = len(lane) > self._requests_max
        elif isinstance(record, r.Op):
            if record.load not in self._loads:
                self._loads[record.load] = Requests(record.load)
            self._loads[record.load].add(record)
            is_full = len(self._loads[record.load]) > self._requests_max
        elif isinstance(record, DRAWN):
            self._records.append(record)
            is_full = len(self._records) > self._kept + self._records_max
        else:
            return
        if is_full:
            self._forget((self._start + record.t) / 2)

    def add_round(self, start: float, journal: r.Journal, checks: Sequence[Check]) -> None:
        """Show the checks of the calls since `start`, the calls they marked, and the last proof."""
        self.rounds.add(start, journal.duration, checks)
        self._proofs = self._lanes.mark(journal, checks) or self._proofs

    def _forget(self, before: float) -> None:
        old = [record for record in self._records if record.t < before]
        self._records = [*_still_true(old), *(each for each in self._records if each.t >= before)]
        self._kept = max(0, len(self._records) - self._records_max // 2)
        for load in self._loads.values():
            load.forget(before)
        self._failovers.forget(before)
        self._start = before
        self._generation += 1

    def update(self, position: str, now: float) -> dict[str, Any]:
        """Return the changes since an earlier update's `position`, or else the full state."""
        present = [self._generation, len(self._records), *map(len, self._loads.values())]
        known = [int(word) for word in position.split(".") if word.isdecimal() and len(word) < 12]
        is_fresh = len(known) < 2 or known[0] != self._generation
        records, *requests = ([] if is_fresh else known[1:]) + [0] * len(present)
        return {
            "position": ".".join(map(str, present)),
            "fresh": is_fresh,
            "start": self._start,
            "end": now,
            "records": [record_json(record) for record in self._records[records:]],
            "loads": [
                load.to_json(first)
                for load, first in zip(self._loads.values(), requests, strict=False)
                if first < len(load)
            ],
            "violations": [],
            "proofs": self._proofs,
            "checks": self.rounds.results,
            "failovers": failovers_json(self._failovers.found(self._records, now)),
        }


def _still_true(records: Iterable[r.Record]) -> list[r.Record]:
    """Return the records that describe the state after all of them."""
    last: dict[Hashable, r.Record] = {}
    for record in records:
        match record:
            case r.Member(member=name) | r.RoleChanged(member=name) | r.LeaseHeld(lease=name):
                last[type(record), name] = record
            case r.AppState(app=name) | r.LoadStarted(load=name) | LeaseExpiry(lease=name):
                last[type(record), name] = record
            case r.Readiness(state="gone"):
                for kind in (record.kind, r.Member, r.RoleChanged):
                    last.pop((kind, record.name), None)
            case r.Readiness():
                last[record.kind, record.name] = record
            case ServiceEndpoints():
                last[ServiceEndpoints, record.service] = record
            case r.Health():
                last[r.Health] = record
            case r.FaultStarted():
                last[record.id] = record
            case r.FaultEnded():
                last.pop(record.id, None)
    return list(last.values())


class _Failovers:
    """Times the failovers as a verdict does, but only while one is under way."""

    def __init__(self) -> None:
        self._found: dict[tuple[str, float], Failover] = {}
        self._recent: deque[r.Op | r.Call | r.LeaseSought | LastRenewal] = deque()
        self._clients: dict[tuple[str, str], r.ClientStarted] = {}
        self._changed = self._looked = -RECENT_SECONDS

    def add(self, record: r.Record) -> None:
        if isinstance(record, r.Op | r.Call | r.LeaseSought | LastRenewal):
            self._recent.append(record)
            while self._recent[0].t < record.t - RECENT_SECONDS:
                self._recent.popleft()
        elif isinstance(record, r.ClientStarted):
            self._clients[record.load, record.process] = record
        elif isinstance(record, r.RoleChanged | r.LeaseHeld | r.AppState):
            self._changed = max(self._changed, record.t)

    def forget(self, before: float) -> None:
        self._found = {key: each for key, each in self._found.items() if each.start >= before}

    def found(self, records: Iterable[r.Record], now: float) -> list[Failover]:
        if self._looked < self._changed + SETTLE_SECONDS and now - self._looked >= 1:
            self._looked = now
            for each in failovers(r.Journal([*records, *self._recent, *self._clients.values()])):
                key = (each.role, round(each.start + (each.detection or 0), 6))
                # The requests that showed the recovery from an older one are no longer here.
                if key[1] > now - RECENT_SECONDS / 2:
                    self._found[key] = each
        return sorted(self._found.values(), key=lambda each: each.start)
