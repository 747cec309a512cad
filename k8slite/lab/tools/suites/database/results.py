"""The figures and the finding of each database test. Pure."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

import attrs

from k8slite.lab.checkers.application.leader import ApplicationLeader
from k8slite.lab.checkers.run.load import EnoughLoad
from k8slite.lab.journal import measures
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.verdict import Check, seconds
from k8slite.lab.tools.suites.database.scenarios import APP, LOAD, QUESTIONS
from k8slite.lab.tools.suites.shared.results import Row


@attrs.frozen
class DatabaseRow(Row):
    subject = "database"
    questions = QUESTIONS
    columns = ("Lost", "Outage")

    @classmethod
    def caveat_of(cls, passed: Sequence[Row]) -> str:
        lossy = ", ".join(row.test.name for row in passed if _measured(row, measures.LOST))
        loss = lossy and f"unreplicated writes were lost in {lossy}: limit that with --max-loss"
        return "; ".join(filter(None, [loss, super().caveat_of(passed)]))

    def _check(self, name: str) -> Check | None:
        return next((check for check in self.verdict.checks if check.name == name), None)

    @property
    def figures(self) -> list[str]:
        lost = _measured(self, measures.LOST)
        outage = _measured(self, measures.OUTAGE)
        return ["-" if lost is None else f"{lost:,.0f}", "-" if outage is None else seconds(outage)]

    @property
    def finding(self) -> str:
        """The result of the writes, unless another check has kept the test from passing."""
        writes = self._check(LOAD)
        if writes is None or writes.result is not self.result:
            return super().finding
        return writes.text.removeprefix(f"{APP} ")

    @property
    def diagnoses(self) -> list[Diagnosis]:
        """Once a cause has a fix, leave out those that only quote the restarts that it led to."""
        found = super().diagnoses
        return [diagnosis for diagnosis in found if diagnosis.fix] or found

    @property
    def notes(self) -> list[str]:
        """Leave out pods that merely claim to lead, and a load that the outage has held up."""
        checks = map(self._check, (ApplicationLeader.name_for(APP), EnoughLoad.kind))
        told = [self.finding, *(check.caveat for check in checks if check)]
        told += (diagnosis.text for diagnosis in super().diagnoses)
        return [note for note in super().notes if note not in told]

    def to_json(self) -> dict[str, Any]:
        lost = _measured(self, measures.LOST)
        return {
            **super().to_json(),
            "lost": None if lost is None else int(lost),
            "lostSeconds": _measured(self, measures.LOST_TIME),
            "outage": _measured(self, measures.OUTAGE),
        }


def _measured(row: Row, name: str) -> float | None:
    checks = (c for c in row.verdict.checks if c.name in (LOAD, f"{measures.OUTAGE}/{LOAD}"))
    values = (m.value for check in checks for m in check.measurements if m.name == name)
    return next((value for value in values if not math.isnan(value)), None)
