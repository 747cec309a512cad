"""Expressions that create patches: `Object.spec{replicas: 1}`, `JSONPatch{op: "add", ...}`. Pure.

Their types are declared for each expression, since every path below `Object` names one. For
evaluation, objects are replaced by maps with the type's name under the key TYPE, which `plain`
removes.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Any

from k8slite.api.cel import static_types as t
from k8slite.api.cel.program import ANY, PROGRAMS_KEPT, CompileError, Program, check
from k8slite.api.cel.values import Optional

APPLY_CONFIGURATION, JSON_PATCH = "Object", "list(JSONPatch)"
TYPE = "\ue000type"
"""The key for the type's name in created objects."""
_OURS = re.compile(r"\.?(?:Object(?:\.\w+)*|JSONPatch)")
_OPERATION = {"op": t.STRING, "path": t.STRING, "from": t.STRING, "value": t.DYN}
_ESCAPES = (("__underscores__", "__"), ("__dot__", "."), ("__dash__", "-"), ("__slash__", "/"))
_KEYWORD = re.compile(r"__(\w+)__")


@lru_cache(maxsize=PROGRAMS_KEPT)
def compile_patch(source: str, variables: tuple[str, ...], result: str = ANY) -> Program:
    """Compile an expression with these variables and object types. Raises CompileError."""
    from k8slite.api.cel.syntax import members, nodes

    types = object_types(source)
    tree, found = check(_environment(variables).extended({}, types), source, result)
    is_unknown = not types and any(members(tree.expr, "variables"))  # they have no static types
    if (
        result in (APPLY_CONFIGURATION, JSON_PATCH)
        and found.describe() != result
        and not is_unknown
    ):
        raise CompileError(f"must evaluate to {result}")
    for node in nodes(tree.expr):
        if node.struct_expr.message_name in types:
            _become_map(node.struct_expr, node.struct_expr.message_name)
    return Program(source, tree)


@lru_cache(maxsize=16)
def _environment(variables: tuple[str, ...]) -> Any:
    from k8slite.api.cel.library import new_environment

    return new_environment(variables, patches=True)


def object_types(source: str) -> dict[str, t.Message]:
    """Declare the types of the objects that an expression creates. Raises CompileError."""
    from k8slite.api.cel.parser import parse
    from k8slite.api.cel.syntax import nodes

    try:
        names = {node.struct_expr.message_name for node in nodes(parse(source).expr)}
    except RuntimeError as error:
        raise CompileError(f"compilation failed: {error}") from None
    return {
        name: t.Message(t.object_type(name), _OPERATION)
        if name == "JSONPatch"
        else t.Message(t.object_type(name), {}, t.DYN)
        for name in (each.removeprefix(".") for each in names if _OURS.fullmatch(each))
    }


def _become_map(made: Any, name: str) -> None:
    made.message_name = ""
    for entry in made.entries:
        key = entry.field_key
        entry.ClearField("field_key")
        entry.map_key.const_expr.string_value = _unescape(key)
    marker = made.entries.add()
    marker.map_key.const_expr.string_value = TYPE
    marker.value.const_expr.string_value = name


def _unescape(name: str) -> str:
    """Return the original name of an escaped field."""
    if "__" not in name:
        return name
    for theirs, ours in _ESCAPES:
        name = name.replace(theirs, ours)
    keyword = _KEYWORD.fullmatch(name)
    return keyword[1] if keyword else name


def mismatches(value: Any, path: str = "Object") -> Iterator[str]:
    """Yield the errors about objects whose type does not match their place."""
    if isinstance(value, list):
        for item in value:
            yield from mismatches(item, path)
    elif isinstance(value, dict):
        name = value.get(TYPE)
        if name is not None and name != path:
            yield (
                f'unexpected type name "{name}", expected "{path}", which matches field name path '
                "from root Object type"
            )
        for key, item in value.items():
            if key != TYPE:
                yield from mismatches(item, path if name is None else f"{path}.{key}")


def plain(value: Any) -> Any:
    """Return the value as JSON, without type names. Raises ValueError for other values."""
    if isinstance(value, list):
        return [plain(item) for item in value]
    if isinstance(value, dict):
        if not all(isinstance(key, str) for key in value):
            raise ValueError("keys of maps must be strings")
        return {key: plain(item) for key, item in value.items() if key != TYPE}
    if isinstance(value, Optional) and value.present:
        return plain(value.value)
    if value is None or isinstance(value, (str, bool, int, float)):
        return value
    raise ValueError(f"{type(value).__name__} is no JSON value")
