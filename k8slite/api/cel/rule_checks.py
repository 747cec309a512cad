"""Checks the types and costs of validation rules when a CustomResourceDefinition is written.

Pure. Messages are those of kube-apiserver.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from k8slite.api.cel.limits import MOST, RULE_COST_MAX, SCHEMA_COST_MAX, cardinality
from k8slite.api.cel.program import CompileError
from k8slite.api.cel.rules import has_rules, names_old
from k8slite.api.cel.type_table import has_type
from k8slite.api.meta import Obj
from k8slite.api.status import FieldError, forbidden_field, invalid_value

if TYPE_CHECKING:
    from k8slite.api.cel.schema_types import SchemaTypes


def validate_rules(schema: Obj, path: str) -> Iterator[FieldError]:
    """Yield the errors in the rules of a schema, which is at this path."""
    if not has_rules(schema):
        return
    from k8slite.api.cel.schema_types import SchemaTypes, places_with_rules, with_root

    places = [
        (with_root(place) if place is schema else place, where)
        for place, where in places_with_rules(schema, path)
    ]
    types = SchemaTypes([place for place, _ in places])
    counts = dict(_cardinalities(schema, path, 1))
    lists = dict(_uncorrelated(schema, path, ""))
    total = _Total()
    for place, where in places:
        yield from _validate_place(place, where, types, counts.get(where), total)
        yield from _old_values(place, where, lists.get(where, ""))
    if total.cost > SCHEMA_COST_MAX:
        for at in total.most_expensive():
            detail = (
                "contributed to estimated rule cost total exceeding cost limit for entire "
                "OpenAPIv3 schema"
            )
            yield forbidden_field(at, detail)
        subject = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema"
        yield forbidden_field(path, _too_expensive(subject, total.cost, SCHEMA_COST_MAX))


class _Total:
    """The costs of all rules of a schema."""

    def __init__(self) -> None:
        self.cost = 0
        self._of: list[tuple[int, str]] = []

    def add(self, at: str, cost: int) -> None:
        self.cost += cost
        if cost >= SCHEMA_COST_MAX // 100:
            self._of.append((cost, at))

    def most_expensive(self) -> list[str]:
        """Return the paths of the four most expensive rules."""
        return [at for _, at in sorted(self._of, key=lambda each: -each[0])[:4]]


def _cardinalities(schema: Obj, path: str, times: int | None) -> Iterator[tuple[str, int | None]]:
    """Compute how often each subschema can occur in an object. None means unbounded."""
    yield path, times
    for name, inner in (schema.get("properties") or {}).items():
        if isinstance(inner, dict):
            yield from _cardinalities(inner, f"{path}.properties[{name}]", times)
    for key, limit in (("items", "maxItems"), ("additionalProperties", "maxProperties")):
        inner = schema.get(key)
        if isinstance(inner, dict):
            most = schema.get(limit)
            below = None if times is None or most is None else times * int(most)
            yield from _cardinalities(inner, f"{path}.{key}", below)


def _uncorrelated(schema: Obj, path: str, within: str) -> Iterator[tuple[str, str]]:
    """Yield each schema path with its outermost enclosing uncorrelatable list.

    A list is uncorrelatable if its items cannot be matched with those of `oldSelf`.
    """
    yield path, within
    for name, inner in (schema.get("properties") or {}).items():
        yield from _uncorrelated(inner, f"{path}.properties[{name}]", within)
    if isinstance(schema.get("items"), dict):
        keyed = schema.get("x-kubernetes-list-type") == "map"
        yield from _uncorrelated(
            schema["items"], f"{path}.items", within or ("" if keyed else path)
        )
    if isinstance(schema.get("additionalProperties"), dict):
        yield from _uncorrelated(
            schema["additionalProperties"], f"{path}.additionalProperties", within
        )


def _old_values(schema: Obj, path: str, within: str) -> Iterator[FieldError]:
    for i, rule in enumerate(schema["x-kubernetes-validations"]):
        at = f"{path}.x-kubernetes-validations[{i}]"
        source = rule.get("rule") or ""
        if names_old(source) and within:
            detail = "oldSelf cannot be used on the uncorrelatable portion of the schema within "
            yield invalid_value(f"{at}.rule", source, detail + within)
        elif not names_old(source) and rule.get("optionalOldSelf") is not None:
            detail = "may not be set if oldSelf is not used in rule"
            yield invalid_value(f"{at}.optionalOldSelf", rule["optionalOldSelf"], detail)


def _validate_place(
    schema: Obj, path: str, types: SchemaTypes, times: int | None, total: _Total
) -> Iterator[FieldError]:
    from k8slite.api.cel.cost import rule_cost

    if not has_type(schema):
        detail = "rule declared on schema that does not support validation rules"
        rules = schema["x-kubernetes-validations"]
        yield invalid_value(f"{path}.x-kubernetes-validations", [*map(_shown, rules)], detail)
        return
    for i, rule in enumerate(schema["x-kubernetes-validations"]):
        at = f"{path}.x-kubernetes-validations[{i}]"
        if not (rule.get("rule") or "").strip():
            continue
        for key, result, word in (
            ("rule", "BOOL", "cel expression must evaluate to a bool"),
            ("messageExpression", "STRING", "messageExpression must evaluate to a string"),
        ):
            source = rule.get(key) or ""
            if not source.strip():
                continue
            optional = bool(rule.get("optionalOldSelf"))
            try:
                checked = types.check(schema, source, optional_old=optional)
                if checked.result != result:
                    raise CompileError(word)
            except CompileError as error:
                yield invalid_value(f"{at}.{key}", _shown(rule), str(error))
                break
            runs = cardinality(schema, times) if key == "rule" else 1
            cost = min(rule_cost(checked, schema) * runs, MOST)
            if cost > RULE_COST_MAX:
                detail = _too_expensive(f"estimated {key} cost", cost, RULE_COST_MAX)
                yield forbidden_field(f"{at}.{key}", detail)._replace(bad_value=_shown(rule))
            total.add(f"{at}.{key}", cost)


def _too_expensive(subject: str, cost: int, limit: int) -> str:
    factor = cost / limit
    shown = f"{factor:f}x" if factor < 1.5 else f"{factor:.1f}x"
    shown = "more than 100x" if factor > 100 else shown
    return (
        f"{subject} exceeds budget by factor of {shown} (try simplifying the rule, or adding "
        "maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)"
    )


def _shown(rule: Obj) -> Obj:
    return {
        "Rule": rule.get("rule", ""),
        "Message": rule.get("message", ""),
        "MessageExpression": rule.get("messageExpression", ""),
        "Reason": rule.get("reason"),
        "FieldPath": rule.get("fieldPath", ""),
        "OptionalOldSelf": rule.get("optionalOldSelf"),
    }
