"""Validates updates of /status. For kinds without an entry, only metadata is checked."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from k8slite.api.validation import attachments, core, flow, quotas
from k8slite.api.validation.claim_status import validate_claim_status
from k8slite.api.validation.common import (
    Errors,
    check_all,
    not_negative,
    one_of,
)
from k8slite.api.validation.conditions import validate_conditions
from k8slite.api.validation.definitions import spec as definitions
from k8slite.api.validation.ips import check_ip, is_ip
from k8slite.api.validation.jobs.status import validate_job_status
from k8slite.api.validation.objectmeta import validate_meta_update
from k8slite.api.validation.pods.status import validate_pod_status
from k8slite.api.validation.resources import quantity_value
from k8slite.api.values import names, quantity

Check = Callable[[Obj, Obj], list[FieldError]]


def validate_status_update(kind: Kind, new: Obj, old: Obj) -> list[FieldError]:
    """Validate an update through /status, and return its errors."""
    errors = validate_meta_update(new, old)
    check = STATUS.get(kind.resource)
    return errors if check is None else errors + check(new, old)


def _namespace(new: Obj, _old: Obj) -> list[FieldError]:
    gone = bool(new["metadata"].get("deletionTimestamp"))
    phase = (new.get("status") or {}).get("phase", "")
    wanted, when = ("Terminating", "is not empty") if gone else ("Active", "is empty")
    if phase == wanted:
        return []
    detail = f"may only be '{wanted}' if `deletionTimestamp` {when}"
    return [invalid_value("status.Phase", phase, detail)]


def _balancer(new: Obj, old: Obj) -> list[FieldError]:
    """Validate the load balancer status of a Service or Ingress. Only Services have ipMode."""
    errors: Errors = []
    is_service = new.get("kind") == "Service"
    given = ((new.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
    if given and is_service and (new.get("spec") or {}).get("type") != "LoadBalancer":
        detail = "may only be used when `spec.type` is 'LoadBalancer'"
        return [forbidden_field("status.loadBalancer.ingress", detail)]
    before = ((old.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
    kept = [each.get("ip") for each in before]
    for i, each in enumerate(given):
        at = f"status.loadBalancer.ingress[{i}]"
        ip = each.get("ip")
        host = each.get("hostname")
        if ip:
            check_ip(ip, f"{at}.ip", errors, kept)
        if is_service:
            _address_mode(each.get("ipMode"), bool(ip), f"{at}.ipMode", errors)
        if host:
            check_all(names.check_dns_subdomain(host), f"{at}.hostname", host, errors)
            if is_ip(host):
                detail = "must be a DNS name, not an IP address"
                errors.append(invalid_value(f"{at}.hostname", host, detail))
    return errors


def _address_mode(mode: str | None, with_ip: bool, path: str, errors: Errors) -> None:
    if mode is None:
        if with_ip:
            errors.append(required(path, "must be specified when `ip` is set"))
    elif not with_ip:
        errors.append(forbidden_field(path, "may not be specified when `ip` is not set"))
    elif mode not in ("Proxy", "VIP"):
        errors.append(not_supported(path, mode, ("Proxy", "VIP")))


class _Counts(NamedTuple):
    """Counters in a status, and pairs in which one cannot exceed the other."""

    fields: tuple[str, ...]
    within: tuple[tuple[str, str, str], ...] = ()
    """(smaller, larger, name of the larger one in messages)"""


def _within(whole: str, *parts: str) -> tuple[tuple[str, str, str], ...]:
    return tuple((part, whole, f"status.{whole}") for part in parts)


_ALL_READY = ("availableReplicas", "readyReplicas", "readyReplicas")
_REPLICAS = _Counts(
    (
        "replicas",
        "fullyLabeledReplicas",
        "readyReplicas",
        "availableReplicas",
        "observedGeneration",
        "terminatingReplicas",
    ),
    (
        *_within("replicas", "fullyLabeledReplicas", "readyReplicas", "availableReplicas"),
        _ALL_READY,
    ),
)
_COUNTS: dict[str, _Counts] = {
    "replicationcontrollers": _REPLICAS,
    "replicasets.apps": _REPLICAS,
    "deployments.apps": _Counts(
        (
            "observedGeneration",
            "replicas",
            "updatedReplicas",
            "readyReplicas",
            "availableReplicas",
            "unavailableReplicas",
            "terminatingReplicas",
            "collisionCount",
        ),
        (
            *_within("replicas", "updatedReplicas", "readyReplicas", "availableReplicas"),
            _ALL_READY,
        ),
    ),
    "daemonsets.apps": _Counts(
        (
            "currentNumberScheduled",
            "numberMisscheduled",
            "desiredNumberScheduled",
            "numberReady",
            "observedGeneration",
            "updatedNumberScheduled",
            "numberAvailable",
            "numberUnavailable",
            "collisionCount",
        )
    ),
    "statefulsets.apps": _Counts(
        (
            "replicas",
            "readyReplicas",
            "currentReplicas",
            "updatedReplicas",
            "availableReplicas",
            "observedGeneration",
            "collisionCount",
        ),
        (
            *_within(
                "replicas",
                "readyReplicas",
                "currentReplicas",
                "updatedReplicas",
                "availableReplicas",
            ),
            ("availableReplicas", "readyReplicas", "status.readyReplicas"),
        ),
    ),
    "horizontalpodautoscalers.autoscaling": _Counts(("currentReplicas", "desiredReplicas")),
    "poddisruptionbudgets.policy": _Counts(
        ("disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods")
    ),
}


def _counting(counts: _Counts) -> Check:
    def check(new: Obj, old: Obj) -> list[FieldError]:
        errors: Errors = []
        status = new.get("status") or {}
        for field in counts.fields:
            not_negative(status.get(field), f"status.{field}", errors)
        for smaller, larger, called in counts.within:
            value = status.get(smaller, 0)
            if value > status.get(larger, 0):
                detail = f"cannot be greater than {called}"
                errors.append(invalid_value(f"status.{smaller}", value, detail))
        collisions = status.get("collisionCount")
        before = (old.get("status") or {}).get("collisionCount")
        if before is not None and (collisions is None or collisions < before):
            detail = "cannot be decremented"
            errors.append(invalid_value("status.collisionCount", collisions or 0, detail))
        return errors

    return check


def _quota(new: Obj, _old: Obj) -> list[FieldError]:
    errors: Errors = []
    for field in ("hard", "used"):
        for name, text in ((new.get("status") or {}).get(field) or {}).items():
            at = f"status.{field}[{name}]"
            quotas.quota_resource(name, at, errors)
            quantity_value(name, text, at, errors)
    return errors


def _conditions(new: Obj, _old: Obj) -> list[FieldError]:
    return flow.validate_conditions(new)


_RESIZES = (
    "ControllerResizeInProgress",
    "ControllerResizeInfeasible",
    "NodeResizeInProgress",
    "NodeResizeInfeasible",
    "NodeResizePending",
)


def _claim(new: Obj, _old: Obj) -> list[FieldError]:
    errors: Errors = []
    status = new.get("status") or {}
    for name, text in (status.get("capacity") or {}).items():
        _size(text, f"status.capacity[{name}]", errors)
    at = "status.allocatedResourceStatuses"
    for name, state in (status.get("allocatedResourceStatuses") or {}).items():
        _claimed(name, at, errors)
        if state not in _RESIZES:
            errors.append(not_supported(at, name, _RESIZES))
    at = "status.allocatedResources"
    for name, text in (status.get("allocatedResources") or {}).items():
        if _claimed(name, at, errors) and _size(text, f"{at}[{name}]", errors):
            quantity_value("storage", text, f"{at}[{name}]", errors)
    return errors


def _size(text: str, path: str, errors: Errors) -> bool:
    size = quantity.parse(text)
    if size < 0:
        errors.append(invalid_value(path, int(size), "must be a valid resource quantity"))
    return size >= 0


def _claimed(name: str, path: str, errors: Errors) -> bool:
    """Validate a resource name in a claim's status. The only native one allowed is storage."""
    problems = names.check_qualified_name(name)
    check_all(problems, path, name, errors)
    if not problems and names.is_native(name) and name != "storage":
        errors.append(not_supported(path, name, ("storage",)))
        return False
    return not problems


def _budget(new: Obj, old: Obj) -> list[FieldError]:
    return _common_conditions(new) + _counting(_COUNTS["poddisruptionbudgets.policy"])(new, old)


def _policy(new: Obj, _old: Obj) -> list[FieldError]:
    errors: Errors = []
    checked = ((new.get("status") or {}).get("typeChecking") or {}).get("expressionWarnings") or ()
    for i, warning in enumerate(checked):
        for field in ("warning", "fieldRef"):
            if not warning.get(field):
                at = f"status.typeChecking.expressionWarnings[{i}].{field}"
                errors.append(required(at))
    return errors + _common_conditions(new)


def _common_conditions(o: Obj) -> list[FieldError]:
    errors: Errors = []
    given = (o.get("status") or {}).get("conditions") or []
    validate_conditions(given, "status.conditions", errors)
    return errors


def _api_service(new: Obj, _old: Obj) -> list[FieldError]:
    errors: Errors = []
    for i, condition in enumerate((new.get("status") or {}).get("conditions") or ()):
        at = f"status.conditions[{i}].status"
        one_of(condition.get("status", ""), ("True", "False", "Unknown"), at, errors)
    return errors


STATUS: dict[str, Check] = {
    **{resource: _counting(counts) for resource, counts in _COUNTS.items()},
    "poddisruptionbudgets.policy": _budget,
    "validatingadmissionpolicies.admissionregistration.k8s.io": _policy,
    "resourceclaims.resource.k8s.io": validate_claim_status,
    "apiservices.apiregistration.k8s.io": _api_service,
    "pods": validate_pod_status,
    "jobs.batch": validate_job_status,
    "nodes": core.validate_node_update,
    "customresourcedefinitions.apiextensions.k8s.io": definitions.validate_definition_status,
    "namespaces": _namespace,
    "persistentvolumeclaims": _claim,
    "services": _balancer,
    "ingresses.networking.k8s.io": _balancer,
    "resourcequotas": _quota,
    "flowschemas.flowcontrol.apiserver.k8s.io": _conditions,
    "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io": _conditions,
    "volumeattachments.storage.k8s.io": attachments.validate_attachment_status,
}
