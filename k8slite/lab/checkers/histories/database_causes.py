"""Names the cause of a database's failure, and the setting that fixes it. Pure.

A rule needs the server's settings and the pattern of the lost writes to agree. Log lines are only
quoted as evidence, except where a server refuses to start and says why.
"""

from __future__ import annotations

import math
import re
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.fatal_errors import message_of
from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.checkers.histories.database_runs import DatabaseRun, fencing_lag, is_galera
from k8slite.lab.checkers.histories.losses import Loss
from k8slite.lab.journal import AppState, LogLine
from k8slite.lab.journal.application_records import MemberRead
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fault_records import EmptyDirLost
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, seconds

QUOTE_MAX: Final = 160
UNSYNCED_SECONDS: Final = 3.0
POLL_SECONDS: Final = 2.0
"""A successor may acknowledge writes this long before its new role is seen."""
DISCARDED: Final = re.compile(
    r"Flushing old data|running pg_rewind|rewinding from|initialized a new cluster"
    r"|[Ii]nitializing database|requires a full state transfer"
)
"""What servers log when they give up their data, or start without any."""
PROMOTED: Final = re.compile(r"(MASTER|PRIMARY) MODE enabled|promoted self|became leader")
ALARM: Final = re.compile(r"(?i)\b(error|fatal|panic|failed|unable|refused|timeout)\b")
PERSIST: Final = "keep the data directory on a PersistentVolumeClaim instead of an emptyDir"
APPEND: Final = "set `appendonly yes` and `appendfsync always`"
"""With `everysec`, a slow disk makes Redis keep acknowledged writes in memory for a while."""
SYNC: Final = {
    "redis": APPEND,
    "postgresql": "set `synchronous_commit = on`",
    "mysql": "set `innodb_flush_log_at_trx_commit = 1`",
}
DETECT: Final = {
    "redis": "lower Sentinel's `down-after-milliseconds`",
    "postgresql": "lower the failover timeout: with Patroni `ttl`, `loop_wait` and `retry_timeout`",
}
FENCE: Final = {
    "redis": "set `min-replicas-to-write 1` and `min-replicas-max-lag 5`",
    "postgresql": "set `synchronous_standby_names`, or with Patroni `synchronous_mode: true`",
    "mysql": "enable semi-synchronous replication, with a timeout that outlasts any partition",
}
REFUSALS: Final = (
    (
        re.compile(r"has already been bootstrapped|Was the raft log corrupted, truncated, or lost"),
        "memberNotReplaced",
        "etcd refuses a known member that has lost its data",
        "when the data directory is empty, run `etcdctl member remove` and `etcdctl member add`, "
        "and start with `--initial-cluster-state=existing`",
    ),
    (
        re.compile(r"not be safe to bootstrap the cluster from this node"),
        "unsafeBootstrap",
        "Galera refuses to bootstrap from a member that was not the last to stop",
        "set `safe_to_bootstrap: 1` in grastate.dat of the member with the highest seqno",
    ),
    (
        re.compile(r"forked off current database system timeline|is not a child of this server's"),
        "divergedTimeline",
        "the former primary has WAL that its successor lacks, and was not rewound",
        "run `pg_rewind` before it rejoins, or with Patroni set `use_pg_rewind: true`",
    ),
)
"""The log line with which a member refuses to rejoin, and its cause, description and fix."""


def with_loss_cause(check: Check, run: DatabaseRun) -> Check:
    """Add the cause to a check that has failed for lost writes, if a rule fits."""
    violation = check.violation
    if not (violation and check.cause is Cause.LOST and run.members and run.faults):
        return check
    line = _first_line(run, DISCARDED) or _first_line(run, PROMOTED)
    diagnosis = _cause_of(Loss.found_by(check, run))
    if diagnosis is None:
        return evolve(check, notes=[*check.notes, *([_quote(line)] if line else [])])
    if line:
        diagnosis = evolve(diagnosis, text=f"{diagnosis.text}; {_quote(line)}")
    t = line.t if line else violation.t  # the report shows the logs of this moment
    return evolve(check, violation=evolve(violation, t=t, diagnoses=[diagnosis]))


def _cause_of(loss: Loss) -> Diagnosis | None:
    run = loss.run
    primary = run.first_primary
    first = run.faults[0].start
    earlier = {call.invoked for call in run.adds if call.outcome == "ok" and call.end < first}
    copied = " and its replicas copied it" if _have_copied(run) else ""
    if earlier and earlier <= {call.invoked for call in loss.calls}:
        return _cause_of_rollback(run, f"empty{copied}")
    if loss.rolled_back and not loss.replicated:
        return _cause_of_rollback(run, "without its data, which only the other members kept")
    if run.promise:
        return None
    if loss.unfenced:
        text = f"{pod_name(loss.unfenced)} kept acknowledging writes while it was cut off"
        is_set = fencing_lag(primary.settings)
        fix = "lower `min-replicas-max-lag`" if is_set else FENCE[primary.engine]
        return Diagnosis("unfencedPrimary", text, fix)
    if loss.replicated:
        return _cause_of_rollback(run, f"from an old snapshot{copied}") or _cause_of_tail(loss)
    if loss.unexplained:
        return None
    if len(run.members) == 1:
        text = "the server acknowledged writes before they were on its disk"
        return Diagnosis("unsyncedWrites", text, SYNC[primary.engine])
    fix = FENCE[primary.engine]
    if primary.engine == "redis":
        fix = "Redis always replicates asynchronously: have the application call `WAIT`"
    text = "the primary acknowledged writes before a replica had them"
    return Diagnosis("asynchronousReplication", text, fix)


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
    return Diagnosis("noPersistence", text, APPEND) if lacks_log else None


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
    states = (s for s in run.journal.of(AppState) if s.app == run.load.app and s.t > began)
    promoted = next((state.t for state in states if set(state.leaders) - former), math.inf)
    fix = DETECT.get(run.first_primary.engine)
    if not (former and fix and (began + ended) / 2 < promoted < ended + POLL_SECONDS):
        return []
    text = f"a replica took over only after {seconds(min(promoted, ended) - began)}"
    return [Diagnosis("slowFailover", text, fix)]


def member_causes(run: DatabaseRun, read: MemberRead) -> list[Diagnosis]:
    """Explain a member that has not caught up, or else quote its last error."""
    lines = [line for line in _lines(run) if line.source.startswith(f"{read.pod}/")]
    for pattern, cause, text, fix in REFUSALS:
        if line := next((line for line in reversed(lines) if pattern.search(line.text)), None):
            return [Diagnosis(cause, f"{text}; {_quote(line, pattern)}", fix)]
    leaders = run.leaders_at(read.t)
    if run.members and _lost_disk(run) and len(leaders) > 1 and run.first_primary.pod in leaders:
        text = "after the loss of its disk, the primary started a second database of its own"
        if line := _first_line(run, DISCARDED):
            text += f"; {_quote(line)}"
        return [Diagnosis("emptyPrimary", text, _fix_of_empty_primary(run))]
    errors = [line for line in lines if ALARM.search(line.text)]
    return [Diagnosis("unknownCause", f"unknown; {_quote(line)}") for line in errors[-1:]]


def _lost_disk(run: DatabaseRun) -> bool:
    erasures = (span for span in run.faults if span.fault.kind == "lose-disk")
    return any(run.first_primary.pod in run.victims(span) for span in erasures)


def _lines(run: DatabaseRun) -> list[LogLine]:
    since = run.faults[0].start if run.faults else run.load.t
    return [line for line in run.journal.of(LogLine) if line.t >= since and "/" in line.source]


def _first_line(run: DatabaseRun, pattern: re.Pattern[str]) -> LogLine | None:
    pods = tuple(f"{member.pod}/" for member in run.members)
    lines = (line for line in _lines(run) if line.source.startswith(pods))
    return next((line for line in lines if pattern.search(line.text)), None)


def _quote(line: LogLine, pattern: re.Pattern[str] | None = None) -> str:
    text = " ".join(message_of(line.text).split())
    match = pattern.search(text) if pattern else None
    end = max(QUOTE_MAX, match.end() if match else 0)
    excerpt = text[end - QUOTE_MAX : end]
    if end > QUOTE_MAX:
        excerpt = f"...{excerpt}"
    if end < len(text):
        excerpt = f"{excerpt}..."
    return f'at {line.t:.1f}s, {line.source.split("/")[1]} logged "{excerpt}"'
