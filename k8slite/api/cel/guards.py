"""Rewrites syntax trees so that no expression can end the process. Pure.

There are two dangers. Values can grow without limit: see `budget`. And the library has a
segmentation fault when it converts a list or map with an optional to Python. So maps cannot hold
optionals, and a list that does can be looped over and indexed, but not nested or passed on.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from k8slite.api.cel import lists, strings, unordered
from k8slite.api.cel.budget import STEP, account, charge, weight
from k8slite.api.cel.syntax import HELD, RESULT, Builder, children, nodes

__all__ = ["FUNCTIONS", "add_guards"]

_ITEM = "@item"
_READ_ALL = frozenset(("_+_", "bytes", "string", "contains"))
_COMPARE = frozenset(("_==_", "_!=_"))
_TAKE_LISTS = frozenset(
    name.removeprefix(".")
    for name, parameters, *_ in (*lists.FUNCTIONS, *strings.FUNCTIONS, *unordered.FUNCTIONS)
    if "L" in parameters or "S" in parameters
)
_MAKE_OPTIONALS = frozenset(("_?._", "_[?_]", "of", "ofNonZeroValue", "none", "first", "last"))
_COPIED_ITEM = STEP // 4
"""`map` and `filter` copy their result for each item. This allows 4,000 items."""


def _refuse() -> bool:
    raise ValueError(
        "a map, or a list that is passed on, cannot hold an optional; write `?` before it"
    )


def _listed() -> bool:
    account.get().has_listed_optional = True
    return True


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    ("@charge", "i", "b", charge),
    ("@weigh", "L", "b", lambda one: charge(weight(one[0]))),  # no parameter can have any type
    ("@refuse", "", "b", _refuse),
    ("@listed", "", "b", _listed),
    ("@hasListed", "", "b", lambda: account.get().has_listed_optional),
)


def add_guards(expr: Any) -> None:
    """Change a tree in place."""
    guards = _Guards(expr)
    found = [(node, _iteration_cost(node), _checks(guards, node)) for node in nodes(expr)]
    for node, cost, checks in reversed(found):  # inner ones first, since they are copied
        for operand, own in zip(children(node), checks, strict=True):
            if own:
                guards.insert(operand, own)
        if cost:
            condition = node.comprehension_expr.loop_condition
            condition.CopyFrom(guards.provided(guards.charge(cost), condition))


def _iteration_cost(node: Any) -> int:
    is_loop = node.HasField("comprehension_expr")
    return sum(STEP for _ in nodes(node.comprehension_expr.loop_step)) if is_loop else 0


def _checks(guards: _Guards, node: Any) -> list[list[Any]]:
    """The checks for each operand of a node."""
    operands, function = list(children(node)), node.call_expr.function
    is_list, is_map = node.HasField("list_expr"), node.HasField("struct_expr")
    unwrapped = {operands[i].id for i in node.list_expr.optional_indices}
    unwrapped |= {entry.value.id for entry in node.struct_expr.entries if entry.optional_entry}
    reads_last = function == "@in" or (function in _COMPARE and not _is_paid(operands[0]))

    def of(operand: Any) -> Iterator[Any]:
        is_read = (
            is_list or is_map or function in _READ_ALL or (reads_last and operand is operands[-1])
        )
        is_weighed = is_read and not _is_paid(operand)
        if guards.has_optionals and not any(map(operand.HasField, ("const_expr", "struct_expr"))):
            if is_weighed or is_list or is_map or function in _TAKE_LISTS:
                yield guards.convertible()
            if (is_list or is_map) and operand.id not in unwrapped:
                yield guards.if_optional("@listed" if is_list else "@refuse")
        if is_weighed:
            yield guards.charge(0)  # after the end of the budget, nothing is converted
            yield guards.weighed(maps=function != "@in")
        elif function == "_+_" and _is_result(operand) and operands[1].HasField("list_expr"):
            yield guards.copied()

    return [list(of(operand)) for operand in operands]


def _is_result(node: Any) -> bool:
    return bool(node.ident_expr.name == RESULT)


def _is_paid(node: Any) -> bool:
    """Whether a value is small, or made of parts that have been charged."""
    if node.HasField("const_expr"):
        return bool(node.ByteSize() <= 4 * STEP)
    is_made = node.HasField("list_expr") or node.HasField("struct_expr")
    return bool(is_made or node.call_expr.function == "_+_" or _is_result(node))


class _Guards(Builder):
    """Makes checks: expressions about the value `HELD` that are true or an error."""

    def __init__(self, root: Any) -> None:
        super().__init__(root)
        called = (node.call_expr.function.removeprefix("optional.") for node in nodes(root))
        self.has_optionals = not _MAKE_OPTIONALS.isdisjoint(called)

    def insert(self, operand: Any, checks: list[Any]) -> None:
        result = self.ident(HELD)
        for check in reversed(checks):
            result = self.provided(check, result)
        operand.CopyFrom(self.let(HELD, operand, result))

    def charge(self, cost: int) -> Any:
        return self.call("@charge", self.constant("int64_value", cost))

    def copied(self) -> Any:
        size = self.call("size", self.ident(HELD))
        return self.call(
            "@charge", self.call("_*_", size, self.constant("int64_value", _COPIED_ITEM))
        )

    def weighed(self, *, maps: bool) -> Any:
        weighed = self.call("@weigh", self.list(self._content()))
        return weighed if maps else self._if(self.is_like(self.ident(HELD), self.list()), weighed)

    def if_optional(self, function: str) -> Any:
        return self._if(self._is_optional(self.ident(HELD)), self.call(function))

    def convertible(self) -> Any:
        """Lists are searched only if any has got an optional, since iterations are limited."""
        search = self.let(RESULT, self.constant("bool_value", True), self.ident(RESULT))
        loop = search.comprehension_expr
        loop.iter_var = _ITEM
        loop.iter_range.CopyFrom(self._content())
        loop.loop_condition.CopyFrom(self.ident(RESULT))
        loop.loop_step.CopyFrom(self._no_optional(self.ident(_ITEM)))
        suspect = self.call(
            "_&&_", self.is_like(self._content(), self.list()), self.call("@hasListed")
        )
        return self.provided(self._no_optional(self._content()), self._if(suspect, search))

    def _content(self) -> Any:
        """The value, or what it contains if it is an optional."""
        if not self.has_optionals:
            return self.ident(HELD)
        inner = self.method(self.ident(HELD), "orValue", self.list())
        return self.call("_?_:_", self._is_optional(self.ident(HELD)), inner, self.ident(HELD))

    def _if(self, condition: Any, check: Any) -> Any:
        return self.call("_?_:_", condition, check, self.constant("bool_value", True))

    def _is_optional(self, value: Any) -> Any:
        return self.is_like(value, self.call("optional.none"))

    def _no_optional(self, value: Any) -> Any:
        return self._if(self._is_optional(value), self.call("@refuse"))
