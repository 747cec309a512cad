"""Explains a failover that is missing, is not followed, or does not end in one primary. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from k8slite.lab.checkers.fixes.replicas import replicate
from k8slite.lab.checkers.fixes.scheduling import spread
from k8slite.lab.checkers.fixes.workloads import Workload, workload_of
from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.journal import AppState, FaultSpan, LeaseHeld
from k8slite.lab.journal.application_records import WriteEndpoint
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fixes import Fix, both
from k8slite.lab.journal.service_records import ServiceEndpoints
from k8slite.lab.journal.verdict import seconds
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.fixes import (
    diagnose,
    fix_of,
    fix_of_stale,
    members_workload,
    service_of,
    through_monitor,
)
from k8slite.lab.kits.database.logs import last_error, lines_of, quoting, refusal_of
from k8slite.lab.kits.database.runs import DatabaseRun

RECENT_SECONDS: Final = 5.0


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
    if needs_manager and (found := manager_down(run, span, manager)):
        return [found]
    victims = run.victims(span)
    members = {member.pod for member in run.members}
    hit = victims & members
    if len(hit) > 1 and 2 * len(hit) >= len(members) and not span.fault.is_maintenance:
        text = f"one fault hit {len(hit)} of the {len(members)} members: {_names(hit)}"
        fix = spread(members_workload(run), "node")
        return [diagnose(run, DatabaseCause.MEMBERS_TOGETHER, text, fix=fix)]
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
    if refusal := refusal_of(run, members):
        return refusal
    if text := run.engine.why_no_primary(run.settings):
        return diagnose(run, DatabaseCause.NO_PRIMARY, text)
    text = f"no member was promoted in the {_time_since_healing(run)} after healing"
    return diagnose(
        run,
        DatabaseCause.NO_PRIMARY,
        quoting(text, last_error(run, members)),
        depends_on_speed=True,
    )
