"""Validates CSINodes, VolumeAttachments and CSIStorageCapacities."""

from __future__ import annotations

from k8slite.api.encoding.internal_types import internal
from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    required,
    too_long,
)
from k8slite.api.validation.classes import class_parameters
from k8slite.api.validation.common import (
    Errors,
    check_all,
    label_selector,
    not_negative,
    quantity_not_negative,
    unique,
    with_repeats,
)
from k8slite.api.validation.objectmeta import IMMUTABLE
from k8slite.api.validation.pods.volumes import csi_driver_name
from k8slite.api.values import names

_NODE_ID_MAX = 192
_METADATA_MAX_BYTES = 256 * 1024
_MESSAGE_MAX_BYTES = 1024


def validate_csi_node(o: Obj) -> list[FieldError]:
    errors: Errors = []
    seen: set[str] = set()
    for i, driver in enumerate((o.get("spec") or {}).get("drivers") or ()):
        at = f"spec.drivers[{i}]"
        name = driver.get("name", "")
        csi_driver_name(name, f"{at}.name", errors)
        node = driver.get("nodeID", "")
        if not node:
            errors.append(required(f"{at}.nodeID"))
        if len(node) > _NODE_ID_MAX:
            detail = f"must be {_NODE_ID_MAX} characters or less"
            errors.append(invalid_value(f"{at}.nodeID", node, detail))
        count = (driver.get("allocatable") or {}).get("count")
        not_negative(count, f"{at}.allocatable.count", errors)
        unique(name, seen, f"{at}.name", errors)
        _topology_keys(driver.get("topologyKeys") or [], at, errors)
    return errors


def _topology_keys(keys: list[str], path: str, errors: Errors) -> None:
    for _, key, again in with_repeats(keys):
        if not key:
            errors.append(required(path))
        if again:
            errors.append(duplicate(path, key))
        check_all(names.check_qualified_name(key), path, key, errors)


def validate_csi_node_update(new: Obj, old: Obj) -> list[FieldError]:
    """Validate a CSINode update.

    Drivers can be added and removed. Of an existing one, only the volume limit can change.
    """
    errors = validate_csi_node(new)
    now, was = ((o.get("spec") or {}).get("drivers") or [] for o in (new, old))
    for before in was:
        for after in now:
            mine, theirs = (
                {k: v for k, v in d.items() if k != "allocatable"} for d in (after, before)
            )
            if mine.get("name") == theirs.get("name") and mine != theirs:
                errors.append(
                    invalid_value("spec.drivers", internal("CSINodeDriver", mine), IMMUTABLE)
                )
    return errors


def validate_storage_capacity(o: Obj) -> list[FieldError]:
    errors: Errors = []
    label_selector(o.get("nodeTopology") or {}, "nodeTopology", errors)
    name = o.get("storageClassName", "")
    check_all(names.check_dns_subdomain(name), "storageClassName", name, errors)
    if o.get("capacity") is not None:
        quantity_not_negative(o["capacity"], "capacity", errors)
    return errors


def validate_storage_capacity_update(new: Obj, old: Obj) -> list[FieldError]:
    return [
        invalid_value(field, new.get(field), IMMUTABLE)
        for field in ("nodeTopology", "storageClassName")
        if new.get(field) != old.get(field)
    ]


_ONE_SOURCE = "must specify exactly one of inlineVolumeSpec and persistentVolumeName"


def validate_attachment(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    at = "spec.source"
    csi_driver_name(spec.get("attacher", ""), "spec.attacher", errors)
    source = spec.get("source") or {}
    name = source.get("persistentVolumeName")
    inline = source.get("inlineVolumeSpec")
    if name is None and inline is None:
        errors.append(required(at, _ONE_SOURCE))
    elif name is not None and inline is not None:
        errors.append(forbidden_field(at, _ONE_SOURCE))
    elif name == "":
        detail = "must specify non empty persistentVolumeName"
        errors.append(required(f"{at}.persistentVolumeName", detail))
    elif inline is not None:
        _inline_volume(inline, f"{at}.inlineVolumeSpec", errors)
    node = spec.get("nodeName", "")
    check_all(names.check_dns_subdomain(node), "spec.nodeName", node, errors)
    errors += validate_attachment_status(o)
    if name is not None:
        check_all(names.check_dns_subdomain(name), f"{at}.persistentVolumeName", name, errors)
    return errors


_NOT_INLINE = ("claimRef", "capacity")


def _inline_volume(spec: Obj, path: str, errors: Errors) -> None:
    """Validate the spec of an inline volume, which has no PersistentVolume."""
    detail = "may not be specified in the context of inline volumes"
    errors += [forbidden_field(f"{path}.{f}", detail) for f in _NOT_INLINE if spec.get(f)]
    if spec.get("csi") is None:
        errors.append(
            required(f"{path}.csi", "has to be specified in the context of inline volumes")
        )
    if not spec.get("accessModes"):
        errors.append(required(f"{path}.accessModes"))
    if spec.get("persistentVolumeReclaimPolicy", "Retain") != "Retain":
        only = "may only be Retain in the context of inline volumes"
        errors.append(forbidden_field(f"{path}.persistentVolumeReclaimPolicy", only))
    if spec.get("nodeAffinity") is not None:
        errors.append(forbidden_field(f"{path}.nodeAffinity", detail))
    if spec.get("csi") is None:
        errors.append(required(path, "must specify a volume type"))
    if spec.get("storageClassName"):
        errors.append(forbidden_field(f"{path}.storageClassName", detail))


def validate_attachment_status(o: Obj, _old: Obj | None = None) -> list[FieldError]:
    errors: Errors = []
    status = o.get("status") or {}
    noted = status.get("attachmentMetadata") or {}
    if sum(len(k.encode()) + len(v.encode()) for k, v in noted.items()) > _METADATA_MAX_BYTES:
        errors.append(too_long("status.attachmentMetadata", _METADATA_MAX_BYTES))
    for field in ("attachError", "detachError"):
        error = status.get(field) or {}
        if len(error.get("message", "").encode()) > _MESSAGE_MAX_BYTES:
            errors.append(too_long(f"status.{field}.message", _MESSAGE_MAX_BYTES))
        code = error.get("errorCode")
        if code is not None and code < 0:
            detail = "must be between 0 and 2147483647, inclusive"
            errors.append(invalid_value(f"status.{field}.errorCode", code, detail))
    return errors


def validate_attachment_update(new: Obj, old: Obj) -> list[FieldError]:
    errors = validate_attachment(new)
    if new.get("spec") != old.get("spec"):
        shown = internal("VolumeAttachmentSpec", new.get("spec") or {})
        errors.append(invalid_value("spec", shown, IMMUTABLE))
    return errors


def validate_attributes_class(o: Obj) -> list[FieldError]:
    errors: Errors = []
    driver = o.get("driverName", "")
    if not driver:
        errors.append(required("driverName"))
    else:
        low = driver.lower()
        check_all(names.check_qualified_name(low), "driverName", low, errors)
    parameters = o.get("parameters") or {}
    class_parameters(parameters, errors)
    if not parameters:
        errors.append(required("parameters", "must contain at least one key/value pair"))
    return errors


def validate_attributes_class_update(new: Obj, old: Obj) -> list[FieldError]:
    changed = [
        forbidden_field(field, f"updates to {field} are forbidden.")
        for field in ("driverName", "parameters")
        if new.get(field) != old.get(field)
    ]
    return changed + validate_attributes_class(new)
