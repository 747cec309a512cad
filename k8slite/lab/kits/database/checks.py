"""Checks a database's writes, its failover, its members and its endpoints. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Any, Final

import attrs

from k8slite.grammar.fields import POSITIVE_DURATION, TEXT, option
from k8slite.lab.checkers.histories.history import (
    doubted,
)
from k8slite.lab.journal import Call, Journal, LoadStarted, measures
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Result
from k8slite.lab.kits.database.diagnoses import with_loss_cause, with_volume_cause
from k8slite.lab.kits.database.failovers import (
    check_endpoints,
    check_failover,
    missed_failovers,
)
from k8slite.lab.kits.database.losses import LOSS_LIMIT, Loss, LossLimit
from k8slite.lab.kits.database.member_checks import check_members, check_outage
from k8slite.lab.kits.database.operators import in_operators_terms
from k8slite.lab.kits.database.runs import DatabaseRun
from k8slite.lab.kits.history.checks.sets import SetHistory, is_of_database

RUN_LIMITS: Final = ("max_loss", "max_outage", "failover", "operator")


@attrs.frozen(kw_only=True)
class DatabaseHistory(SetHistory):
    """Judges each `database` load, and each `set` load that has met a database's members.

    Releases up to 1.9 recorded a `database` load as such a `set` load.
    """

    kind = "databaseHistory"

    max_loss: LossLimit | None = option(
        LOSS_LIMIT,
        "tolerate the loss of unreplicated writes: `bounded`, a number of writes, or a time",
        None,
    )
    max_outage: float = option(
        POSITIVE_DURATION, "the longest time without a write through an endpoint", 0.0
    )
    failover: str = option(
        TEXT, "who must replace a primary that a fault keeps away, such as Sentinel", ""
    )
    operator: str = option(TEXT, "the API group of the custom resource that owns the pods", "")

    @classmethod
    def options(cls) -> list[attrs.Attribute[Any]]:
        """Leave out the limits, since they need a run's faults, which a history file lacks."""
        return [field for field in super().options() if field.name not in RUN_LIMITS]

    def judges(self, journal: Journal, load: LoadStarted) -> bool:
        is_set = load.checker == SetHistory.kind if load.checker else load.kind == self.workload
        return load.checker == self.kind or (is_set and is_of_database(journal, load))

    def check(self, journal: Journal) -> Iterator[Check]:
        loads = {load.load: load for load in journal.of(LoadStarted)}
        for writes in super().check(journal):
            run = DatabaseRun(journal, loads[writes.name])
            options = self.for_load(journal, run.load)
            for check in options._checks_of(run, writes):
                yield in_operators_terms(with_volume_cause(check, run), run, options.operator)

    def _checks_of(self, run: DatabaseRun, writes: Check) -> Iterator[Check]:
        """Yield the check of the writes, with its cause, and those of a database's members."""
        if run.members and writes.cause is Cause.LOST:
            calls = [call for call in run.journal.of(Call) if call.load == run.load.load]
            calls.sort(key=attrgetter("invoked"))
            writes = with_loss_cause(writes, Loss.found_by(self.check_calls(calls), run))
        yield writes
        if run.members and self.failover:
            yield check_failover(run, self.failover)
        yield from filter(None, [check_members(run), check_endpoints(run)])
        if run.members:
            notes = [] if self.failover else missed_failovers(run)
            yield attrs.evolve(check_outage(run, self.max_outage), notes=notes)

    def check_journal(self, journal: Journal, load: LoadStarted, calls: Sequence[Call]) -> Check:
        check = self.check_calls(calls)
        if self.max_loss is None:
            return check
        loss = Loss.found_by(check, DatabaseRun(journal, load))
        objection = loss.objection(self.max_loss)
        if loss.lines:  # a tolerated loss must not hide the other anomalies
            unrouted = {call.invoked for call in loss.unrouted}
            check = self._check_calls(calls, tolerates_loss=not objection, ignored=unrouted)
            check = attrs.evolve(check, notes=loss.notes)
        if objection:
            check = attrs.evolve(check, text=f"{check.text}, {objection}")
        elif check.result is Result.PASS and loss.calls:
            check = attrs.evolve(check, text=loss.text, caveat=loss.text)
        elif check.result is Result.PASS and loss.unrouted:
            check = attrs.evolve(check, text="no write through an endpoint was lost")
        if check.result is Result.PASS and (doubt := loss.doubt):
            check = doubted(attrs.evolve(check, caveat=""), doubt, Cause.UNTESTED)
        measured = [*check.measurements, Measurement(measures.LOST_TIME, loss.seconds, "seconds")]
        if loss.unrouted:
            measured.append(Measurement(measures.LOST_UNROUTED, len(loss.unrouted)))
        return attrs.evolve(check, measurements=measured)

    def check_run(
        self, check: Check, journal: Journal, load: LoadStarted, calls: Sequence[Call]
    ) -> Check:
        untested = DatabaseRun(journal, load).unreached_primary
        return doubted(check, untested, Cause.UNTESTED) if untested else check
