"""Validates the schema of a version: allowed keywords, defaults and rules.

Structural errors come first. CEL expressions are only checked if there are none.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from typing import Any

from attrs import evolve, frozen

from k8slite.api.cel.rule_checks import validate_rules
from k8slite.api.cel.rules import check_default
from k8slite.api.custom.shape import has_unknown_fields
from k8slite.api.custom.values import validate_value
from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from k8slite.api.validation.common import Errors, one_of, with_repeats
from k8slite.api.validation.definitions.structural import (
    inner_schemas,
    is_representable,
    validate_structure,
)

_TYPES = ("array", "boolean", "integer", "number", "object", "string")
_AT_ROOT = (
    "Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength"
    " MinLength Pattern MaxItems MinItems UniqueItems MultipleOf Required Items Properties"
    " ExternalDocs Example XPreserveUnknownFields XValidations"
)
_ROOT_KEYS = {name[:1].lower() + name[1:] for name in _AT_ROOT.split()} | {
    "x-kubernetes-preserve-unknown-fields",
    "x-kubernetes-validations",
}
_META = ("metadata", "kind", "apiVersion")


def has_defaults(schema: Obj) -> bool:
    return "default" in schema or any(map(has_defaults, inner_schemas(schema)))


_POINTERS = ("maxProperties", "minProperties", "not")
"""Keys that count as set even if they are zero or empty."""


def validate_schema_of_definition(
    schema: Obj, path: str, *, with_status: bool, stored: Sequence[Obj | None] = ()
) -> Errors:
    """Validate the OpenAPI schema of a CRD.

    `with_status` means that the status subresource is enabled, which restricts the root schema.
    An update may keep the invalid rules and defaults of the `stored` schemas, which an earlier
    release accepted.
    """

    @cache
    def had() -> set[str]:
        checks = (_defaults, validate_rules, _rules_on_defaults)
        return {_identity(e) for old in stored if old for check in checks for e in check(old, path)}

    def new(found: Iterable[FieldError]) -> Errors:
        return [error for error in found if _identity(error) not in had()]

    errors: Errors = []
    if with_status:
        _root_with_status(schema, path, errors)
    if schema.get("nullable"):
        errors.append(forbidden_field(f"{path}.nullable", "nullable cannot be true at the root"))
    sound = False
    if is_representable(schema):
        found = validate_structure(schema, path) or new(_defaults(schema, path))
        errors += found
        sound = not found
    errors += _contents(schema, path, _Place(root=True))
    if sound and not errors:
        errors += new(validate_rules(schema, path)) or new(_rules_on_defaults(schema, path))
    return errors


def _identity(error: FieldError) -> str:
    """Identify an error by its place and expression, whatever the position of its rule."""
    place = re.sub(r"(?<=validations)\[\d+\]", "", error.field)
    value = error.bad_value
    key = "Rule" if place.endswith(".rule") else "MessageExpression"
    return f"{place} {error.type} {value.get(key, value) if isinstance(value, dict) else value}"


def _rules_on_defaults(schema: Obj, path: str) -> Iterator[FieldError]:
    for inner, at, _ in _with_defaults(schema, path):
        yield from check_default(inner, at)


def _root_with_status(schema: Obj, path: str, errors: Errors) -> None:
    if schema.get("type") not in (None, "object"):
        detail = (
            'only "object" is allowed as the type at the root of the schema if the status'
            " subresource is enabled"
        )
        errors.append(invalid_value(f"{path}.type", schema["type"], detail))
    elif any(schema[key] or key in _POINTERS for key in schema if key not in _ROOT_KEYS):
        detail = (
            f"only [{_AT_ROOT}] fields are allowed at the root of the schema if the status"
            " subresource is enabled"
        )
        errors.append(invalid_value(path, schema, detail))


def _with_defaults(
    schema: Obj, path: str, *, meta: bool = False
) -> Iterator[tuple[Obj, str, bool]]:
    """Yield the schemas that have a default, with the default's path, and whether it is within
    metadata.
    """
    if schema.get("default") is not None:
        yield schema, f"{path}.default", meta
    if isinstance(schema.get("items"), dict):
        yield from _with_defaults(schema["items"], f"{path}.items", meta=meta)
    is_object = path.endswith("openAPIV3Schema") or schema.get("x-kubernetes-embedded-resource")
    for name, inner in (schema.get("properties") or {}).items():
        inside = meta or (bool(is_object) and name in _META)
        yield from _with_defaults(inner, f"{path}.properties[{name}]", meta=inside)


def _defaults(root: Obj, path: str) -> Iterator[FieldError]:
    """Check that each default matches its own schema.

    Unknown fields in metadata are not errors, because they are pruned later.
    """
    for schema, at, meta in _with_defaults(root, path):
        value = schema["default"]
        if not meta and has_unknown_fields(schema, value):
            yield invalid_value(at, value, "must not have unknown fields")
        for error in validate_value(schema, value):
            below = error.field.removeprefix(".").removeprefix("<nil>")
            yield error._replace(field=f"{at}.{below}" if below else at)


@frozen
class _Place:
    """The context in which a subschema is validated."""

    root: bool = False
    no_default: str = ""
    """Why defaults are forbidden here; "" if they are allowed."""
    in_meta: bool = False


def _contents(schema: Obj, path: str, place: _Place) -> Errors:
    errors: Errors = []
    _supported(schema, path, place, errors)
    if schema.get("uniqueItems"):
        detail = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"
        errors.append(forbidden_field(f"{path}.uniqueItems", detail))
    extra = schema.get("additionalProperties")
    properties = schema.get("properties") or {}
    if extra is not None and properties and extra is not True:
        detail = "additionalProperties and properties are mutual exclusive"
        errors.append(forbidden_field(f"{path}.additionalProperties", detail))
    inside = evolve(place, root=False)
    if isinstance(extra, dict):
        why = "inside additionalProperties applying to object metadata"
        below = evolve(inside, no_default=why) if place.in_meta else inside
        errors += _contents(extra, f"{path}.additionalProperties", below)
    whole = place.root or schema.get("x-kubernetes-embedded-resource")
    for name, inner in properties.items():
        below = inside
        if whole and name in _META:
            why = f"in top-level {name}" if place.root else inside.no_default
            below = evolve(inside, in_meta=True, no_default=why)
        errors += _contents(inner, f"{path}.properties[{name}]", below)
    if schema.get("not") is not None:
        errors += _contents(schema["not"], f"{path}.not", inside)
    for key in ("allOf", "oneOf", "anyOf"):
        for i, inner in enumerate(schema.get(key) or ()):
            errors += _contents(inner, f"{path}.{key}[{i}]", inside)
    if isinstance(schema.get("items"), dict):
        errors += _contents(schema["items"], f"{path}.items", inside)
    _lists_and_maps(schema, path, errors)
    _rules(schema, path, errors)
    return errors


_UNSUPPORTED = ("id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref")


def _supported(schema: Obj, path: str, place: _Place, errors: Errors) -> None:
    type_ = schema.get("type") or ""
    if type_ and type_ not in _TYPES:
        errors.append(not_supported(f"{path}.type", type_, _TYPES))
    if schema.get("default") is not None and place.no_default:
        errors.append(forbidden_field(f"{path}.default", f"must not be set {place.no_default}"))
    for key in _UNSUPPORTED:
        if schema.get(key) not in ((None,) if key == "additionalItems" else (None, [], {})):
            errors.append(forbidden_field(f"{path}.{key}", f"{key} is not supported"))
    if type_ == "null":
        detail = "type cannot be set to null, use nullable as an alternative"
        errors.append(forbidden_field(f"{path}.type", detail))
    if isinstance(schema.get("items"), list):
        detail = "items must be a schema object and not an array"
        errors.append(forbidden_field(f"{path}.items", detail))
    if place.in_meta and schema.get("x-kubernetes-embedded-resource"):
        detail = "must not be used inside of resource meta"
        errors.append(forbidden_field(f"{path}.x-kubernetes-embedded-resource", detail))


def _lists_and_maps(schema: Obj, path: str, errors: Errors) -> None:
    type_ = schema.get("type") or ""
    if schema.get("x-kubernetes-preserve-unknown-fields") is False:
        at = f"{path}.x-kubernetes-preserve-unknown-fields"
        errors.append(invalid_value(at, False, "must be true or undefined"))
    map_type, list_type = (schema.get(f"x-kubernetes-{what}-type") for what in ("map", "list"))
    for given, what, wanted, known in (
        (map_type, "map", "object", ("atomic", "granular")),
        (list_type, "list", "array", ("atomic", "set", "map")),
    ):
        if given is None:
            continue
        if type_ != wanted:
            detail = f"must be {wanted} if x-kubernetes-{what}-type is specified"
            at = f"{path}.type"
            errors.append(invalid_value(at, type_, detail) if type_ else required(at, detail))
        elif given == "set":
            _set_items(schema.get("items") or {}, f"{path}.items", errors)
        one_of(given, known, f"{path}.x-kubernetes-{what}-type", errors)
    keys = schema.get("x-kubernetes-list-map-keys") or []
    if keys and list_type != "map":
        at, detail = (
            f"{path}.x-kubernetes-list-type",
            "must be map if x-kubernetes-list-map-keys is",
        )
        detail += " non-empty"
        error = required(at, detail) if list_type is None else invalid_value(at, list_type, detail)
        errors.append(error)
    if list_type == "map":
        _map_keys(schema, keys, path, errors)
    if list_type in ("map", "set") and isinstance(schema.get("items"), dict):
        _items_there(schema["items"], keys, list_type, f"{path}.items", errors)


def _set_items(items: Obj, path: str, errors: Errors) -> None:
    """Check that the items of a set are atomic."""
    detail = "must be atomic as item of a list with x-kubernetes-list-type=set"
    inner = items.get("x-kubernetes-list-type")
    if items.get("type") == "array" and inner not in (None, "atomic"):
        errors.append(invalid_value(f"{path}.x-kubernetes-list-type", inner, detail))
    if items.get("type") == "object" and items.get("x-kubernetes-map-type") != "atomic":
        errors.append(invalid_value(f"{path}.x-kubernetes-map-type", inner, detail))


def _map_keys(schema: Obj, keys: list[str], path: str, errors: Errors) -> None:
    items = schema.get("items")
    at = f"{path}.x-kubernetes-list-map-keys"
    if not keys:
        errors.append(required(at, "must not be empty if x-kubernetes-list-type is map"))
    if items is None:
        detail = "must have a schema if x-kubernetes-list-type is map"
        errors.append(required(f"{path}.items", detail))
    if not isinstance(items, dict):
        return
    if items.get("type") != "object":
        detail = "must be object if parent array's x-kubernetes-list-type is map"
        errors.append(invalid_value(f"{path}.items.type", items.get("type") or "", detail))
        return
    properties = items.get("properties") or {}
    for _, key, again in with_repeats(keys):
        if key not in properties:
            errors.append(invalid_value(at, keys, "entries must all be names of item properties"))
        elif properties[key].get("type") in ("array", "object"):
            detail = "must be a scalar type if parent array's x-kubernetes-list-type is map"
            where = f"{path}.items.properties[{key}].type"
            errors.append(invalid_value(where, "object", detail))
        if again:
            errors.append(invalid_value(at, keys, "must not contain duplicate entries"))


def _items_there(items: Obj, keys: list[str], list_type: str, path: str, errors: Errors) -> None:
    if items.get("nullable"):
        detail = f"cannot be nullable when x-kubernetes-list-type is {list_type}"
        errors.append(forbidden_field(f"{path}.nullable", detail))
    properties = items.get("properties") or {}
    for key in keys if list_type == "map" else ():
        inner = properties.get(key)
        at = f"{path}.properties[{key}]"
        if inner is None:
            continue
        known = "this property is in x-kubernetes-list-map-keys, so it"
        if key not in (items.get("required") or ()) and inner.get("default") is None:
            detail = f"{known} must have a default or be a required property"
            errors.append(required(f"{at}.default", detail))
        if inner.get("nullable"):
            errors.append(forbidden_field(f"{at}.nullable", f"{known} cannot be nullable"))


_REASONS = (
    "FieldValueDuplicate",
    "FieldValueForbidden",
    "FieldValueInvalid",
    "FieldValueRequired",
)


def _rules(schema: Obj, path: str, errors: Errors) -> None:
    """Validate the fields of the rules, except for CEL expressions."""
    for i, rule in enumerate(schema.get("x-kubernetes-validations") or ()):
        at = f"{path}.x-kubernetes-validations[{i}]"
        text = rule.get("rule") or ""
        message = rule.get("message") or ""
        if not text.strip():
            errors.append(required(f"{at}.rule", "rule is not specified"))
        elif message and not message.strip():
            detail = "message must be non-empty if specified"
            errors.append(invalid_value(f"{at}.message", message, detail))
        elif _has_breaks(message.strip()):
            detail = "message must not contain line breaks"
            errors.append(invalid_value(f"{at}.message", message, detail))
        elif _has_breaks(text.strip()) and not message:
            detail = "message must be specified if rule contains line breaks"
            errors.append(required(f"{at}.message", detail))
        expression = rule.get("messageExpression") or ""
        if expression and not expression.strip():
            detail = "messageExpression must be non-empty if specified"
            errors.append(required(f"{at}.messageExpression", detail))
        if rule.get("reason") is not None and rule["reason"] not in _REASONS:
            errors.append(not_supported(f"{at}.reason", rule["reason"], _REASONS))
        _rule_path(schema, rule.get("fieldPath") or "", f"{at}.fieldPath", errors)


def _rule_path(schema: Obj, where: str, at: str, errors: Errors) -> None:
    if where and not where.strip():
        errors.append(invalid_value(at, where, "fieldPath must be non-empty if specified"))
    if _has_breaks(where):
        errors.append(invalid_value(at, where, "fieldPath must not contain line breaks"))
    if where and isinstance(valid_path(schema, where), str):
        errors.append(invalid_value(at, where, "fieldPath must be a valid path"))


def _has_breaks(text: str) -> bool:
    return "\n" in text or "\r" in text


_UNKNOWN = "does not refer to a valid field"


def valid_path(schema: Obj, where: str, *, brackets: bool = True) -> Obj | str:
    """Return the schema at a path such as `.spec.labels['a']`, or an error message."""
    node: Any = schema
    while where:
        if where[0] == ".":
            end = min((i for i in (where.find(c, 1) for c in ".[") if i > 0), default=len(where))
            name, where = where[1:end], where[end:]
            if not name:
                return "unexpected end of JSON path"
        elif where[0] == "[" and not brackets:
            return "array notation is not allowed"
        elif where.startswith("['"):
            end = where.find("']")
            if end < 0:
                return "unexpected end of JSON path"
            name, where = where[2:end], where[end + 2 :]
        else:
            return f"expected [ or . but got: {re.split('[][.]', where)[0] or where[0]}"
        if node.get("properties"):
            node = node["properties"].get(name)
        else:
            extra = node.get("additionalProperties")
            node = extra if isinstance(extra, dict) else None
        if node is None:
            return _UNKNOWN
    return dict(node)
