"""Validates environment variables, and references that they and volumes contain."""

from __future__ import annotations

import re

from k8slite.api.meta import Obj
from k8slite.api.status import (
    invalid_value,
    not_found_value,
    not_supported,
    required,
)
from k8slite.api.validation.common import (
    Errors,
    check_all,
    one_of,
    required_name,
)
from k8slite.api.validation.pods.probes import PodFacts
from k8slite.api.values import names


def validate_env(env: list[Obj], facts: PodFacts, path: str, errors: Errors) -> None:
    for i, variable in enumerate(env):
        at = f"{path}[{i}]"
        required_name(variable.get("name"), names.check_env_var_name, f"{at}.name", errors)
        if "valueFrom" in variable:
            _value_from(variable, facts, f"{at}.valueFrom", errors)


def _value_from(variable: Obj, facts: PodFacts, path: str, errors: Errors) -> None:
    source = variable["valueFrom"]
    count = 0
    if "fieldRef" in source:
        count += 1
        field_reference(source["fieldRef"], ENV_FIELDS, f"{path}.fieldRef", errors)
    if "resourceFieldRef" in source:
        count += 1
        resource_field_reference(
            source["resourceFieldRef"], f"{path}.resourceFieldRef", errors, False
        )
    for field in ("configMapKeyRef", "secretKeyRef"):
        if field in source:
            count += 1
            _key_reference(source[field], f"{path}.{field}", errors)
    if "fileKeyRef" in source:
        count += 1
        _file_key(source["fileKeyRef"], facts, f"{path}.fileKeyRef", errors)
    if count == 0:
        detail = (
            "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef`"
            " or `fileKeyRef`"
        )
        errors.append(invalid_value(path, "", detail))
    elif variable.get("value"):
        detail = "may not be specified when `value` is not empty"
        errors.append(invalid_value(path, "", detail))
    elif count > 1:
        detail = "may not have more than one field specified at a time"
        errors.append(invalid_value(path, "", detail))


ENV_FIELDS = (
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
)


VOLUME_FIELDS = (
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
)


RESOURCE_FIELDS = (
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
)


_KNOWN_LABELS = frozenset(
    (
        *ENV_FIELDS,
        *VOLUME_FIELDS,
        "spec.restartPolicy",
        "spec.schedulerName",
        "spec.hostNetwork",
        "status.phase",
        "status.nominatedNodeName",
    )
)


_SUBSCRIPT = re.compile(r"(metadata\.(?:labels|annotations))\['(.*)'\]")


def field_reference(reference: Obj, supported: tuple[str, ...], path: str, errors: Errors) -> None:
    """Validate a downward API field: a supported path, or one label or annotation by key."""
    if not reference.get("apiVersion"):
        errors.append(required(f"{path}.apiVersion"))
        return
    field = reference.get("fieldPath", "")
    if not field:
        errors.append(required(f"{path}.fieldPath"))
        return
    subscript = _SUBSCRIPT.fullmatch(field)
    if reference["apiVersion"] != "v1":
        detail = f"error converting fieldPath: unsupported pod version: {reference['apiVersion']}"
        errors.append(invalid_value(f"{path}.fieldPath", field, detail))
        return
    if subscript is not None:
        key = subscript[2]
        if subscript[1] == "metadata.annotations":
            key = key.lower()
        check_all(names.check_qualified_name(key), path, subscript[2], errors)
        return
    if field not in _KNOWN_LABELS:
        detail = f"error converting fieldPath: field label not supported: {field}"
        errors.append(invalid_value(f"{path}.fieldPath", field, detail))
        return
    one_of(field, supported, f"{path}.fieldPath", errors)


def resource_field_reference(reference: Obj, path: str, errors: Errors, volume: bool) -> None:
    resource = reference.get("resource", "")
    if volume and not reference.get("containerName"):
        errors.append(required(f"{path}.containerName"))
    elif not resource:
        errors.append(required(f"{path}.resource"))
    elif resource not in RESOURCE_FIELDS and not resource.startswith(
        ("limits.hugepages-", "requests.hugepages-")
    ):
        errors.append(not_supported(f"{path}.resource", resource, RESOURCE_FIELDS))
    divisor = reference.get("divisor", "0")
    if resource in RESOURCE_FIELDS and (not volume or reference.get("containerName")):
        allowed = _DIVISORS["cpu" if resource.endswith("cpu") else "bytes"]
        if divisor not in allowed:
            kind = "cpu" if resource.endswith("cpu") else resource.partition(".")[2]
            errors.append(
                invalid_value(f"{path}.divisor", divisor, _divisor_message(kind, allowed))
            )


_DIVISORS = {
    "cpu": ("0", "1m", "1"),
    "bytes": (
        "0",
        "1",
        "1k",
        "1M",
        "1G",
        "1T",
        "1P",
        "1E",
        "1Ki",
        "1Mi",
        "1Gi",
        "1Ti",
        "1Pi",
        "1Ei",
    ),
}


def _divisor_message(kind: str, allowed: tuple[str, ...]) -> str:
    if kind == "cpu":
        return "only divisor's values 1m and 1 are supported with the cpu resource"
    values = ", ".join(allowed[1:])
    what = "memory" if kind == "memory" else "local ephemeral storage"
    return f"only divisor's values {values} are supported with the {what} resource"


def _key_reference(reference: Obj, path: str, errors: Errors) -> None:
    name = reference.get("name", "")
    check_all(names.check_dns_subdomain(name), f"{path}.name", name, errors)
    key = reference.get("key", "")
    required_name(key, names.check_config_key, f"{path}.key", errors)


def _file_key(reference: Obj, facts: PodFacts, path: str, errors: Errors) -> None:
    key, volume, file = (reference.get(f, "") for f in ("key", "volumeName", "path"))
    required_name(key, names.check_env_var_name, f"{path}.key", errors)
    required_name(volume, names.check_dns_label, f"{path}.volumeName", errors)
    required_local_path(file, f"{path}.path", errors)
    if volume not in facts.volumes:
        errors.append(not_found_value(f"{path}.volumeName", volume))
    elif "emptyDir" not in facts.volumes[volume]:
        detail = "referenced volume must be of type emptyDir"
        errors.append(invalid_value(f"{path}.volumeName", volume, detail))


def required_local_path(text: str | None, path: str, errors: Errors) -> None:
    if text:
        local_path(text, path, errors)
    else:
        errors.append(required(path))


def local_path(text: str, path: str, errors: Errors) -> None:
    """Check that a path is relative and does not contain `..`."""
    if text.startswith("/"):
        errors.append(invalid_value(path, text, "must be a relative path"))
    if ".." in text.split("/"):
        errors.append(invalid_value(path, text, "must not contain '..'"))


def validate_env_from(sources: list[Obj], path: str, errors: Errors) -> None:
    for i, source in enumerate(sources):
        at = f"{path}[{i}]"
        prefix = source.get("prefix")
        if prefix:
            check_all(names.check_env_var_name(prefix), f"{at}.prefix", prefix, errors)
        count = 0
        for field in ("configMapRef", "secretRef"):
            if field in source:
                count += 1
                name = source[field].get("name", "")
                required_name(name, names.check_dns_subdomain, f"{at}.{field}.name", errors)
        if count == 0:
            detail = "must specify one of: `configMapRef` or `secretRef`"
            errors.append(invalid_value(path, "", detail))
        elif count > 1:
            detail = "may not have more than one field specified at a time"
            errors.append(invalid_value(path, "", detail))
