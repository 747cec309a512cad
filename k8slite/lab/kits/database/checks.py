"""Checks a database's writes and members, and by its settings what a run could not test. Pure."""

from __future__ import annotations

import math
from abc import abstractmethod
from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise
from operator import attrgetter
from typing import Any, Final, NamedTuple

import attrs
from attrs import evolve, frozen

from k8slite.grammar.fields import NAME, POSITIVE_DURATION, TEXT, Invalid, option, unknown
from k8slite.lab.checkers.checker import Checker, conclude
from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.checkers.histories.history import data_gone, doubted
from k8slite.lab.engines.broker import Broker
from k8slite.lab.journal import Call, Journal, LoadEnded, LoadStarted, measures
from k8slite.lab.journal.application_records import MemberRead
from k8slite.lab.journal.diagnosis import Diagnosis, distinct
from k8slite.lab.journal.fixes import Fix
from k8slite.lab.journal.measures import OUTAGE, REPLICATION_LAG
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Result, Violation, seconds
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.deliveries import with_deliveries, without_duplicates
from k8slite.lab.kits.database.diagnoses import (
    found_so_far,
    member_causes,
    no_primary,
    outage_causes,
    split_brain,
    stale_service,
    with_loss_cause,
    with_volume_cause,
)
from k8slite.lab.kits.database.failovers import (
    check_endpoints,
    check_failover,
    missed_failovers,
    takeover,
)
from k8slite.lab.kits.database.fixes import diagnose, in_operators_terms
from k8slite.lab.kits.database.losses import LAG_SECONDS, LOSS_LIMIT, NO_LOSS, Loss, LossLimit
from k8slite.lab.kits.database.runs import DatabaseRun, unknown_settings
from k8slite.lab.kits.history.checks.sets import SetHistory, is_of_database

NOTABLE_LAG_SECONDS: Final = 2.0
MARGIN_SECONDS: Final = 2.0
"""Clients that meet the same outage begin and end it within this time of each other."""

Route = tuple[str, bool]
"""An endpoint, and whether each write opens a new connection to it."""
RUN_LIMITS: Final = ("max_loss", "max_outage", "failover", "operator")
BY_SETTINGS: Final = "judged by the server's settings"


class _Gap(NamedTuple):
    began: float
    ended: float
    endpoint: str
    anew: bool


def check_members(run: DatabaseRun, *, has_failed: bool = False) -> Check | None:
    """Judge the direct reads at the end. Returns None if the load makes none.

    `has_failed` says that the writes fail the test, which may have shortened the wait.
    """
    name = f"members/{run.load.load}"
    reads = run.reads
    if not reads:
        return _without_reads(run, name) if run.members else None
    violations = []
    doubts = []
    notes = []
    for read in reads:
        if not (read.error or read.missing or read.extra):
            continue
        text = _difference(run, read)
        # Under a `set` load, a pod may run no member, and one that is not ready serves nobody.
        if not run.members and (read.error or not read.ready):
            notes.append(text)
        elif read.cut_short and not (read.has_lasting_gap or (has_failed and read.is_stuck)):
            doubts.append(f"{text}, when the wait was cut short")
            notes.append(doubts[-1])
        elif read.error or read.is_stuck or read.unchanged >= read.waited / 2:
            cause = Cause.TIMEOUT if read.error else Cause.DIVERGED
            causes = member_causes(run, read)
            violations.append(Violation(read.t, text, cause=cause, diagnoses=causes))
        else:
            doubts.append(f"{text}, and was still catching up; raise the load's `settleTimeout`")
    # A check keeps one violation, which must not hide the causes of the other members.
    found = distinct(each for violation in violations for each in violation.diagnoses)
    violations = [evolve(violation, diagnoses=found) for violation in violations]
    notes += [violation.text for violation in violations[1:]]
    compared = [Measurement("members read", sum(not read.error for read in reads))]
    if lag := run.slowest:
        compared.append(Measurement(REPLICATION_LAG, lag.seconds, "seconds"))
        if lag.outlasted and lag.seconds > NOTABLE_LAG_SECONDS:
            notes.append(f"{pod_name(lag.pod)} was {seconds(lag.seconds)} behind before the fault")
    claim = "each member that was read has the primary's data"
    if isinstance(run.engine, Broker):
        claim = f"each replica of the {run.engine.holder} is current"
    check = conclude(name, claim, violations, compared, "".join(doubts[:1]), Cause.STILL_ARRIVING)
    return evolve(check, notes=notes, timed=check.cause is Cause.TIMEOUT)


def _without_reads(run: DatabaseRun, name: str) -> Check:
    unread = "the members could not be compared with the primary"
    diagnosis = no_primary(run) or split_brain(run)
    if diagnosis is None:
        notes = [] if run.journal.completed else list(found_so_far(run))
        return evolve(conclude(name, "", doubt=unread, cause=Cause.UNREAD), notes=notes)
    last = run.states[-1]
    text = f"{run.load.app} is left with {'several primaries' if last.leaders else 'no primary'}"
    lasted = run.journal.duration - last.t
    violation = Violation(last.t, text, cause=Cause.TIMEOUT, diagnoses=[diagnosis], lasted=lasted)
    return evolve(conclude(name, "", [violation]), timed=True)


def _difference(run: DatabaseRun, read: MemberRead) -> str:
    pod = pod_name(read.pod)
    if isinstance(run.engine, Broker):
        return f"{pod} has no current replica of the {run.engine.holder} at the end: {read.error}"
    if read.error:
        text = f"the replica {pod} could not be read at the end: {read.error}"
        if read.extra:
            text += f"; at {read.last_answer:.1f}s it had diverged by {read.extra:,} writes"
        return text
    parts = []
    if read.missing:
        parts.append(f"lacks {read.missing:,} of the primary's {read.total:,} writes")
    if read.extra:
        parts.append(f"has {read.extra:,} writes that the primary lacks")
    state = "although it is ready" if read.ready else "and is not ready"
    return f"{pod} {' and '.join(parts)} after a wait of {seconds(read.waited)}, {state}"


def check_outage(run: DatabaseRun, limit: float) -> Check:
    """Measure the longest time without a write, over all endpoints and kinds of connection."""
    ends = [ended.t for ended in run.journal.of(LoadEnded) if ended.load == run.load.load]
    start = run.faults[0].start if run.faults else run.load.t
    stop = max(start, ends[0] if ends else run.journal.duration)
    served = _times_served(run, start, stop)
    gaps = (
        _Gap(began, ended, *route)
        for route, times in served.items()
        for began, ended in pairwise([start, *times, stop])
    )
    gap = max(gaps, key=lambda gap: gap.ended - gap.began, default=_Gap(start, stop, "", False))
    outage = Measurement(OUTAGE, gap.ended - gap.began, "seconds", limit or None)
    others = [
        route
        for route, times in served.items()
        if any(gap.began + MARGIN_SECONDS < t < gap.ended - MARGIN_SECONDS for t in times)
    ]
    text = f"no write was acknowledged for {seconds(outage.value)}"
    if others:
        text += f" on {'new' if gap.anew else 'open'} connections to {gap.endpoint}"
    elif pods := _served_apart(run, gap):
        text += f", except to clients that were cut off with {pods} or connected to it directly"
    violations = []
    if not outage.holds:
        causes = _causes_of(run, gap, others) or outage_causes(run, gap.began, gap.ended)
        violations = [Violation(gap.ended, f"{text} (limit {seconds(limit)})", diagnoses=causes)]
    check = conclude(f"{OUTAGE}/{run.load.load}", text, violations, [outage])
    return evolve(check, timed=True, remark=text if others and outage.holds else "")


def _served_apart(run: DatabaseRun, gap: _Gap) -> str:
    """Name the pods whose clients had writes acknowledged during an outage of all routes."""
    start = gap.began + MARGIN_SECONDS
    stop = gap.ended - MARGIN_SECONDS
    served = (call for call in run.adds if call.outcome == "ok" and start < call.end < stop)
    return " or ".join(sorted({run.pod_of(call).rpartition("/")[2] for call in served}))


def _times_served(run: DatabaseRun, start: float, stop: float) -> dict[Route, list[float]]:
    """When writes were acknowledged on each route.

    Clients beside a pod that is cut off do not count, because the application is not among them.
    """
    cuts = [(span, run.victims(span)) for span in run.partitions]
    served: dict[Route, list[float]] = {}
    for call in run.adds:
        if not run.is_direct(call):
            times = served.setdefault(run.route_of(call), [])
            is_cut_off = (s.start < call.end < s.end and run.pod_of(call) in p for s, p in cuts)
            if call.outcome == "ok" and start < call.end < stop and not any(is_cut_off):
                times.append(call.end)
    return served


def _causes_of(run: DatabaseRun, gap: _Gap, served: Sequence[Route]) -> list[Diagnosis]:
    """Explain an outage of one route by the other routes that were served meanwhile."""
    if gap.anew and (gap.endpoint, False) in served:
        text = "the primary went on serving open connections, but new ones were refused"
        return [diagnose(run, DatabaseCause.REFUSED_CONNECTIONS, text)]
    if others := [endpoint for endpoint, _ in served if endpoint != gap.endpoint]:
        text = f"{gap.endpoint} followed the primary later than {others[0]}"
        return [stale_service(run, text, gap.endpoint, others, depends_on_speed=True)]
    return []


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
        members = check_members(run, has_failed=writes.result is Result.FAIL)
        yield from filter(None, [members, check_endpoints(run)])
        if run.members:
            notes = [] if self.failover else missed_failovers(run)
            yield attrs.evolve(check_outage(run, self.max_outage), notes=notes)

    def check_journal(self, journal: Journal, load: LoadStarted, calls: Sequence[Call]) -> Check:
        if not isinstance(DatabaseRun(journal, load).engine, Broker):
            return self._check_writes(journal, load, calls)
        check = self._check_writes(journal, load, without_duplicates(calls))
        return with_deliveries(self, check, calls)

    def _check_writes(self, journal: Journal, load: LoadStarted, calls: Sequence[Call]) -> Check:
        check = self.check_calls(calls)
        if self.max_loss is None or data_gone(journal, load):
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
        unsynced = run.unsynced_text
        unread = unknown_settings(run.engine, run.settings, members=1)
        # With a successor, the loss depends on the replication, which the kill has tested.
        is_replaced = takeover(run, _dead_members(run), span.start) is not None
        if not run.engine.name:
            return self._judge_unknown_store(is_replaced=is_replaced)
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

    def _judge_unknown_store(self, *, is_replaced: bool) -> Check:
        if is_replaced:
            return self.conclude("a replica takes over without the dead node's disk")
        doubt = "the power was not cut, and the store's settings are unknown: test as root with -f"
        return self.conclude("", doubt=doubt, cause=Cause.UNTESTED)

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
    if run.blackout:  # no replica can help, so any window is a bounded loss
        return "" if math.isfinite(window) else "if all members lose power"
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
