"""Type-checks a parsed CEL expression, and resolves its names and overloads. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from k8slite.api.cel import static_types as t
from k8slite.api.cel.inference import DYNAMIC, Inference
from k8slite.api.cel.issues import ISSUES_MAX, InvalidExpression, Issue, describe
from k8slite.api.cel.static_types import DYN, ERROR, Message, Overload, Type
from k8slite.api.cel.syntax import positions

_STEPS, _STEPS_PER_NODE = 200_000, 50
_CONSTANTS = {
    "null_value": t.NULL,
    "bool_value": t.BOOL,
    "int64_value": t.INT,
    "uint64_value": t.UINT,
    "double_value": t.DOUBLE,
    "string_value": t.STRING,
    "bytes_value": t.BYTES,
}
_ALIASES = {
    "google.protobuf.Value": "dyn",
    "google.protobuf.ListValue": "list",
    "google.protobuf.Struct": "map",
    "google.protobuf.NullValue": "null_type",
}
_Scope = Mapping[str, Type]
"""The variables of the enclosing comprehensions."""


class Declarations(NamedTuple):
    """The names that an expression may use."""

    variables: Mapping[str, Type]
    functions: Mapping[tuple[str, int], Sequence[Overload]]
    """By name, with a leading dot for methods, and by number of parameters."""
    messages: Mapping[str, Message]


def check_types(source: str, tree: Any, declared: Declarations) -> dict[int, Type]:
    """Complete a parsed tree in place, and return the types by node. Raises InvalidExpression."""
    return _Checker(source, tree, declared).check()


class _Checker:
    def __init__(self, source: str, tree: Any, declared: Declarations) -> None:
        self._source, self._tree, self._declared = source, tree, declared
        self._positions = positions(tree)
        self._inference = Inference(_STEPS + _STEPS_PER_NODE * len(self._positions))
        self._types: dict[int, Type] = {}
        self._issues: list[Issue] = []

    def check(self) -> dict[int, Type]:
        self._visit(self._tree.expr, {})
        if self._issues:
            raise InvalidExpression(describe(self._source, *self._issues))
        types = {node: self._inference.resolve(each, DYN) for node, each in self._types.items()}
        for node, type_ in types.items():
            type_.write(self._tree.type_map.add(key=node).value)
        return types

    def _visit(self, expr: Any, scope: _Scope) -> Type:
        if expr.HasField("const_expr"):
            found = _CONSTANTS[expr.const_expr.ListFields()[0][0].name]
        elif expr.HasField("call_expr"):
            found = self._call(expr, scope)
        elif path := _path(expr):
            found = self._name(path, scope)
        elif expr.HasField("select_expr"):
            found = self._select(expr, self._visit(expr.select_expr.operand, scope))
        elif expr.HasField("list_expr"):
            found = self._list(expr.list_expr, scope)
        elif expr.HasField("comprehension_expr"):
            found = self._comprehension(expr.comprehension_expr, scope)
        elif expr.struct_expr.message_name:
            found = self._object(expr, scope)
        else:
            found = self._map(expr.struct_expr.entries, scope)
        self._types[expr.id] = found
        return found

    # --- names and fields -----------------------------------------------------------------------

    def _name(self, path: list[Any], scope: _Scope) -> Type:
        """Check `a.b.c`. Its variable is a local `a`, or else the longest declared prefix."""
        parts = _parts(path)
        length = 1
        found = scope.get(parts[0])
        if found is None:
            for length in range(len(parts), 0, -1):
                name = ".".join(parts[:length]).removeprefix(".")
                if found := self._declared.variables.get(name):
                    break
            else:
                return self._undeclared(path[0], parts[0])
            is_shadowed = name.partition(".")[0] in scope
            path[length - 1].ClearField("select_expr")
            path[length - 1].ident_expr.name = (
                f".{name}" if is_shadowed else _ALIASES.get(name, name)
            )
        self._types[path[length - 1].id] = found
        for selection in path[length:]:
            found = self._types[selection.id] = self._select(selection, found)
        return found

    def _select(self, expr: Any, operand: Type) -> Type:
        found = self._field(expr, operand, expr.select_expr.field)
        if found == ERROR:
            return found
        if expr.select_expr.test_only:
            return t.BOOL
        return t.optional_of(found) if operand.kind == "optional_type" else found

    def _field(self, expr: Any, operand: Type, name: str) -> Type:
        if operand.kind == "optional_type":
            (operand,) = operand.parameters
        if operand in DYNAMIC:
            return ERROR if operand == ERROR else DYN
        if operand.kind == "variable":
            self._inference.assign([(DYN, operand)])
            return DYN
        if operand.kind == "object":
            message = self._declared.messages[operand.label]
            found = message.fields.get(name, message.others)
            return found or self._report(expr, f"undefined field '{name}'")
        if operand.kind == "map":
            return operand.parameters[1]
        return self._unsuitable(expr, operand, "the operand of a select operation")

    # --- calls ----------------------------------------------------------------------------------

    def _call(self, expr: Any, scope: _Scope) -> Type:
        call = expr.call_expr
        self._resolve_namespace(call)
        arguments = [self._visit(each, scope) for each in call.args]
        if call.function == "_?._":
            found = self._field(expr, arguments[0], call.args[1].const_expr.string_value)
            return found if found == ERROR else t.optional_of(found)
        name = key = call.function.removeprefix(".")
        if call.HasField("target"):
            key = f".{name}"
            arguments.insert(0, self._visit(call.target, scope))
        overloads = self._declared.functions.get((key, len(arguments)))
        if overloads is None:
            return self._undeclared(expr, call.function)
        call.function = name
        results = set()
        matches = self._tree.reference_map.add(key=expr.id).value.overload_id
        for overload in overloads:
            if result := self._inference.apply(overload, arguments):
                results.add(result)
                matches.append(overload.id)
        if not results:
            given = ", ".join(map(self._describe, arguments))
            problem = f"found no matching overload for '{name}' applied to '({given})'"
            return self._report(expr, problem)
        return self._inference.resolve(results.pop()) if len(results) == 1 else DYN

    def _resolve_namespace(self, call: Any) -> None:
        """Rewrite `sets.contains(a, b)`, parsed as a method of `sets`, to a global call."""
        if path := _path(call.target):
            name = ".".join((*_parts(path), call.function)).removeprefix(".")
            if (name, len(call.args)) in self._declared.functions:
                call.function = name
                call.ClearField("target")

    def _comprehension(self, loop: Any, scope: _Scope) -> Type:
        over = self._visit(loop.iter_range, scope)
        key = value = DYN
        if over.kind == "list":
            key, value = t.INT, over.parameters[0]
        elif over.kind == "map":
            key, value = over.parameters
        elif over not in DYNAMIC:
            role = "the range of a comprehension (must be list, map, or dynamic)"
            self._unsuitable(loop.iter_range, over, role)
        scope = {**scope, loop.accu_var: self._visit(loop.accu_init, scope)}
        if loop.iter_var2:
            inner = {**scope, loop.iter_var: key, loop.iter_var2: value}
        else:
            inner = {**scope, loop.iter_var: key if over.kind == "map" else value}
        self._visit(loop.loop_condition, inner)
        self._visit(loop.loop_step, inner)
        return self._inference.resolve(self._visit(loop.result, scope))

    # --- lists, maps and objects ----------------------------------------------------------------

    def _list(self, literal: Any, scope: _Scope) -> Type:
        items = [self._visit(each, scope) for each in literal.elements]
        for index in literal.optional_indices:
            items[index] = self._unwrap(literal.elements[index], items[index])
        return t.list_of(self._inference.common(items))

    def _map(self, entries: Any, scope: _Scope) -> Type:
        keys, values = [], []
        for entry in entries:
            keys.append(self._visit(entry.map_key, scope))
            value = self._visit(entry.value, scope)
            values.append(self._unwrap(entry.value, value) if entry.optional_entry else value)
        key = self._inference.common(keys)
        value = self._inference.fresh()
        # Values are assigned one by one, so a later dyn does not widen the type of the first.
        if not all(self._inference.assign([(each, value)]) for each in values):
            value = DYN
        return self._inference.resolve(t.map_of(key, value))

    def _unwrap(self, expr: Any, type_: Type) -> Type:
        """Return the type of what an item that is marked with `?` adds to its list or map."""
        if type_.kind == "optional_type":
            return type_.parameters[0]
        if type_ in DYNAMIC:
            return type_
        shown = self._describe(type_)
        self._report(expr, f"expected type 'optional_type({shown})' but found '{shown}'")
        return self._inference.fresh()

    def _object(self, expr: Any, scope: _Scope) -> Type:
        literal = expr.struct_expr
        values = [self._visit(entry.value, scope) for entry in literal.entries]
        name = literal.message_name.removeprefix(".")
        message = self._declared.messages.get(name)
        if message is None:
            return self._undeclared(expr, literal.message_name)
        literal.message_name = name
        for entry, given in zip(literal.entries, values, strict=True):
            field = message.fields.get(entry.field_key, message.others)
            if field is None:
                self._report(entry, f"undefined field '{entry.field_key}'")
                continue
            wanted = t.optional_of(field) if entry.optional_entry else field
            if not self._inference.assign([(given, wanted)]):
                expected = f"expected type of field '{entry.field_key}' is '{wanted.describe()}'"
                self._report(entry, f"{expected} but provided type is '{self._describe(given)}'")
        return message.type

    # --- errors ---------------------------------------------------------------------------------

    def _describe(self, type_: Type) -> str:
        return self._inference.resolve(type_, DYN).describe()

    def _undeclared(self, expr: Any, name: str) -> Type:
        return self._report(expr, f"undeclared reference to '{name}' (in container '')")

    def _unsuitable(self, expr: Any, type_: Type, role: str) -> Type:
        return self._report(expr, f"expression of type '{self._describe(type_)}' cannot be {role}")

    def _report(self, node: Any, text: str) -> Type:
        self._issues.append(Issue(self._positions[node.id], text))
        if len(self._issues) == ISSUES_MAX:
            raise InvalidExpression(describe(self._source, *self._issues))
        return ERROR


def _path(expr: Any) -> list[Any]:
    """Return the nodes `a`, `a.b` and `a.b.c` of a dotted name, or none for other expressions."""
    path = [expr]
    while expr.HasField("select_expr") and not expr.select_expr.test_only:
        expr = expr.select_expr.operand
        path.append(expr)
    return path[::-1] if expr.HasField("ident_expr") else []


def _parts(path: list[Any]) -> list[str]:
    return [path[0].ident_expr.name, *(each.select_expr.field for each in path[1:])]
