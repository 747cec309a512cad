"""Validates updates of a pod's status."""

from __future__ import annotations

from collections.abc import Mapping

from k8slite.api.helpers.restarts import may_restart_all, should_restart
from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from k8slite.api.validation.common import Errors, check_all, unique
from k8slite.api.validation.ips import check_ip, one_family_each
from k8slite.api.validation.objectmeta import IMMUTABLE
from k8slite.api.validation.pods.spec import pod_annotation_updates
from k8slite.api.values import names

_SYSTEM_CONDITIONS = ("PodScheduled", "Ready", "Initialized")
_NOT_COUNTED = "must be a non-negative integer"
_ENDED = "may not be transitioned to non-terminated state"


def validate_pod_status(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    pod_annotation_updates(new, old, errors)
    now = new.get("status") or {}
    was = old.get("status") or {}
    spec = old.get("spec") or {}
    _conditions(now.get("conditions") or [], errors)
    _nomination(now, was, spec, errors)
    if now.get("observedGeneration", 0) < 0:
        at = "status.observedGeneration"
        errors.append(invalid_value(at, now["observedGeneration"], _NOT_COUNTED))
    if now.get("qosClass") != was.get("qosClass"):
        errors.append(invalid_value("status.qosClass", now.get("qosClass"), IMMUTABLE))
    _states(now, was, spec, errors)
    _resource_claims(now.get("resourceClaimStatuses") or [], spec, errors)
    if "extendedResourceClaimStatus" in now:
        _extended_claim(now["extendedResourceClaimStatus"], spec, errors)
    _addresses(now, was, "podIP", errors)
    _addresses(now, was, "hostIP", errors)
    if (spec.get("os") or {}).get("name") != "windows":
        for field in _CONTAINERS:
            for i, status in enumerate(now.get(field) or ()):
                _user((status.get("user") or {}).get("linux"), f"status.{field}[{i}]", errors)
    _devices(now, spec, errors)
    return errors


def _conditions(conditions: list[Obj], errors: Errors) -> None:
    for i, condition in enumerate(conditions):
        type_ = condition.get("type", "")
        seen = condition.get("observedGeneration", 0)
        at = f"status.conditions[{i}]"
        if seen < 0:
            errors.append(invalid_value(f"{at}.observedGeneration", seen, _NOT_COUNTED))
        if type_ not in _SYSTEM_CONDITIONS:
            check_all(names.check_qualified_name(type_), f"{at}.Type", type_, errors)


def _nomination(now: Obj, was: Obj, spec: Obj, errors: Errors) -> None:
    node = now.get("nominatedNodeName")
    at = "status.nominatedNodeName"
    if not node or node == was.get("nominatedNodeName"):
        return
    check_all(names.check_dns_subdomain(node), at, node, errors)
    if spec.get("nodeName"):
        detail = "may not be set on pods that are already bound to a node"
        errors.append(forbidden_field(at, detail))


_CONTAINERS = {
    "containerStatuses": "containers",
    "initContainerStatuses": "initContainers",
    "ephemeralContainerStatuses": "",
}
"""Lists of container statuses, and the containers that may restart."""


def _states(now: Obj, was: Obj, spec: Obj, errors: Errors) -> None:
    for field, of in _CONTAINERS.items():
        if not of or not may_restart_all(spec):
            known = {each.get("name"): each for each in (spec.get(of) or () if of else ())}
            _transitions(now.get(field) or [], was.get(field) or [], spec, known, field, errors)


def _transitions(
    now: list[Obj],
    was: list[Obj],
    spec: Obj,
    known: Mapping[str, Obj],
    field: str,
    errors: Errors,
) -> None:
    """Check that terminated containers stay terminated, except `known` ones that may restart."""
    states = {s.get("name"): s.get("state") or {} for s in now}
    for i, status in enumerate(was):
        ended = (status.get("state") or {}).get("terminated")
        name = status.get("name", "")
        if ended is None or name not in states or "terminated" in states[name]:
            continue
        if name not in known or not should_restart(spec, known[name], ended.get("exitCode", 0)):
            errors.append(forbidden_field(f"status.{field}[{i}].state", _ENDED))


def _resource_claims(statuses: list[Obj], spec: Obj, errors: Errors) -> None:
    wanted = [claim.get("name") for claim in spec.get("resourceClaims") or ()]
    seen: set[str] = set()
    for i, status in enumerate(statuses):
        at = f"status.resourceClaimStatuses[{i}]"
        name = status.get("name", "")
        if name not in wanted:
            detail = "must match the name of an entry in `spec.resourceClaims`"
            errors.append(invalid_value(f"{at}.name", name, detail))
        unique(name, seen, f"{at}.name", errors)
        claim = status.get("resourceClaimName")
        if claim is not None:
            check_all(names.check_dns_subdomain(claim), f"{at}.resourceClaimName", claim, errors)


def _extended_claim(status: Obj, spec: Obj, errors: Errors) -> None:
    """Validate a pod's `status.extendedResourceClaimStatus`."""
    path, mappings = "status.extendedResourceClaimStatus", status["requestMappings"] or ()
    if not mappings:
        errors.append(
            required(f"{path}.requestMappings", "at least one request mapping is required")
        )
    containers = [c["name"] for of in ("initContainers", "containers") for c in spec.get(of) or ()]
    for i, mapping in enumerate(mappings):
        container, request = mapping["containerName"], mapping["requestName"]
        if container not in containers:
            at = f"{path}.requestMappings[{i}].containerName"
            detail = (
                "must match the name of an entry in spec.initContainers.name or"
                " spec.containers.name"
            )
            errors.append(invalid_value(at, container, detail))
        check_all(names.check_dns_label(request), f"{path}.requestName", request, errors)
    at, claim = f"{path}.resourceClaimName", status["resourceClaimName"]
    if claim:
        check_all(names.check_dns_subdomain(claim), at, claim, errors)
    else:
        errors.append(required(at))


def _addresses(now: Obj, was: Obj, one: str, errors: Errors) -> None:
    """Validate the pod IPs or host IPs in a pod's status.

    The singular field must be first in the list, which can have one address per IP family.
    """
    at = f"status.{one}s"
    given, before = ([each.get("ip", "") for each in s.get(f"{one}s") or ()] for s in (now, was))
    first = now.get(one, "")
    shown = [{"IP": ip} for ip in given] or None
    if one == "hostIP" and given and first != given[0]:
        errors.append(invalid_value(f"{at}[0].ip", given[0], f"must be equal to `{one}`"))
    good = [check_ip(ip, f"{at}[{i}]", errors, before) for i, ip in enumerate(given)]
    if all(good) and not one_family_each(given):
        detail = "may specify no more than one IP for each IP family"
        errors.append(invalid_value(at, shown, detail))


_HIGHEST_ID = 2**31 - 1


def _user(user: Obj | None, path: str, errors: Errors) -> None:
    """Validate the user that the runtime reports for a container's first process."""
    if user is None:
        return
    at = f"{path}.user.linux"
    groups = [(f"supplementalGroups[{i}]", g) for i, g in enumerate(user.get(_GROUPS) or ())]
    for field, value in [("uid", user.get("uid", 0)), ("gid", user.get("gid", 0)), *groups]:
        if not 0 <= value <= _HIGHEST_ID:
            detail = f"must be between 0 and {_HIGHEST_ID}, inclusive"
            errors.append(invalid_value(f"{at}.{field}", value, detail))


_GROUPS = "supplementalGroups"
_HEALTH = ("Healthy", "Unhealthy", "Unknown")


def _devices(now: Obj, spec: Obj, errors: Errors) -> None:
    """Validate the reported health of allocated devices."""
    for field, of in _CONTAINERS.items():
        containers = {each.get("name"): each for each in (spec.get(of) or () if of else ())}
        for i, status in enumerate(now.get(field) or ()):
            at = f"status.{field}[{i}].allocatedResourcesStatus"
            given = status.get("allocatedResourcesStatus") or ()
            if given and not of:
                errors.append(forbidden_field(at, "must not be specified in container status"))
                continue
            for j, resource in enumerate(given):
                container = containers.get(status.get("name"))
                if container is not None:
                    _is_asked_for(resource.get("name", ""), container, f"{at}[{j}].name", errors)
                _health(resource.get("resources") or [], f"{at}[{j}].resources", errors)


def _is_asked_for(name: str, container: Obj, path: str, errors: Errors) -> None:
    resources = container.get("resources") or {}
    if name.startswith("claim:"):
        known = {
            "claim:" + "/".join(filter(None, (c.get("name"), c.get("request"))))
            for c in resources.get("claims") or ()
        }
        detail = (
            "must match one of the container's resource claims in a format"
            " 'claim:<claimName>/<request>' or 'claim:<claimName>' if request is empty"
        )
    else:
        known = set(resources.get("requests") or {})
        detail = "must match one of the container's resource requests"
    if name not in known:
        errors.append(invalid_value(path, name, detail))


def _health(devices: list[Obj], path: str, errors: Errors) -> None:
    seen: set[str] = set()
    for i, device in enumerate(devices):
        health, id_, message = (device.get(f) for f in ("health", "resourceID", "message"))
        if health not in _HEALTH:
            errors.append(not_supported(f"{path}[{i}].health", health or "", _HEALTH))
        if message == "":
            errors.append(required(f"{path}[{i}].message", "must be non-empty if specified"))
        if id_ in seen:
            errors.append(duplicate(f"{path}[{i}].resourceID", id_))
        seen.add(id_ or "")
