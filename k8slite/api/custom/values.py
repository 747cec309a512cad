"""Validates values against a structural schema, with the messages of Go's go-openapi validator."""

from __future__ import annotations

from fractions import Fraction
from typing import Any

from k8slite.api.custom.formats import has_format, is_within
from k8slite.api.custom.structure import (
    FORBIDDEN,
    FREE_FORM,
    field_schema,
    is_declared,
    item_schema,
)
from k8slite.api.equality import json_equal
from k8slite.api.meta import Obj
from k8slite.api.status import (
    TOO_LONG,
    TYPE_INVALID,
    FieldError,
    invalid_value,
    not_supported,
    required,
    too_many,
)
from k8slite.api.values.patterns import matches


def validate_value(schema: Obj, value: Any) -> list[FieldError]:
    """Validate a value against its schema, and return errors with relative paths."""
    errors: list[FieldError] = []
    _validate(schema, value, "", errors)
    return errors


_COMBINATIONS = ("allOf", "anyOf", "not", "oneOf")
_TYPE_NAMES = {
    bool: "boolean",
    str: "string",
    int: "integer",
    float: "number",
    list: "array",
    dict: "object",
    type(None): "null",
}


def _has_type(value: Any, type_: str) -> bool:
    match type_:
        case "integer":
            whole = isinstance(value, float) and value.is_integer()
            return (isinstance(value, int) and not isinstance(value, bool)) or whole
        case "number":
            return isinstance(value, (int, float)) and not isinstance(value, bool)
    return _TYPE_NAMES[type(value)] == type_


def _validate(schema: Obj, value: Any, path: str, errors: list[FieldError]) -> None:
    if schema is FREE_FORM:
        return
    is_allowed_null = value is None and schema.get("nullable")
    has_type = is_allowed_null or _check_type(schema, value, path, errors)
    if value is not None and not schema.keys().isdisjoint(_COMBINATIONS):
        _validate_combinations(schema, value, path, errors)
    if not has_type:
        return
    if isinstance(value, str):
        _validate_string(schema, value, path, errors)
    elif isinstance(value, (int, float)) and not isinstance(value, bool):
        _validate_number(schema, value, path, errors)
    elif isinstance(value, list):
        _validate_list(schema, value, path, errors)
    if "enum" in schema and not _is_among(value, schema["enum"]):
        shown = [v if isinstance(v, str) else str(v) for v in schema["enum"]]
        errors.append(not_supported(path or "<nil>", value, shown))
    if isinstance(value, dict):
        _validate_object(schema, value, path, errors)


def _is_among(value: Any, values: list[Any]) -> bool:
    return value in values and any(json_equal(value, other) for other in values)


def _check_type(schema: Obj, value: Any, path: str, errors: list[FieldError]) -> bool:
    type_ = schema.get("type")
    if schema.get("x-kubernetes-int-or-string"):
        if isinstance(value, str) or _has_type(value, "integer"):
            return True
        type_ = "integer,string"
    if not type_ or (type_ != "integer,string" and _has_type(value, type_)):
        return True
    found = _TYPE_NAMES[type(value)]
    detail = f'{path} in body must be of type {type_}: "{found}"'
    errors.append(FieldError(TYPE_INVALID, path, found, detail))
    return False


def _validate_string(schema: Obj, value: str, path: str, errors: list[FieldError]) -> None:
    longest, shortest, pattern = map(schema.get, ("maxLength", "minLength", "pattern"))
    if longest is not None and len(value) > longest:
        errors.append(FieldError(TOO_LONG, path, value, f"may not be more than {longest} bytes"))
    elif shortest is not None and len(value) < shortest:
        detail = f"{path} in body should be at least {shortest} chars long"
        errors.append(invalid_value(path, value, detail))
    elif pattern is not None and not matches(pattern, value):
        errors.append(invalid_value(path, value, f"{path} in body should match '{pattern}'"))
    form = schema.get("format", "")
    if form and not has_format(form, value):
        detail = f'{path} in body must be of type {form}: "{value}"'
        errors.append(FieldError(TYPE_INVALID, path, value, detail))


def _check_range(schema: Obj, value: float, what: str, path: str, errors: list[FieldError]) -> None:
    type_ = schema.get("type", "")
    form = schema.get("format", "")
    if not is_within(type_, form, value):
        named = f"with format {form}" if form else "(default format)"
        detail = f"{what} value must be of type {type_} {named} in {path}"
        errors.append(invalid_value("<nil>", "", detail))


def _validate_number(schema: Obj, value: float, path: str, errors: list[FieldError]) -> None:
    _check_range(schema, value, "Checked", path, errors)
    for key, what in (
        ("multipleOf", "MultipleOf"),
        ("maximum", "Maximum boundary"),
        ("minimum", "Minimum boundary"),
    ):
        if schema.get(key) is not None:
            _check_range(schema, schema[key], what, path, errors)
    low, high, step = map(schema.get, ("minimum", "maximum", "multipleOf"))
    if isinstance(value, int):  # upstream compares an integer with truncated limits
        low, high, step = (None if each is None else int(each) for each in (low, high, step))
    if high is not None:
        strict = schema.get("exclusiveMaximum")
        if value > high or (strict and value == high):
            text = "less than" if strict else "less than or equal to"
            errors.append(invalid_value(path, value, f"{path} in body should be {text} {high}"))
    if low is not None:
        strict = schema.get("exclusiveMinimum")
        if value < low or (strict and value == low):
            text = "greater than" if strict else "greater than or equal to"
            errors.append(invalid_value(path, value, f"{path} in body should be {text} {low}"))
    if step is not None and step <= 0:
        detail = f"factor MultipleOf declared for {path} must be positive: {step}"
        errors.append(invalid_value(path, step, detail))
    elif step and Fraction(str(value)) % Fraction(str(step)):  # 0.3 is three times 0.1
        errors.append(invalid_value(path, value, f"{path} in body should be a multiple of {step}"))


def _validate_list(schema: Obj, value: list[Any], path: str, errors: list[FieldError]) -> None:
    most = schema.get("maxItems")
    least = schema.get("minItems")
    if most is not None and len(value) > most:
        errors.append(too_many(path, len(value), most))
    if least is not None and len(value) < least:
        detail = f"{path} in body should have at least {least} items"
        errors.append(invalid_value(path, len(value), detail))
    if schema.get("uniqueItems") and any(_is_among(v, value[:i]) for i, v in enumerate(value)):
        errors.append(invalid_value(path, value, f"{path} in body shouldn't contain duplicates"))
    items = item_schema(schema)
    if is_declared(items):
        for i, item in enumerate(value):
            _validate(items, item, f"{path}[{i}]", errors)


def _validate_object(schema: Obj, value: Obj, path: str, errors: list[FieldError]) -> None:
    most = schema.get("maxProperties")
    least = schema.get("minProperties")
    if most is not None and len(value) > most:
        errors.append(too_many(path, len(value), most))
    if least is not None and len(value) < least:
        detail = f"{path} in body should have at least {least} properties"
        errors.append(invalid_value(path, len(value), detail))
    for name in schema.get("required") or ():
        if name not in value:
            errors.append(required(f"{path}.{name}" if path else name))
    for name, item in value.items():
        inner = field_schema(schema, name)
        below = f"{path}.{name}" if path else name
        if inner is FORBIDDEN:
            detail = f"{path}.{name} in body is a forbidden property"
            errors.append(invalid_value(path or "<nil>", name, detail))
        elif inner is not None:
            _validate(inner, item, below, errors)


def _found(schema: Obj, value: Any, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    _validate(schema, value, path, found)
    return found


def _validate_combinations(schema: Obj, value: Any, path: str, errors: list[FieldError]) -> None:
    """Validate a value against combinators such as anyOf and oneOf.

    These errors have no field path. If no alternative matches, one alternative's errors are added.
    """

    def refuse(detail: str) -> None:
        errors.append(invalid_value("<nil>", "", f'"{path}" must {detail}'))

    for key, detail in (
        ("anyOf", "validate at least one schema (anyOf)"),
        ("oneOf", "validate one and only one schema (oneOf). Found none valid"),
    ):
        tried = [_found(inner, value, path) for inner in schema.get(key) or ()]
        fitting = sum(not found for found in tried)
        if tried and not fitting:
            refuse(detail)
            nearest = min(tried, key=len)
            errors += nearest
        elif key == "oneOf" and fitting > 1:
            refuse(detail.replace("none valid", f"{fitting} valid alternatives"))
    tried = [_found(inner, value, path) for inner in schema.get("allOf") or ()]
    errors += [error for found in tried for error in found]
    if any(tried):
        refuse(f"validate all the schemas (allOf){'. None validated' if all(tried) else ''}")
    if schema.get("not") is not None and not _found(schema["not"], value, path):
        refuse("not validate the schema (not)")
