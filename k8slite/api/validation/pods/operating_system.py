"""Checks that a pod's fields are supported by its operating system."""

from __future__ import annotations

from k8slite.api.meta import Obj
from k8slite.api.status import forbidden_field, invalid_value, required
from k8slite.api.validation.common import Errors, one_of

_NOT_ON_WINDOWS = "cannot be set for a windows pod"
_OF_PODS = (
    "securityContext.appArmorProfile",
    "securityContext.seLinuxOptions",
    "hostUsers",
    "hostPID",
    "hostIPC",
    "securityContext.seccompProfile",
    "securityContext.fsGroup",
    "securityContext.fsGroupChangePolicy",
    "securityContext.sysctls",
    "shareProcessNamespace",
    "securityContext.runAsUser",
    "securityContext.runAsGroup",
    "securityContext.supplementalGroups",
    "securityContext.supplementalGroupsPolicy",
)
_OF_CONTAINERS = (
    "appArmorProfile",
    "seLinuxOptions",
    "seccompProfile",
    "capabilities",
    "readOnlyRootFilesystem",
    "privileged",
    "allowPrivilegeEscalation",
    "procMount",
    "runAsUser",
    "runAsGroup",
)
_FALSE_IS_UNSET = ("hostPID", "hostIPC")


def operating_system(spec: Obj, path: str, errors: Errors) -> None:
    """Validate `spec.os` and the fields that it restricts. `path` is the pod spec's path."""
    name = spec["os"].get("name", "")
    if not name:
        errors.append(required(f"{path}.os.name"))
        return
    one_of(name, ("linux", "windows"), f"{path}.os", errors)
    if name == "windows":
        _windows(spec, path, errors)
    elif name == "linux":
        _linux(spec, path, errors)


def _contexts(spec: Obj, path: str) -> list[tuple[str, Obj]]:
    """Return the security contexts of all containers, and their paths."""
    return [
        (f"{path}.{field}[{i}].securityContext", container.get("securityContext") or {})
        for field in ("initContainers", "containers", "ephemeralContainers")
        for i, container in enumerate(spec.get(field) or ())
    ]


def host_processes(spec: Obj, path: str, errors: Errors) -> None:
    """Check that Windows hostProcess containers use the host network and are not mixed with other
    containers.
    """
    general = ((spec.get("securityContext") or {}).get("windowsOptions") or {}).get("hostProcess")
    found = []
    for at, context in _contexts(spec, path):
        own = (context.get("windowsOptions") or {}).get("hostProcess", general)
        if general not in (None, own):
            detail = "pod hostProcess value must be identical if both are specified, was "
            detail += str(general).lower()
            errors.append(invalid_value(f"{at}.windowsOptions.hostProcess", own, detail))
        found.append(own)
    if any(found) and not all(found):
        detail = (
            "If pod contains any hostProcess containers then all containers must be"
            " HostProcess containers"
        )
        errors.append(invalid_value(path, "", detail))
    if any(found) and not spec.get("hostNetwork"):
        detail = "hostNetwork must be true if pod contains any hostProcess containers"
        errors.append(invalid_value(f"{path}.hostNetwork", False, detail))


def _windows(spec: Obj, path: str, errors: Errors) -> None:
    for field in _OF_PODS:
        holder, _, name = field.rpartition(".")
        value = ((spec.get(holder) or {}) if holder else spec).get(name)
        if value is not None and not (value is False and name in _FALSE_IS_UNSET):
            errors.append(forbidden_field(f"{path}.{field}", _NOT_ON_WINDOWS))
    for at, context in _contexts(spec, path):
        errors += [
            forbidden_field(f"{at}.{field}", _NOT_ON_WINDOWS)
            for field in _OF_CONTAINERS
            if context.get(field) is not None
        ]


def _linux(spec: Obj, path: str, errors: Errors) -> None:
    own = (f"{path}.securityContext", spec.get("securityContext") or {})
    for at, context in (own, *_contexts(spec, path)):
        if context.get("windowsOptions") is not None:
            detail = "windows options cannot be set for a linux pod"
            errors.append(forbidden_field(f"{at}.windowsOptions", detail))
