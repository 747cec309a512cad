"""Follows a database's clients, for the waits `followed`, `fenced` and `rejoined`. Pure."""

from __future__ import annotations

import math
from collections import deque
from typing import Final

from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.journal import (
    AppState,
    Call,
    ClientStarted,
    FaultEnded,
    Journal,
    LoadStarted,
    Record,
)
from k8slite.lab.journal.application_records import (
    DirectClient,
    EndpointClient,
    MemberInSync,
    Replicated,
    ServedBy,
    WriteEndpoint,
)
from k8slite.lab.kits.database.failovers import is_fenced, takeover, unfollowed
from k8slite.lab.kits.database.runs import DatabaseRun
from k8slite.lab.scenario.observer import Observer, ObserverContext
from k8slite.lab.scenario.steps import AppCondition, Fenced, Followed, Rejoined
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.world import World

KEPT: Final = (
    LoadStarted, AppState, ClientStarted, DirectClient, EndpointClient, ServedBy, WriteEndpoint,
)  # fmt: skip
CALLS_MAX: Final = 1500
"""About half a minute of writes. Judging all calls at each look would take too long."""
NO_LOAD: Final = "no `database` load writes to it"


class RecentWrites:
    """Answers with the functions that judge the run later, from a database's latest writes."""

    def __init__(self, app: str) -> None:
        self._app = app
        self._records: list[Record] = []
        self._calls: deque[Call] = deque(maxlen=CALLS_MAX)
        self._healed = -math.inf
        self._everywhere: set[tuple[str, int]] = set()
        """The load and value of each write that has reached all members since a fault ended."""
        self._in_sync: set[tuple[str, str]] = set()
        """The load and pod of each of a broker's replicas that has been current since then."""

    def saw_record(self, record: Record) -> None:
        if isinstance(record, Call) and record.f == "add":
            self._calls.append(record)
        elif isinstance(record, KEPT):
            self._records.append(record)
        elif isinstance(record, FaultEnded):
            self._healed = record.t
            self._everywhere.clear()
            self._in_sync.clear()
        elif isinstance(record, MemberInSync) and record.asked > self._healed:
            self._in_sync.add((record.load, record.pod))
        elif isinstance(record, Replicated) and record.everywhere:
            self._everywhere.update((record.load, value) for value in record.values)

    def _runs(self) -> list[DatabaseRun]:
        journal = Journal([*self._records, *self._calls])
        loads = (load for load in journal.of(LoadStarted) if load.app == self._app)
        return [run for load in loads if (run := DatabaseRun(journal, load)).endpoints]

    def has_followed(self, former: str, since: float) -> tuple[bool, str]:
        """Whether all endpoints lead to a successor of the primary that was hit, and why not."""
        runs = self._runs()
        for run in runs:
            state = takeover(run, {former}, since)
            if state is None:
                return False, f"no replica has taken over from {pod_name(former)}"
            if stale := unfollowed(run, {former}, state.t):
                return False, f"{stale[0].name} does not lead to {pod_name(state.leaders[0])}"
        return bool(runs), NO_LOAD

    def has_replicated(self) -> tuple[bool, str]:
        """Whether a write from after the last fault has been read on all members, and why not."""
        runs = self._runs()
        for run in runs:
            recent = ((call.load, call.value) for call in run.adds if call.t > self._healed)
            pods = run.states[-1].pods if run.states else ()
            is_in_sync = pods and all((run.load.load, pod) in self._in_sync for pod in pods)
            if self._everywhere.isdisjoint(recent) and not is_in_sync:
                return False, "no new write has reached all members"
        return bool(runs), NO_LOAD

    def is_fenced(self, former: str) -> tuple[bool, str]:
        """Whether the primary that was hit has stopped acknowledging writes, and why not."""
        runs = self._runs()
        if not runs:
            return False, NO_LOAD
        has_stopped = all(is_fenced(run, former) for run in runs)
        return has_stopped, f"{pod_name(former)} has not been seen to refuse writes"


class DatabaseObserver(Observer):
    """Answers the waits for each application that has a leader."""

    kind = "database"

    def __init__(self, context: ObserverContext) -> None:
        super().__init__(context)
        names = (app.name for app in context.scenario.apps if app.leader)
        self._writes = {name: RecentWrites(name) for name in names}

    @classmethod
    def wanted(cls, scenario: Scenario, world: World) -> bool:
        return any(app.leader for app in scenario.apps)

    def saw_record(self, record: Record) -> None:
        for writes in self._writes.values():
            writes.saw_record(record)

    def condition(self, until: AppCondition) -> tuple[bool, str] | None:
        app, writes = self.context.apps[until.app], self._writes[until.app]
        former = app.deposed.key if app.deposed else ""
        match until:
            case Followed():
                return writes.has_followed(former, app.hit_at)
            case Fenced():
                return writes.is_fenced(former)
            case Rejoined():
                problem = app.why_unready()
                return (False, problem) if problem else writes.has_replicated()
        return None
