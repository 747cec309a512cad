"""Estimates the maximum cost of an expression like cel-go, before any object exists. Pure.

Sizes come from limits in the schema or, without any, from the maximum request size. A value's
*path* is its place in the schema.

A definition is rejected if its rules are too expensive, so the results must be exactly those of the
original, including its errors: a path that starts with a call's result (`self.split('/')[0]`)
continues in the rule's own schema, like one that starts with a variable.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from k8slite.api.cel.call_costs import (
    ANY_SIZE,
    NOTHING,
    ONE,
    Call,
    Operand,
    Range,
    call_cost,
)
from k8slite.api.cel.limits import max_elements
from k8slite.api.cel.names import spellings
from k8slite.api.cel.schema_types import Checked
from k8slite.api.cel.syntax import RESULT
from k8slite.api.cel.type_table import properties_of
from k8slite.api.meta import Obj

_LIST_COST = Range(10, 10)
_MAP_COST = Range(30, 30)
_STRUCT_COST = Range(40, 40)
_SCALARS = frozenset((1, 2, 3, 4))  # BOOL, INT64, UINT64, DOUBLE
_TEXTS = frozenset((5, 6))  # STRING, BYTES
_TIMES = frozenset((2, 3))  # TIMESTAMP, DURATION
_INDEXED = {"index_list": "@items", "index_map": "@values"}
_ITEMS, _KEYS, _VALUES = "@items", "@keys", "@values"
_KEY: Obj = {}
"""Keys of maps have no size in the original."""


def rule_cost(checked: Checked, schema: Obj) -> int:
    """Return the maximum cost of one evaluation of a rule at this schema."""
    return _Estimate(checked.tree, schema, schema).cost(checked.tree.expr).most


def selector_cost(tree: Any, schema: Obj) -> int:
    """Return the maximum cost of a device selector, where a call's result has no schema."""
    return _Estimate(tree, schema, None).cost(tree.expr).most


class _Entries(NamedTuple):
    """The entries of a list or map literal."""

    is_map: bool
    keys: Range
    values: Range

    def union(self, other: _Entries | None) -> _Entries | None:
        if other is None:
            return None
        return _Entries(self.is_map, self.keys.union(other.keys), self.values.union(other.values))


class _Variable(NamedTuple):
    path: tuple[Obj | None, ...]
    size: Range | None
    entries: _Entries | None = None


_Path = tuple[Obj | None, ...]
"""Empty: the value does not come from the object. Otherwise one item: its schema, or None if it has
none.
"""


class _Estimate:
    def __init__(self, tree: Any, schema: Obj, in_results: Obj | None) -> None:
        """`in_results` is the schema for the members of values that have no path."""
        self._types = {entry.key: entry.value for entry in tree.type_map}
        self._overloads = {entry.key: list(entry.value.overload_id) for entry in tree.reference_map}
        self._schema = schema
        self._in_results = in_results
        self._paths: dict[int, _Path] = {}
        self._sizes: dict[int, Range] = {}
        self._entries: dict[int, _Entries] = {}
        self._variables: dict[str, list[_Variable]] = {}

    def cost(self, expr: Any) -> Range:
        """Return the cost of a node and everything below it."""
        for field, handler in _NODES.items():
            if expr.HasField(field):
                return handler(self, expr)
        return NOTHING

    # --- nodes ----------------------------------------------------------------------------------

    def _ident(self, expr: Any) -> Range:
        variable = self._variable(expr)
        root = self._schema if expr.ident_expr.name == "device" else self._in_results
        self._paths[expr.id] = (root,) if variable is None else variable.path
        return ONE

    def _select(self, expr: Any) -> Range:
        select = expr.select_expr
        cost = self.cost(select.operand)
        if select.test_only:
            return cost
        self._paths[expr.id] = self._below(select.operand, select.field)
        return cost.plus(ONE) if self._has_fields(select.operand) else cost

    def _has_fields(self, expr: Any) -> bool:
        type_ = self._types[expr.id]
        return bool(type_.HasField("map_type") or type_.HasField("message_type"))

    def _list(self, expr: Any) -> Range:
        cost, values = _LIST_COST, None
        for element in expr.list_expr.elements:
            cost = cost.plus(self.cost(element))
            values = _union(values, self._size(element))
        self._entries[expr.id] = _Entries(False, ONE, values or NOTHING)
        return cost

    def _struct(self, expr: Any) -> Range:
        struct = expr.struct_expr
        cost = _STRUCT_COST if struct.message_name else _MAP_COST
        keys = values = None
        for entry in struct.entries:
            cost = cost.plus(self.cost(entry.value))
            if entry.HasField("map_key"):
                cost = cost.plus(self.cost(entry.map_key))
                keys = _union(keys, self._size(entry.map_key))
            values = _union(values, self._size(entry.value))
        if not struct.message_name:
            self._entries[expr.id] = _Entries(True, keys or NOTHING, values or NOTHING)
        return cost

    def _comprehension(self, expr: Any) -> Range:
        loop = expr.comprehension_expr
        cost = self.cost(loop.iter_range).plus(self.cost(loop.accu_init))
        accumulated = _Variable(
            self._path(loop.accu_init),
            self._find_size(loop.accu_init),
            self._find_entries(loop.accu_init),
        )
        self._push(loop.accu_var, accumulated)
        if _is_binding(loop):
            cost = cost.plus(self.cost(loop.result))
            self._copy_size(expr, loop.result)
            self._variables[loop.accu_var].pop()
            return cost
        looped = self._looped(loop)
        for name, variable in looped:
            self._push(name, variable)
        each = self.cost(loop.loop_condition).plus(self.cost(loop.loop_step))
        for name, _ in looped:
            self._variables[name].pop()
        cost = cost.plus(self.cost(loop.result))
        times = self._size(loop.iter_range)
        if loop.accu_init.HasField("const_expr"):
            self._sizes[expr.id] = self._size(loop.accu_init)
        elif loop.accu_init.HasField("list_expr") or loop.accu_init.HasField("struct_expr"):
            self._sizes[expr.id] = times
            entries = self._find_entries(loop.loop_step)
            if entries is not None:
                self._entries[expr.id] = entries
        self._variables[loop.accu_var].pop()
        return cost.plus(times.times(each))

    def _looped(self, loop: Any) -> list[tuple[str, _Variable]]:
        """Return the loop's variables. A single one is a list's item or a map's key."""
        over = loop.iter_range
        entries = self._find_entries(over)
        is_map = (
            not self._types[over.id].HasField("list_type") if entries is None else entries.is_map
        )
        key = _Variable(
            self._below(over, _KEYS if is_map else "@indices"), entries and entries.keys
        )
        item = _Variable(
            self._below(over, _VALUES if is_map else _ITEMS), entries and entries.values
        )
        if loop.iter_var2:
            return [(loop.iter_var, key), (loop.iter_var2, item)]
        return [(loop.iter_var, key if is_map else item)]

    def _call(self, expr: Any) -> Range:
        call = expr.call_expr
        costs = [self.cost(arg) for arg in call.args]
        target = None
        before = NOTHING
        if call.HasField("target"):
            before = self.cost(call.target)
            target = self._operand(call.target)
        if call.function == "dyn":
            self._copy_size(expr, call.args[0])
            return costs[0].plus(ONE)
        if call.function in ("_&&_", "_||_"):
            return Range(costs[0].least, costs[0].plus(costs[1]).most)
        if call.function == "_?_:_":
            _, yes, no = call.args
            self._sizes[expr.id] = self._size(yes).union(self._size(no))
            self._join_entries(expr, yes, no)
            return costs[0].plus(costs[1].union(costs[2]))
        args = [self._operand(arg) for arg in call.args]
        own: Range | None = None
        size: Range | None = None
        for overload in self._overloads.get(expr.id) or [""]:
            cost, result = call_cost(Call(call.function, overload, target, args))
            own = _union(own, cost)
            size = size if result is None else _union(size, result)
            if overload in _INDEXED:
                size = self._index(expr, call.args[0], _INDEXED[overload])
            size = size or self._find_size(expr)
        if call.function == "_+_":
            self._join_entries(expr, *call.args)
        if size is not None:
            self._sizes[expr.id] = size
        for cost in costs:
            before = before.plus(cost)
        return before.plus(own or ONE)

    def _index(self, expr: Any, container: Any, step: str) -> Range | None:
        self._paths[expr.id] = self._below(container, step)
        entries = self._find_entries(container)
        return None if entries is None else entries.values

    # --- variables and paths --------------------------------------------------------------------

    def _push(self, name: str, variable: _Variable) -> None:
        self._variables.setdefault(name, []).append(variable)

    def _variable(self, expr: Any) -> _Variable | None:
        if not expr.HasField("ident_expr"):
            return None
        found = self._variables.get(expr.ident_expr.name)
        return found[-1] if found else None

    def _path(self, expr: Any) -> _Path:
        return self._paths.get(expr.id, ())

    def _below(self, expr: Any, step: str) -> _Path:
        path = self._path(expr)
        if not path:
            return (self._in_results,)
        return (None if path[0] is None else _member(path[0], step),)

    def _operand(self, expr: Any) -> Operand:
        size = self._find_size(expr)
        type_ = self._types.get(expr.id)
        integer = None
        if expr.HasField("const_expr") and expr.const_expr.HasField("int64_value"):
            integer = expr.const_expr.int64_value
        name, element = "other", None
        if type_ is not None:
            if type_.HasField("list_type"):
                name = "list"
                if type_.list_type.elem_type.primitive in _TEXTS:
                    element = self._items_size(expr)
            elif type_.primitive in _TEXTS:
                name = "string"
            elif type_.HasField("message_type"):
                name = type_.message_type
        return Operand(size or ANY_SIZE, size is not None, name, element, integer)

    def _items_size(self, expr: Any) -> Range:
        path = self._path(expr)
        item = None if not path or path[0] is None else _member(path[0], _ITEMS)
        return ANY_SIZE if item is None else Range(0, max_elements(item))

    def _size(self, expr: Any) -> Range:
        return self._find_size(expr) or ANY_SIZE

    def _find_size(self, expr: Any) -> Range | None:
        found = self._sizes.get(expr.id) or _literal_size(expr)
        if found is not None:
            return found
        path = self._path(expr)
        if path and path[0] is not None:
            return Range(0, max_elements(path[0]))
        if _is_scalar(self._types.get(expr.id)):
            return ONE
        variable = self._variable(expr)
        return None if variable is None else variable.size

    def _find_entries(self, expr: Any) -> _Entries | None:
        variable = self._variable(expr)
        return self._entries.get(expr.id) or (variable and variable.entries)

    def _join_entries(self, expr: Any, one: Any, other: Any) -> None:
        entries = self._find_entries(one)
        joined = None if entries is None else entries.union(self._find_entries(other))
        if joined is not None:
            self._entries[expr.id] = joined

    def _copy_size(self, to: Any, source: Any) -> None:
        size = self._find_size(source)
        entries = self._find_entries(source)
        if size is not None:
            self._sizes[to.id] = size
        if entries is not None:
            self._entries[to.id] = entries


_NODES: dict[str, Callable[[_Estimate, Any], Range]] = {
    "ident_expr": _Estimate._ident,
    "select_expr": _Estimate._select,
    "call_expr": _Estimate._call,
    "list_expr": _Estimate._list,
    "struct_expr": _Estimate._struct,
    "comprehension_expr": _Estimate._comprehension,
}


def _union(one: Range | None, other: Range) -> Range:
    return other if one is None else one.union(other)


def _is_binding(loop: Any) -> bool:
    """Return whether a comprehension has no iterations and only binds a name."""
    over, condition = loop.iter_range, loop.loop_condition
    return (
        over.HasField("list_expr")
        and not over.list_expr.elements
        and condition.HasField("const_expr")
        and not condition.const_expr.bool_value
        and loop.accu_var != RESULT
    )


def _literal_size(expr: Any) -> Range | None:
    if expr.HasField("const_expr"):
        constant = expr.const_expr
        if constant.HasField("string_value"):
            size = len(constant.string_value)
        else:
            size = len(constant.bytes_value) if constant.HasField("bytes_value") else 1
    elif expr.HasField("list_expr"):
        size = len(expr.list_expr.elements)
    elif expr.HasField("struct_expr") and not expr.struct_expr.message_name:
        size = len(expr.struct_expr.entries)
    else:
        return None
    return Range(size, size)


def _is_scalar(type_: Any) -> bool:
    if type_ is None:
        return False
    if type_.HasField("abstract_type") and type_.abstract_type.name == "optional_type":
        return _is_scalar(type_.abstract_type.parameter_types[0])
    return type_.primitive in _SCALARS or type_.well_known in _TIMES


def _member(schema: Obj, step: str) -> Obj | None:
    """Return the schema of a member, or None."""
    extra = schema.get("additionalProperties")
    if step in (_ITEMS, _VALUES):
        found = schema.get("items", extra)
    elif step == _KEYS:
        found = schema.get("propertyNames", _KEY) if isinstance(extra, dict) else None
    elif isinstance(extra, dict):
        found = schema.get("unevaluatedProperties")  # only the attributes of a device have it
    else:
        named = properties_of(schema).items()
        found = next((inner for name, inner in named if step in spellings(name)[:1]), None)
    return found if isinstance(found, dict) else None
