"""Rewrites checked syntax trees where the library differs from cel-go. Pure.

Functions whose names begin with `@` cannot be written in an expression, only put there by us.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from k8slite.api.cel.names import usual_spelling
from k8slite.api.cel.syntax import HELD, Builder, nodes

__all__ = ["FUNCTIONS", "make_null_safe", "rewrite"]

_REPLACED = frozenset((
    "matches", "indexOf", "lastIndexOf", "lists.range", "distinct", "flatten", "reverse", "slice",
    "sort", "@sortByAssociatedKeys",
))  # fmt: skip
"""The library only checks the types of these. Ours, with `@` before the name, are charged."""
_OPTIONAL_RESULTS = frozenset(("validate", "format.named"))
"""Python cannot return optionals. An empty result means "none"."""


def _inserted(into: dict[Any, Any], new: dict[Any, Any]) -> dict[Any, Any]:
    for key in new:
        if key in into:
            raise ValueError(f"insert failed: key {key!r} already exists")
    return {**into, **new}


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    ("@insert", "mm", "m", _inserted),
    ("@trimFraction", "s", "s", lambda text: re.sub(r"(\.\d+?)0+(?=\D)", r"\1", text)),
)


def rewrite(expr: Any) -> None:
    """Change a tree in place."""
    build = Builder(expr)
    for node in reversed(list(nodes(expr))):  # inner ones first, since they are copied
        call = node.call_expr
        if node.HasField("select_expr"):
            node.select_expr.field = usual_spelling(node.select_expr.field)
        elif call.function == "_?._":
            field = call.args[1].const_expr
            field.string_value = usual_spelling(field.string_value)
        elif call.function in _REPLACED:
            call.function = f"@{call.function}"
        elif call.function in _OPTIONAL_RESULTS:
            node.CopyFrom(build.call("optional.ofNonZeroValue", node))
        elif call.function == "cel.@mapInsert":  # of transformMap; the evaluator lacks it
            into, *new = call.args
            entries = build.map((new[0], new[1])) if len(new) == 2 else new[0]
            node.CopyFrom(build.call("@insert", into, entries))
        elif call.function == "string":
            node.CopyFrom(build.let(HELD, call.args[0], _as_text(build)))


def _as_text(build: Builder) -> Any:
    """The library pads fractions of seconds with zeros."""
    held = build.ident(HELD)
    times = (build.ident(f"google.protobuf.{name}") for name in ("Timestamp", "Duration"))
    is_time = build.call("_||_", *(build.call("_==_", build.call("type", held), t) for t in times))
    text = build.call("string", held)
    return build.call("_?_:_", is_time, build.call("@trimFraction", text), text)


def make_null_safe(expr: Any) -> None:
    """Let null and scalars lack every field. In the library, even testing for one is an error."""
    build = Builder(expr)
    for node in reversed(list(nodes(expr))):
        function = node.call_expr.function
        if node.HasField("select_expr"):
            operand = node.select_expr.operand
        elif function in ("_?._", "_[?_]", "_[_]"):
            operand = node.call_expr.args[0]
        else:
            continue
        operand.CopyFrom(build.let(HELD, operand, _container(build, lists="[" in function)))


def _container(build: Builder, *, lists: bool) -> Any:
    """The held value if it has members, or else an empty map. Both may be within an optional."""
    held, empty = build.ident(HELD), build.map()

    def checked(content: Any, otherwise: Any) -> Any:
        has_members = build.is_like(content, empty)
        if lists:
            has_members = build.call("_||_", has_members, build.is_like(content, build.list()))
        return build.call("_?_:_", has_members, held, otherwise)

    none = build.call("optional.none")
    within = checked(build.method(held, "orValue", empty), none)
    return build.call("_?_:_", build.is_like(held, none), within, checked(held, empty))
