"""Names the cause of a database's failure, and the setting that fixes it. Pure.

A rule needs the server's settings and the pattern of the lost writes to agree. Log lines are only
quoted as evidence, except where a server refuses to start and says why.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.histories.authors import Author
from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.checkers.histories.database_logs import (
    first_line,
    last_error,
    quote,
    quoting,
    refusal_of,
)
from k8slite.lab.checkers.histories.database_runs import DatabaseRun
from k8slite.lab.checkers.histories.database_settings import (
    fencing_lag,
    is_fencing_unknown,
    is_galera,
    unsynced_by,
)
from k8slite.lab.checkers.histories.failover_causes import split_brain
from k8slite.lab.checkers.histories.losses import Loss
from k8slite.lab.journal.application_records import MemberRead, MemberSettings
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fault_records import EmptyDirLost
from k8slite.lab.journal.log_patterns import DEMOTED, DISCARDED, PROMOTED
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, seconds

UNSYNCED_SECONDS: Final = 3.0
POLL_SECONDS: Final = 2.0
"""A successor may acknowledge writes this long before its new role is seen."""
PERSIST: Final = "keep the data directory on a PersistentVolumeClaim instead of an emptyDir"
APPEND: Final = "set `appendonly yes` and `appendfsync always`"
"""With `everysec`, a slow disk makes Redis keep acknowledged writes in memory for a while."""
DETECT: Final = {
    "redis": "lower Sentinel's `down-after-milliseconds`",
    "postgresql": "lower the failover timeout: with Patroni `ttl`, `loop_wait` and `retry_timeout`",
}
FENCE: Final = {
    "redis": "set `min-replicas-to-write 1` and `min-replicas-max-lag 5`",
    "postgresql": "set `synchronous_standby_names`, or with Patroni `synchronous_mode: true`",
    "mysql": "enable semi-synchronous replication, with a timeout that outlasts any partition",
}
SEMI_SYNCHRONOUS: Final = ("rpl_semi_sync_master", "rpl_semi_sync_source")
"""The prefixes of its settings, in MariaDB and older MySQL, and in MySQL 8."""
HAND_OVER: Final = {
    "redis": "in the preStop hook, run `CLIENT PAUSE 30000 WRITE` before the failover",
}


def with_loss_cause(check: Check, loss: Loss) -> Check:
    """Add the cause to a check that has failed for lost writes, if a rule fits."""
    run = loss.run
    violation = check.violation
    if not (violation and check.cause is Cause.LOST and run.members and run.faults):
        return check
    line = first_line(run, DISCARDED) or first_line(run, PROMOTED)
    causes = _causes_of(loss)
    if not causes:
        return evolve(check, notes=[*check.notes, *([quote(line)] if line else [])])
    diagnosis, *others = causes
    if diagnosis.cause == "reversedFailover":
        successor = loss.authors.member_of(loss.by(Author.SUCCESSOR)[0])
        line = first_line(run, DEMOTED, [successor]) or line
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
    if found := split_brain(run) or _reversal(loss):
        return found
    if run.promise:
        return None
    if loss.unfenced:
        text = f"{pod_name(loss.unfenced)} kept acknowledging writes while it was cut off"
        return Diagnosis("unfencedPrimary", text, _fix_of_unfenced(run.first_primary))
    if loss.replicated:
        return _cause_of_rollback(run, f"from an old snapshot{copied}") or _cause_of_tail(loss)
    if len(run.members) == 1:
        return _cause_of_unsynced(run.first_primary)
    return _cause_by_author(loss)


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
    return Diagnosis("reversedFailover", text)


def _former_primary_causes(loss: Loss) -> Iterator[Diagnosis]:
    """Name the ways in which a primary that had been replaced took the application's writes."""
    if loss.by(Author.RETURNED):
        name = loss.name_of(Author.RETURNED)
        text = f"{name} came back as a primary after the failover, and an endpoint led to it"
        fix = "have a starting member ask for the current primary, and start as its replica"
        yield Diagnosis("returnedPrimary", text, fix)
    if loss.by(Author.HANDING_OVER):
        name = loss.name_of(Author.HANDING_OVER)
        text = f"{name} kept taking the application's writes after a successor had begun"
        fix = "make the primary read-only before its successor is promoted"
        yield Diagnosis("lossyHandover", text, HAND_OVER.get(loss.run.first_primary.engine, fix))


def _cause_by_author(loss: Loss) -> Diagnosis | None:
    engine = loss.run.first_primary.engine
    if loss.by(Author.SUCCESSOR) or loss.by(Author.UNHARMED):
        return None
    if found := next(_former_primary_causes(loss), None):
        return found
    if loss.by(Author.LINGERING):
        text = f"{loss.name_of(Author.LINGERING)} was demoted only long after the fault had ended"
        return Diagnosis("lateDemotion", text, _fix_of_unfenced(loss.run.first_primary))
    fix = _fix_of_unfenced(loss.run.first_primary)
    if engine == "redis":
        fix = "Redis always replicates asynchronously: have the application call `WAIT`"
    text = "the primary acknowledged writes before a replica had them"
    if (lag := loss.run.slowest) and lag.seconds > POLL_SECONDS:
        text += f", and {pod_name(lag.pod)} was {seconds(lag.seconds)} behind before the fault"
    return Diagnosis("asynchronousReplication", text, fix)


def _fix_of_unfenced(primary: MemberSettings) -> str:
    if is_fencing_unknown(primary.settings):
        return f"{FENCE['redis']} (the present values cannot be read)"
    for prefix in SEMI_SYNCHRONOUS:
        if primary.settings.get(f"{prefix}_enabled") == "ON":
            return f"raise `{prefix}_timeout`, after which the primary stops waiting for a replica"
    is_set = fencing_lag(primary.settings)
    return "lower `min-replicas-max-lag`" if is_set else FENCE[primary.engine]


def _cause_of_unsynced(primary: MemberSettings) -> Diagnosis | None:
    unsafe = unsynced_by(primary.engine, primary.settings)
    if not unsafe:
        return None
    if "appendonly" in unsafe:
        unsafe["appendfsync"] = "always"
    separator = " " if primary.engine == "redis" else " = "
    fix = " and ".join(f"`{name}{separator}{value}`" for name, value in unsafe.items())
    text = "the server acknowledged writes before they were on its disk"
    return Diagnosis("unsyncedWrites", text, f"set {fix}")


def _cause_of_tail(loss: Loss) -> Diagnosis | None:
    """Blame `appendfsync everysec` if a crash of the primary took only its last writes."""
    run = loss.run
    primary = run.first_primary
    crash = run.faults[0]
    if primary.settings.get("appendfsync") != "everysec" or not crash.has(Trait.CRASHES):
        return None
    is_tail = all(abs(crash.start - call.end) < UNSYNCED_SECONDS for call in loss.replicated)
    if not (is_tail and primary.pod in run.victims(crash) and _have_copied(run)):
        return None
    text = "the primary restarted without its last writes and its replicas copied it"
    return Diagnosis("unsyncedWrites", text, "set `appendfsync always`")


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
        return Diagnosis("emptyPrimary", text, _fix_of_empty_primary(run))
    text = f"the primary restarted {state}"
    lacks_log = primary.settings.get("appendonly") == "no"
    also = f", and {APPEND}" if lacks_log else ""
    if directory := primary.unmounted:
        fix = f"mount a PersistentVolumeClaim at {directory}{also}"
        return Diagnosis("ephemeralData", f"{text}, because {directory} is on no volume", fix)
    deleted = {record.pod for record in run.journal.of(EmptyDirLost)}
    if primary.pod in deleted and not primary.persistent:
        return Diagnosis(
            "ephemeralData", f"{text}, because its emptyDir was deleted", PERSIST + also
        )
    if lacks_log:
        return Diagnosis("noPersistence", text, APPEND)
    has_lost_power = any(span.fault.kind == "power-loss" for span in restarts)
    return _cause_of_unsynced(primary) if has_lost_power else None


def _fix_of_empty_primary(run: DatabaseRun) -> str:
    primary = run.first_primary
    if is_galera(primary.settings):
        return "pass `--wsrep-new-cluster` only if no other member is running"
    if primary.engine == "redis":
        return (
            "use Sentinel, and let it fail over first: a pod with an empty data directory must "
            "wait until another member is the primary, and start as its replica"
        )
    return "promote a replica, and start a member with an empty disk only as its replica"


def outage_causes(run: DatabaseRun, began: float, ended: float) -> list[Diagnosis]:
    """Blame a slow failover for an outage, if waiting for the successor took most of it."""
    former = set(run.leaders_at(began))
    states = (state for state in run.states if state.t > began)
    promoted = next((state.t for state in states if set(state.leaders) - former), math.inf)
    fix = DETECT.get(run.first_primary.engine)
    if not (former and fix and (began + ended) / 2 < promoted < ended + POLL_SECONDS):
        return []
    text = f"a replica took over only after {seconds(min(promoted, ended) - began)}"
    return [Diagnosis("slowFailover", text, fix)]


def member_causes(run: DatabaseRun, read: MemberRead) -> list[Diagnosis]:
    """Explain a member that has not caught up, or else quote its last error."""
    if refusal := refusal_of(run, [read.pod]):
        return [refusal]
    leaders = run.leaders_at(read.t)
    if run.members and _lost_disk(run) and len(leaders) > 1 and run.first_primary.pod in leaders:
        text = "after the loss of its disk, the primary started a second database of its own"
        text = quoting(text, first_line(run, DISCARDED))
        return [Diagnosis("emptyPrimary", text, _fix_of_empty_primary(run))]
    if run.members and (found := split_brain(run)):
        return [found]
    if run.members and read.error and read.pod == run.first_primary.pod and _lost_disk(run):
        text = f"nothing gave {pod_name(read.pod)} a new copy of the data after its disk was lost"
        fix = "copy the primary's data into an empty data directory before the server starts"
        return [Diagnosis("memberNotRebuilt", text, fix, depends_on_speed=True)]
    is_former = run.members and read.pod == run.first_primary.pod and read.pod not in leaders
    if is_former and read.extra and run.first_primary.engine == "mysql":
        text = f"{pod_name(read.pod)} rejoined with transactions that its successor never received"
        fix = "replace a former primary's data with a copy of its successor's before it rejoins"
        return [Diagnosis("errantTransactions", f"{text}, which MySQL cannot undo", fix)]
    line = last_error(run, [read.pod])
    return [Diagnosis("unknownCause", quoting("unknown", line))] if line else []


def _lost_disk(run: DatabaseRun) -> bool:
    erasures = (span for span in run.faults if span.fault.kind == "lose-disk")
    return any(run.first_primary.pod in run.victims(span) for span in erasures)
