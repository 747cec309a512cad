"""Turns an engine's advice into changes, without those that the run saw in force. Pure."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.fixes.workloads import Workload, workload_of
from k8slite.lab.engines.interface import Advice, Settings, is_unknown
from k8slite.lab.journal.application_records import DatabaseObject
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fixes import AddFlag, Fix, SetSetting, Target
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.runs import DatabaseRun
from k8slite.lab.kits.database.settings import unsynced_by

POD_LABELS: Final = frozenset(
    ["statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index"]
)
"""The labels with which a Service selects one pod, whatever its role."""


def diagnose(
    run: DatabaseRun,
    cause: DatabaseCause,
    text: str,
    *,
    fix: Fix | None = None,
    depends_on_speed: bool = False,
) -> Diagnosis:
    """Blame the database's members. The fix is the engine's, unless the rule has a better one."""
    fix = fix_of(run, cause) if fix is None else fix
    return Diagnosis(cause, text, fix, depends_on_speed, workload=members_workload(run).key)


def fix_of(run: DatabaseRun, cause: DatabaseCause, logged: str = "") -> Fix:
    advice = run.engine.advice(cause, run.settings, logged)
    if run.monitor:
        advice = run.monitor.advice.get(cause, advice)
    if advice is None and cause is DatabaseCause.UNSYNCED_WRITES:
        advice = Advice(settings=unsynced_by(run.engine, run.settings))
    if advice is None:
        return Fix(cause.usual_fix)
    flags = (AddFlag("--client-env", f"{name}={value}") for name, value in advice.client.items())
    fix = Fix.of(advice.text, [*settings_changes(run, advice.settings), *flags])
    return evolve(fix, remark=advice.remark)


def settings_changes(run: DatabaseRun, wanted: Settings) -> list[SetSetting]:
    target = members_target(run)
    present = {name: run.settings[name] for name in wanted if not is_unknown(name, run.settings)}
    separator = run.engine.separator
    return [SetSetting(target, name, present.get(name), wanted[name], separator) for name in wanted]


def target_of(obj: DatabaseObject) -> Target:
    return Target(obj.api_version, obj.kind, obj.namespace, obj.name)


def resource_of(run: DatabaseRun) -> DatabaseObject | None:
    return next((obj for obj in run.objects if obj.is_resource), None)


def members_workload(run: DatabaseRun) -> Workload:
    return workload_of(run.journal, run.first_primary.pod if run.members else "")


def members_target(run: DatabaseRun) -> Target | None:
    """The object in which the user describes the members, if the run saw it."""
    resource = resource_of(run)
    return target_of(resource) if resource else members_workload(run).target


def service_key(host: str, namespace: str) -> str:
    """NAMESPACE/NAME of the Service that a host name stands for in a namespace."""
    name, _, domain = host.partition(".")
    return f"{domain.partition('.')[0] or namespace}/{name}"


def service_of(run: DatabaseRun, host: str) -> str:
    return service_key(host, run.first_primary.pod.partition("/")[0])


def _service_at(run: DatabaseRun, host: str) -> DatabaseObject | None:
    services = (obj for obj in run.objects if obj.kind == "Service")
    return next((obj for obj in services if target_of(obj).key == service_of(run, host)), None)


def through_monitor(run: DatabaseRun, followed: Collection[str]) -> Fix:
    """Advise to ask the engine's monitor, if it is among the endpoints that found the primary."""
    endpoint = next((e for e in run.endpoints if e.name in followed and not e.host), None)
    if not (endpoint and run.engine.monitor):
        return Fix()
    service = _service_at(run, endpoint.monitor_host)
    flags = (AddFlag("--service", service.name),) if service else ()
    return Fix(f"have the application ask {endpoint.name} for the primary", flags)


def fix_of_stale(run: DatabaseRun, endpoint: str) -> Fix:
    """Say how the Service of an endpoint would follow the primary."""
    host = next((e.host for e in run.endpoints if e.name == endpoint), "")
    if not host:  # the clients look for the primary themselves
        return Fix()
    service = _service_at(run, host)
    selector = service.fields.get("spec.selector") or {} if service else {}
    if service is None or POD_LABELS.intersection(selector):
        return Fix(DatabaseCause.STALE_SERVICE.usual_fix)
    labels = ",".join(f"{key}={value}" for key, value in selector.items())
    moved = f"leave only the new primary with `{labels}`" if labels else "move its endpoints"
    return Fix(
        f"make {target_of(service)} follow: have each failover {moved}, without waiting for the "
        "former primary to answer"
    )
