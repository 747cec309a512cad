"""Checks that the schema in a CustomResourceDefinition is structural, so that it defines all
fields.

Rules and messages are those of apiextensions-apiserver's schema package. Schemas inside allOf,
anyOf, oneOf or not ("nested" here) may only restrict values, and cannot define fields.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from k8slite.api.meta import Obj
from k8slite.api.status import FieldError, forbidden_field, invalid_value, required
from k8slite.api.validation.common import Errors
from k8slite.api.values.patterns import pattern_error

ROOT, FIELD, ITEM = "at the root", "for specified object fields", "for specified array items"
_INT_OR_STRING = [{"type": "integer"}, {"type": "string"}]
_PRESERVE, _EMBEDDED, _INT_STR = (
    f"x-kubernetes-{name}"
    for name in ("preserve-unknown-fields", "embedded-resource", "int-or-string")
)


_NAMED = ("properties", "definitions", "patternProperties", "dependencies")
_LISTED = ("allOf", "anyOf", "oneOf")
_SINGLE = ("items", "additionalProperties", "additionalItems", "not")
_INNER = frozenset((*_NAMED, *_LISTED, *_SINGLE))


def inner_schemas(schema: Obj) -> Iterator[Obj]:
    """Yield all schemas directly inside this one."""
    if _INNER.isdisjoint(schema):
        return  # most schemas are leaves, and large definitions have 10,000
    for key in _NAMED:
        yield from (s for s in (schema.get(key) or {}).values() if isinstance(s, dict))
    for key in _LISTED:
        yield from schema.get(key) or ()
    for key in _SINGLE:
        inner = schema.get(key)
        several = inner if isinstance(inner, list) else [inner]
        yield from (s for s in several if isinstance(s, dict))


def is_representable(schema: Obj) -> bool:
    """Return whether the schema can be converted to a structural schema at all."""
    bad = ("id", "patternProperties", "definitions", "additionalItems", "dependencies", "$ref")
    if any(schema.get(key) for key in bad) or isinstance(schema.get("items"), list):
        return False
    return schema.get("type") != "null" and all(map(is_representable, inner_schemas(schema)))


def validate_structure(schema: Obj, path: str) -> list[FieldError]:
    """Return the errors that prevent a convertible schema from being structural, sorted."""
    errors: Errors = []
    _invariants(schema, ROOT, path, errors)
    _complete(schema, schema, path, path, errors)
    return sorted(errors, key=lambda error: error.message())


def _invariants(schema: Obj, level: str, path: str, errors: Errors) -> None:
    type_ = schema.get("type") or ""
    items = schema.get("items")
    if type_ == "array" and items is None:
        errors.append(required(f"{path}.items", "must be specified"))
    if items is not None:
        _invariants(items, ITEM, f"{path}.items", errors)
    for name, inner in (schema.get("properties") or {}).items():
        _invariants(inner, FIELD, f"{path}.properties[{name}]", errors)
    extra = schema.get("additionalProperties")
    if extra is not None and level == ROOT:
        at = f"{path}.additionalProperties"
        errors.append(forbidden_field(at, "must not be used at the root"))
    if isinstance(extra, dict):
        _invariants(extra, FIELD, f"{path}.additionalProperties", errors)
    _extensions(schema, path, errors)
    _value_validation(schema, path, errors)
    _type(schema, level, path, errors)
    _resource(schema, level, path, errors)


def _extensions(schema: Obj, path: str, errors: Errors) -> None:
    if schema.get(_INT_STR):
        for key in (_PRESERVE, _EMBEDDED):
            if schema.get(key):
                detail = "must be false if x-kubernetes-int-or-string is true"
                errors.append(invalid_value(f"{path}.{key}", True, detail))


def _type(schema: Obj, level: str, path: str, errors: Errors) -> None:
    type_ = schema.get("type") or ""
    at = f"{path}.type"
    if schema.get(_EMBEDDED) and type_ != "object":
        detail = "must be object if x-kubernetes-embedded-resource is true"
        errors.append(invalid_value(at, type_, detail) if type_ else required(at, detail))
    elif not type_ and not schema.get(_INT_STR) and not schema.get(_PRESERVE):
        errors.append(required(at, f"must not be empty {level}"))
    if schema.get(_EMBEDDED) and schema.get("additionalProperties") is not None:
        detail = "must not be used if x-kubernetes-embedded-resource is set"
        errors.append(forbidden_field(f"{path}.additionalProperties", detail))
    if level == ROOT and type_ not in ("", "object"):
        errors.append(invalid_value(at, type_, "must be object at the root"))


def _resource(schema: Obj, level: str, path: str, errors: Errors) -> None:
    """Validate the schemas of `apiVersion`, `kind` and `metadata`.

    At the root and in embedded resources, few restrictions on these fields are allowed.
    """
    properties = schema.get("properties") or {}
    whole = level == ROOT or schema.get(_EMBEDDED)
    for name in ("kind", "apiVersion"):
        type_ = (properties.get(name) or {}).get("type") or ""
        if whole and name in properties and type_ != "string":
            errors.append(invalid_value(f"{path}.properties[{name}].type", type_, "must be string"))
    metadata = properties.get("metadata")
    at = f"{path}.properties[metadata]"
    if metadata is not None:
        if whole and metadata.get("type") != "object":
            errors.append(invalid_value(f"{at}.type", metadata.get("type") or "", "must be object"))
        named = set(metadata.get("properties") or ()) <= {"name", "generateName"}
        if level == ROOT and not (named and metadata.keys() <= {"type", "properties", "default"}):
            detail = (
                "must not specify anything other than name and generateName, but metadata is"
                " implicitly specified"
            )
            errors.append(forbidden_field(at, detail))
    if schema.get(_EMBEDDED) and not schema.get(_PRESERVE) and not properties:
        detail = (
            "must not be empty if x-kubernetes-embedded-resource is true without"
            " x-kubernetes-preserve-unknown-fields"
        )
        errors.append(required(f"{path}.properties", detail))


def _value_validation(schema: Obj, path: str, errors: Errors) -> None:
    for key in ("anyOf", "allOf", "oneOf"):
        if key == "anyOf" and schema.get(key) == _INT_OR_STRING:
            continue
        for i, inner in enumerate(schema.get(key) or ()):
            first = key == "allOf" and i == 0 and inner.get("anyOf") == _INT_OR_STRING
            _nested({**inner, "anyOf": None} if first else inner, f"{path}.{key}[{i}]", errors)
    if schema.get("not") is not None:
        _nested(schema["not"], f"{path}.not", errors)
    pattern = schema.get("pattern")
    error = pattern_error(pattern) if pattern else ""
    if error:
        detail = f"must be a valid regular expression, but isn't: {error}"
        errors.append(invalid_value(f"{path}.pattern", pattern, detail))


_NESTED = (
    ("type", "must be empty to be structural"),
    ("additionalProperties", "must be undefined to be structural"),
    ("default", "must be undefined to be structural"),
    ("title", "must be empty to be structural"),
    ("description", "must be empty to be structural"),
    ("nullable", "must be false to be structural"),
    (_PRESERVE, "must be false to be structural"),
    (_EMBEDDED, "must be false to be structural"),
    (_INT_STR, "must be false to be structural"),
    ("x-kubernetes-list-map-keys", "must be empty to be structural"),
    ("x-kubernetes-list-type", "must be undefined to be structural"),
    ("x-kubernetes-map-type", "must be undefined to be structural"),
    ("x-kubernetes-validations", "must be empty to be structural"),
)


def _nested(schema: Obj, path: str, errors: Errors) -> None:
    _value_validation(schema, path, errors)
    if isinstance(schema.get("items"), dict):
        _nested(schema["items"], f"{path}.items", errors)
    for name, inner in (schema.get("properties") or {}).items():
        _nested(inner, f"{path}.properties[{name}]", errors)
    for key, detail in _NESTED:
        value = schema.get(key)
        if value is not None if "undefined" in detail else value:
            errors.append(forbidden_field(f"{path}.{key}", detail))
    if "metadata" in (schema.get("properties") or {}):
        detail = "must not be specified in a nested context"
        errors.append(forbidden_field(f"{path}.properties[metadata]", detail))


def _complete(nested: Obj, schema: Any, at: str, where: str, errors: Errors) -> None:
    """Check that the fields of a nested schema are also defined in the outer schema."""
    for key in ("allOf", "anyOf", "oneOf"):
        for i, inner in enumerate(nested.get(key) or ()):
            _names_known(inner, schema, at, f"{where}.{key}[{i}]", errors)
    if nested.get("not") is not None:
        _names_known(nested["not"], schema, at, f"{where}.not", errors)


def _names_known(nested: Obj, schema: Any, at: str, where: str, errors: Errors) -> None:
    if schema is None:
        errors.append(required(at, f"because it is defined in {where}"))
        return
    _complete(nested, schema, at, where, errors)
    if isinstance(nested.get("items"), dict):
        _names_known(nested["items"], schema.get("items"), f"{at}.items", f"{where}.items", errors)
    known = schema.get("properties") or {}
    for name, inner in (nested.get("properties") or {}).items():
        step = f".properties[{name}]"
        _names_known(inner, known.get(name), at + step, where + step, errors)
