"""The figures and the finding of each database test. Pure."""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import groupby
from operator import attrgetter
from typing import Any, Final

import attrs

from k8slite.lab.checkers.run.load import EnoughLoad
from k8slite.lab.journal import measures
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.verdict import Cause, Check, Result, seconds
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.suite.scenarios import APP, LOAD, QUESTIONS
from k8slite.lab.kits.leader.checks import ApplicationLeader
from k8slite.lab.suites.shared.results import Row

OUTAGE_CHECK: Final = f"{measures.OUTAGE}/{LOAD}"
NO_FIX: Final = "none is known"


@attrs.frozen
class DatabaseRow(Row):
    subject = "database"
    questions = QUESTIONS
    columns = ("Lost", "Outage")

    @classmethod
    def caveat_of(cls, passed: Sequence[Row]) -> str:
        lossy = [row.test for row in passed if _measured(row, measures.LOST)]
        names = ", ".join(test.name for test in lossy)
        kinds = dict.fromkeys("unsynced" if t.kind == "power" else "unreplicated" for t in lossy)
        lost = f"{' and '.join(kinds)} writes were lost in {names}"
        loss = names and f"{lost}, which --max-loss 0 forbids"
        return "; ".join(filter(None, [loss, super().caveat_of(passed)]))

    def _check(self, name: str) -> Check | None:
        return next((check for check in self.verdict.checks if check.name == name), None)

    @property
    def figures(self) -> list[str]:
        lost = _measured(self, measures.LOST)
        outage = _measured(self, measures.OUTAGE)
        return ["-" if lost is None else f"{lost:,.0f}", "-" if outage is None else seconds(outage)]

    @property
    def _shown(self) -> Check | None:
        """The check of the writes, unless another has kept the test from passing.

        `untested` comes first, because it says what to change.
        """
        names = ("untested", LOAD) if self.result is Result.INCONCLUSIVE else (LOAD,)
        checks = filter(None, map(self._check, names))
        return next((each for each in checks if each.result is self.result), self.verdict.decisive)

    @property
    def finding(self) -> str:
        shown = self._shown
        if shown and shown.name in ("untested", LOAD):
            return shown.text.removeprefix(f"{APP} ")
        return super().finding

    @property
    def further_failures(self) -> list[str]:
        """What the other checks found, including what only a busy machine has put in doubt."""
        checks = (check for check in self.verdict.checks if check is not self._shown)
        failed = (c for c in checks if c.result is Result.FAIL or c.cause is Cause.STARVED)
        return [check.text for check in failed] if self.result is Result.FAIL else []

    @property
    def _has_operator(self) -> bool:
        return any("operator" in load["database"] for load in self.test.spec.get("load", ()))

    @property
    def diagnoses(self) -> list[Diagnosis]:
        """Once a cause is known, leave out those that only quote the restarts that it led to."""
        violations = (c.violation for c in self.verdict.checks if c.name.split("/")[-1] == LOAD)
        own = {d.cause for v in violations if v for d in v.diagnoses}
        first = self._shown and self._shown.violation
        found = sorted(super().diagnoses, key=lambda d: not (first and d in first.diagnoses))
        if self._has_operator:  # it writes the pods' template, so advice about that is of no use
            found = [d if d.cause in own else attrs.evolve(d, fix="") for d in found]
        known = [diagnosis for diagnosis in found if diagnosis.fix or diagnosis.cause in own]
        is_explained = any(d.cause is not DatabaseCause.UNKNOWN_CAUSE for d in known)
        shown = known if is_explained else found
        return [attrs.evolve(d, fix=d.remedy or NO_FIX) for d in shown]

    @property
    def notes(self) -> list[str]:
        return [*(f"also failed: {text}" for text in self.further_failures), *self._caveats]

    @property
    def _caveats(self) -> list[str]:
        """Leave out pods that merely claim to lead, and a load that the outage has held up."""
        checks = map(self._check, (ApplicationLeader.name_for(APP), EnoughLoad.kind))
        told = [check.caveat for check in checks if check]
        told += (diagnosis.text for diagnosis in super().diagnoses)
        outage = self._check(OUTAGE_CHECK)
        notes = [*super().notes, outage.remark if outage else ""]
        return [note for note in notes if note not in told and note not in self.finding]

    @property
    def details(self) -> list[str]:
        lines = [f"also: {text}" for text in self.further_failures]
        for fix, diagnoses in groupby(self.diagnoses, attrgetter("fix")):
            lines += [*(f"cause: {diagnosis.text}" for diagnosis in diagnoses), f"fix: {fix}"]
        if self.result is Result.FAIL and not self.diagnoses:
            lines.append(f"fix: {NO_FIX}")
        return [*lines, *(f"note: {note}" for note in self._caveats)]

    def to_json(self) -> dict[str, Any]:
        return {
            **super().to_json(),
            "lost": _count(self, measures.LOST),
            "lostSeconds": _measured(self, measures.LOST_TIME),
            "lostUnrouted": int(_measured(self, measures.LOST_UNROUTED) or 0),
            "outOfOrder": _count(self, measures.OUT_OF_ORDER),
            "duplicates": _count(self, measures.DUPLICATED),
            "replicationLag": _measured(self, measures.REPLICATION_LAG),
            "outage": _measured(self, measures.OUTAGE),
        }


def _count(row: Row, name: str) -> int | None:
    value = _measured(row, name)
    return None if value is None else int(value)


def _measured(row: Row, name: str) -> float | None:
    checks = (c for c in row.verdict.checks if c.name in (LOAD, OUTAGE_CHECK, f"members/{LOAD}"))
    values = (m.value for check in checks for m in check.measurements if m.name == name)
    return next((value for value in values if not math.isnan(value)), None)
