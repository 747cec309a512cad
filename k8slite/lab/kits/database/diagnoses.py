"""Names the cause of a database's failure, and the setting that fixes it. Pure.

A rule needs the server's settings and the pattern of the lost writes to agree. Log lines are only
quoted as evidence, except where a server refuses to start and says why.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.journal.application_records import MemberRead, MemberSettings
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fault_records import EmptyDirLost
from k8slite.lab.journal.fixes import Fix
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, seconds
from k8slite.lab.kits.database.authors import Author
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.failover_causes import split_brain
from k8slite.lab.kits.database.fixes import diagnose, fix_of
from k8slite.lab.kits.database.logs import (
    first_line,
    last_error,
    quote,
    quoting,
    refusal_of,
)
from k8slite.lab.kits.database.losses import Loss
from k8slite.lab.kits.database.runs import DatabaseRun
from k8slite.lab.kits.database.settings import unsynced_by

POLL_SECONDS: Final = 2.0
"""A successor may acknowledge writes this long before its new role is seen."""


def with_loss_cause(check: Check, loss: Loss) -> Check:
    """Add the cause to a check that has failed for lost writes, if a rule fits."""
    run = loss.run
    violation = check.violation
    if not (violation and check.cause is Cause.LOST and run.members and run.faults):
        return check
    line = first_line(run, run.engine.discarded) or first_line(run, run.engine.promoted)
    causes = _causes_of(loss)
    if not causes:
        return evolve(check, notes=[*check.notes, *([quote(line)] if line else [])])
    diagnosis, *others = causes
    if diagnosis.cause is DatabaseCause.REVERSED_FAILOVER:
        successor = loss.authors.member_of(loss.by(Author.SUCCESSOR)[0])
        line = first_line(run, run.engine.demoted, [successor]) or line
    diagnosis = evolve(diagnosis, text=quoting(diagnosis.text, line))
    t = line.t if line else violation.t  # the report shows the logs of this moment
    return evolve(check, violation=evolve(violation, t=t, diagnoses=[diagnosis, *others]))


def _causes_of(loss: Loss) -> list[Diagnosis]:
    """One test can lose writes in several ways, and each of them needs its own fix."""
    first = _cause_of(loss)
    others = (found for found in _former_primary_causes(loss) if found != first)
    return [*filter(None, [first]), *others]


def _cause_of(loss: Loss) -> Diagnosis | None:
    """Choose the cause whose repair must come first."""
    run = loss.run
    first = run.faults[0].start
    earlier = {call.invoked for call in run.adds if call.outcome == "ok" and call.end < first}
    copied = " and its replicas copied it" if _have_copied(run) else ""
    if earlier and earlier <= loss.lines:
        return _cause_of_rollback(run, f"empty{copied}")
    # A primary that returns after the failover loses its new writes, whatever it has kept.
    if loss.rolled_back and not (loss.replicated or loss.by(Author.RETURNED)):
        return _cause_of_rollback(run, "without its data, which only the other members kept")
    if found := split_brain(run) or _stale_promotion(loss) or _reversal(loss):
        return found
    if run.promise:
        return None
    if loss.unfenced:
        text = f"{pod_name(loss.unfenced)} kept acknowledging writes while it was cut off"
        return diagnose(run, DatabaseCause.UNFENCED_PRIMARY, text)
    if loss.replicated:
        return _cause_of_rollback(run, f"from an old snapshot{copied}") or _cause_of_tail(loss)
    if len(run.members) == 1:
        return _cause_of_unsynced(run)
    return _cause_by_author(loss)


def _stale_promotion(loss: Loss) -> Diagnosis | None:
    calls = loss.by(Author.UNFOLLOWED)
    if not calls:
        return None
    run = loss.run
    kept = (call for call in run.adds if call.outcome == "ok" and call.invoked not in loss.lines)
    first = next((call for call in kept if call.end > calls[0].end), None)
    name = pod_name(loss.authors.member_of(first)) if first else "a member"
    successor = loss.name_of(Author.UNFOLLOWED)
    text = f"{name} was promoted although it had never replicated from {successor}"
    if any(s.fault.is_maintenance and s.start < calls[0].end < s.end for s in run.faults):
        text += f": every pod was ready before it replicated, so {successor} was stopped too early"
        return diagnose(run, DatabaseCause.STALE_PROMOTION, text)
    fix = Fix("promote only a member that has replicated from the last primary")
    return diagnose(run, DatabaseCause.STALE_PROMOTION, text, fix=fix)


def _reversal(loss: Loss) -> Diagnosis | None:
    """Recognize a successor that had to give way to the primary that it had replaced."""
    calls = loss.by(Author.SUCCESSOR)
    if not calls:
        return None
    run = loss.run
    successor = loss.authors.member_of(calls[0])
    former = run.first_primary.pod
    later = (call for call in run.direct_adds.get(former, ()) if call.end > calls[0].end)
    if not any(call.outcome == "ok" and call.invoked not in loss.lines for call in later):
        return None
    text = (
        f"the failover was reversed: {pod_name(successor)} had taken over, but its data was "
        f"replaced by that of the former primary {pod_name(former)}"
    )
    return diagnose(run, DatabaseCause.REVERSED_FAILOVER, text)


def _former_primary_causes(loss: Loss) -> Iterator[Diagnosis]:
    """Name the ways in which a primary that had been replaced took the application's writes."""
    if loss.by(Author.RETURNED):
        name = loss.name_of(Author.RETURNED)
        text = f"{name} came back as a primary after the failover, and an endpoint led to it"
        yield diagnose(loss.run, DatabaseCause.RETURNED_PRIMARY, text)
    if loss.by(Author.HANDING_OVER):
        name = loss.name_of(Author.HANDING_OVER)
        text = f"{name} kept taking the application's writes after a successor had begun"
        yield diagnose(loss.run, DatabaseCause.LOSSY_HANDOVER, text)


def _cause_by_author(loss: Loss) -> Diagnosis | None:
    if loss.by(Author.SUCCESSOR) or loss.by(Author.UNHARMED):
        return None
    if found := next(_former_primary_causes(loss), None):
        return found
    if loss.by(Author.LINGERING):
        text = f"{loss.name_of(Author.LINGERING)} was demoted only long after the fault had ended"
        return diagnose(loss.run, DatabaseCause.LATE_DEMOTION, text)
    text = "the primary acknowledged writes before a replica had them"
    if (lag := loss.run.slowest) and lag.seconds > POLL_SECONDS:
        text += f", and {pod_name(lag.pod)} was {seconds(lag.seconds)} behind before the fault"
    return diagnose(loss.run, DatabaseCause.ASYNCHRONOUS_REPLICATION, text)


def _cause_of_unsynced(run: DatabaseRun) -> Diagnosis | None:
    if not unsynced_by(run.engine, run.settings):
        return None
    text = "the server acknowledged writes before they were on its disk"
    return diagnose(run, DatabaseCause.UNSYNCED_WRITES, text)


def _cause_of_tail(loss: Loss) -> Diagnosis | None:
    """Blame a background sync if a crash of the primary took only its last writes."""
    run = loss.run
    primary = run.first_primary
    crash = run.faults[0]
    tail = run.engine.tail_seconds(run.settings)
    if not (tail and crash.has(Trait.CRASHES)):
        return None
    is_tail = all(abs(crash.start - call.end) < tail for call in loss.replicated)
    if not (is_tail and primary.pod in run.victims(crash) and _have_copied(run)):
        return None
    text = "the primary restarted without its last writes and its replicas copied it"
    return diagnose(run, DatabaseCause.UNSYNCED_WRITES, text)


def _have_copied(run: DatabaseRun) -> bool:
    """Whether there are replicas, and none has kept a write that the primary lacks."""
    return len(run.reads) > 1 and not any(read.extra or read.error for read in run.reads)


def _cause_of_rollback(run: DatabaseRun, state: str) -> Diagnosis | None:
    """Say why the primary started in this `state`, if a fault has restarted it."""
    primary = run.first_primary
    restarts = [span for span in run.faults if span not in run.partitions]
    if not any(primary.pod in run.victims(span) for span in restarts):
        return None
    if _lost_disk(run):
        text = f"after the loss of its disk, the primary started {state}"
        return diagnose(run, DatabaseCause.EMPTY_PRIMARY, text)
    text = f"the primary restarted {state}"
    if found := _ephemeral_data(run, primary, text):
        return found
    if run.engine.why_not_persistent(run.settings):
        return diagnose(run, DatabaseCause.NO_PERSISTENCE, text)
    has_lost_power = any(span.fault.kind == "power-loss" for span in restarts)
    return _cause_of_unsynced(run) if has_lost_power else None


def _ephemeral_data(run: DatabaseRun, member: MemberSettings, text: str) -> Diagnosis | None:
    """Say why a member that has restarted had no data, if its volumes explain that."""
    if directory := member.unmounted:
        fix = f"mount a PersistentVolumeClaim at {directory}"
        return _ephemeral(run, f"{text}, because {directory} is on no volume", fix)
    deleted = {record.pod for record in run.journal.of(EmptyDirLost)}
    if member.pod in deleted and not member.persistent:
        fix = "keep the data directory on a PersistentVolumeClaim instead of an emptyDir"
        return _ephemeral(run, f"{text}, because its emptyDir was deleted", fix)
    return None


def _restarted_empty(run: DatabaseRun, pods: Collection[str]) -> Diagnosis | None:
    """Find one of these members that a fault has restarted, and that has no volume for its data."""
    restarts = (s for s in run.faults if s.has(Trait.CRASHES) or s.fault.is_maintenance)
    restarted = set[str]().union(*map(run.victims, restarts)) - _erased(run)
    for member in run.members:
        text = f"{pod_name(member.pod)} restarted without its data"
        is_suspect = member.pod in restarted and member.pod in pods
        if is_suspect and (found := _ephemeral_data(run, member, text)):
            return found
    return None


def with_volume_cause(check: Check, run: DatabaseRun) -> Check:
    """Explain a failure that no rule fits by a primary that has no volume for its data.

    Such a server may lack even the load's table, so that no read can show the loss.
    """
    violation = check.violation
    if not (violation and run.members):
        return check
    vague = (DatabaseCause.UNKNOWN_CAUSE, DatabaseCause.NO_PRIMARY)
    if any(diagnosis.cause not in vague for diagnosis in violation.diagnoses):
        return check
    found = _restarted_empty(run, [run.first_primary.pod])
    return evolve(check, violation=evolve(violation, diagnoses=[found])) if found else check


def _ephemeral(run: DatabaseRun, text: str, advice: str) -> Diagnosis:
    """A volume helps only if the server also writes its data there."""
    fix = Fix(advice)
    if run.engine.why_not_persistent(run.settings):
        fix += ", and have the servers write to it" + fix_of(run, DatabaseCause.NO_PERSISTENCE)
    return diagnose(run, DatabaseCause.EPHEMERAL_DATA, text, fix=fix)


def outage_causes(run: DatabaseRun, began: float, ended: float) -> list[Diagnosis]:
    """Blame a slow failover for an outage, if waiting for the successor took most of it."""
    former = set(run.leaders_at(began))
    states = (state for state in run.states if state.t > began)
    promoted = next((state.t for state in states if set(state.leaders) - former), math.inf)
    if not (former and (began + ended) / 2 < promoted < ended + POLL_SECONDS):
        return []
    text = f"a replica took over only after {seconds(min(promoted, ended) - began)}"
    return [diagnose(run, DatabaseCause.SLOW_FAILOVER, text)]


def member_causes(run: DatabaseRun, read: MemberRead) -> list[Diagnosis]:
    """Explain a member that has not caught up, or else quote its last error."""
    refusal = refusal_of(run, [read.pod])
    if found := _restarted_empty(run, [read.pod]) or refusal:
        return [found]
    leaders = run.leaders_at(read.t)
    if run.members and _lost_disk(run) and len(leaders) > 1 and run.first_primary.pod in leaders:
        text = "after the loss of its disk, the primary started a second database of its own"
        text = quoting(text, first_line(run, run.engine.discarded))
        return [diagnose(run, DatabaseCause.EMPTY_PRIMARY, text)]
    if run.members and (found := split_brain(run)):
        return [found]
    lacks_all = read.error or (read.missing and read.missing == read.total)
    if run.members and lacks_all and read.pod in _erased(run):
        text = f"nothing gave {pod_name(read.pod)} a new copy of the data after its disk was lost"
        return [diagnose(run, DatabaseCause.MEMBER_NOT_REBUILT, text, depends_on_speed=True)]
    is_former = run.members and read.pod == run.first_primary.pod and read.pod not in leaders
    if is_former and read.extra and not run.engine.undoes_writes:
        text = f"{pod_name(read.pod)} rejoined with transactions that its successor never received"
        text += f", which {run.engine.title} cannot undo"
        return [diagnose(run, DatabaseCause.ERRANT_TRANSACTIONS, text)]
    line = last_error(run, [read.pod])
    return [diagnose(run, DatabaseCause.UNKNOWN_CAUSE, quoting("unknown", line))] if line else []


def _lost_disk(run: DatabaseRun) -> bool:
    return run.first_primary.pod in _erased(run)


def _erased(run: DatabaseRun) -> set[str]:
    erasures = (span for span in run.faults if span.fault.kind == "lose-disk")
    return set[str]().union(*map(run.victims, erasures))
