"""Explains a failover that is missing, is not followed, or does not end in one primary. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.checkers.histories.database_logs import last_error, lines_of, quoting, refusal_of
from k8slite.lab.checkers.histories.database_runs import DatabaseRun
from k8slite.lab.checkers.histories.database_settings import fencing_lag, is_galera, is_unknown
from k8slite.lab.journal import AppState, FaultSpan
from k8slite.lab.journal.application_records import WriteEndpoint
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.log_patterns import ABORTED
from k8slite.lab.journal.service_records import ServiceEndpoints
from k8slite.lab.journal.verdict import seconds

RECENT_SECONDS: Final = 5.0
SPREAD: Final = "spread the members over the nodes with a required `podAntiAffinity`"
BOOTSTRAP: Final = (
    "when no member is online, start Group Replication on the one with the most transactions, "
    "with `group_replication_bootstrap_group = ON`"
)


def _names(pods: Iterable[str]) -> str:
    return " and ".join(sorted(map(pod_name, pods)))


def manager_down(run: DatabaseRun, span: FaultSpan, manager: str = "") -> Diagnosis | None:
    """Blame another application, such as the operator, if faults had stopped most of its pods.

    If `manager` names one of them, the others are not needed, and so are not blamed.
    """
    faults = (s for s in run.journal.faults if s.start < span.end and span.start < s.end)
    victims = set[str]().union(*map(run.victims, faults))
    states = (s for s in run.journal.of(AppState) if s.app != run.load.app and s.t <= span.start)
    apps = {state.app: set(state.pods) for state in states}
    named = [app for app in apps if app in manager.lower().split()]
    for app in named or apps:
        down = victims & apps[app]
        if 2 * len(down) <= len(apps[app]):
            continue
        when = f"down together with the primary: {_names(down)}"
        if len(down) > 1:
            fix = f"spread the {app} pods over the nodes with a required `podAntiAffinity`"
            return Diagnosis("managersTogether", f"most {app} pods were {when}", fix)
        fix = f"run more replicas of the {app}, on different nodes"
        return Diagnosis("managerDown", f"the {app} was {when}", fix)
    return None


def no_failover(run: DatabaseRun, span: FaultSpan, manager: str) -> list[Diagnosis]:
    """Say why `manager` promoted no replica during a fault."""
    if found := manager_down(run, span, manager):
        return [found]
    victims = run.victims(span)
    members = {member.pod for member in run.members}
    hit = victims & members
    if len(hit) > 1 and 2 * len(hit) >= len(members) and not span.fault.is_maintenance:
        text = f"one fault hit {len(hit)} of the {len(members)} members: {_names(hit)}"
        return [Diagnosis("membersTogether", text, SPREAD)]
    line = next((line for line in lines_of(run) if ABORTED.search(line.text)), None)
    if line is None:
        return [Diagnosis("noFailover", "no replica was promoted", depends_on_speed=True)]
    lacks_config = is_unknown("appendfsync", run.first_primary.settings) and "timeout" in line.text
    fix = "do not disable `CONFIG`, which Sentinel sends with each promotion" * lacks_config
    return [Diagnosis("noFailover", quoting("Sentinel gave up the failover", line), fix)]


def unusable_successor(run: DatabaseRun, name: str) -> Diagnosis:
    """Explain a promoted member that acknowledged nothing, although another member was up."""
    text = f"{name} was promoted, but the failover was not completed"
    if run.promise or fencing_lag(run.first_primary.settings):
        text += ": its settings let it acknowledge writes only once a replica follows it"
    return Diagnosis("unusableSuccessor", text, depends_on_speed=True)


def _pods_behind(run: DatabaseRun, endpoint: WriteEndpoint, t: float) -> set[str] | None:
    """The ready pods of an endpoint's Service, or None if it is no Service that was observed."""
    name, _, domain = endpoint.host.partition(".")
    namespace = domain.partition(".")[0] or run.first_primary.pod.partition("/")[0]
    for record in reversed(run.journal.of(ServiceEndpoints)):
        if record.service == f"{namespace}/{name}" and record.t <= t:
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
    first = run.first_primary
    if pods and primary in pods:
        if not others or first.engine == "etcd" or is_galera(first.settings):
            return []
        text = f"the Service {endpoint.name} leads to the replicas too: {_names(others)}"
        return [Diagnosis("replicasInService", text, "write to a Service of only the primary")]
    if others or pods == set():
        text = f"the Service {endpoint.name} leads to {_names(others) or 'no pod'}, not to {name}"
        fix = "select the primary by a role label, and have each failover move that label"
        return [Diagnosis("staleService", text, fix)]
    text = f"{name} takes writes, but {endpoint.name} does not lead to it"
    return [Diagnosis("staleService", text, depends_on_speed=True)]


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
    return Diagnosis("splitBrain", text)


def no_primary(run: DatabaseRun) -> Diagnosis | None:
    """Explain a database that had a primary, and is left without one at the end of a run."""
    if not (run.leaders_at(run.journal.duration) and run.journal.completed):
        return None
    if run.states[-1].leaders or run.states[-1].unknown:
        return None
    members = [member.pod for member in run.members]
    if refusal := refusal_of(run, members):
        return refusal
    if run.first_primary.settings.get("group_replication_group_name"):
        text = "no member has bootstrapped the replication group again"
        return Diagnosis("noPrimary", text, BOOTSTRAP)
    text = f"no member was promoted in the {_time_since_healing(run)} after healing"
    return Diagnosis("noPrimary", quoting(text, last_error(run, members)), depends_on_speed=True)
