"""Turns a checked syntax tree into nested closures that evaluate it and count its cost. Pure.

Errors of an expression are ValueError.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, NamedTuple

from k8slite.api.cel.budget import COST_MAX, Account, Exceeded
from k8slite.api.cel.functions import function
from k8slite.api.cel.names import usual_spelling
from k8slite.api.cel.runtime_cost import CALL_COSTS, comparison_cost
from k8slite.api.cel.strings import as_text
from k8slite.api.cel.syntax import RESULT, children
from k8slite.api.cel.values import (
    NO_OVERLOAD,
    NONE,
    TYPES,
    Opaque,
    Optional,
    Uint,
    WithDefault,
    code_of,
    equal,
    is_less,
)

Code = Callable[[Account], Any]
_Scope = Mapping[str, int]
"""The slots of the variables of enclosing comprehensions."""

_LIST_COST, _MAP_COST = 10, 30
_ABSENT: Final = object()
_TYPE_NAMES: Final = {type_.name: type_ for type_ in TYPES.values()}
_KEYS: Final = frozenset((str, int, Uint, bool, float))
_Compare = Callable[[Any, Any], bool]
_COMPARISONS: Final[dict[str, tuple[_Compare, _Compare]]] = {
    "_==_": (operator.eq, lambda left, right: _equals(left, right)),
    "_!=_": (operator.ne, lambda left, right: not equal(left, right)),
    "_<_": (operator.lt, is_less),
    "_<=_": (operator.le, lambda left, right: is_less(left, right, True)),
    "_>_": (operator.gt, lambda left, right: is_less(right, left)),
    "_>=_": (operator.ge, lambda left, right: is_less(right, left, True)),
}
"""How each operator compares two strings or two ints, and how it compares any two values."""
_WRAPPERS: Final = {
    f"google.protobuf.{name}Value": zero
    for name, zero in (
        ("Bool", False), ("Int32", 0), ("Int64", 0), ("UInt32", Uint()), ("UInt64", Uint()),
        ("Float", 0.0), ("Double", 0.0), ("String", ""), ("Bytes", b""),
    )
}  # fmt: skip
_CONVERSIONS: Final = frozenset(
    ("bool", "bytes", "double", "duration", "dyn", "int", "string", "timestamp", "type", "uint")
)


class Compiled(NamedTuple):
    code: Code
    slots: int
    """How many slots the account needs."""


class _Failed(NamedTuple):
    """An error in an accumulator. A later item can still decide `all` or `exists`."""

    error: ValueError


def compile_tree(expr: Any) -> Compiled:
    compiler = _Compiler()
    return Compiled(compiler.node(expr, {}), compiler.slots)


class _Compiler:
    def __init__(self) -> None:
        self.slots = 0

    def node(self, expr: Any, scope: _Scope) -> Code:
        if expr.HasField("const_expr"):
            value = _constant(expr.const_expr)
            return lambda _: value
        if expr.HasField("ident_expr"):
            return _variable(expr.ident_expr.name, scope)
        if expr.HasField("comprehension_expr"):
            return self._comprehension(expr.comprehension_expr, scope)
        operands = [self.node(child, scope) for child in children(expr)]
        if expr.HasField("select_expr"):
            field = usual_spelling(expr.select_expr.field)
            return (_presence if expr.select_expr.test_only else _select)(operands[0], field)
        if expr.HasField("call_expr"):
            code = _call(expr, operands)
        elif expr.HasField("list_expr"):
            code = _list(operands, frozenset(expr.list_expr.optional_indices))
        elif expr.struct_expr.message_name in _WRAPPERS:
            zero = _WRAPPERS[expr.struct_expr.message_name]
            code = operands[0] if operands else lambda _: zero
        else:
            code = _map(expr.struct_expr, operands)
        return _free(code) if is_constant(expr) else code

    def _comprehension(self, loop: Any, scope: _Scope) -> Code:
        over = self.node(loop.iter_range, scope)
        initial = self.node(loop.accu_init, scope)
        total, first, second = range(self.slots, self.slots + 3)
        self.slots += 3
        scope = {**scope, loop.accu_var: total}
        result = self.node(loop.result, scope)
        scope = {**scope, loop.iter_var: first, loop.iter_var2: second}
        goes_on = self.node(loop.loop_condition, scope)
        step = self.node(loop.loop_step, scope)
        has_two = bool(loop.iter_var2)
        may_stop = not loop.loop_condition.const_expr.bool_value

        def run(account: Account) -> Any:
            pairs = _pairs(over(account), has_two)
            slots = account.slots
            try:
                slots[total] = initial(account)
            except ValueError as error:  # `cel.bind` fails only if its variable is used
                slots[total] = _Failed(error)
            for slots[first], slots[second] in pairs:
                if may_stop and goes_on(account) is False:
                    break
                try:
                    slots[total] = step(account)
                except ValueError as error:
                    slots[total] = _Failed(error)
                if account.cost > COST_MAX:
                    raise Exceeded
            return result(account)

        return run


def _pairs(found: Any, has_two: bool) -> Iterable[tuple[Any, Any]]:
    """Return the values of a comprehension's variables.

    A single one is a list's item or a map's key.
    """
    if isinstance(found, dict):
        return found.items()
    if not isinstance(found, list):
        raise ValueError(NO_OVERLOAD)
    return enumerate(found) if has_two else zip(found, found, strict=True)


def _constant(constant: Any) -> Any:
    ((field, value),) = constant.ListFields()
    if field.name == "null_value":
        return None
    return Uint(value) if field.name == "uint64_value" else value


def is_constant(expr: Any) -> bool:
    """Return whether Kubernetes computes the value when it compiles the expression."""
    is_folded = expr.HasField("list_expr") or expr.HasField("struct_expr")
    if is_folded or expr.call_expr.function in _CONVERSIONS:
        return all(map(is_constant, children(expr)))
    return bool(expr.HasField("const_expr"))


def _free(code: Code) -> Code:
    """Compile a constant expression, which is evaluated once and costs nothing."""
    known: list[Any] = []

    def run(account: Account) -> Any:
        if known:
            return known[0]
        cost = account.cost
        value = code(account)
        account.cost = cost
        if value:  # an empty list or map may become an accumulator, which is changed in place
            known.append(value)
        return value

    return run


def _variable(name: str, scope: _Scope) -> Code:
    slot = scope.get(name)

    def local(account: Account) -> Any:
        account.cost += 1
        value = account.slots[slot]  # type: ignore[index]  # used only if there is a slot
        if type(value) is _Failed:
            raise value.error.with_traceback(None)
        return value

    def given(account: Account) -> Any:
        value = account.variables.get(name, _ABSENT)
        if value is not _ABSENT:
            account.cost += 1
            return value
        if name in _TYPE_NAMES:
            return _TYPE_NAMES[name]
        raise ValueError(f"no such attribute(s): {name}")

    return given if slot is None else local


# --- members ------------------------------------------------------------------------------------


def _find(container: Any, key: Any) -> Any:
    """Return a member, or _ABSENT. Null and scalars lack every field."""
    if type(container) is dict:
        if type(key) not in _KEYS:
            raise ValueError(NO_OVERLOAD)
        return container.get(key, _ABSENT)
    if type(container) is WithDefault:
        return container.get(key, {}) if type(key) is str else _ABSENT
    if type(key) is str and not isinstance(container, list):
        return _ABSENT
    if not isinstance(container, list) or type(key) not in (int, Uint, float) or key % 1:
        raise ValueError(NO_OVERLOAD)
    return container[int(key)] if 0 <= key < len(container) else _ABSENT


def _optional_member(container: Any, key: Any) -> Optional:
    if type(container) is Optional:
        if not container.present:
            return NONE
        container = container.value
    found = _find(container, key)
    return NONE if found is _ABSENT else Optional(found)


def _member(container: Any, key: Any) -> Any:
    if type(container) is Optional:
        return _optional_member(container, key)
    found = _find(container, key)
    if found is not _ABSENT:
        return found
    is_index = isinstance(container, list)
    raise ValueError(f"{'index out of bounds' if is_index else 'no such key'}: {as_text(key)}")


def _select(operand: Code, field: str) -> Code:
    def run(account: Account) -> Any:
        container = operand(account)
        account.cost += 1
        if type(container) is dict and field in container:
            return container[field]
        return _member(container, field)

    return run


def _presence(operand: Code, field: str) -> Code:
    return lambda account: _optional_member(operand(account), field).present


def _index(look_up: Callable[[Any, Any], Any], operand: Code, key: Code, refund: int) -> Code:
    def run(account: Account) -> Any:
        container = operand(account)
        wanted = key(account)
        found = look_up(container, wanted)
        account.cost += (found is not NONE) - refund
        return found

    return run


def _is_attribute(expr: Any) -> int:
    """Return 1 for a variable or one of its members, and 0 otherwise.

    This is the cost discount that it gets as a key or a branch.
    """
    if expr.HasField("select_expr") or expr.call_expr.function in ("_[_]", "_[?_]", "_?._"):
        return _is_attribute(next(children(expr)))
    return int(expr.HasField("ident_expr") and expr.ident_expr.name not in _TYPE_NAMES)


# --- calls --------------------------------------------------------------------------------------


def _call(expr: Any, operands: list[Code]) -> Code:
    call = expr.call_expr
    name, args = call.function, call.args
    match name:
        case "_&&_" | "_||_":
            return _logical(operands[0], operands[1], decisive=name == "_||_")
        case "_?_:_":
            return _conditional(operands, _is_attribute(args[1]), _is_attribute(args[2]))
        case "@not_strictly_false":
            return _not_strictly_false(operands[0])
        case "_[_]" | "_[?_]":
            look_up = _member if name == "_[_]" else _optional_member
            return _index(look_up, operands[0], operands[1], _is_attribute(args[1]))
        case "_?._":
            field = usual_spelling(args[1].const_expr.string_value)
            return _index(_optional_member, operands[0], lambda _: field, 0)
        case "or" | "orValue":
            return _alternative(operands[0], operands[1], unwraps=name == "orValue")
        case "_+_" if args[0].ident_expr.name == RESULT and args[1].HasField("list_expr"):
            return _applied(list.__iadd__, None, operands)  # in place, or `map` would be quadratic
        case "cel.@mapInsert":
            return _applied(_inserted, None, operands)
        case "@in" if is_constant(args[1]):
            return _applied(function(name), lambda *_: 0, operands)
    if name in _COMPARISONS:
        return _comparison(*_COMPARISONS[name], operands[0], operands[1])
    own = f".{name}" if call.HasField("target") else name
    return _applied(function(own), CALL_COSTS.get(name), operands)


def _equals(left: Any, right: Any) -> bool:
    """Compute `==`, which fails between one of Kubernetes' types and another type except null."""
    if type(left) is Opaque and right is not None and code_of(right) != left.code:
        raise ValueError(NO_OVERLOAD)
    return equal(left, right)


def _comparison(compare_plain: _Compare, compare: _Compare, left: Code, right: Code) -> Code:
    """Compile a comparison. Rules mostly compare strings or ints, which need no further calls."""

    def run(account: Account) -> bool:
        first = left(account)
        second = right(account)
        kind = type(first)
        chosen = compare_plain
        if kind is str and type(second) is str:
            size = len(first)
            other_size = len(second)
            account.cost += ((size if size < other_size else other_size) + 9) // 10
        elif kind is int and type(second) is int:
            account.cost += 1
        else:
            account.cost += comparison_cost(first, second)
            chosen = compare
        if account.cost > COST_MAX:
            raise Exceeded
        return chosen(first, second)

    return run


def _applied(
    call: Callable[..., Any], cost: Callable[..., int] | None, operands: list[Code]
) -> Code:
    """Compile a function call. Its cost is charged first, so an over-budget call never runs."""

    def run(account: Account) -> Any:
        given = [operand(account) for operand in operands]
        account.cost += 1 if cost is None else cost(*given)
        if account.cost > COST_MAX:
            raise Exceeded
        return call(*given)

    return run


def _logical(left: Code, right: Code, *, decisive: bool) -> Code:
    """Compile `&&` or `||`. A decisive operand on either side overrides the other's error."""
    neutral = not decisive

    def run(account: Account) -> Any:
        try:
            first = left(account)
        except ValueError:
            try:
                if right(account) is decisive:
                    return decisive
            except ValueError:
                pass  # the first error is reported
            raise
        if first is decisive:
            return decisive
        second = right(account)
        if second is decisive or (first is neutral and second is neutral):
            return second
        raise ValueError(NO_OVERLOAD)

    return run


def _conditional(operands: list[Code], refund_yes: int, refund_no: int) -> Code:
    condition, yes, no = operands

    def run(account: Account) -> Any:
        holds = condition(account)
        if type(holds) is not bool:
            raise ValueError(NO_OVERLOAD)
        value = yes(account) if holds else no(account)
        account.cost -= refund_yes if holds else refund_no
        return value

    return run


def _not_strictly_false(operand: Code) -> Code:
    def run(account: Account) -> bool:
        account.cost += 1
        try:
            return operand(account) is not False
        except ValueError:
            return True

    return run


def _alternative(first: Code, second: Code, *, unwraps: bool) -> Code:
    def run(account: Account) -> Any:
        value = first(account)
        if type(value) is not Optional:
            return value
        if not value.present:
            return second(account)
        return value.value if unwraps else value

    return run


# --- lists and maps -----------------------------------------------------------------------------


def _optional(value: Any) -> Optional:
    if type(value) is not Optional:
        raise ValueError(NO_OVERLOAD)
    return value


def _list(elements: list[Code], optional: frozenset[int]) -> Code:
    def run(account: Account) -> list[Any]:
        account.cost += _LIST_COST
        made = []
        for at, element in enumerate(elements):
            value = element(account)
            if at not in optional:
                made.append(value)
            elif _optional(value).present:
                made.append(value.value)
        return made

    return run


def _map(struct: Any, operands: list[Code]) -> Code:
    name, optional = struct.message_name, [entry.optional_entry for entry in struct.entries]

    def run(account: Account) -> dict[Any, Any]:
        if name:
            raise ValueError(f"unknown type: {name}")
        account.cost += _MAP_COST
        made = {}
        for key, item, is_optional in zip(operands[::2], operands[1::2], optional, strict=True):
            own = _key(key(account))
            value = item(account)
            if not is_optional:
                made[own] = value
            elif _optional(value).present:
                made[own] = value.value
        return made

    return run


def _key(value: Any) -> Any:
    if type(value) not in _KEYS:
        raise ValueError("unsupported key type")
    return value


def _inserted(into: dict[Any, Any], *new: Any) -> dict[Any, Any]:
    """Add a key and a value, or all entries of a map, to the accumulator of `transformMap`."""
    entries = {_key(new[0]): new[1]} if len(new) == 2 else new[0]
    if type(entries) is not dict:
        raise ValueError(NO_OVERLOAD)
    for key in entries:
        if key in into:
            raise ValueError(f"insert failed: key {as_text(key)} already exists")
    into.update(entries)
    return into
