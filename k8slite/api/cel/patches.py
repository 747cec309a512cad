"""Expressions that create patches: `Object.spec{replicas: 1}`, `JSONPatch{op: "add", ...}`. Pure.

The checker can only check messages of declared types, but an Object may have any field. So the
expression is parsed, types with just the fields that it uses are declared, and it is checked with
these. For evaluation, messages are replaced by maps with the type's name under the key TYPE, which
`plain` removes.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, NamedTuple

from k8slite.api.cel.program import ANY, PROGRAMS_KEPT, CompileError, Program, check

__all__ = ["APPLY_CONFIGURATION", "JSON_PATCH", "compile_patch", "mismatches", "plain"]

APPLY_CONFIGURATION, JSON_PATCH = "Object", "list(JSONPatch)"
TYPE = "\ue000type"
"""The key for the type's name in created objects."""
_OURS = re.compile(r"\.?(?:Object(?:\.\w+)*|JSONPatch)")
_SPELT = re.compile(r"\.?\s*(?:Object(?:\s*\.\s*\w+)*|JSONPatch)")
_OPERATION = {"op": 9, "path": 9, "from": 9}
"""The text fields of a JSONPatch. Other fields can have any type."""
_STRING, _MESSAGE, _ONE = 9, 11, 1
_ESCAPES = (("__underscores__", "__"), ("__dot__", "."), ("__dash__", "-"), ("__slash__", "/"))
_KEYWORD = re.compile(r"__(\w+)__")


@lru_cache(maxsize=PROGRAMS_KEPT)
def compile_patch(source: str, variables: tuple[str, ...], result: str = ANY) -> Program:
    """Compile an expression with these variables and object types. Raises CompileError."""
    from k8slite.api.cel.library import new_environment
    from k8slite.api.cel.syntax import members, nodes

    bare = _environment(variables)
    made = _made(bare, source)
    env = new_environment(variables, patches=True, messages=_declare(made)) if made else bare
    spelt, names = _without_dots(source, made)
    try:
        tree, found = check(env, spelt, result)
    except CompileError as error:
        raise CompileError(_with_dots(str(error), names)) from None
    is_unknown = not made and any(members(tree.expr, "variables"))  # they have no static types
    if result in _RESULTS and found.name() != _RESULTS[result] and not is_unknown:
        raise CompileError(f"must evaluate to {result}")
    types = {at.node: at.name for at in made}
    for node in nodes(tree.expr):
        if node.id in types:
            _become_map(node.struct_expr, types[node.id])
    return Program(source, tree)


@lru_cache(maxsize=16)
def _environment(variables: tuple[str, ...]) -> Any:
    from k8slite.api.cel.library import new_environment

    return new_environment(variables, patches=True)


_RESULTS = {APPLY_CONFIGURATION: "Object", JSON_PATCH: "LIST<JSONPatch>"}


class _Made(NamedTuple):
    """An object creation in an expression: the node's id, its type, and its fields."""

    node: int
    name: str
    fields: tuple[str, ...]
    position: int


def _made(env: Any, source: str) -> list[_Made]:
    """Return the object creations in an expression. Raises CompileError."""
    from k8slite.api.cel.syntax import nodes, positions, unpack

    try:
        tree = unpack(env.compile(source, disable_check=True).serialize())
    except RuntimeError as error:
        raise CompileError(f"compilation failed: {error}") from None
    at = positions(tree)
    return [
        _Made(
            node.id,
            node.struct_expr.message_name.removeprefix("."),
            tuple(entry.field_key for entry in node.struct_expr.entries),
            at.get(node.id, 0),
        )
        for node in nodes(tree.expr)
        if node.HasField("struct_expr") and _OURS.fullmatch(node.struct_expr.message_name)
    ]


def _declare(made: list[_Made]) -> Any:
    """Declare types with the fields that are used. JSONPatch has its defined fields.

    Raises CompileError.
    """
    from google.protobuf import descriptor_pb2, struct_pb2

    fields: dict[str, dict[str, int]] = {}
    for at in made:
        odd = next((field for field in at.fields if not field.isidentifier()), None)
        if odd is not None:
            raise CompileError(f"compilation failed: field name '{odd}' must be escaped")
        known = fields.setdefault(at.name.replace(".", "_"), {})
        if at.name == "JSONPatch":
            known.update(_OPERATION, value=_MESSAGE)
        else:
            known.update(dict.fromkeys(at.fields, _MESSAGE))
    file = descriptor_pb2.FileDescriptorProto(
        name="objects.proto", syntax="proto3", dependency=[struct_pb2.DESCRIPTOR.name]
    )
    for name, known in fields.items():
        message = file.message_type.add(name=name)
        for number, (field, type_) in enumerate(known.items(), 1):
            declared = message.field.add(name=field, number=number, type=type_, label=_ONE)
            if type_ == _MESSAGE:
                declared.type_name = ".google.protobuf.Value"
    return file


def _without_dots(source: str, made: list[_Made]) -> tuple[str, set[str]]:
    """Replace type names in the source by valid ones of the same length. Returns them, too."""
    text = list(source)
    for at in made:
        match = _SPELT.match(source, at.position)
        if match is not None:
            text[match.start() : match.end()] = re.sub(r"\W", "_", match[0])
    return "".join(text), {at.name for at in made}


def _with_dots(text: str, names: set[str]) -> str:
    for name in sorted(names, key=len, reverse=True):
        text = re.sub(rf"\b{name.replace('.', '_')}\b", name, text)
    return text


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
    if value is None or isinstance(value, (str, bool, int, float)):
        return value
    raise ValueError(f"{type(value).__name__} is no JSON value")
