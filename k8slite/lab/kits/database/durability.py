"""Judges by a database's settings what its run could not take away from it. Pure."""

from __future__ import annotations

import math
from abc import abstractmethod
from collections.abc import Collection
from typing import Final

from attrs import evolve, frozen

from k8slite.grammar.fields import NAME, Invalid, option, unknown
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.journal import Journal, LoadStarted
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fixes import Fix
from k8slite.lab.journal.verdict import Cause, Check, Violation, seconds
from k8slite.lab.kits.database.authors import LAG_SECONDS
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.checks import DatabaseHistory
from k8slite.lab.kits.database.failovers import takeover
from k8slite.lab.kits.database.fixes import diagnose
from k8slite.lab.kits.database.losses import LossLimit
from k8slite.lab.kits.database.operators import in_operators_terms
from k8slite.lab.kits.database.runs import DatabaseRun
from k8slite.lab.kits.database.settings import unknown_settings, unsynced_by

BY_SETTINGS: Final = "judged by the server's settings"
NO_LOSS: Final = LossLimit(writes=0)


@frozen(kw_only=True)
class _OfDatabase(Checker):
    """An entry of `expect` about the members that a `database` load writes to."""

    safety = True
    short = "load"
    load: str = option(NAME, "the name of a `database` load")

    @property
    def sees_data(self) -> bool:
        return False

    def check_references(self, loads: Collection[str], faults: Collection[str]) -> None:
        if self.load not in loads:
            raise Invalid(unknown("load", self.load, loads), "load")

    def check(self, journal: Journal) -> Check:
        for load in journal.of(LoadStarted):
            run = DatabaseRun(journal, load)
            if self.load in (load.load, load.kind) and run.members and run.faults:
                options = DatabaseHistory().for_load(journal, load)
                check = self._judge(run, options.max_loss or NO_LOSS)
                return in_operators_terms(check, run, options.operator)
        doubt = (
            f"{self.load} must be a `database` load, and needs a fault on the database's members"
        )
        return self.conclude("", doubt=doubt, cause=Cause.UNTESTED)

    @abstractmethod
    def _judge(self, run: DatabaseRun, limit: LossLimit) -> Check: ...

    def _failure(self, run: DatabaseRun, text: str, diagnosis: Diagnosis) -> Check:
        """The violation is dated last, so that a loss that was observed decides the verdict."""
        violation = Violation(run.journal.duration, text, cause=Cause.LOST, diagnoses=[diagnosis])
        return self.conclude("", [violation])


@frozen(kw_only=True)
class SurvivesPowerLoss(_OfDatabase):
    """Fails if the first fault would have exceeded the load's `maxLoss`, had it cut the power."""

    kind = "survivesPowerLoss"

    def _judge(self, run: DatabaseRun, limit: LossLimit) -> Check:
        span = run.faults[0]
        names = unsynced_by(run.engine, run.settings)
        unsynced = ", ".join(f"{name}={run.settings[name]}" for name in names)
        unread = unknown_settings(run.engine, run.settings, members=1)
        # With a successor, the loss depends on the replication, which the kill has tested.
        is_replaced = takeover(run, _dead_members(run), span.start) is not None
        if not (unsynced or unread):
            return self._passed("it syncs each write")
        if is_replaced and (limit != NO_LOSS or run.engine.awaits_replica(run.settings)):
            return self._passed("a replica takes over without the dead node's disk")
        if unread:
            doubt = (
                f"the power was not cut, and {' and '.join(unread)} cannot be read: test as root "
                "with -f, or log in as a user that may read the settings"
            )
            return self.conclude("", doubt=doubt, cause=Cause.UNTESTED)
        window = run.engine.unsynced_seconds(run.settings)
        lost = f"up to {seconds(window)} of writes" if math.isfinite(window) else "all data"
        text = f"with {unsynced}, a power loss can take {lost}"
        if objection := _objection(run, window, limit, is_replaced=is_replaced):
            cause = "the server acknowledges writes before they are on its disk"
            diagnosis = diagnose(run, DatabaseCause.UNSYNCED_WRITES, cause)
            return self._failure(run, f"{BY_SETTINGS}: {text}, {objection}", diagnosis)
        return self._passed(f"{text}, which the limit allows")

    def _passed(self, reason: str) -> Check:
        return evolve(self.conclude(reason), caveat=f"{BY_SETTINGS}: {reason}")


def _dead_members(run: DatabaseRun) -> set[str]:
    return set[str]().union(*map(run.victims, run.faults))


def _objection(run: DatabaseRun, window: float, limit: LossLimit, *, is_replaced: bool) -> str:
    """Say why the loss of the last `window` seconds would fail the test, or return ""."""
    start = run.faults[0].start
    acknowledged = sum(call.outcome == "ok" and run.load.t <= call.t < start for call in run.adds)
    rate = max(1.0, acknowledged / max(1.0, start - run.load.t))
    if window > limit.seconds or rate * window > limit.writes:
        return f"more than the limit of {limit.written()}"
    if window > LAG_SECONDS:
        return f"and no limit allows more than {seconds(LAG_SECONDS)}"
    if len(run.members) > 1 and not is_replaced and run.engine.replicates_unsynced:
        return "which the replicas may already have, and no replica took over"
    return ""


@frozen(kw_only=True)
class SurvivesRescheduling(_OfDatabase):
    """Fails if the members would start without their data on other nodes."""

    kind = "survivesRescheduling"

    def _judge(self, run: DatabaseRun, limit: LossLimit) -> Check:
        if not all(member.host_path for member in run.members):
            return self.conclude("the data is not only on hostPath volumes")
        member = run.first_primary
        cause = f"{pod_name(member.pod)} keeps its data in the hostPath {member.host_path}"
        fix = Fix("keep the data directory on a PersistentVolumeClaim instead of a hostPath")
        text = "without persistent volumes, all data is lost if the new pods get other nodes"
        return self._failure(run, text, diagnose(run, DatabaseCause.EPHEMERAL_DATA, cause, fix=fix))
