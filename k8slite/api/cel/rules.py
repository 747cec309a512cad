"""Evaluates x-kubernetes-validations, the CEL rules in a CustomResourceDefinition's schema. Pure.

A rule sees the value as `self`. In updates it also sees the old value as `oldSelf`, if there is a
counterpart. Names that are not identifiers are escaped. Numbers, times and bytes have the types of
the schema.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable
from typing import Any

from k8slite.api.cel.budget import BUDGET, Account
from k8slite.api.cel.names import spellings
from k8slite.api.cel.program import (
    BOOL,
    STRING,
    CompileError,
    EvaluationError,
    compile_expression,
)
from k8slite.api.cel.times import parse_timestamp
from k8slite.api.cel.type_table import has_type, properties_of
from k8slite.api.cel.values import NONE, Duration, Optional, Unordered
from k8slite.api.custom.structure import FORBIDDEN as FORBIDDEN_FIELD
from k8slite.api.custom.structure import field_schema, is_declared, is_property, item_schema
from k8slite.api.equality import json_equal, json_key
from k8slite.api.meta import Obj
from k8slite.api.status import (
    DUPLICATE,
    FORBIDDEN,
    INVALID,
    OMITTED,
    REQUIRED,
    FieldError,
    invalid_value,
)
from k8slite.api.values.duration import parse_leniently

OBJECT_COST_MAX = 10_000_000
"""The limit for all rules of one object."""
WORK_PER_COST = 4 * BUDGET // OBJECT_COST_MAX
"""All rules of an object may do the work of four evaluations."""
OUT_OF_BUDGET = (
    "validation failed due to running out of cost budget, no further validation rules will be run"
)
VARIABLES = ("self", "oldSelf")
_HIDDEN = "\0"
"""Starts the keys of fields that equality compares, but that a rule cannot select."""


def names_old(source: str) -> bool:
    """Return whether the expression uses the old value."""
    try:
        return "oldSelf" in source and "oldSelf" in compile_expression(source, VARIABLES).names
    except CompileError:
        return True


_REASONS = {
    "FieldValueForbidden": FORBIDDEN,
    "FieldValueRequired": REQUIRED,
    "FieldValueDuplicate": DUPLICATE,
}


def has_rules(schema: Any) -> bool:
    """Return whether the schema contains any rules."""
    if not isinstance(schema, dict):
        return False
    if schema.get("x-kubernetes-validations"):
        return True
    inner = [*(schema.get("properties") or {}).values()]
    inner += [schema.get("items"), schema.get("additionalProperties")]
    return any(has_rules(each) for each in inner)


def check_rules(
    schema: Obj, obj: Obj, old: Obj | None, warn: Callable[[str], object] | None = None
) -> list[FieldError]:
    """Evaluate the CEL rules of a structurally valid object, and return the errors.

    `old` is the object that an update replaces. Failed rules of unchanged values go to `warn`.
    """
    walk = _Walk()
    walk.check(schema, obj, old, "", root=True)
    for error in walk.ratcheted:
        if warn is not None:
            warn(error.message())
    return walk.errors


def check_default(schema: Obj, path: str) -> list[FieldError]:
    """Return the errors of a schema's own default, as an unchanged value and as a new one."""
    for old in (schema["default"], None):
        walk = _Walk()
        walk.check(schema, schema["default"], old, path)
        if walk.errors or walk.ratcheted:
            return walk.errors + walk.ratcheted
    return []


class _Walk:
    """One pass over an object, with its remaining budget."""

    def __init__(self) -> None:
        self.errors: list[FieldError] = []
        self.ratcheted: list[FieldError] = []
        """Failed rules that do not reject an update, because their value is unchanged."""
        self._changes: list[tuple[Obj, Any, Any]] = []
        """The schema, value and old value of what is being checked, and of its ancestors."""
        self._same: dict[tuple[int, int], bool] = {}
        self._left = OBJECT_COST_MAX
        self._known: dict[int, bool] = {}

    def _has_rules(self, schema: Any) -> bool:
        found = self._known.get(id(schema))
        if found is None:
            found = self._known[id(schema)] = has_rules(schema)
        return found

    def _evaluate(self, rule: Obj, key: str, variables: Obj) -> Any:
        """Return the value of `rule` or `messageExpression`.

        Raises CompileError or EvaluationError.
        """
        program = compile_expression(rule[key], VARIABLES, BOOL if key == "rule" else STRING)
        spent = Account(variables)
        try:
            return program.run(spent)
        finally:
            self._left -= max(spent.cost, 1, spent.work // WORK_PER_COST)

    def check(self, schema: Obj, value: Any, old: Any, path: str, *, root: bool = False) -> None:
        """Evaluate the rules for a value and its children. `old` is its previous value, or None."""
        if value is None or self._left <= 0:
            return
        self._changes.append((schema, value, old))
        rules = schema.get("x-kubernetes-validations") or ()
        if rules:
            self._apply(rules, schema, value, old, path, root=root)
        if isinstance(value, dict):
            before = old if isinstance(old, dict) else {}
            for name, item in value.items():
                inner = field_schema(schema, name)
                if inner is not None and self._has_rules(inner):
                    below = _join(path, name) if is_property(schema, name) else f"{path}[{name}]"
                    self.check(inner, item, before.get(name), below)
        elif isinstance(value, list) and self._has_rules(schema.get("items")):
            for i, counterpart in enumerate(counterparts(schema, value, old)):
                self.check(schema["items"], value[i], counterpart, f"{path}[{i}]")
        self._changes.pop()

    def _ratchets(self, rule: Obj, has_failed: bool, *, root: bool) -> bool:
        """Return whether an update may keep the current value despite this rule's error."""
        schema, value, old = self._changes[-1]
        is_unchanged = self._is_unchanged()
        if has_failed and is_unchanged:
            return True
        return (is_unchanged or json_equal(value, old)) and _is_invalid(rule, schema, root=root)

    def _is_unchanged(self) -> bool:
        """Compare the current value, or else its nearest ancestor that has an old value."""
        for schema, value, old in reversed(self._changes):
            if old is not None:
                key = (id(value), id(old))
                if key not in self._same:
                    self._same[key] = is_same(schema, value, old)
                return self._same[key]
        return False

    def _apply(
        self, rules: Any, schema: Obj, value: Any, old: Any, path: str, *, root: bool
    ) -> None:
        variables = {"self": convert(schema, value, root=root), "oldSelf": None}
        before = None if old is None else convert(schema, old, root=root)
        for rule in rules:
            if self._left <= 0:
                return
            uses_old = names_old(rule["rule"])
            if rule.get("optionalOldSelf"):
                variables["oldSelf"] = NONE if old is None else Optional(_ordered(before))
            elif uses_old and old is None:
                continue
            else:
                variables["oldSelf"] = before
            error, has_failed = self._one(rule, schema, value, variables, path)
            if self._left < 0:
                self.errors.append(invalid_value(path or "<nil>", _type(schema), OUT_OF_BUDGET))
            elif error is not None:
                is_ratcheted = not uses_old and self._ratchets(rule, has_failed, root=root)
                (self.ratcheted if is_ratcheted else self.errors).append(error)

    def _one(
        self, rule: Obj, schema: Obj, value: Any, variables: Obj, path: str
    ) -> tuple[FieldError | None, bool]:
        """Return a rule's error, and whether the rule was false rather than in error."""
        told = (rule.get("message") or "").strip() or f"failed rule: {rule['rule'].strip()}"
        shown = path or "<nil>"
        try:
            good = self._evaluate(rule, "rule", variables)
        except (CompileError, EvaluationError) as error:
            message = (rule.get("message") or rule["rule"]).strip()
            if "cost limit" in str(error):
                self._left = 0
                detail = (
                    f"'{error}': no further validation rules will be run due to call cost exceeds "
                    f"limit for rule: {message}"
                )
            elif str(error).startswith("no such overload"):
                detail = (
                    f"'{error}': call arguments did not match a supported operator, function or "
                    f"macro signature for rule: {message}"
                )
            else:
                detail = f"{error} evaluating rule: {message}"
            return invalid_value(shown, _type(schema), detail), False
        if good is True:
            return None, False
        if rule.get("messageExpression"):
            told = self._told(rule, variables) or told
        type_ = _REASONS.get(rule.get("reason", ""), INVALID)
        at = f"{path}{rule.get('fieldPath', '')}".removeprefix(".") or "<nil>"
        bad_value = OMITTED if isinstance(value, dict | list) else value
        return FieldError(type_, at, bad_value, told), True

    def _told(self, rule: Obj, variables: Obj) -> str:
        try:
            text = self._evaluate(rule, "messageExpression", variables)
        except (CompileError, EvaluationError):
            return ""
        return text.strip() if isinstance(text, str) and "\n" not in text.strip() else ""


def _is_invalid(rule: Obj, schema: Obj, *, root: bool) -> bool:
    """Return whether only an earlier release accepted a rule, whose errors then ratchet."""
    from k8slite.api.cel.schema_types import SchemaTypes, with_root

    place = with_root(schema) if root else schema
    try:
        return (
            not has_type(place) or SchemaTypes([place]).check(place, rule["rule"]).result != "BOOL"
        )
    except CompileError:
        return True


def _ordered(value: Any) -> Any:
    """Make the order of all lists matter, as it does upstream inside an optional `oldSelf`."""
    if isinstance(value, dict):
        return {key: _ordered(item) for key, item in value.items()}
    return [*map(_ordered, value)] if isinstance(value, list) else value


def _join(path: str, name: str) -> str:
    return f"{path}.{name}" if path else name


def _type(schema: Obj) -> str:
    """Return the type, which errors of the evaluation show instead of the value."""
    found: str = schema.get("type") or ""
    return found


def counterparts(schema: Obj, new: list[Any], old: Any) -> list[Any]:
    """Return the old list item with the same keys for each new item.

    All results are None unless the list type is "map".
    """
    if schema.get("x-kubernetes-list-type") != "map" or not isinstance(old, list):
        return [None] * len(new)
    by_keys = {_identity(schema, item): item for item in reversed(old)}
    return [by_keys.get(_identity(schema, item)) for item in new]


def _identity(schema: Obj, item: Any) -> bytes:
    """Return the key that identifies an item in a list of type set or map."""
    keys = schema.get("x-kubernetes-list-map-keys")
    own = [item.get(key) for key in keys] if keys and isinstance(item, dict) else item
    return json_key(own)


def is_same(schema: Any, new: Any, old: Any) -> bool:
    """Return whether a value counts as unchanged, ignoring the order of lists of type map.

    As upstream, a value without a schema counts as changed, except inside other lists.
    """
    if schema is FORBIDDEN_FIELD:  # k8slite 1.8 stored such fields, so updates may keep them
        return json_equal(new, old)
    if not isinstance(schema, dict) or not is_declared(schema):
        return False
    if isinstance(new, dict) and isinstance(old, dict):
        return new.keys() == old.keys() and all(
            is_same(field_schema(schema, name), item, old[name]) for name, item in new.items()
        )
    is_keyed = schema.get("x-kubernetes-list-type") == "map"
    if is_keyed and isinstance(new, list) and isinstance(old, list):
        items = item_schema(schema)
        return len(new) == len(old) and all(
            None in old if item is None else is_same(items, item, counterpart)
            for item, counterpart in zip(new, counterparts(schema, new, old), strict=True)
        )
    return json_equal(new, old)


# --- values -------------------------------------------------------------------------------------


def convert(schema: Obj, value: Any, *, root: bool = False) -> Any:
    """Convert a value for use in expressions."""
    if schema.get("x-kubernetes-int-or-string") or value is None:
        return value
    if isinstance(value, dict):
        return _convert_object(schema, value, root=root)
    if isinstance(value, list):
        items = schema.get("items")
        found = [convert(items, item) for item in value] if isinstance(items, dict) else value
        if schema.get("x-kubernetes-list-type") not in ("set", "map"):
            return found
        keys = schema.get("x-kubernetes-list-map-keys") or ()
        return Unordered(found, tuple(map(_key, keys)))
    type_ = schema.get("type")
    if type_ == "number" and isinstance(value, int):
        return float(value)
    if type_ == "integer" and isinstance(value, float):
        return int(value)
    if type_ == "string" and isinstance(value, str):
        return _convert_string(schema.get("format", ""), value)
    return value


def _convert_object(schema: Obj, value: Obj, *, root: bool) -> Obj:
    known = properties_of(schema, root=root)
    extra = schema.get("additionalProperties")
    if isinstance(extra, dict):
        return {name: convert(extra, item) for name, item in value.items()}
    if not known:
        return value  # rules that k8slite 1.3 accepted can select these preserved fields
    converted: Obj = {}
    for name, item in value.items():
        if name in known and item is not None:
            converted[_key(name)] = convert(known[name], item)
        else:
            converted[_HIDDEN + name] = item
    return converted


def _key(name: str) -> str:
    """Return the key of a property in a converted object."""
    return (spellings(name) or (_HIDDEN + name,))[-1]


def _convert_string(format_: str, value: str) -> Any:
    """Convert times, durations and bytes. Invalid values remain text; validation reports them."""
    if format_ == "byte":
        try:
            return base64.b64decode(value, validate=True)
        except (binascii.Error, ValueError):
            return value
    if format_ in ("date", "date-time"):
        try:
            return parse_timestamp(
                value.upper() if format_ == "date-time" else f"{value}T00:00:00Z"
            )
        except ValueError:
            return value
    if format_ == "duration":
        try:
            return Duration(parse_leniently(value))
        except ValueError:
            return value
    return value
