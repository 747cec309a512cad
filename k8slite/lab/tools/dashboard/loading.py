"""Sends the dashboard's loads, and checks the data of applications when the user asks for it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import trio

from k8slite.grammar.fields import Invalid
from k8slite.lab import journal as r
from k8slite.lab.checkers.table import history_checkers
from k8slite.lab.journal.verdict import Check
from k8slite.lab.runner.observers import Observers
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.tools.dashboard.feed import Feed
from k8slite.lab.workloads import NotReady, open_loads
from k8slite.lab.workloads.workload import Workload
from k8slite.lab.world import World, WorldError

RETRY_SECONDS: Final = 5.0
RECORDS_MAX: Final = 500_000
"""A round with more records than this is checked unasked, so that memory stays limited."""
JUDGED: Final = (
    r.LoadStarted, r.LoadEnded, r.Call, r.ClientStarted, r.HistoryDoubted, r.AppState,
    r.FaultStarted, r.FaultEvidence, r.FaultEnded, r.Observation,
)  # fmt: skip


class Loading:
    """Runs the loads in rounds. A check ends a round with its final read, and begins the next."""

    def __init__(
        self, world: World, journal: r.JournalWriter, observers: Observers, feed: Feed
    ) -> None:
        self._world, self._journal, self._observers, self._feed = world, journal, observers, feed
        self._records: list[r.Record] = []
        self._checks: list[Check] | None = None
        """The checks of the last round, or None if an error has ended it."""
        self._asked = trio.Event()
        self._checked = trio.Event()
        self._problem = "the clients have not started yet"

    async def run(self, loads: Sequence[Workload], scenario: Scenario) -> None:
        """Run rounds of load even after errors, since the cluster may be broken on purpose."""
        if scenario.apps:
            self._journal.listeners.append(self._keep)
        while True:
            try:
                await self._round(loads, scenario)
            except (NotReady, Invalid, WorldError) as error:
                self._problem = str(error)
                self._journal.write(
                    r.Note(self._journal.now(), f"No requests are sent yet: {error}")
                )
                await trio.sleep(RETRY_SECONDS)

    async def check(self) -> list[Check]:
        """Judge the calls since the last check. Raises WorldError."""
        if self._problem:
            raise WorldError(f"there is nothing to check: {self._problem}")
        self._asked.set()
        await self._checked.wait()
        if self._checks is None:
            raise WorldError(f"the data could not be checked: {self._problem}")
        return self._checks

    def _keep(self, record: r.Record) -> None:
        if isinstance(record, JUDGED):
            self._records.append(record)
            if len(self._records) > RECORDS_MAX:
                self._asked.set()

    async def _round(self, loads: Sequence[Workload], scenario: Scenario) -> None:
        journal = self._journal
        checks = None
        start = journal.now()
        self._records = [*{e.app: e for e in self._records if isinstance(e, r.AppState)}.values()]
        try:
            async with open_loads(
                loads,
                self._world,
                journal,
                0,
                scenario.directory,
                scenario.apps,
                pod_at=self._observers.pod_at,
            ) as running:
                self._problem = ""
                self._observers.ask_clients(running.clients)
                await self._asked.wait()
                for app in self._observers.apps.values():
                    await app.settle(scenario.recovery_timeout)
                await running.finish()
            whole = r.Journal([*self._records, r.End(journal.now())])
            checks = [check for checker in history_checkers() for check in checker.check(whole)]
            self._feed.add_round(start, whole, checks)
            for check in checks:
                text = f"{check.name}: {check.result.value}: {check.text}"
                journal.write(r.Note(journal.now(), text))
        finally:
            self._checks = checks
            self._problem = "the clients are starting again"
            self._checked.set()
            self._asked = trio.Event()
            self._checked = trio.Event()
