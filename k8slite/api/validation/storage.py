"""Validates PersistentVolumes and PersistentVolumeClaims."""

from __future__ import annotations

from k8slite.api.encoding.internal_types import difference, internal
from k8slite.api.meta import Obj, copy
from k8slite.api.status import (
    FieldError,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from k8slite.api.validation.claims import access_modes, claim_spec
from k8slite.api.validation.common import (
    Errors,
    check_all,
    one_of,
)
from k8slite.api.validation.objectmeta import IMMUTABLE
from k8slite.api.validation.pods import scheduling, volumes
from k8slite.api.validation.pods.updates import put_back
from k8slite.api.values import names, quantity


def validate_claim(o: Obj) -> list[FieldError]:
    errors: Errors = []
    claim_spec(o.get("spec") or {}, "spec", errors)
    return errors


_BETA_CLASS = "volume.beta.kubernetes.io/storage-class"
_SPEC_IS_FIXED = (
    "spec is immutable after creation except resources.requests and volumeAttributesClassName for"
    " bound claims"
)
_ATTRIBUTES = "volumeAttributesClassName"


def validate_claim_update(new: Obj, old: Obj) -> list[FieldError]:
    errors = validate_claim(new)
    spec = new.get("spec") or {}
    was = old.get("spec") or {}
    mine = copy(spec)
    theirs = copy(was)
    if not was.get("volumeName"):
        put_back(theirs, mine, ("volumeName",))
    _class_update(new, old, mine, theirs, errors)
    if (new.get("status") or {}).get("phase") == "Bound":
        before = (was.get("resources") or {}).get("requests") or {}
        put_back((mine.get("resources") or {}).get("requests") or {}, before, ("storage",))
        if _ATTRIBUTES in mine:
            put_back(mine, theirs, (_ATTRIBUTES,))
    if mine != theirs:
        changed = difference("PersistentVolumeClaimSpec", theirs, mine)
        errors.append(forbidden_field("spec", f"{_SPEC_IS_FIXED}\n{changed}"))
    _size_update(new, old, errors)
    if spec.get("volumeMode") != was.get("volumeMode"):
        errors.append(invalid_value("volumeMode", spec.get("volumeMode"), IMMUTABLE))
    if was.get(_ATTRIBUTES) is not None and not spec.get(_ATTRIBUTES):
        to = "nil" if spec.get(_ATTRIBUTES) is None else "an empty string"
        detail = f"update from non-nil value to {to} is forbidden"
        errors.append(forbidden_field(f"spec.{_ATTRIBUTES}", detail))
    return errors


def _class_update(new: Obj, old: Obj, mine: Obj, theirs: Obj, errors: Errors) -> None:
    """Validate a change to a claim's storage class.

    A claim without a class may get one, and the legacy annotation may be moved to the field.
    """
    noted, before = (
        (o["metadata"].get("annotations") or {}).get(_BETA_CLASS, "") for o in (new, old)
    )
    chosen = mine.get("storageClassName")
    was = theirs.get("storageClassName")
    if was is None and chosen is not None:
        if before and chosen == before and noted in ("", before):
            del mine["storageClassName"]
            return
        if not before or chosen == before:
            theirs["storageClassName"] = chosen
    if noted != before:
        at = f"metadata.annotations.{_BETA_CLASS}"
        errors.append(invalid_value(at, noted, IMMUTABLE))


def _size_update(new: Obj, old: Obj, errors: Errors) -> None:
    """Check that a claim's requested size is not reduced below its capacity."""
    after, before = (
        quantity.parse(
            (((o.get("spec") or {}).get("resources") or {}).get("requests") or {}).get(
                "storage", "0"
            )
        )
        for o in (new, old)
    )
    has = quantity.parse(((old.get("status") or {}).get("capacity") or {}).get("storage", "0"))
    if after < before and after <= has:
        detail = "field can not be less than status.capacity"
        errors.append(forbidden_field("spec.resources.requests.storage", detail))


_RECLAIM = ("Delete", "Recycle", "Retain")


def validate_persistent_volume(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    if spec.get("accessModes"):
        access_modes(spec["accessModes"], "spec.accessModes", errors)
    else:
        errors.append(required("spec.accessModes"))
    capacity = spec.get("capacity") or {}
    if not capacity:
        errors.append(required("spec.capacity"))
    if set(capacity) != {"storage"}:
        errors.append(not_supported("spec.capacity", capacity or None, ("storage",)))
    for name, text in capacity.items():
        at = f"spec.capacity[{name}]"
        if quantity.parse(text) <= 0:
            errors.append(invalid_value(at, text, "must be greater than zero"))
    policy = spec.get("persistentVolumeReclaimPolicy")
    if policy:
        one_of(policy, _RECLAIM, "spec.persistentVolumeReclaimPolicy", errors)
    if "nodeAffinity" in spec:
        selector = spec["nodeAffinity"].get("required")
        at = "spec.nodeAffinity.required"
        if selector is None:
            errors.append(required(at, "must specify required node constraints"))
        else:
            scheduling.node_selector(selector, at, errors)
    _volume_source(spec, errors)
    class_name = spec.get("storageClassName")
    if class_name:
        at = "spec.storageClassName"
        check_all(names.check_dns_subdomain(class_name), at, class_name, errors)
    if "volumeMode" in spec:
        one_of(spec["volumeMode"], ("Block", "Filesystem"), "spec.volumeMode", errors)
    attributes = spec.get("volumeAttributesClassName")
    if attributes is not None:
        _attributes_class(spec, attributes, errors)
    return errors


def _attributes_class(spec: Obj, value: str, errors: Errors) -> None:
    at = "spec.volumeAttributesClassName"
    if not value:
        errors.append(required(at, "an empty string is disallowed"))
    else:
        check_all(names.check_dns_subdomain(value), at, value, errors)
    if "csi" not in spec:
        detail = "has to be specified when using volumeAttributesClassName"
        errors.append(required("spec.csi", detail))


def _volume_source(spec: Obj, errors: Errors) -> None:
    count = 0
    for field, check in PERSISTENT_SOURCES.items():
        source = spec.get(field)
        if source is None:
            continue
        path = f"spec.{_PATHS.get(field, field)}"
        if field == "flexVolume":
            check(source, path, errors)
        elif count:
            at = "spec.cephFS" if field == "cephfs" else f"spec.{field}"
            errors.append(forbidden_field(at, "may not specify more than 1 volume type"))
        else:
            check(source, path, errors)
            if field == "local" and "nodeAffinity" not in spec:
                detail = "Local volume requires node affinity"
                errors.append(required("spec.nodeAffinity", detail))
        count += 1
    if count == 0:
        errors.append(required("spec", "must specify a volume type"))
    if (spec.get("hostPath") or {}).get("path") == "/" and spec.get(
        "persistentVolumeReclaimPolicy"
    ) == "Recycle":
        detail = "may not be 'recycle' for a hostPath mount of '/'"
        errors.append(forbidden_field("spec.persistentVolumeReclaimPolicy", detail))


_PATHS = {"gcePersistentDisk": "persistentDisk"}


def _csi(source: Obj, path: str, errors: Errors) -> None:
    volumes.csi_driver_name(source.get("driver", ""), f"{path}.driver", errors)
    if not source.get("volumeHandle"):
        errors.append(required(f"{path}.volumeHandle"))
    for field in (
        "controllerPublishSecretRef",
        "controllerExpandSecretRef",
        "nodePublishSecretRef",
        "nodeExpandSecretRef",
        "nodeStageSecretRef",
    ):
        if field in source:
            _secret_reference(source[field], f"{path}.{field}", errors)


def _secret_reference(reference: Obj, path: str, errors: Errors) -> None:
    for field in ("name", "namespace"):
        value = reference.get(field, "")
        if not value:
            errors.append(required(f"{path}.{field}"))


def _with_secret(check: volumes.Check) -> volumes.Check:
    def both(source: Obj, path: str, errors: Errors) -> None:
        check(source, path, errors)
        if "secretRef" in source:
            _secret_reference(source["secretRef"], f"{path}.secretRef", errors)

    return both


PERSISTENT_SOURCES: dict[str, volumes.Check] = {
    "hostPath": volumes.host_path,
    "gcePersistentDisk": volumes.partitioned("pdName"),
    "awsElasticBlockStore": volumes.partitioned("volumeID"),
    "glusterfs": volumes.needs("endpoints", "path"),
    "flocker": volumes.SOURCES["flocker"],
    "nfs": volumes.nfs,
    "rbd": volumes.needs("monitors", "image"),
    "quobyte": volumes.SOURCES["quobyte"],
    "cephfs": volumes.needs("monitors"),
    "iscsi": volumes.iscsi,
    "cinder": _with_secret(volumes.needs("volumeID")),
    "fc": volumes.SOURCES["fc"],
    "flexVolume": volumes.needs("driver"),
    "azureFile": volumes.needs("secretName", "shareName"),
    "vsphereVolume": volumes.needs("volumePath"),
    "photonPersistentDisk": volumes.needs("pdID"),
    "portworxVolume": volumes.needs("volumeID"),
    "azureDisk": volumes.SOURCES["azureDisk"],
    "scaleIO": volumes.needs("gateway", "system", "volumeName"),
    "local": volumes.path_on_node,
    "storageos": volumes.SOURCES["storageos"],
    "csi": _csi,
}


_SOURCE_IS_FIXED = "spec.persistentvolumesource is immutable after creation"


def validate_persistent_volume_update(new: Obj, old: Obj) -> list[FieldError]:
    errors = validate_persistent_volume(new)
    spec = new.get("spec") or {}
    was = old.get("spec") or {}
    source, before = ({k: copy(s[k]) for k in PERSISTENT_SOURCES if k in s} for s in (spec, was))
    secret = "controllerExpandSecretRef"
    if source.get("csi") and before.get("csi") and secret not in before["csi"]:
        source["csi"].pop(secret, None)
    if source != before:
        changed = difference("PersistentVolumeSource", before, source)
        errors.append(
            forbidden_field("spec.persistentvolumesource", f"{_SOURCE_IS_FIXED}\n{changed}")
        )
    if spec.get("volumeMode") != was.get("volumeMode"):
        errors.append(invalid_value("volumeMode", spec.get("volumeMode"), IMMUTABLE))
    affinity = spec.get("nodeAffinity")
    fixed = was.get("nodeAffinity")
    if fixed is not None and affinity != fixed and affinity != _with_stable_labels(fixed):
        shown = internal("VolumeNodeAffinity", affinity)
        detail = f"{IMMUTABLE}, except for updating from beta label to GA"
        errors.append(invalid_value("nodeAffinity", shown, detail))
    if was.get(_ATTRIBUTES) is not None and spec.get(_ATTRIBUTES) is None:
        detail = "update from non-nil value to nil is forbidden"
        errors.append(forbidden_field(f"spec.{_ATTRIBUTES}", detail))
    return errors


_STABLE_LABELS = {
    "failure-domain.beta.kubernetes.io/zone": "topology.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/region": "topology.kubernetes.io/region",
    "beta.kubernetes.io/os": "kubernetes.io/os",
    "beta.kubernetes.io/arch": "kubernetes.io/arch",
    "beta.kubernetes.io/instance-type": "node.kubernetes.io/instance-type",
}


def _with_stable_labels(affinity: Obj) -> Obj:
    renamed: Obj = copy(affinity)
    for term in (renamed.get("required") or {}).get("nodeSelectorTerms") or ():
        for each in term.get("matchExpressions") or ():
            each["key"] = _STABLE_LABELS.get(each.get("key", ""), each.get("key", ""))
    return renamed
