"""Names the cause of a database's failure, and the setting that fixes it. Pure.

A rule needs the server's settings and the pattern of the lost writes to agree. Log lines are only
quoted as evidence, except where a server refuses to start and says why.
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import takewhile
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.complaints import best_complaint
from k8slite.lab.checkers.fixes.replicas import replicate
from k8slite.lab.checkers.fixes.scheduling import spread
from k8slite.lab.checkers.fixes.workloads import Workload, workload_of
from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.checkers.histories.history import data_gone
from k8slite.lab.engines.interface import WRITEBACK_SECONDS, Advice
from k8slite.lab.journal import AppState, FaultSpan, LeaseHeld, LogLine
from k8slite.lab.journal.application_records import MemberRead, MemberSettings, WriteEndpoint
from k8slite.lab.journal.diagnosis import Diagnosis, distinct
from k8slite.lab.journal.fatal_errors import message_of
from k8slite.lab.journal.fault_records import EmptyDirLost
from k8slite.lab.journal.fixes import Fix, both
from k8slite.lab.journal.service_records import ServiceEndpoints
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, seconds
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.fixes import (
    diagnose,
    fix_of,
    fix_of_advice,
    fix_of_stale,
    members_workload,
    service_of,
    through_monitor,
)
from k8slite.lab.kits.database.losses import Author, Loss
from k8slite.lab.kits.database.runs import DatabaseRun, unsynced_by
from k8slite.lab.kits.database.start_order import ordered_start

QUOTE_MAX: Final = 160
MAY_DIVERGE: Final = "a former primary that has synced an unsent write still needs a new copy"
RECENT_SECONDS: Final = 5.0
POLL_SECONDS: Final = 2.0
"""A successor may acknowledge writes this long before its new role is seen."""


def lines_of(run: DatabaseRun, pods: Collection[str] | None = None) -> list[LogLine]:
    """What these pods, or by default all pods, have logged since the first fault."""
    since = run.faults[0].start if run.faults else run.load.t
    lines = (line for line in run.journal.of(LogLine) if line.t >= since and "/" in line.source)
    sources = ("",) if pods is None else tuple(f"{pod}/" for pod in pods)
    return [line for line in lines if line.source.startswith(sources)]


def first_line(
    run: DatabaseRun, pattern: re.Pattern[str], pods: Collection[str] = ()
) -> LogLine | None:
    """The first matching line of these pods, or by default of any member."""
    lines = lines_of(run, pods or [member.pod for member in run.members])
    return next((line for line in lines if pattern.search(line.text)), None)


def refusal_of(run: DatabaseRun, pods: Collection[str]) -> Diagnosis | None:
    """Explain why one of these members does not rejoin, if it says so itself."""
    lines = lines_of(run, pods)
    for pattern, cause, text, fix in run.engine.refusals:
        if line := next((line for line in reversed(lines) if pattern.search(line.text)), None):
            return diagnose(run, DatabaseCause(cause), quoting(text, line, pattern), fix=Fix(fix))
    return None


def quoting(text: str, line: LogLine | None, pattern: re.Pattern[str] | None = None) -> str:
    """Append a log line to a sentence, if there is one."""
    return f"{text}; {quote(line, pattern)}" if line else text


def quote(line: LogLine, pattern: re.Pattern[str] | None = None) -> str:
    text = " ".join(message_of(line.text).split())
    match = pattern.search(text) if pattern else None
    end = max(QUOTE_MAX, match.end() if match else 0)
    excerpt = text[end - QUOTE_MAX : end]
    if end > QUOTE_MAX:
        excerpt = f"...{excerpt}"
    if end < len(text):
        excerpt = f"{excerpt}..."
    return f'at {line.t:.1f}s, {line.source.split("/")[1]} logged "{excerpt}"'


def _names(pods: Iterable[str]) -> str:
    return " and ".join(sorted(map(pod_name, pods)))


def manager_down(run: DatabaseRun, span: FaultSpan, manager: str = "") -> Diagnosis | None:
    """Blame another application, such as the operator, if faults had stopped most of its pods.

    If `manager` is the name of one of them, the others are not needed, and so are not blamed.
    """
    faults = (s for s in run.journal.faults if s.start < span.end and span.start < s.end)
    victims = set[str]().union(*map(run.victims, faults))
    states = (s for s in run.journal.of(AppState) if s.app != run.load.app and s.t <= span.start)
    apps = {state.app: set(state.pods) for state in states}
    monitor = run.engine.monitor.title.lower() if run.engine.monitor else ""
    for app in apps.keys() & {manager.lower()} or apps:
        down = victims & apps[app]
        # Monitors vote, so they need a majority. Of an operator, one standby is enough.
        votes = app == monitor
        if not down or 2 * len(down) < len(apps[app]) + (not votes):
            continue
        when = f"down together with the primary: {_names(down)}"
        workload = workload_of(run.journal, min(down))
        if len(down) > 1:
            cause = DatabaseCause.MANAGERS_TOGETHER
            text = f"most {app} pods were {when}"
            return Diagnosis(cause, text, spread(workload, "node"), workload=workload.key)
        if votes or _held_lease(run, down):
            more = _three_replicas(workload) if votes else replicate(workload, has_election=True)
            fix = both(more, spread(workload, "node"))
        else:  # two active replicas could each promote a member
            fix = Fix(
                f"enable leader election in {workload.target or f'the {app}'} first, since it held "
                "no Lease; then run at least two replicas, on different nodes"
            )
        text = f"the {app} was {when}"
        return Diagnosis(DatabaseCause.MANAGER_DOWN, text, fix, workload=workload.key)
    return None


def _held_lease(run: DatabaseRun, pods: Iterable[str]) -> bool:
    """Whether one of these pods won an election. Its Lease may be in another namespace."""
    holders = {held.holder.partition("_")[0] for held in run.journal.of(LeaseHeld)}
    return not holders.isdisjoint(map(pod_name, pods))


def _three_replicas(workload: Workload) -> Fix:
    own = workload.recorded
    changes = [own.set("replicas", to=max(3, own.get("replicas") or 0))] if own else []
    return Fix.of("run at least three replicas, so that a majority survives", changes)


def no_failover(run: DatabaseRun, span: FaultSpan, manager: str) -> list[Diagnosis]:
    """Say why `manager` promoted no replica during a fault."""
    needs_manager = not run.engine.elected_by(run.settings)
    found = [down] if needs_manager and (down := manager_down(run, span, manager)) else []
    victims = run.victims(span)
    members = {member.pod for member in run.members}
    hit = victims & members
    if len(hit) > 1 and 2 * len(hit) >= len(members) and not span.fault.is_maintenance:
        text = f"one fault hit {len(hit)} of the {len(members)} members: {_names(hit)}"
        fix = spread(members_workload(run), "node")
        found.append(diagnose(run, DatabaseCause.MEMBERS_TOGETHER, text, fix=fix))
    if found:
        return found
    cause = DatabaseCause.NO_FAILOVER
    line = next((line for line in lines_of(run) if run.engine.aborted.search(line.text)), None)
    if line is None:
        return [diagnose(run, cause, "no replica was promoted", depends_on_speed=True)]
    name = run.engine.monitor.title if run.engine.monitor else manager
    text = quoting(f"{name} gave up the failover", line)
    return [diagnose(run, cause, text, fix=fix_of(run, cause, line.text))]


def unusable_successor(run: DatabaseRun, name: str) -> Diagnosis:
    """Explain a promoted member that acknowledged nothing, although another member was up."""
    text = f"{name} was promoted, but the failover was not completed"
    if run.promise or run.engine.fencing_lag(run.settings):
        text += ": its settings let it acknowledge writes only once a replica follows it"
    return diagnose(run, DatabaseCause.UNUSABLE_SUCCESSOR, text, depends_on_speed=True)


def _pods_behind(run: DatabaseRun, endpoint: WriteEndpoint, t: float) -> set[str] | None:
    """The ready pods of an endpoint's Service, or None if it is no Service that was observed."""
    service = service_of(run, endpoint.host)
    for record in reversed(run.journal.of(ServiceEndpoints)):
        if record.service == service and record.t <= t:
            return set(record.pods)
    return None


def endpoint_causes(
    run: DatabaseRun, endpoint: WriteEndpoint, primary: str, t: float
) -> list[Diagnosis]:
    """Say where an endpoint led at `t` instead of to the primary, if that was taking writes."""
    calls = run.direct_adds.get(primary, ())
    if not any(call.outcome == "ok" and t - RECENT_SECONDS < call.end for call in calls):
        return []
    pods = _pods_behind(run, endpoint, t)
    others = {member.pod for member in run.members if member.pod != primary} & (pods or set())
    name = pod_name(primary)
    followed = [other.name for other in run.endpoints if _has_led(run, other, t)]
    if pods and primary in pods:
        if not others or run.engine.writes_anywhere(run.settings):
            return []
        text = f"the Service {endpoint.name} leads to the replicas too: {_names(others)}"
        fix = through_monitor(run, followed) or None
        return [diagnose(run, DatabaseCause.REPLICAS_IN_SERVICE, text, fix=fix)]
    if others or pods == set():
        text = f"the Service {endpoint.name} leads to {_names(others) or 'no pod'}, not to {name}"
        return [stale_service(run, text, endpoint.name, followed)]
    text = f"{name} takes writes, but {endpoint.name} does not lead to it"
    return [stale_service(run, text, endpoint.name, followed, depends_on_speed=True)]


def _has_led(run: DatabaseRun, endpoint: WriteEndpoint, t: float) -> bool:
    """Whether new connections through an endpoint were served shortly before `t`."""
    calls = run.connections_to(endpoint.name)
    return any(call.outcome == "ok" and t - RECENT_SECONDS < call.end <= t for call in calls)


def stale_service(
    run: DatabaseRun,
    text: str,
    endpoint: str,
    followed: Sequence[str],
    *,
    depends_on_speed: bool = False,
) -> Diagnosis:
    """`followed` are the endpoints that led to the primary while `endpoint` did not."""
    others = [name for name in followed if name != endpoint]
    fix = through_monitor(run, others) or fix_of_stale(run, endpoint)
    cause = DatabaseCause.STALE_SERVICE
    return diagnose(run, cause, text, fix=fix, depends_on_speed=depends_on_speed)


def _time_since_healing(run: DatabaseRun) -> str:
    return seconds(run.journal.duration - (run.journal.phase("recovery") or 0.0))


def split_brain(run: DatabaseRun) -> Diagnosis | None:
    """Name the members that are still primaries together at the end of a run."""
    leaders = run.states[-1].leaders if run.states and run.journal.completed else ()
    if len(leaders) < 2:
        return None
    text = f"lasting split brain: {_names(leaders)} are still primaries"
    text += f" {_time_since_healing(run)} after healing"
    if run.first_primary.pod in leaders:
        text += f", because nothing demoted {pod_name(run.first_primary.pod)}"
    return diagnose(run, DatabaseCause.SPLIT_BRAIN, text)


def no_primary(run: DatabaseRun) -> Diagnosis | None:
    """Explain a database that had a primary, and is left without one at the end of a run."""
    if not (run.leaders_at(run.journal.duration) and run.journal.completed):
        return None
    if run.states[-1].leaders or run.states[-1].unknown:
        return None
    members = [member.pod for member in run.members]
    if found := refusal_of(run, members) or ordered_start(run):
        return found
    if text := run.engine.why_no_primary(run.settings):
        return diagnose(run, DatabaseCause.NO_PRIMARY, text)
    text = f"no member was promoted in the {_time_since_healing(run)} after healing"
    return diagnose(
        run,
        DatabaseCause.NO_PRIMARY,
        quoting(text, best_complaint(run.journal, members)),
        depends_on_speed=True,
    )


def with_loss_cause(check: Check, loss: Loss) -> Check:
    """Add the cause to a check that has failed for lost writes, if a rule fits."""
    run = loss.run
    violation = check.violation
    if not (violation and check.cause is Cause.LOST and run.members and run.faults):
        return check
    line = first_line(run, run.engine.discarded) or first_line(run, run.engine.promoted)
    causes = loss_causes(loss)
    if not causes:
        return evolve(check, notes=[*check.notes, *([quote(line)] if line else [])])
    diagnosis, *others = causes
    if diagnosis.cause is DatabaseCause.REVERSED_FAILOVER:
        successor = loss.authors.member_of(loss.by(Author.SUCCESSOR)[0])
        line = first_line(run, run.engine.demoted, [successor]) or line
    diagnosis = evolve(diagnosis, text=quoting(diagnosis.text, line))
    t = line.t if line else violation.t  # the report shows the logs of this moment
    return evolve(check, violation=evolve(violation, t=t, diagnoses=[diagnosis, *others]))


def loss_causes(loss: Loss) -> list[Diagnosis]:
    """Name each way in which a test lost writes, in the order in which they need repair."""
    rules = (
        _lost_state, _lost_in_blackout, _wrong_primaries, _unfenced, _lost_replicated,
        _former_primary_causes,
    )  # fmt: skip
    found = distinct(each for rule in rules for each in rule(loss) if each)
    if found or loss.run.promise or loss.replicated or _lost_everything(loss):
        return found
    usual = _cause_of_unsynced(loss.run) if len(loss.run.members) == 1 else _cause_by_author(loss)
    return [usual] if usual else []


def _lost_everything(loss: Loss) -> bool:
    first = loss.run.faults[0].start
    earlier = {call.invoked for call in loss.run.adds if call.outcome == "ok" and call.end < first}
    return bool(earlier) and earlier <= loss.lines


def _copied(run: DatabaseRun) -> str:
    return " and its replicas copied it" if _have_copied(run) else ""


def _lost_state(loss: Loss) -> Iterator[Diagnosis | None]:
    if _lost_everything(loss):
        yield _cause_of_rollback(loss.run, f"empty{_copied(loss.run)}")
    # A primary that returns after the failover loses its new writes, whatever it has kept.
    elif loss.rolled_back and not (loss.replicated or loss.by(Author.RETURNED)):
        yield _cause_of_rollback(loss.run, "without its data, which only the other members kept")


def _lost_in_blackout(loss: Loss) -> Iterator[Diagnosis | None]:
    """Blame deferred syncs. Of an unknown store, only the loss of replicated writes shows them."""
    run = loss.run
    if loss.unsynced:
        yield _cause_of_unsynced(run)
    elif loss.replicated and run.have_all_lost_power and not run.engine.name:
        text = "writes that several members had were on none of their disks"
        fix = Fix("make the servers sync each write before they answer")
        yield diagnose(run, DatabaseCause.UNSYNCED_WRITES, text, fix=fix)


def _wrong_primaries(loss: Loss) -> Iterator[Diagnosis | None]:
    yield split_brain(loss.run)
    yield _stale_promotion(loss) or _reversal(loss)  # promoting a former primary looks like both


def _unfenced(loss: Loss) -> Iterator[Diagnosis]:
    if loss.unfenced and not loss.run.promise:
        text = f"{pod_name(loss.unfenced)} kept acknowledging writes while it was cut off"
        yield diagnose(loss.run, DatabaseCause.UNFENCED_PRIMARY, text)


def _lost_replicated(loss: Loss) -> Iterator[Diagnosis | None]:
    """Blame the primary's disk for replicated writes, unless the wrong member's data prevailed."""
    run = loss.run
    is_explained = _lost_everything(loss) or any(_wrong_primaries(loss))
    if loss.replicated and not (run.promise or is_explained):
        yield _cause_of_rollback(run, f"from an old snapshot{_copied(run)}") or _cause_of_tail(loss)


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
    """Name each reason why a member has not caught up, or else quote its last complaint."""
    if empty := _restarted_empty(run, [read.pod]):  # whatever else it lacks or logs follows
        return [empty]
    rules = (_second_primary, _diverged, _gap) if run.members else ()
    found = [refusal_of(run, [read.pod]), *(rule(run, read) for rule in rules)]
    if any(found):
        return distinct(filter(None, found))
    if data_gone(run.journal, run.load):  # the cause of that loss is this member's too
        return []
    lacks_all = read.error or (read.missing and read.missing == read.total)
    if run.members and lacks_all and read.pod in _erased(run):
        text = f"nothing gave {pod_name(read.pod)} a new copy of the data after its disk was lost"
        return [diagnose(run, DatabaseCause.MEMBER_NOT_REBUILT, text, depends_on_speed=True)]
    line = best_complaint(run.journal, [read.pod])
    return [diagnose(run, DatabaseCause.UNKNOWN_CAUSE, quoting("unknown", line))] if line else []


def _second_primary(run: DatabaseRun, read: MemberRead) -> Diagnosis | None:
    leaders = run.leaders_at(read.t)
    if not (_lost_disk(run) and len(leaders) > 1 and run.first_primary.pod in leaders):
        return split_brain(run)
    text = "after the loss of its disk, the primary started a second database of its own"
    text = quoting(text, first_line(run, run.engine.discarded))
    return diagnose(run, DatabaseCause.EMPTY_PRIMARY, text)


def _diverged(run: DatabaseRun, read: MemberRead) -> Diagnosis | None:
    """Recognize a member with writes that it cannot undo, by its last answer or else by its log."""
    if run.engine.undoes_writes or read.pod in run.leaders_at(read.t):
        return None
    line = first_line(run, run.engine.diverged, [read.pod])
    if not (read.extra or (line and read.error and not read.last_answer)):
        return None
    text = f"{pod_name(read.pod)} has diverged: it rejoined with transactions that the primary "
    text += f"lacks, which {run.engine.title} cannot undo"
    return diagnose(
        run, DatabaseCause.ERRANT_TRANSACTIONS, quoting(text, line, run.engine.diverged)
    )


def _gap(run: DatabaseRun, read: MemberRead) -> Diagnosis | None:
    """Explain a member that has applied later writes, and still lacks earlier ones."""
    if not read.skipped or len(run.leaders_at(read.t)) > 1:
        return None
    name = pod_name(read.pod)
    writes = f"{len(read.skipped):,} write{'s' * (len(read.skipped) != 1)}"
    skipped = set(read.skipped)
    first = min((call.t for call in run.adds if call.value in skipped), default=math.inf)
    outages = (s for s in run.faults if s.fault.kind == "power-loss" and read.pod in run.victims(s))
    settings = next((m.settings for m in run.members if m.pod == read.pod), run.settings)
    unsynced = unsynced_by(run.engine, settings)
    if unsynced and any(
        s.start - WRITEBACK_SECONDS < first < s.start + POLL_SECONDS for s in outages
    ):
        shown = " and ".join(f"{setting}={settings[setting]}" for setting in unsynced)
        text = f"with {shown}, the power loss took {writes} from {name}, and replication did not "
        text += "bring that back"
        remark = "" if run.engine.undoes_writes else MAY_DIVERGE
        fix = fix_of_advice(run, Advice(settings=unsynced, remark=remark), settings)
        return diagnose(run, DatabaseCause.UNSYNCED_WRITES, text, fix=fix)
    text = f"{name} has applied later writes, but its replication skipped {writes}"
    line = best_complaint(run.journal, [read.pod])
    return diagnose(run, DatabaseCause.SKIPPED_WRITES, quoting(text, line))


def found_so_far(run: DatabaseRun) -> Iterator[str]:
    """Describe what was wrong with the members when a run was cut short."""
    if run.states and len(run.states[-1].leaders) > 1:
        leaders = run.states[-1].leaders
        alike = takewhile(lambda state: set(state.leaders) == set(leaders), reversed(run.states))
        yield f"{_names(leaders)} had been primaries together since {list(alike)[-1].t:.1f}s"
    for pod in sorted({record.pod for record in run.rollbacks}):
        first = next(record for record in run.rollbacks if record.pod == pod)
        lacked = f"{first.missing:,} writes that all members had"
        yield f"at {first.t:.1f}s, {pod_name(pod)} took new writes, although it lacked {lacked}"


def _lost_disk(run: DatabaseRun) -> bool:
    return run.first_primary.pod in _erased(run)


def _erased(run: DatabaseRun) -> set[str]:
    erasures = (span for span in run.faults if span.fault.kind == "lose-disk")
    return set[str]().union(*map(run.victims, erasures))
