"""Turns an engine's advice into changes, without those that the run saw in force. Pure.

If an operator manages the database, they change its custom resource. No verdict depends on that.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final

from attrs import evolve

from k8slite.lab.checkers.fixes.workloads import Workload, workload_of
from k8slite.lab.engines.broker import Broker
from k8slite.lab.engines.interface import Advice, Settings, is_unknown
from k8slite.lab.engines.operators import (
    OPERATORS,
    ConfigFile,
    KnownOperator,
    Lines,
    Parameters,
    Repair,
)
from k8slite.lab.journal.application_records import DatabaseObject
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fixes import (
    AddFlag,
    AddItems,
    AddObject,
    Change,
    Fix,
    SetField,
    SetSetting,
    Target,
    both,
)
from k8slite.lab.journal.verdict import Check
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.runs import DatabaseRun, unsynced_by

POD_LABELS: Final = frozenset(
    ["statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index"]
)
"""The labels with which a Service selects one pod, whatever its role."""
OUTSIDE_THE_RESOURCE: Final = (
    DatabaseCause.MANAGER_DOWN,
    DatabaseCause.MANAGERS_TOGETHER,
    DatabaseCause.REPLICAS_IN_SERVICE,
)
"""The causes whose fixes do not change the members."""
RESTART_PREFIX: Final = "restart.k8slite.io"
IN_FORCE: Final = Fix("none is known: the operator's setting for this is in force already")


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
    return fix_of_advice(run, advice, run.settings)


def fix_of_advice(run: DatabaseRun, advice: Advice, present: Settings) -> Fix:
    """Turn advice into changes of a member with these settings, and add their price."""
    flags = (AddFlag("--client-env", f"{name}={value}") for name, value in advice.client.items())
    fix = Fix.of(advice.text, [*settings_changes(run, advice.settings, present), *flags])
    return _with_remarks(_in_config_file(run, fix), _price_of(run, fix), advice.remark)


def _in_config_file(run: DatabaseRun, fix: Fix) -> Fix:
    """Turn a broker's settings into a patch of its configuration file, if the run recorded that."""
    settings = [change for change in fix.changes if isinstance(change, SetSetting)]
    if not (settings and isinstance(run.engine, Broker)):
        return fix
    wanted = {setting.name: setting.new for setting in settings}
    summary = " and ".join(setting.action for setting in settings)
    patches = [
        SetField(target_of(config), ("data", key), text, new, summary=summary)
        for config in run.objects
        if config.kind == "ConfigMap"
        for key, text in config.fields.items()
        if (new := run.engine.configured(text, wanted))
    ]
    others = (change for change in fix.changes if not isinstance(change, SetSetting))
    return evolve(fix, changes=(*patches, *others)) if len(patches) == 1 else fix


def _price_of(run: DatabaseRun, fix: Fix) -> str:
    names = (change.name for change in fix.changes if isinstance(change, SetSetting))
    prices = dict.fromkeys(filter(None, map(run.engine.prices.get, names)))
    return "; ".join(prices)


def _with_remarks(fix: Fix, *remarks: str) -> Fix:
    return evolve(fix, remark="; ".join(filter(None, [*remarks, fix.remark]))) if fix else fix


def settings_changes(run: DatabaseRun, wanted: Settings, present: Settings) -> list[SetSetting]:
    target = members_target(run)
    known = {name: present[name] for name in wanted if not is_unknown(name, present)}
    separator = run.engine.separator
    return [SetSetting(target, name, known.get(name), wanted[name], separator) for name in wanted]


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


def in_operators_terms(check: Check, run: DatabaseRun, group: str) -> Check:
    """Replace the fixes of a failed check, if a custom resource of this API group owns the pods."""
    if not (group and check.violation):
        return check
    operator = OPERATORS.get(group, KnownOperator("", group))
    diagnoses = [evolve(d, fix=_fix_of(d, run, operator)) for d in check.violation.diagnoses]
    return evolve(check, violation=evolve(check.violation, diagnoses=diagnoses))


def _fix_of(diagnosis: Diagnosis, run: DatabaseRun, operator: KnownOperator) -> Fix:
    cause = diagnosis.cause
    fix = diagnosis.remedy
    if cause in OUTSIDE_THE_RESOURCE or _is_for_clients(diagnosis, run):
        return fix
    price = operator.prices.get(cause, "")
    if cause in operator.fields:
        return _with_remarks(_set_fields(run, operator.fields[cause]), price) or IN_FORCE
    if known := _configure_operator(run, operator, cause):
        return known if known is IN_FORCE else _with_remarks(known, price)
    if repair := operator.repairs.get(cause):
        return _repair(run, repair)
    if cause in operator.like:
        cause = DatabaseCause(operator.like[cause])
        fix = fix_of(run, cause) or fix
    return _in_fields(run, operator, fix, operator.along.get(cause, {}))


def _in_fields(run: DatabaseRun, operator: KnownOperator, fix: Fix, along: Settings) -> Fix:
    """Move the settings of a fix to the resource's fields, as far as the operator takes them."""
    settings = [change for change in fix.changes if isinstance(change, SetSetting)]
    names = {setting.name for setting in settings}
    has_place = operator.settings_in or not names.isdisjoint(operator.switches)
    if not (settings and has_place and names.isdisjoint(operator.overwritten)):
        return _left_to_user(run, fix)
    switched = Fix()
    for name in sorted(names & operator.switches.keys()):
        switched = _joined(switched, _next_switch(run, operator.switches[name]))
    rest = [setting for setting in settings if setting.name not in operator.switches]
    if rest and operator.settings_in:
        rest += settings_changes(run, along, run.settings)
        needed = [setting for setting in rest if not setting.is_in_force]
        switched = _joined(switched, _set_settings(run, operator.settings_in, needed, fix.advice))
    elif rest:
        switched = _joined(switched, _left_to_user(run, Fix(fix.advice, tuple(rest))))
    return _with_remarks(switched, _price_of(run, fix)) or IN_FORCE


def _joined(first: Fix, second: Fix) -> Fix:
    return both(first, second) if first.advice and second.advice else first + second


def _set_settings(
    run: DatabaseRun,
    place: Parameters | Lines | ConfigFile,
    settings: Sequence[SetSetting],
    advice: str,
) -> Fix:
    changes = tuple(_in_resource(run, place, settings))
    if not changes:
        return Fix(advice, tuple(settings), f"add that to `{place.path}`")
    # A new ConfigMap's sentence does not show its contents.
    lines = ", ".join(f"`{line}`" for line in _with((), settings))
    return Fix.of(advice or f"set {lines}" * isinstance(place, ConfigFile), changes)


def _next_switch(run: DatabaseRun, switches: Mapping[str, Any]) -> Fix:
    present = _fields_seen(run)
    for path, new in switches.items():
        # Replacing a section that the user wrote could weaken it.
        if isinstance(new, Mapping) and present.get(path):
            continue
        if fix := _set_fields(run, {path: new}):
            return fix
    return Fix()


def _repair(run: DatabaseRun, repair: Repair) -> Fix:
    text = repair.if_set if _fields_seen(run).get(repair.path) else repair.text
    return Fix(text.format(resource=_title(run)))


def _left_to_user(run: DatabaseRun, fix: Fix) -> Fix:
    """Mark the fix's targets as the operator's, even without owner references: none is patched."""
    resource = resource_of(run)
    owner = f"{resource.kind} {resource.name}" if resource else "custom resource"
    changes = tuple(
        evolve(change, target=evolve(change.target, owner=change.target.owner or owner))
        if isinstance(change, SetField | AddItems)
        else change
        for change in fix.changes
    )
    hint = f"the operator writes the pods, so look for a field of {_title(run)} that does this"
    return Fix(fix.advice, changes, "; ".join(filter(None, [fix.remark, hint])))


def _title(run: DatabaseRun) -> str:
    resource = resource_of(run)
    return str(target_of(resource)) if resource else "the custom resource"


def _fields_seen(run: DatabaseRun) -> Mapping[str, Any]:
    resource = resource_of(run)
    return resource.fields if resource else {}


def _is_for_clients(diagnosis: Diagnosis, run: DatabaseRun) -> bool:
    """Whether the fix changes how the application connects, which no operator prevents."""
    if diagnosis.cause is DatabaseCause.STALE_SERVICE and run.monitor:
        return True
    return any(isinstance(change, AddFlag) for change in diagnosis.changes)


def _set_fields(run: DatabaseRun, fields: Mapping[str, Any]) -> Fix:
    resource = resource_of(run)
    if resource is None:
        unseen = Target("", "", "", "")
        actions = (SetField(unseen, (path,), None, new).action for path, new in fields.items())
        return Fix(f"in the custom resource, {' and '.join(actions)}")
    return Fix.of("", (_field(resource, path, new) for path, new in fields.items()))


def _configure_operator(run: DatabaseRun, operator: KnownOperator, cause: str) -> Fix:
    changes = [
        _field(obj, path, new)
        for config in operator.configs
        for path, new in config.fields.get(cause, {}).items()
        for obj in run.objects
        if obj.kind == config.kind and path in obj.fields
    ]
    if changes and all(change.is_in_force for change in changes):
        return IN_FORCE
    restarts = [
        _restart(obj, str(change.path[-1]))
        for change in changes
        for obj in run.objects
        if obj.kind == "Deployment"
    ]
    remark = "the operator reads that only at its start, so "
    remark += "the annotation restarts it" if restarts else "restart it"
    return _with_remarks(Fix.of("", [*changes, *restarts]), remark)


def _restart(operator: DatabaseObject, setting: str) -> SetField:
    """Change a pod template, since nothing else in a patch makes a Deployment replace its pods."""
    path = ("spec", "template", "metadata", "annotations", f"{RESTART_PREFIX}/{setting}")
    return SetField(target_of(operator), path, None, "changed")


def _field(resource: DatabaseObject, path: str, new: Any) -> SetField:
    return SetField(target_of(resource), tuple(path.split(".")), resource.fields.get(path), new)


def _in_resource(
    run: DatabaseRun, place: Parameters | Lines | ConfigFile, settings: Sequence[SetSetting]
) -> Iterator[Change]:
    """Yield nothing if the patch would have to repeat values that the run did not record."""
    resource = resource_of(run)
    if resource is None:
        return
    target = target_of(resource)
    if isinstance(place, Parameters):
        path = place.path.split(".")
        yield from (SetField(target, (*path, s.name), s.present, s.new) for s in settings)
    elif place.path not in resource.fields:  # a list with a password
        yield AddItems(target, tuple(place.path.split(".")), _with((), settings))
    elif isinstance(place, Lines):
        yield _field(resource, place.path, _with(resource.fields[place.path] or (), settings))
    elif name := resource.fields[place.path]:
        for config in (obj for obj in run.objects if (obj.kind, obj.name) == ("ConfigMap", name)):
            if place.key in config.fields:
                text = config.fields[place.key]
                new = _file(_with((text or "").splitlines(), settings))
                yield SetField(target_of(config), ("data", place.key), text, new)
    else:
        created = Target("v1", "ConfigMap", resource.namespace, f"{resource.name}-settings")
        yield AddObject(created, {"data": {place.key: _file(_with((), settings))}})
        yield _field(resource, place.path, created.name)


def _with(lines: Sequence[str], settings: Sequence[SetSetting]) -> list[str]:
    """The lines of a configuration file, with these settings instead of their present ones."""
    names = {setting.name for setting in settings}
    kept = [line for line in lines if names.isdisjoint(line.split()[:1])]
    return [*kept, *(f"{s.name}{s.separator}{s.new}" for s in settings)]


def _file(lines: Sequence[str]) -> str:
    return "".join(f"{line}\n" for line in lines)
