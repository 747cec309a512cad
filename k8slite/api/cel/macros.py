"""Extends CEL by what the library lacks: comprehensions with two variables, functions with optional
results, and field selection on values without fields. All are rewritten in the syntax tree. Pure.

The library can only type-check source text. So trees with two-variable comprehensions are not
checked, except for undeclared names. `growth` and `refuse_optional_values` guard against
expressions that would end the process.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from k8slite.api.cel.lists import SORT_PAIRS
from k8slite.api.cel.syntax import children, nodes

__all__ = [
    "FUNCTIONS",
    "expand",
    "growth",
    "has_optional_results",
    "make_null_safe",
    "refuse_optional_values",
    "undeclared",
    "wrap_optional_results",
]

_RESULT = "@result"
_MERGE, _SELECT, _HAS = "__merge", "__select", "__has"
_REFUSE = "__refuse"
_OPTIONAL_RESULTS = frozenset(("validate", "format.named"))
_ENTRIES_MAX = 10_000
_MENTIONS = re.compile(r"\bvalidate\s*\(|\bformat\.named\b")


def _merged(into: dict[Any, Any], new: dict[Any, Any]) -> dict[Any, Any]:
    for key in new:
        if key in into:
            raise ValueError(f"insert failed: key {key!r} already exists")
    if len(into) > _ENTRIES_MAX:
        raise ValueError("operation cancelled: actual cost limit exceeded")
    return {**into, **new}


def _has(one: list[Any], name: str) -> bool:
    """The value is in a list, since functions with a parameter of any type cannot be declared."""
    return isinstance(one[0], Mapping) and name in one[0]


def _selected(one: list[Any], name: str) -> Any:
    if not _has(one, name):
        raise ValueError(f"no such key: {name}")
    return one[0][name]


def _refuse() -> bool:
    raise ValueError("a field or map entry cannot hold an optional; write `?key: value`")


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    (_MERGE, "mm", "m", _merged),
    (_SELECT, "Ls", "*", _selected),
    (_REFUSE, "", "b", _refuse),
    (_HAS, "Ls", "b", _has),
)


class _Builder:
    """Creates nodes with unique ids."""

    def __init__(self, root: Any) -> None:
        self._next = max(node.id for node in nodes(root)) + 1
        self._new = type(root)

    def node(self) -> Any:
        made = self._new(id=self._next)
        self._next += 1
        return made

    def call(self, function: str, *args: Any) -> Any:
        made = self.node()
        made.call_expr.function = function
        made.call_expr.args.extend(args)
        return made

    def ident(self, name: str) -> Any:
        made = self.node()
        made.ident_expr.name = name
        return made

    def constant(self, field: str, value: Any) -> Any:
        made = self.node()
        setattr(made.const_expr, field, value)
        return made

    def list(self, *elements: Any) -> Any:
        made = self.node()
        made.list_expr.elements.extend(elements)
        if not elements:
            made.list_expr.SetInParent()
        return made

    def map(self, *entries: tuple[Any, Any]) -> Any:
        made = self.node()
        made.struct_expr.SetInParent()
        for key, value in entries:
            entry = made.struct_expr.entries.add(id=self.node().id)
            entry.map_key.CopyFrom(key)
            entry.value.CopyFrom(value)
        return made


def expand(tree: Any) -> bool:
    """Expand `sortBy` and two-variable macros in a parsed tree. Returns whether it had any."""
    builder = _Builder(tree.expr)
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


def _become_loop(builder: _Builder, node: Any) -> None:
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
    loop.accu_var = _RESULT
    loop.iter_range.CopyFrom(call.target)
    loop.accu_init.CopyFrom(begin)
    loop.loop_condition.CopyFrom(condition)
    loop.loop_step.CopyFrom(step)
    loop.result.CopyFrom(result)


_Parts = tuple[Any, Any, Any, Any]


def _all(b: _Builder, holds: Any) -> _Parts:
    condition = b.call("@not_strictly_false", b.ident(_RESULT))
    step = b.call("_&&_", b.ident(_RESULT), holds)
    return b.constant("bool_value", True), condition, step, b.ident(_RESULT)


def _exists(b: _Builder, holds: Any) -> _Parts:
    condition = b.call("@not_strictly_false", b.call("!_", b.ident(_RESULT)))
    step = b.call("_||_", b.ident(_RESULT), holds)
    return b.constant("bool_value", False), condition, step, b.ident(_RESULT)


def _exists_one(b: _Builder, holds: Any) -> _Parts:
    more = b.call("_+_", b.ident(_RESULT), b.constant("int64_value", 1))
    step = b.call("_?_:_", holds, more, b.ident(_RESULT))
    result = b.call("_==_", b.ident(_RESULT), b.constant("int64_value", 1))
    return b.constant("int64_value", 0), b.constant("bool_value", True), step, result


def _transform_list(b: _Builder, *rest: Any) -> _Parts:
    grown = b.call("_+_", b.ident(_RESULT), b.list(rest[-1]))
    return _filtered(b, b.list(), grown, rest)


def _sort_by(b: _Builder, key_and_item: Any) -> _Parts:
    begin, condition, step, pairs = _transform_list(b, key_and_item)
    return begin, condition, step, b.call(SORT_PAIRS, pairs)


def _transform_map(b: _Builder, key: Any, *rest: Any) -> _Parts:
    return _transform_entry(b, *rest[:-1], b.map((key, rest[-1])))


def _transform_entry(b: _Builder, *rest: Any) -> _Parts:
    return _filtered(b, b.map(), b.call(_MERGE, b.ident(_RESULT), rest[-1]), rest)


def _filtered(b: _Builder, begin: Any, grown: Any, rest: tuple[Any, ...]) -> _Parts:
    step = b.call("_?_:_", rest[0], grown, b.ident(_RESULT)) if len(rest) > 1 else grown
    return begin, b.constant("bool_value", True), step, b.ident(_RESULT)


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


def growth(expr: Any, variables: Mapping[str, int]) -> int:
    """How many copies of a loop's item one value can hold. The library limits iterations but not
    sizes, and thirty times `.map(x, x + x)` make gigabytes.
    """
    if expr.HasField("ident_expr"):
        return variables.get(expr.ident_expr.name, 0)
    if expr.HasField("comprehension_expr"):
        loop = expr.comprehension_expr
        item, begin = max(1, growth(loop.iter_range, variables)), growth(loop.accu_init, variables)
        inner = {**variables, loop.iter_var: item, loop.iter_var2: item}
        result = growth(loop.result, {**variables, loop.accu_var: max(1, begin)})  # as in optMap
        return max(item, begin, result, growth(loop.loop_step, inner))
    parts = [growth(child, variables) for child in children(expr)]
    return sum(parts) if expr.call_expr.function in ("", "_+_") else max(parts, default=0)


def has_optional_results(source: str) -> bool:
    """Whether an expression may call a function with an optional result."""
    return _MENTIONS.search(source) is not None


def wrap_optional_results(tree: Any) -> None:
    """In a checked tree, convert results that mean "none" to an empty optional."""
    builder = _Builder(tree.expr)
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


def refuse_optional_values(tree: Any) -> None:
    """Make it an error to put an optional into a map. The library would end the process with a
    segmentation fault when it converts that map to Python.
    """
    b = _Builder(tree.expr)
    for node in reversed(list(nodes(tree.expr))):
        for entry in node.struct_expr.entries:
            if any(map(entry.value.HasField, ("const_expr", "list_expr", "struct_expr"))):
                continue
            held = b.ident(_RESULT)
            if entry.optional_entry:
                held = b.call("orValue", b.list())
                held.call_expr.target.CopyFrom(b.ident(_RESULT))
            same = b.call("_==_", b.call("type", held), b.call("type", b.call("optional.none")))
            guarded = b.node()
            loop = guarded.comprehension_expr  # over nothing: it only gives the value a name
            loop.iter_var, loop.accu_var = "@unused", _RESULT
            loop.iter_range.CopyFrom(b.list())
            loop.accu_init.CopyFrom(entry.value)
            loop.loop_condition.CopyFrom(b.constant("bool_value", False))
            loop.loop_step.CopyFrom(b.ident(_RESULT))
            loop.result.CopyFrom(b.call("_?_:_", same, b.call(_REFUSE), b.ident(_RESULT)))
            entry.value.CopyFrom(guarded)


def make_null_safe(tree: Any, known: frozenset[str]) -> None:
    """In a parsed tree, let null and scalars have no fields. In the library, testing a field of
    these is an error. Chains that start with a `known` name are not changed.
    """
    builder = _Builder(tree.expr)
    for node in reversed(list(nodes(tree.expr))):
        if node.HasField("select_expr") and _root(node) not in known:
            select = node.select_expr
            function = _HAS if select.test_only else _SELECT
            field = builder.constant("string_value", select.field)
            call = builder.call(function, builder.list(select.operand), field)
            node.ClearField("select_expr")
            node.call_expr.CopyFrom(call.call_expr)


def _root(node: Any) -> str:
    while node.HasField("select_expr"):
        node = node.select_expr.operand
    return str(node.ident_expr.name) if node.HasField("ident_expr") else ""
