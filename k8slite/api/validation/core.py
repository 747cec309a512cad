"""Validates other kinds of the core group: nodes, namespaces, events, ConfigMaps, Secrets..."""

from __future__ import annotations

import base64
import re

import orjson

from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    quote,
    required,
)
from k8slite.api.validation.common import (
    Errors,
    check_all,
    not_negative,
    positive,
    with_repeats,
)
from k8slite.api.validation.ips import check_range
from k8slite.api.validation.objectmeta import IMMUTABLE, check_finalizer
from k8slite.api.validation.pods import scheduling
from k8slite.api.validation.resources import quantity_value
from k8slite.api.values import names

DATA_MAX_BYTES = 1024 * 1024


def validate_node(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    _taints(spec, errors)
    _node_resources(o, errors)
    capacity = (((o.get("status") or {}).get("nodeInfo") or {}).get("swap") or {}).get("capacity")
    positive(capacity, "metadata.nodeSwapStatus.capacity", errors)  # the path in the original
    _declared_features(o, errors)
    _pod_cidrs(spec, errors)
    return errors


def _taints(spec: Obj, errors: Errors) -> None:
    seen: set[tuple[str, str]] = set()
    for i, taint in enumerate(spec.get("taints") or ()):
        at = f"metadata.taints[{i}]"
        key, value, effect = (taint.get(f, "") for f in ("key", "value", "effect"))
        check_all(names.check_qualified_name(key), f"{at}.key", key, errors)
        scheduling.label_value(value, f"{at}.value", errors)
        scheduling.taint_effect(effect, f"{at}.effect", errors)
        if (key, effect) in seen:
            shown = {"Key": key, "Value": value, "Effect": effect, "TimeAdded": None}
            errors.append(duplicate(at, shown, "taints must be unique by key and effect pair"))
        seen.add((key, effect))


def _node_resources(o: Obj, errors: Errors) -> None:
    status = o.get("status") or {}
    for field in ("capacity", "allocatable"):
        for name, text in (status.get(field) or {}).items():
            at = f"status.{field}.{name}"
            quantity_value(name, text, at, errors)


_FEATURE = re.compile(r"([A-Z][A-Za-z0-9]*)(/[A-Za-z0-9]+)*")


def _declared_features(o: Obj, errors: Errors) -> None:
    """Check that a node's declared features are sorted and unique."""
    before = ""
    for i, name in enumerate((o.get("status") or {}).get("declaredFeatures") or ()):
        at = f"status.declaredFeatures[{i}]"
        if _FEATURE.fullmatch(name) is None:
            detail = (
                f"invalid feature name {quote(name)}: must start with an UpperCamelCase segment,"
                " with subsequent segments separated by '/' (e.g., MyFeature or"
                " MyFeature/mySubFeature), and contain only alphanumeric characters and slashes"
            )
            errors.append(invalid_value(at, name, detail))
        if i and name == before:
            errors.append(duplicate(at, name))
        elif name < before:
            errors.append(invalid_value(at, name, "list must be sorted alphabetically"))
        before = name


def _pod_cidrs(spec: Obj, errors: Errors) -> None:
    ranges = spec.get("podCIDRs") or ([spec["podCIDR"]] if spec.get("podCIDR") else [])
    good = [check_range(value, f"spec.podCIDRs[{i}]", errors) for i, value in enumerate(ranges)]
    if len(ranges) < 2:
        return
    if None in good:
        first = good.index(None)
        detail = (
            "invalid PodCIDRs. failed to check with dual stack with error:invalid CIDR"
            f"[{first}]: <nil> (invalid CIDR address: {ranges[first]})"
        )
        errors.append(FieldError("Internal error", "spec.podCIDRs", "", detail))
    if None in good or len(ranges) > 2 or (":" in ranges[0]) is (":" in ranges[1]):
        detail = "may specify no more than one CIDR for each IP family"
        errors.append(invalid_value("spec.podCIDRs", ranges, detail))


def validate_node_update(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    _node_resources(new, errors)
    _declared_features(new, errors)
    addresses = (new.get("status") or {}).get("addresses") or []
    for i, address, again in with_repeats(addresses, lambda each: frozenset(each.items())):
        if again:
            shown = {"Type": address.get("type", ""), "Address": address.get("address", "")}
            errors.append(duplicate(f"status.addresses[{i}]", shown))
    spec = new.get("spec") or {}
    was = old.get("spec") or {}
    ranges = spec.get("podCIDRs") or []
    before = was.get("podCIDRs") or []
    if before and len(ranges) == len(before):
        changed = sum(mine != theirs for mine, theirs in zip(ranges, before, strict=True))
    else:
        changed = int(bool(before))
    if not before:
        _pod_cidrs(spec, errors)
    detail = 'node updates may not change podCIDR except from "" to valid'
    if changed:
        errors.append(forbidden_field("spec.podCIDRs", detail))
    if was.get("providerID") and spec.get("providerID") != was["providerID"]:
        detail = 'node updates may not change providerID except from "" to valid'
        errors.append(forbidden_field("spec.providerID", detail))
    _taints(spec, errors)
    if spec.get("externalID") != was.get("externalID"):
        errors.append(forbidden_field("spec.externalID", "may not be updated"))
    return errors


def validate_namespace(o: Obj) -> list[FieldError]:
    errors: Errors = []
    for name in (o.get("spec") or {}).get("finalizers") or ():
        check_all(check_finalizer(name), "spec.finalizers", name, errors)
    return errors


def validate_namespace_update(_new: Obj, _old: Obj) -> list[FieldError]:
    """Accept any Namespace update, since its finalizers change only through a subresource."""
    return []


def validate_config_map(o: Obj) -> list[FieldError]:
    errors: Errors = []
    text = o.get("data") or {}
    binary = o.get("binaryData") or {}
    size = 0
    for key, value in text.items():
        check_all(names.check_config_key(key), f"data[{key}]", key, errors)
        if key in binary:
            detail = "duplicate of key present in binaryData"
            errors.append(invalid_value(f"data[{key}]", key, detail))
        size += len(value.encode())
    for key, value in binary.items():
        check_all(names.check_config_key(key), f"binaryData[{key}]", key, errors)
        size += len(value) * 3 // 4
    if size > DATA_MAX_BYTES:
        detail = f"may not be more than {DATA_MAX_BYTES} bytes"
        errors.append(FieldError("Too long", "", "", detail))
    return errors


def validate_config_map_update(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    _keep_immutable(new, old, ("data", "binaryData"), errors)
    return errors + validate_config_map(new)


_WHEN_IMMUTABLE = "field is immutable when `immutable` is set"


def _keep_immutable(new: Obj, old: Obj, fields: tuple[str, ...], errors: Errors) -> None:
    if not old.get("immutable"):
        return
    if not new.get("immutable"):
        errors.append(forbidden_field("immutable", _WHEN_IMMUTABLE))
    for field in fields:
        if (new.get(field) or {}) != (old.get(field) or {}):
            errors.append(forbidden_field(field, _WHEN_IMMUTABLE))


_SECRET_KEYS = {
    "kubernetes.io/dockercfg": (".dockercfg",),
    "kubernetes.io/dockerconfigjson": (".dockerconfigjson",),
    "kubernetes.io/ssh-auth": ("ssh-privatekey",),
    "kubernetes.io/tls": ("tls.crt", "tls.key"),
}


_SSH_KEY = "ssh-privatekey"
_JSON_KEYS = (".dockercfg", ".dockerconfigjson")


def _json_problem(text: str) -> str:
    """Return why a text is not a JSON object, with the message of Go's decoder."""
    data = base64.b64decode(text)
    if not data.strip():
        return "unexpected end of JSON input"
    try:
        found = orjson.loads(data)
    except orjson.JSONDecodeError as error:
        if error.pos >= len(error.doc):
            return "unexpected end of JSON input"
        found = quote(error.doc[error.pos])[1:-1]
        return f"invalid character '{found}' looking for beginning of value"
    if found is None or isinstance(found, dict):
        return ""
    kind = _GO_KINDS[type(found)]
    return f"json: cannot unmarshal {kind} into Go value of type map[string]interface {{}}"


_GO_KINDS = {list: "array", str: "string", bool: "bool", int: "number", float: "number"}


def validate_secret(o: Obj) -> list[FieldError]:
    errors: Errors = []
    data = o.get("data") or {}
    for key in data:
        check_all(names.check_config_key(key), f"data[{key}]", key, errors)
    if sum(len(v) * 3 // 4 for v in data.values()) > DATA_MAX_BYTES:
        detail = f"may not be more than {DATA_MAX_BYTES} bytes"
        errors.append(FieldError("Too long", "data", "", detail))
    type_ = o.get("type", "")
    for key in _SECRET_KEYS.get(type_, ()):
        if key not in data or (key == _SSH_KEY and not data[key]):
            errors.append(required(f"data[{key}]"))
        elif key in _JSON_KEYS:
            problem = _json_problem(data[key])
            if problem:
                shown = "<secret contents redacted>"
                errors.append(invalid_value(f"data[{key}]", shown, problem))
    if type_ == "kubernetes.io/service-account-token":
        notes = o["metadata"].get("annotations") or {}
        if not notes.get("kubernetes.io/service-account.name"):
            at = "metadata.annotations[kubernetes.io/service-account.name]"
            errors.append(required(at))
    if type_ == "kubernetes.io/basic-auth" and not ({"username", "password"} & data.keys()):
        errors.append(required("data[username]"))
        errors.append(required("data[password]"))
    return errors


def validate_secret_update(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    if new.get("type") != old.get("type"):
        errors.append(invalid_value("type", new.get("type"), IMMUTABLE))
    _keep_immutable(new, old, ("data",), errors)
    return errors + validate_secret(new)


def validate_lease(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    positive(spec.get("leaseDurationSeconds"), "spec.leaseDurationSeconds", errors)
    not_negative(spec.get("leaseTransitions"), "spec.leaseTransitions", errors)
    return errors


def validate_lease_update(new: Obj, _old: Obj) -> list[FieldError]:
    return validate_lease(new)
