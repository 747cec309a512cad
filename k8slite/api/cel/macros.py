"""Extends CEL by what the library lacks: comprehensions with two variables, functions with optional
results, and field selection on values without fields. All are rewritten in the syntax tree. Pure.

The library can only type-check source text. So trees with two-variable comprehensions are not
checked, except for undeclared names.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from k8slite.api.cel.budget import metered
from k8slite.api.cel.lists import SORT_PAIRS
from k8slite.api.cel.syntax import RESULT, Builder, children, nodes

__all__ = [
    "FUNCTIONS",
    "expand",
    "has_optional_results",
    "make_null_safe",
    "undeclared",
    "wrap_optional_results",
]

_MERGE, _SELECT, _HAS = "@merge", "@select", "@has"
_OPTIONAL_RESULTS = frozenset(("validate", "format.named"))
_MENTIONS = re.compile(r"\bvalidate\s*\(|\bformat\.named\b")


def _merged(into: dict[Any, Any], new: dict[Any, Any]) -> dict[Any, Any]:
    for key in new:
        if key in into:
            raise ValueError(f"insert failed: key {key!r} already exists")
    return {**into, **new}


def _has(one: list[Any], name: str) -> bool:
    """The value is in a list, since functions with a parameter of any type cannot be declared."""
    return isinstance(one[0], Mapping) and name in one[0]


def _selected(one: list[Any], name: str) -> Any:
    if not _has(one, name):
        raise ValueError(f"no such key: {name}")
    return one[0][name]


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    (_MERGE, "mm", "m", metered(_merged)),
    (_SELECT, "Ls", "*", _selected),
    (_HAS, "Ls", "b", _has),
)


def expand(tree: Any) -> bool:
    """Expand `sortBy` and two-variable macros in a parsed tree. Returns whether it had any."""
    builder = Builder(tree.expr)
    found = False
    for node in reversed(list(nodes(tree.expr))):  # inner ones first, since they are copied
        if _is_macro(node):
            _become_loop(builder, node)
            found = True
    return found


def _is_macro(node: Any) -> bool:
    if not node.HasField("call_expr") or not node.call_expr.HasField("target"):
        return False
    call = node.call_expr
    wanted = _MACROS.get(call.function)
    if wanted is None or len(call.args) not in wanted[0]:
        return False
    return all(arg.HasField("ident_expr") for arg in call.args[:-1][:2])


def _become_loop(builder: Builder, node: Any) -> None:
    call = type(node.call_expr)()
    call.CopyFrom(node.call_expr)
    first, second, *rest = call.args
    if call.function == "sortBy":  # a loop over items and their unused indexes
        first, second, rest = builder.ident("@index"), first, [builder.list(second, first)]
    if call.function == "transformMap":
        rest = [first, *rest]
    begin, condition, step, result = _MACROS[call.function][1](builder, *rest)
    node.ClearField("call_expr")
    loop = node.comprehension_expr
    loop.iter_var, loop.iter_var2 = first.ident_expr.name, second.ident_expr.name
    loop.accu_var = RESULT
    loop.iter_range.CopyFrom(call.target)
    loop.accu_init.CopyFrom(begin)
    loop.loop_condition.CopyFrom(condition)
    loop.loop_step.CopyFrom(step)
    loop.result.CopyFrom(result)


_Parts = tuple[Any, Any, Any, Any]


def _all(b: Builder, holds: Any) -> _Parts:
    condition = b.call("@not_strictly_false", b.ident(RESULT))
    step = b.call("_&&_", b.ident(RESULT), holds)
    return b.constant("bool_value", True), condition, step, b.ident(RESULT)


def _exists(b: Builder, holds: Any) -> _Parts:
    condition = b.call("@not_strictly_false", b.call("!_", b.ident(RESULT)))
    step = b.call("_||_", b.ident(RESULT), holds)
    return b.constant("bool_value", False), condition, step, b.ident(RESULT)


def _exists_one(b: Builder, holds: Any) -> _Parts:
    more = b.call("_+_", b.ident(RESULT), b.constant("int64_value", 1))
    step = b.call("_?_:_", holds, more, b.ident(RESULT))
    result = b.call("_==_", b.ident(RESULT), b.constant("int64_value", 1))
    return b.constant("int64_value", 0), b.constant("bool_value", True), step, result


def _transform_list(b: Builder, *rest: Any) -> _Parts:
    grown = b.call("_+_", b.ident(RESULT), b.list(rest[-1]))
    return _filtered(b, b.list(), grown, rest)


def _sort_by(b: Builder, key_and_item: Any) -> _Parts:
    begin, condition, step, pairs = _transform_list(b, key_and_item)
    return begin, condition, step, b.call(SORT_PAIRS, pairs)


def _transform_map(b: Builder, key: Any, *rest: Any) -> _Parts:
    return _transform_entry(b, *rest[:-1], b.map((key, rest[-1])))


def _transform_entry(b: Builder, *rest: Any) -> _Parts:
    return _filtered(b, b.map(), b.call(_MERGE, b.ident(RESULT), rest[-1]), rest)


def _filtered(b: Builder, begin: Any, grown: Any, rest: tuple[Any, ...]) -> _Parts:
    step = b.call("_?_:_", rest[0], grown, b.ident(RESULT)) if len(rest) > 1 else grown
    return begin, b.constant("bool_value", True), step, b.ident(RESULT)


_Make = Callable[..., _Parts]
_MACROS: dict[str, tuple[tuple[int, ...], _Make]] = {
    "all": ((3,), _all),
    "exists": ((3,), _exists),
    "existsOne": ((3,), _exists_one),
    "sortBy": ((2,), _sort_by),
    "transformList": ((3, 4), _transform_list),
    "transformMap": ((3, 4), _transform_map),
    "transformMapEntry": ((3, 4), _transform_entry),
}
"""For each name: the allowed numbers of arguments, and the expansion."""


def undeclared(expr: Any, known: frozenset[str]) -> Iterator[str]:
    """Names that are declared neither in the environment nor by an enclosing loop."""
    if expr.HasField("ident_expr"):
        if expr.ident_expr.name.removeprefix(".") not in known:
            yield expr.ident_expr.name
        return
    if expr.HasField("comprehension_expr"):
        loop = expr.comprehension_expr
        yield from undeclared(loop.iter_range, known)
        yield from undeclared(loop.accu_init, known)
        inner = known | {loop.accu_var}
        yield from undeclared(loop.result, inner)
        inner |= {loop.iter_var, loop.iter_var2}
        yield from undeclared(loop.loop_condition, inner)
        yield from undeclared(loop.loop_step, inner)
        return
    for child in children(expr):
        yield from undeclared(child, known)


def has_optional_results(source: str) -> bool:
    """Whether an expression may call a function with an optional result."""
    return _MENTIONS.search(source) is not None


def wrap_optional_results(tree: Any) -> None:
    """In a checked tree, convert results that mean "none" to an empty optional."""
    builder = Builder(tree.expr)
    for node in reversed(list(nodes(tree.expr))):
        if node.HasField("call_expr") and node.call_expr.function in _OPTIONAL_RESULTS:
            inner = builder.node()
            inner.call_expr.CopyFrom(node.call_expr)
            node.call_expr.ClearField("target")
            node.call_expr.function = "optional.ofNonZeroValue"
            del node.call_expr.args[:]
            node.call_expr.args.append(inner)
            references = [entry for entry in tree.reference_map if entry.key == node.id]
            for entry in references:
                tree.reference_map.add(key=inner.id).value.CopyFrom(entry.value)
                del entry.value.overload_id[:]
                entry.value.overload_id.append("optional_ofNonZeroValue")


def make_null_safe(tree: Any, known: frozenset[str]) -> None:
    """In a parsed tree, let null and scalars have no fields. In the library, testing a field of
    these is an error. Chains that start with a `known` name or an optional are
    not changed.
    """
    builder = Builder(tree.expr)
    for node in reversed(list(nodes(tree.expr))):
        if node.HasField("select_expr") and _root(node) not in (*known, "_?._", "_[?_]"):
            select = node.select_expr
            function = _HAS if select.test_only else _SELECT
            field = builder.constant("string_value", select.field)
            call = builder.call(function, builder.list(select.operand), field)
            node.ClearField("select_expr")
            node.call_expr.CopyFrom(call.call_expr)


def _root(node: Any) -> str:
    while node.HasField("select_expr"):
        node = node.select_expr.operand
    return str(node.ident_expr.name or node.call_expr.function)
