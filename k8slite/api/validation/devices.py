"""Validates dynamic resource allocation: device classes, ResourceClaims and ResourceSlices."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any

from k8slite.api.cel import CompileError
from k8slite.api.cel.budget import COST_MAX
from k8slite.api.encoding.internal_types import internal
from k8slite.api.equality import json_equal
from k8slite.api.meta import Obj
from k8slite.api.status import (
    FORBIDDEN,
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
    too_long,
    too_many,
)
from k8slite.api.validation.common import Errors, check_all, required_name, with_repeats
from k8slite.api.validation.objectmeta import IMMUTABLE, validate_annotations, validate_labels
from k8slite.api.validation.pods import scheduling
from k8slite.api.validation.pods.volumes import csi_driver_name
from k8slite.api.values import names

_ITEMS_MAX = 32
_ALTERNATIVES_MAX = 8
_EXPRESSION_MAX_BYTES = 10 * 1024
_ID_MAX = 32
_VALUE_MAX = 64
_CONDITIONS_MAX = 4
_DEVICES_MAX = 128
_ATTRIBUTES_MAX = 32

Item = Callable[[Any, str, Errors], None]


def _each(items: Iterable[Any], maximum: int, path: str, errors: Errors, check: Item) -> bool:
    """Check each item of a list, unless there are too many."""
    all_items = list(items or ())
    if len(all_items) > maximum:
        errors.append(too_many(path, len(all_items), maximum))
        return False
    for i, item in enumerate(all_items):
        check(item, f"{path}[{i}]", errors)
    return True


def _distinct(keys: list[str], path: str, errors: Errors) -> None:
    errors += [duplicate(f"{path}[{i}]", k) for i, k, again in with_repeats(keys) if again]


def validate_claim(o: Obj) -> list[FieldError]:
    errors: Errors = []
    _claim_spec(o.get("spec") or {}, "spec", errors)
    return errors


def validate_claim_update(new: Obj, old: Obj) -> list[FieldError]:
    return _immutable_spec(new, old, "DeviceClaimSpec")


def _immutable_spec(new: Obj, old: Obj, type_name: str) -> list[FieldError]:
    if json_equal(new.get("spec"), old.get("spec")):
        return []
    return [invalid_value("spec", internal(type_name, new.get("spec") or {}), IMMUTABLE)]


def validate_claim_template(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    metadata = spec.get("metadata") or {}
    validate_annotations(metadata.get("annotations") or {}, "spec.metadata.annotations", errors)
    validate_labels(metadata.get("labels") or {}, "spec.metadata.labels", errors)
    _claim_spec(spec.get("spec") or {}, "spec.spec", errors)
    return errors


def validate_claim_template_update(new: Obj, old: Obj) -> list[FieldError]:
    return _immutable_spec(new, old, "DeviceClaimTemplateSpec")


def known_requests(spec: Obj) -> dict[Any, list[Any]]:
    """Return the names of a claim's requests, with those of their alternatives."""
    requests = (spec.get("devices") or {}).get("requests") or ()
    return {r.get("name"): [s.get("name") for s in r.get("firstAvailable") or ()] for r in requests}


def _claim_spec(spec: Obj, path: str, errors: Errors) -> None:
    devices = spec.get("devices") or {}
    at = f"{path}.devices"
    requests = devices.get("requests") or []
    known = known_requests(spec)
    if _each(requests, _ITEMS_MAX, f"{at}.requests", errors, _request):
        _distinct([r.get("name", "") for r in requests], f"{at}.requests", errors)

    def constraint(item: Obj, where: str, errors: Errors) -> None:
        references(item.get("requests") or [], known, f"{where}.requests", errors)
        match = item.get("matchAttribute")
        distinct = item.get("distinctAttribute")
        if match is not None:
            _full_name(match, f"{where}.matchAttribute", errors)
        elif distinct is not None:
            _full_name(distinct, f"{where}.distinctAttribute", errors)
        else:
            detail = (
                'exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple'
                " fields are set"
            )
            errors.append(required(where, detail))

    def config(item: Obj, where: str, errors: Errors) -> None:
        references(item.get("requests") or [], known, f"{where}.requests", errors)
        configuration(item, where, errors)

    _each(devices.get("constraints") or (), _ITEMS_MAX, f"{at}.constraints", errors, constraint)
    _each(devices.get("config") or (), _ITEMS_MAX, f"{at}.config", errors, config)


_ONE_OF = "exactly one of `exactly` or `firstAvailable` is required"


def _request(request: Obj, path: str, errors: Errors) -> None:
    name = request.get("name", "")
    check_all(names.check_dns_label(name), f"{path}.name", name, errors)
    exactly = request.get("exactly")
    first = request.get("firstAvailable") or []
    if exactly is None and not first:
        errors.append(required(path, _ONE_OF))
    elif exactly is not None and first:
        errors.append(invalid_value(path, None, f"{_ONE_OF}, but multiple fields are set"))
    elif exactly is not None:
        _wanted(exactly, f"{path}.exactly", errors)
    elif _each(first, _ALTERNATIVES_MAX, f"{path}.firstAvailable", errors, _alternative):
        _distinct([s.get("name", "") for s in first], f"{path}.firstAvailable", errors)


def _alternative(request: Obj, path: str, errors: Errors) -> None:
    name = request.get("name", "")
    check_all(names.check_dns_label(name), f"{path}.name", name, errors)
    _wanted(request, path, errors)


def _wanted(o: Obj, path: str, errors: Errors) -> None:
    """Validate the device class, selectors and number of devices of a request."""
    class_ = o.get("deviceClassName", "")
    required_name(class_, names.check_dns_subdomain, f"{path}.deviceClassName", errors)
    _each(o.get("selectors") or (), _ITEMS_MAX, f"{path}.selectors", errors, _selector)
    mode = o.get("allocationMode", "")
    count = o.get("count", 0)
    if mode == "All":
        if count:
            detail = "must not be specified when allocationMode is 'All'"
            errors.append(invalid_value(f"{path}.count", count, detail))
    elif mode == "ExactCount":
        if count <= 0:
            errors.append(invalid_value(f"{path}.count", count, "must be greater than zero"))
    else:
        errors.append(not_supported(f"{path}.allocationMode", mode, ("All", "ExactCount")))
    for i, toleration in enumerate(o.get("tolerations") or ()):
        _toleration(toleration, f"{path}.tolerations[{i}]", errors)


def _selector(selector: Obj, path: str, errors: Errors) -> None:
    cel = selector.get("cel")
    if cel is None:
        errors.append(required(f"{path}.cel"))
        return
    at = f"{path}.cel.expression"
    source = cel.get("expression", "")
    if len(source.encode()) > _EXPRESSION_MAX_BYTES:
        errors.append(too_long(at, _EXPRESSION_MAX_BYTES))
        return
    from k8slite.api.cel.device_selectors import check_selector  # it loads the CEL library

    try:
        if check_selector(source) > COST_MAX:
            errors.append(FieldError(FORBIDDEN, at, source, "too complex, exceeds cost limit"))
    except CompileError as error:
        errors.append(invalid_value(at, source, str(error)))


def _toleration(o: Obj, path: str, errors: Errors) -> None:
    key = o.get("key", "")
    value = o.get("value", "")
    operator = o.get("operator", "")
    if key:
        check_all(names.check_qualified_name(key), f"{path}.key", key, errors)
    if operator == "Exists":
        if value:
            detail = "must be empty for operator `Exists`"
            errors.append(invalid_value(f"{path}.value", value, detail))
    elif operator == "Equal":
        check_all(names.check_label_value(value), f"{path}.value", value, errors)
    elif not operator:
        errors.append(required(f"{path}.operator"))
    else:
        errors.append(not_supported(f"{path}.operator", operator, ("Equal", "Exists")))
    if o.get("effect"):
        _effect(o["effect"], f"{path}.effect", errors)


def _effect(effect: str, path: str, errors: Errors) -> None:
    if not effect:
        errors.append(required(path))
    elif effect not in ("NoExecute", "None", "NoSchedule"):
        errors.append(not_supported(path, effect, ("NoExecute", "NoSchedule", "None")))


_REFERENCE = (
    "must be the name of a request in the claim or the name of a request and a subrequest separated"
    " by '/'"
)


def reference(name: str, known: dict[Any, list[Any]], path: str, errors: Errors) -> None:
    """Validate a reference to a device request. `known` comes from `known_requests`."""
    request, slash, part = name.partition("/")
    if name.count("/") <= 1:
        for text in (request, part) if slash else (request,):
            check_all(names.check_dns_label(text), path, text, errors)
    if request not in known or (slash and part not in known[request]):
        errors.append(invalid_value(path, name, _REFERENCE))


def references(items: list[str], known: dict[Any, list[Any]], path: str, errors: Errors) -> None:
    def check(name: str, at: str, errors: Errors) -> None:
        reference(name, known, at, errors)

    if _each(items, _ITEMS_MAX, path, errors, check):
        _distinct(items, path, errors)


def configuration(o: Obj, path: str, errors: Errors) -> None:
    opaque = o.get("opaque")
    at = f"{path}.opaque"
    if opaque is None:
        errors.append(required(at))
        return
    csi_driver_name(opaque.get("driver", ""), f"{at}.driver", errors)
    parameters = opaque.get("parameters")
    if parameters is None:
        errors.append(required(f"{at}.parameters"))
    elif not isinstance(parameters, dict):
        detail = "must be a valid JSON object"
        errors.append(invalid_value(f"{at}.parameters", "<value omitted>", detail))


_IDENTIFIER = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_IDENTIFIER_MESSAGE = (
    "a valid C identifier must start with alphabetic character or '_', followed by a string of"
    " alphanumeric characters or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName', regex used for"
    " validation is '[A-Za-z_][A-Za-z0-9_]*')"
)


def _identifier(text: str, path: str, errors: Errors) -> None:
    if len(text) > _ID_MAX:
        errors.append(too_long(path, _ID_MAX))
    if not _IDENTIFIER.fullmatch(text):
        errors.append(invalid_value(path, text, _IDENTIFIER_MESSAGE))


def _qualified(name: str, path: str, errors: Errors) -> None:
    domain, slash, rest = name.partition("/")
    if not slash:
        _identifier(domain, path, errors)
        return
    if domain:
        csi_driver_name(domain, path, errors)
    else:
        errors.append(invalid_value(path, "", "the domain must not be empty"))
    if rest:
        _identifier(rest, path, errors)
    else:
        errors.append(invalid_value(path, "", "the name must not be empty"))


def _full_name(name: str, path: str, errors: Errors) -> None:
    _qualified(name, path, errors)
    if "/" not in name:
        detail = "a fully qualified name must be a domain and a name separated by a slash"
        errors.append(invalid_value(path, name, detail))


def validate_device_class(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    _each(spec.get("selectors") or (), _ITEMS_MAX, "spec.selectors", errors, _selector)
    _each(spec.get("config") or (), _ITEMS_MAX, "spec.config", errors, configuration)
    name = spec.get("extendedResourceName")
    if name is not None and (
        names.is_native(name) or names.check_qualified_name(f"requests.{name}")
    ):
        detail = "must be a valid extended resource name"
        errors.append(invalid_value("spec.extendedResourceName", name, detail))
    return errors


_PLACES = ("nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection")


def validate_slice(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    csi_driver_name(spec.get("driver", ""), "spec.driver", errors)
    _pool(spec.get("pool") or {}, errors)
    _places(spec, _PLACES, "spec", errors)
    devices = spec.get("devices") or []
    if devices and spec.get("sharedCounters"):
        detail = "only one of `sharedCounters` or `devices` is allowed"
        errors.append(invalid_value("spec", "", detail))
    if _each(devices, _DEVICES_MAX, "spec.devices", errors, _device):
        _distinct([d.get("name", "") for d in devices], "spec.devices", errors)
    for i, device in enumerate(devices[:_DEVICES_MAX]):
        if spec.get("perDeviceNodeSelection"):
            _places(device, _PLACES[:-1], f"spec.devices[{i}]", errors)
        elif device.keys() & _PLACES:
            detail = (
                "`nodeName`, `nodeSelector` and `allNodes` can only be set if"
                " `perDeviceNodeSelection` is set to true in the ResourceSlice spec"
            )
            errors.append(invalid_value(f"spec.devices[{i}]", None, detail))
    _counter_sets(spec.get("sharedCounters") or [], "name", "spec.sharedCounters", errors)
    return errors


def _pool(pool: Obj, errors: Errors) -> None:
    name = pool.get("name", "")
    at = "spec.pool.name"
    if not name:
        errors.append(required(at))
    for part in name.split("/") if name else ():
        check_all(names.check_dns_subdomain(part), at, part, errors)
    count = pool.get("resourceSliceCount", 0)
    generation = pool.get("generation", 0)
    if count <= 0:
        detail = "must be greater than zero"
        errors.append(invalid_value("spec.pool.resourceSliceCount", count, detail))
    if generation < 0:
        detail = "must be greater than or equal to zero"
        errors.append(invalid_value("spec.pool.generation", generation, detail))


def _places(spec: Obj, fields: tuple[str, ...], path: str, errors: Errors) -> None:
    """Check that exactly one field selects the nodes of a slice or device."""
    given = []
    for field in fields:
        value = spec.get(field)
        at = f"{path}.{field}"
        if value is None:
            continue
        if field == "nodeSelector":
            scheduling.node_selector(value, at, errors)
            if len(value.get("nodeSelectorTerms") or ()) != 1:
                shown = (internal("NodeSelector", value) or {})["NodeSelectorTerms"]
                detail = "must have exactly one node selector term"
                errors.append(invalid_value(f"{at}.nodeSelectorTerms", shown, detail))
        elif not value:
            to = "a non-empty string" if field == "nodeName" else "true"
            errors.append(invalid_value(at, value, f"must be either unset or set to {to}"))
            continue
        elif field == "nodeName":
            check_all(names.check_dns_subdomain(value), at, value, errors)
        given.append(f"`{field}`")
    detail = f"exactly one of {', '.join(f'`{f}`' for f in fields)} is required"
    if not given:
        errors.append(required(path, detail))
    elif len(given) > 1:
        shown = f"{{{', '.join(given)}}}"
        errors.append(invalid_value(path, shown, f"{detail}, but multiple fields are set"))


def _device(device: Obj, path: str, errors: Errors) -> None:
    name = device.get("name", "")
    check_all(names.check_dns_label(name), f"{path}.name", name, errors)
    attributes = device.get("attributes") or {}
    capacity = device.get("capacity") or {}
    total = len(attributes) + len(capacity)
    if total > _ATTRIBUTES_MAX:
        detail = f"the total number of attributes and capacities must not exceed {_ATTRIBUTES_MAX}"
        errors.append(invalid_value(path, total, detail))
    for key, value in attributes.items():
        _qualified(key, f"{path}.attributes", errors)
        _attribute(value, f"{path}.attributes[{key}]", errors)
    for key, value in capacity.items():
        _qualified(key, f"{path}.capacity", errors)
        if value.get("requestPolicy") is not None and not device.get("allowMultipleAllocations"):
            at = f"{path}.capacity[{key}].requestPolicy"
            errors.append(forbidden_field(at, "allowMultipleAllocations must be true"))
    for i, taint in enumerate(device.get("taints") or ()):
        at = f"{path}.taints[{i}]"
        key = taint.get("key", "")
        check_all(names.check_qualified_name(key), f"{at}.key", key, errors)
        text = taint.get("value", "")
        check_all(names.check_label_value(text), f"{at}.value", text, errors)
        _effect(taint.get("effect", ""), f"{at}.effect", errors)
    consumed = device.get("consumesCounters") or []
    _counter_sets(consumed, "counterSet", f"{path}.consumesCounters", errors)
    binding_conditions(device, path, errors)


def _counter_sets(sets: list[Obj], name_field: str, path: str, errors: Errors) -> None:
    for i, each in enumerate(sets):
        at, name = f"{path}[{i}]", each[name_field]
        errors += [required(f"{at}.{f}") for f in (name_field, "counters") if not each.get(f)]
        if name:
            check_all(names.check_dns_label(name), f"{at}.{name_field}", name, errors)
        for counter in each.get("counters") or ():
            check_all(names.check_dns_label(counter), f"{at}.counters[{counter}]", counter, errors)
    _distinct([each[name_field] for each in sets], path, errors)


def binding_conditions(device: Obj, path: str, errors: Errors) -> None:
    """Validate binding conditions and binding failure conditions, which require each other."""

    def check(type_: str, at: str, errors: Errors) -> None:
        check_all(names.check_qualified_name(type_), at, type_, errors)

    fields = ("bindingConditions", "bindingFailureConditions")
    for field, other in (fields, fields[::-1]):
        at, types = f"{path}.{field}", device.get(field) or []
        if _each(types, _CONDITIONS_MAX, at, errors, check):
            _distinct(types, at, errors)
        if device.get(other) and not types:
            errors.append(invalid_value(at, None, f"{field} are required to use {other}"))


_VERSION = re.compile(
    r"(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)"
    r"(-(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)(\.(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*))*)?"
    r"(\+[0-9a-zA-Z-]+(\.[0-9a-zA-Z-]+)*)?"
)


def _attribute(value: Obj, path: str, errors: Errors) -> None:
    version = value.get("version")
    if version is not None and not _VERSION.fullmatch(version):
        detail = "must be a string compatible with semver.org spec 2.0.0"
        errors.append(invalid_value(f"{path}.version", version, detail))
    for field in ("string", "version"):
        if len(value.get(field) or "") > _VALUE_MAX:
            errors.append(too_long(f"{path}.{field}", _VALUE_MAX))
    if not value:
        errors.append(invalid_value(path, "", "exactly one value must be specified"))
    elif len(value) > 1:
        shown = internal("DeviceAttribute", value)
        errors.append(invalid_value(path, shown, "exactly one value must be specified"))


def validate_slice_update(new: Obj, old: Obj) -> list[FieldError]:
    errors = validate_slice(new)
    now = new.get("spec") or {}
    was = old.get("spec") or {}
    pool, before = ((s.get("pool") or {}).get("name", "") for s in (now, was))
    for field, mine, theirs in (
        ("pool.name", pool, before),
        ("driver", now.get("driver"), was.get("driver")),
        ("nodeName", now.get("nodeName"), was.get("nodeName")),
    ):
        if mine != theirs:
            errors.append(invalid_value(f"spec.{field}", mine, IMMUTABLE))
    return errors
