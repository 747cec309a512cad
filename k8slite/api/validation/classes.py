"""Validates storage classes, CSI drivers, runtime classes and priority classes."""

from __future__ import annotations

from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    required,
    too_long,
)
from k8slite.api.validation.common import (
    Errors,
    check_all,
    one_of,
    required_name,
    required_one_of,
    unique,
    with_repeats,
)
from k8slite.api.validation.objectmeta import IMMUTABLE
from k8slite.api.validation.pods import scheduling
from k8slite.api.validation.resources import resource_requirements
from k8slite.api.values import names


def validate_storage_class(o: Obj) -> list[FieldError]:
    errors: Errors = []
    provisioner = o.get("provisioner", "")
    if not provisioner:
        errors.append(required("provisioner", provisioner))
    else:
        check_all(
            names.check_qualified_name(provisioner.lower()),
            "provisioner",
            provisioner.lower(),
            errors,
        )
    class_parameters(o.get("parameters") or {}, errors)
    policy = o.get("reclaimPolicy")
    if policy:
        one_of(policy, ("Delete", "Retain"), "reclaimPolicy", errors)
    mode = o.get("volumeBindingMode")
    if mode is None:
        errors.append(required("volumeBindingMode"))
    else:
        one_of(mode, ("Immediate", "WaitForFirstConsumer"), "volumeBindingMode", errors)
    _topologies(o.get("allowedTopologies") or [], errors)
    return errors


_PARAMETERS_MAX, _PARAMETERS_MAX_BYTES = 512, 256 * 1024


def class_parameters(parameters: dict[str, str], errors: Errors) -> None:
    """Validate the parameters of a storage class."""
    if len(parameters) > _PARAMETERS_MAX:
        errors.append(too_long("parameters", _PARAMETERS_MAX))
        return
    if "" in parameters:
        errors.append(invalid_value("parameters", "", "field can not be empty."))
    size = sum(len(k.encode()) + len(v.encode()) for k, v in parameters.items())
    if size > _PARAMETERS_MAX_BYTES:
        errors.append(too_long("parameters", _PARAMETERS_MAX_BYTES))


def _topologies(terms: list[Obj], errors: Errors) -> None:
    seen_terms: list[Obj] = []
    for i, term in enumerate(terms):
        at = f"allowedTopologies[{i}].matchLabelExpressions"
        expressions = term.get("matchLabelExpressions") or []
        seen: set[str] = set()
        shape: Obj = {}
        for j, expression in enumerate(expressions):
            key = expression.get("key", "")
            values = expression.get("values") or []
            if not values:
                errors.append(required(f"{at}[{j}].values"))
            for k, value, again in with_repeats(values):
                if again:
                    errors.append(duplicate(f"{at}[{j}].values[{k}]", value))
            check_all(names.check_qualified_name(key), f"{at}[{j}].key", key, errors)
            unique(key, seen, f"{at}[{j}].key", errors)
            shape[key] = sorted(set(values))
        if shape in seen_terms or not expressions:
            errors.append(duplicate(at, ""))
        seen_terms.append(shape)


def validate_storage_class_update(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    for field, text in (
        ("parameters", "updates to parameters are forbidden."),
        ("provisioner", "updates to provisioner are forbidden."),
        ("reclaimPolicy", "updates to reclaimPolicy are forbidden."),
    ):
        if new.get(field) != old.get(field):
            errors.append(forbidden_field(field, text))
    if new.get("volumeBindingMode") != old.get("volumeBindingMode"):
        errors.append(invalid_value("volumeBindingMode", new.get("volumeBindingMode"), IMMUTABLE))
    return errors


def validate_csi_driver(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    policy = spec.get("fsGroupPolicy")
    if policy is not None:
        known = ("File", "None", "ReadWriteOnceWithFSType")
        one_of(policy, known, "spec.fsGroupPolicy", errors)
    requests = spec.get("tokenRequests") or []
    _token_requests(requests, errors)
    for mode in spec.get("volumeLifecycleModes") or ():
        one_of(mode, ("Ephemeral", "Persistent"), "spec.volumeLifecycleModes", errors)
    period = spec.get("nodeAllocatableUpdatePeriodSeconds")
    at = "spec.serviceAccountTokenInSecrets"
    if period is not None and period < 10:
        detail = "must be greater than or equal to 10 seconds"
        where = "spec.nodeAllocatableUpdatePeriodSeconds"
        errors.append(invalid_value(where, period, detail))
    in_secrets = spec.get("serviceAccountTokenInSecrets")
    if in_secrets is not None and not requests:
        detail = "serviceAccountTokenInSecrets is set but no tokenRequests are specified"
        errors.append(invalid_value(at, in_secrets, detail))
    return errors


def _token_requests(requests: list[Obj], errors: Errors) -> None:
    audiences: set[str] = set()
    for i, request in enumerate(requests):
        at = f"spec.tokenRequests[{i}]"
        audience = request.get("audience", "")
        if audience in audiences:
            errors.append(duplicate(f"{at}.audience", audience))
            continue
        audiences.add(audience)
        seconds = request.get("expirationSeconds")
        if seconds is None:
            continue
        if seconds < 600:
            detail = "may not specify a duration less than 10 minutes"
            errors.append(invalid_value(f"{at}.expirationSeconds", seconds, detail))
        if seconds > 1 << 32:
            detail = "may not specify a duration larger than 2^32 seconds"
            errors.append(invalid_value(f"{at}.expirationSeconds", seconds, detail))


def validate_runtime_class(o: Obj) -> list[FieldError]:
    errors: Errors = []
    required_name(o.get("handler", ""), names.check_dns_label, "handler", errors)
    fixed = (o.get("overhead") or {}).get("podFixed")
    if fixed:
        resource_requirements({"limits": fixed}, set(), "overhead", errors)
    place = o.get("scheduling") or {}
    if place.get("nodeSelector"):
        for key, value in place["nodeSelector"].items():
            at = "scheduling.nodeSelector"
            check_all(names.check_qualified_name(key), at, key, errors)
            check_all(names.check_label_value(value), at, value, errors)
    if place.get("tolerations"):
        given = place["tolerations"]
        scheduling.tolerations(given, "scheduling.tolerations", errors)
        for i, each, again in with_repeats(given, scheduling.but_seconds):
            if again:
                shown = scheduling.toleration_go(each)
                errors.append(duplicate(f"scheduling.tolerations[{i}]", shown))
    return errors


def validate_runtime_class_update(new: Obj, old: Obj) -> list[FieldError]:
    errors = validate_runtime_class(new)
    if new.get("handler") != old.get("handler"):
        errors.append(invalid_value("handler", new.get("handler"), IMMUTABLE))
    return errors


def validate_csi_driver_update(new: Obj, old: Obj) -> list[FieldError]:
    errors = validate_csi_driver(new)
    now = new.get("spec") or {}
    was = old.get("spec") or {}
    for field, called in (
        ("attachRequired", "attachedRequired"),
        ("volumeLifecycleModes", "volumeLifecycleModes"),
    ):
        if now.get(field) != was.get(field):
            errors.append(invalid_value(f"spec.{called}", now.get(field), IMMUTABLE))
    return errors


_HIGHEST_USER_PRIORITY = 1_000_000_000
_SYSTEM_PRIORITIES = {
    "system-node-critical": 2_000_001_000,
    "system-cluster-critical": 2_000_000_000,
}


def validate_priority_class(o: Obj) -> list[FieldError]:
    errors: Errors = []
    name = o["metadata"].get("name", "")
    value = o.get("value", 0)
    if name.startswith("system-"):
        problem = _system_class_problem(name, value, o.get("globalDefault", False))
        if problem:
            detail = "priority class names with 'system-' prefix are reserved for system use only."
            errors.append(forbidden_field("metadata.name", f"{detail} error: {problem}"))
    elif value > _HIGHEST_USER_PRIORITY:
        detail = f"maximum allowed value of a user defined priority is {_HIGHEST_USER_PRIORITY}"
        errors.append(forbidden_field("value", detail))
    policy = o.get("preemptionPolicy")
    if policy is not None:
        required_one_of(policy, ("PreemptLowerPriority", "Never"), "preemptionPolicy", errors)
    return errors


def _system_class_problem(name: str, value: int, is_default: bool) -> str:
    wanted = _SYSTEM_PRIORITIES.get(name)
    if wanted is None:
        return f"{name} is not a known system priority class"
    if value != wanted:
        return f"value of {name} PriorityClass must be {wanted}"
    return f"globalDefault of {name} PriorityClass must be false" if is_default else ""


def validate_priority_class_update(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    if new.get("value", 0) != old.get("value", 0):
        errors.append(forbidden_field("value", "may not be changed in an update."))
    if new.get("preemptionPolicy") != old.get("preemptionPolicy"):
        errors.append(invalid_value("preemptionPolicy", new.get("preemptionPolicy"), IMMUTABLE))
    return errors
