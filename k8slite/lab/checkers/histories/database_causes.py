"""Names the cause of a database's failure, and the setting that fixes it. Pure.

A rule needs the server's settings and the pattern of the lost writes to agree. Log lines are only
quoted as evidence, except where a server refuses to start and says why.
"""

from __future__ import annotations

import re
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.checkers.histories.database_runs import DatabaseRun
from k8slite.lab.checkers.histories.losses import Loss
from k8slite.lab.journal import LogLine
from k8slite.lab.journal.application_records import MemberRead
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fault_records import EmptyDirLost
from k8slite.lab.journal.verdict import Cause, Check

QUOTE_MAX: Final = 160
DISCARDED: Final = re.compile(
    r"Flushing old data|running pg_rewind|rewinding from|initialized a new cluster"
    r"|[Ii]nitializing database|requires a full state transfer"
)
"""What servers log when they give up their data, or start without any."""
PROMOTED: Final = re.compile(r"(MASTER|PRIMARY) MODE enabled|promoted self|became leader")
ALARM: Final = re.compile(r"(?i)\b(error|fatal|panic|failed|unable|refused|timeout)\b")
PERSIST: Final = "keep the data directory on a PersistentVolumeClaim instead of an emptyDir"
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
    if earlier and earlier <= {call.invoked for call in loss.calls}:
        return _cause_of_wipe(run)
    if run.promise:
        return None
    if loss.unfenced:
        text = f"{pod_name(loss.unfenced)} kept acknowledging writes while it was cut off"
        is_set = primary.settings.get("min-replicas-to-write", "0") != "0"
        fix = "lower `min-replicas-max-lag`" if is_set else FENCE[primary.engine]
        return Diagnosis("unfencedPrimary", text, fix)
    if loss.replicated:
        return _cause_of_restart(run, "from an old snapshot")
    if loss.unexplained or len(run.members) == 1:
        return None
    fix = FENCE[primary.engine]
    if primary.engine == "redis":
        fix = "Redis always replicates asynchronously: have the application call `WAIT`"
    text = "the primary acknowledged writes before a replica had them"
    return Diagnosis("asynchronousReplication", text, fix)


def _copied(run: DatabaseRun) -> str:
    return " and its replicas copied it" if len(run.members) > 1 else ""


def _cause_of_wipe(run: DatabaseRun) -> Diagnosis | None:
    primary = run.first_primary
    if any(span.fault.kind == "lose-disk" for span in run.faults) and len(run.members) > 1:
        text = "the primary came back with an empty disk before a replica had taken over"
        fix = "let a member with an empty disk start only as the replica of another member"
        if primary.engine == "redis":
            fix += ", for example by delaying its start until Sentinel has failed over"
        return Diagnosis("emptyPrimary", text, fix)
    deleted = {record.pod for record in run.journal.of(EmptyDirLost)}
    if primary.pod in deleted and not primary.persistent:
        text = f"the primary was recreated without its data{_copied(run)}"
        aof = ", and set `appendonly yes`" if primary.settings.get("appendonly") == "no" else ""
        return Diagnosis("ephemeralData", text, PERSIST + aof)
    return _cause_of_restart(run, "empty")


def _cause_of_restart(run: DatabaseRun, state: str) -> Diagnosis | None:
    """Blame a missing append-only file, if the primary was restarted."""
    is_restarted = any(span not in run.partitions for span in run.faults)
    if not is_restarted or run.first_primary.settings.get("appendonly") != "no":
        return None
    text = f"the primary restarted {state}{_copied(run)}"
    return Diagnosis("noPersistence", text, "set `appendonly yes`")


def member_causes(run: DatabaseRun, read: MemberRead) -> list[Diagnosis]:
    """Explain a member that has not caught up, or else quote its last error."""
    lines = [line for line in _lines(run) if line.source.startswith(f"{read.pod}/")]
    for pattern, cause, text, fix in REFUSALS:
        if line := next((line for line in reversed(lines) if pattern.search(line.text)), None):
            return [Diagnosis(cause, f"{text}; {_quote(line, pattern)}", fix)]
    errors = [line for line in lines if ALARM.search(line.text)]
    return [Diagnosis("unknownCause", f"unknown; {_quote(line)}") for line in errors[-1:]]


def _lines(run: DatabaseRun) -> list[LogLine]:
    since = run.faults[0].start if run.faults else run.load.t
    return [line for line in run.journal.of(LogLine) if line.t >= since and "/" in line.source]


def _first_line(run: DatabaseRun, pattern: re.Pattern[str]) -> LogLine | None:
    pods = tuple(f"{member.pod}/" for member in run.members)
    lines = (line for line in _lines(run) if line.source.startswith(pods))
    return next((line for line in lines if pattern.search(line.text)), None)


def _quote(line: LogLine, pattern: re.Pattern[str] | None = None) -> str:
    text = " ".join(line.text.split())
    match = pattern.search(text) if pattern else None
    end = max(QUOTE_MAX, match.end() if match else 0)
    excerpt = text[end - QUOTE_MAX : end]
    return f'at {line.t:.1f}s, {line.source.split("/")[1]} logged "{excerpt}"'
