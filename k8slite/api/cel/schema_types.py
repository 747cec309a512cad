"""Type-checks the rules of a CustomResourceDefinition's schema. Pure.

Types are only used for checking, which finds errors before any object exists, and for estimating
costs. Rules are evaluated on plain maps and lists.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from k8slite.api.cel.library import new_environment
from k8slite.api.cel.static_types import optional_of
from k8slite.api.cel.strict import check_new
from k8slite.api.cel.type_table import TypeTable, properties_of
from k8slite.api.meta import Obj


def with_root(schema: Obj) -> Obj:
    """Add the fields that all objects have."""
    return {**schema, "properties": properties_of(schema, root=True)}


class Checked(NamedTuple):
    """A rule without type errors."""

    tree: Any
    result: str


class SchemaTypes:
    """The types of one schema."""

    def __init__(self, places: list[Obj]) -> None:
        """Build the CEL types for `places`, the schemas that have rules.

        The root schema must include the fields that `with_root` adds.
        """
        self._table = TypeTable(places)
        self._env = new_environment((), messages=self._table.file)

    def check(self, place: Obj, source: str, *, optional_old: bool = False) -> Checked:
        """Type-check a rule. Raises CompileError."""
        type_ = self._table.type_of(place)
        variables = {"self": type_, "oldSelf": optional_of(type_) if optional_old else type_}
        expression = check_new(self._env.extended(variables), source)
        return Checked(expression.tree, expression.result.name())


def places_with_rules(schema: Obj, path: str) -> Iterator[tuple[Obj, str]]:
    """Yield the schemas that have rules, with their paths."""
    if schema.get("x-kubernetes-validations"):
        yield schema, path
    for name, inner in (schema.get("properties") or {}).items():
        if isinstance(inner, dict):
            yield from places_with_rules(inner, f"{path}.properties[{name}]")
    for key in ("items", "additionalProperties"):
        if isinstance(schema.get(key), dict):
            yield from places_with_rules(schema[key], f"{path}.{key}")
