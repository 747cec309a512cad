"""The checks that an expression must pass to be written, but not to be evaluated. Pure.

Stored expressions are compiled without them, so what an earlier release accepted keeps working.
A check that refuses more expressions than before belongs here, and not in the type checker.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from k8slite.api.cel import static_types as t
from k8slite.api.cel.evaluator import is_constant
from k8slite.api.cel.formatting import CLAUSE_TYPES, clauses, type_error
from k8slite.api.cel.inference import DYNAMIC
from k8slite.api.cel.lexer import tokenize
from k8slite.api.cel.library import Environment, Expression
from k8slite.api.cel.program import CompileError, EvaluationError, Program, compiled, error_at
from k8slite.api.cel.syntax import children, new_message, nodes, positions
from k8slite.api.values.patterns import pattern_error

_Types = Mapping[int, t.Type]
_Problems = Iterator[tuple[Any, str]]
"""Nodes with what is wrong with them."""


def check_new(env: Environment, source: str) -> Expression:
    """Compile an expression that is being written. Raises CompileError."""
    expression: Expression = compiled(env, source)
    for token in tokenize(source)[0] if "`" in source else ():
        if token.kind == "ESC_IDENTIFIER":
            raise error_at(source, token.position, "unsupported syntax: '`'")
    root, types = expression.tree.expr, expression.types
    for check in (_mixed_literals, _format_errors, _mixed_sets):
        for node, text in check(root, types):
            raise error_at(source, positions(expression.tree)[node.id], text)
    for problem in _constant_errors(root):
        raise CompileError(f"program instantiation failed: {problem}")
    return expression


def _mixed_literals(expr: Any, types: _Types) -> _Problems:
    """Check that the items of each list or map literal have one type, except in `format`."""
    if expr.call_expr.function == "format":
        return
    optional = set(expr.list_expr.optional_indices)
    entries = [entry for entry in expr.struct_expr.entries if entry.HasField("map_key")]
    for items in (
        [(item, at in optional) for at, item in enumerate(expr.list_expr.elements)],
        [(entry.map_key, False) for entry in entries],
        [(entry.value, entry.optional_entry) for entry in entries],
    ):
        first = None
        for item, is_optional in items:
            own = types[item.id]
            own = own.parameters[0] if is_optional and own.parameters else own
            first = first or own
            if own != first:
                yield item, f"expected type '{first.describe()}' but found '{own.describe()}'"
    for child in children(expr):
        yield from _mixed_literals(child, types)


def _mixed_sets(root: Any, types: _Types) -> _Problems:
    """Check that both arguments of a function of sets have one type."""
    for node in nodes(root):
        if (name := node.call_expr.function).startswith("sets."):
            left, right = (types[each.id] for each in node.call_expr.args)
            if not _fits(left, right):
                given = f"({left.describe()}, {right.describe()})"
                yield node, f"found no matching overload for '{name}' applied to '{given}'"


def _fits(one: t.Type, other: t.Type) -> bool:
    if one in DYNAMIC or other in DYNAMIC:
        return True
    is_alike = (one.kind, one.label) == (other.kind, other.label)
    return is_alike and all(map(_fits, one.parameters, other.parameters))


def _format_errors(root: Any, types: _Types) -> _Problems:
    """Check constant format strings against lists of arguments."""
    for node in nodes(root):
        call = node.call_expr
        is_constant_format = call.function == "format" and call.target.HasField("const_expr")
        if not is_constant_format or not call.args[0].HasField("list_expr"):
            continue
        given = call.args[0].list_expr.elements
        try:
            verbs = [verb for _, verb, _ in clauses(call.target.const_expr.string_value) if verb]
        except ValueError as error:
            yield node, str(error)
            continue
        for verb, argument in zip(verbs, given, strict=False):
            yield from _unprintable(verb, [argument], types)
        if len(verbs) > len(given):
            yield node, f"index {len(given)} out of range"
        elif len(verbs) < len(given):
            counts = f"expected {len(verbs)}, got {len(given)}"
            yield node, f"too many arguments supplied to string.format ({counts})"


def _unprintable(verb: str, arguments: Sequence[Any], types: _Types) -> _Problems:
    for each in arguments:
        type_ = types[each.id]
        if type_ != t.DYN and type_.kind not in CLAUSE_TYPES[verb]:
            yield each, type_error(verb, type_.label or type_.kind)
        elif each.HasField("list_expr") or each.HasField("struct_expr"):
            yield from _unprintable(verb, [*children(each)], types)


def _constant_errors(expr: Any) -> Iterator[str]:
    """Compute what Kubernetes computes in advance: conversions of constants, and patterns."""
    call = expr.call_expr
    if call.function and is_constant(expr):
        tree = new_message("CheckedExpr")
        tree.expr.CopyFrom(expr)
        try:
            Program("", tree).evaluate({})
        except EvaluationError as error:
            yield str(error)
        return
    if call.function == "matches" and (bad := pattern_error(call.args[-1].const_expr.string_value)):
        yield bad
    for child in children(expr):
        yield from _constant_errors(child)
