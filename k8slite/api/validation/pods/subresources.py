"""Validates updates through pods/ephemeralcontainers and pods/resize. Pure."""

from __future__ import annotations

from typing import Any

from k8slite.api.encoding.internal_types import difference
from k8slite.api.helpers.qos import qos_class
from k8slite.api.meta import Obj, copy
from k8slite.api.status import FieldError, forbidden_field, invalid_value
from k8slite.api.validation.common import Errors
from k8slite.api.validation.objectmeta import validate_meta_update
from k8slite.api.validation.pods.spec import validate_pod_spec
from k8slite.api.values import quantity

_MIRROR = "kubernetes.io/config.mirror"
_RESIZABLE = ("cpu", "memory")


def validate_ephemeral_update(new: Obj, old: Obj) -> list[FieldError]:
    """Check that ephemeral containers are only added, never changed or removed."""
    errors: Errors = [*validate_meta_update(new, old)]
    validate_pod_spec(new["spec"], "spec", errors)
    if _MIRROR in (old["metadata"].get("annotations") or {}):
        return [forbidden_field("", "static pods do not support ephemeral containers")]
    path = "spec.ephemeralContainers"
    now: dict[Any, Obj] = {c.get("name"): c for c in new["spec"].get("ephemeralContainers") or ()}
    for container in old["spec"].get("ephemeralContainers") or ():
        name = container["name"]
        if name not in now:
            detail = f'existing ephemeral containers "{name}" may not be removed\n'
            errors.append(forbidden_field(path, detail))
        elif now[name] != container:
            changes = difference("EphemeralContainer", container, now[name])
            detail = f'existing ephemeral containers "{name}" may not be changed\n{changes}'
            errors.append(forbidden_field(path, detail))
    return errors


def keep_but_resources(new: Obj, old: Obj) -> None:
    """Restore everything in `new` that a resize cannot change."""
    for field in ("containers", "initContainers"):
        given = new["spec"].get(field) or []
        kept = copy(old["spec"].get(field) or [])
        for mine, theirs in zip(given, kept, strict=False):
            if mine.get("name") == theirs["name"]:
                for part in ("resources", "resizePolicy"):
                    theirs.pop(part, None)
                    if mine.get(part) is not None:
                        theirs[part] = mine[part]
        if kept:
            new["spec"][field] = kept


def validate_resize(new: Obj, old: Obj) -> list[FieldError]:
    """Validate a resize, which may change CPU and memory but not the pod's QoS class.

    Other changes were already dropped.
    """
    errors: Errors = [*validate_meta_update(new, old)]
    validate_pod_spec(new["spec"], "spec", errors)
    if _MIRROR in (old["metadata"].get("annotations") or {}):
        return [forbidden_field("", "static pods cannot be resized")]
    if (old["spec"].get("os") or {}).get("name") == "windows":
        return [forbidden_field("", "windows pods cannot be resized")]
    if errors:
        return errors
    before_class = (old.get("status") or {}).get("qosClass") or qos_class(old)
    if qos_class(new) != before_class:
        detail = "Pod QOS Class may not change as a result of resizing"
        errors.append(invalid_value("spec", before_class, detail))
    pairs = [
        (field, i, mine, theirs)
        for field in ("initContainers", "containers")
        for i, (mine, theirs) in enumerate(
            zip(new["spec"].get(field) or (), old["spec"].get(field) or (), strict=True)
        )
    ]
    for field, i, mine, theirs in pairs:
        _removed(mine, theirs, f"spec.{field}[{i}].resources", errors)
    _removed(new["spec"], old["spec"], "spec.resources", errors)
    if _others(new["spec"]) != _others(old["spec"]):
        errors.append(forbidden_field("spec", "only cpu and memory resources are mutable"))
    for field, i, mine, theirs in sorted(pairs, key=lambda pair: pair[0]):
        first = field == "initContainers"
        at = f"spec.initContainers[{i}]" if first else "spec"
        if _others(mine) != _others(theirs):
            whose = " for init or sidecar containers" if first else ""
            detail = f"only cpu and memory resources{whose} are mutable"
            errors.append(forbidden_field(at, detail))
        if first and mine != theirs and not _is_sidecar(theirs):
            for policy in mine.get("resizePolicy") or ():
                if policy.get("restartPolicy") == "RestartContainer":
                    errors.append(forbidden_field(at, _NOT_ANEW))
    return errors


_NOT_ANEW = "non-sidecar init containers with a resize policy of RestartContainer cannot be resized"


def _is_sidecar(container: Obj) -> bool:
    return container.get("restartPolicy") == "Always"


def _removed(mine: Obj, theirs: Obj, path: str, errors: Errors) -> None:
    for part in ("requests", "limits"):
        was = (theirs.get("resources") or {}).get(part) or {}
        now = (mine.get("resources") or {}).get(part) or {}
        if not was.keys() <= now.keys():
            errors.append(forbidden_field(f"{path}.{part}", f"resource {part} cannot be removed"))


def _others(container: Obj) -> Obj:
    """Return the fields that a resize cannot change, with quantities in canonical form."""
    resources = container.get("resources") or {}
    return {
        "claims": resources.get("claims"),
        **{
            part: {
                name: quantity.parse(text)
                for name, text in (resources.get(part) or {}).items()
                if name not in _RESIZABLE
            }
            for part in ("requests", "limits")
        },
    }
