"""Type-checks the rules of a CustomResourceDefinition's schema.

Types are only used for checking, which finds errors before any object exists, and for estimating
costs. Rules are evaluated on plain maps and lists. Values without a static type (int-or-string,
unknown fields, lists of lists) are dynamic, as upstream. Pure.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from k8slite.api.cel.library import new_environment
from k8slite.api.cel.program import CompileError, check
from k8slite.api.cel.static_types import list_of
from k8slite.api.cel.syntax import nodes, positions, unpack
from k8slite.api.cel.type_table import ROOT, TypeTable
from k8slite.api.meta import Obj

__all__ = ["Checked", "SchemaTypes"]


def with_root(schema: Obj) -> Obj:
    """Add the fields that all objects have."""
    return {**schema, "properties": {**(schema.get("properties") or {}), **ROOT}}


class Checked(NamedTuple):
    """A rule without type errors."""

    tree: Any
    result: str
    old_list: str
    """The variable that stands for an optional oldSelf."""


class SchemaTypes:
    """The types of one schema. All rules share an environment: each place has its own variable,
    whose name is as long as `self` or `oldSelf`, so positions in error messages remain correct.
    """

    def __init__(self, places: list[Obj]) -> None:
        """Build the CEL types for `places`, the schemas that have rules.

        The root schema must include the fields that `with_root` adds.
        """
        table = TypeTable(places)
        self._numbers = {id(place): number for number, place in enumerate(places)}
        types = [table.type_of(place) for place in places]
        variables: dict[str, Any] = {}
        for number, type_ in enumerate(types):
            variables[_self(number)] = type_
            variables[_old(number)] = type_
            variables[_old_list(number)] = list_of(type_)
        self._env = new_environment((), messages=table.file, typed=variables)

    # --- checking -------------------------------------------------------------------------------

    def check(self, place: Obj, source: str, *, optional_old: bool = False) -> Checked:
        """Type-check a rule. Raises CompileError.

        If `optional_old` is true, `oldSelf` is a list with at most one item.
        """
        number = self._numbers[id(place)]
        old = _old_list(number) if optional_old else _old(number)
        spelt = self._renamed(source, {"self": _self(number), "oldSelf": old})
        try:
            tree, result = check(self._env, spelt)
        except CompileError as error:
            text = str(error).replace(old, "oldSelf").replace(_self(number), "self")
            raise CompileError(text) from None
        return Checked(tree, result.name(), _old_list(number))

    def _renamed(self, source: str, names: dict[str, str]) -> str:
        try:
            tree = unpack(self._env.compile(source, disable_check=True).serialize())
        except RuntimeError as error:
            raise CompileError(f"compilation failed: {error}") from None
        starts = positions(tree)
        text = list(source)
        for node in nodes(tree.expr):
            name = node.ident_expr.name if node.HasField("ident_expr") else ""
            at = starts.get(node.id, -1)
            if name in names and source.startswith(name, at):
                text[at : at + len(name)] = names[name]
        return "".join(text)


_DIGITS = "abcdefghijklmnopqrstuvwxyz0123456789"


def _spelt(number: int) -> str:
    """Encode a number as three characters."""
    first, rest = divmod(number, len(_DIGITS) ** 2)
    return _DIGITS[first] + _DIGITS[rest // len(_DIGITS)] + _DIGITS[rest % len(_DIGITS)]


def _self(number: int) -> str:
    return "S" + _spelt(number)


def _old(number: int) -> str:
    return "OldS" + _spelt(number)


def _old_list(number: int) -> str:
    return "OldL" + _spelt(number)


def places_with_rules(schema: Obj, path: str, *, root: bool = False) -> Iterator[tuple[Obj, str]]:
    """Yield the schemas with rules and their paths. `with_root` was already applied to the root."""
    if schema.get("x-kubernetes-validations"):
        yield schema, path
    for name, inner in (schema.get("properties") or {}).items():
        if isinstance(inner, dict) and not (root and name in ROOT):
            yield from places_with_rules(inner, f"{path}.properties[{name}]")
    if isinstance(schema.get("items"), dict):
        yield from places_with_rules(schema["items"], f"{path}.items")
    if isinstance(schema.get("additionalProperties"), dict):
        yield from places_with_rules(schema["additionalProperties"], f"{path}.additionalProperties")
