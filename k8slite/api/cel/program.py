"""Compiles and evaluates CEL expressions. Pure.

Owns the environments (which define the available variables), a cache of programs, and the
translation of error messages. Evaluations are limited to 10,000 iterations of comprehensions, the
library's limit, and by their `budget`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

import orjson

from k8slite.api.cel.budget import EXCEEDED, Account, account
from k8slite.api.patterns import pattern_error

__all__ = [
    "CompileError",
    "EvaluationError",
    "OptionalResult",
    "Program",
    "Undecided",
    "check",
    "compile_expression",
    "error_at",
    "with_variables",
]

PROGRAMS_KEPT = 4_096
BOUND_MAX, BOUND_BYTES_MAX = 32, 256 * 1024
"""Limits for the variables that become part of one expression."""
ANY, BOOL, STRING, STRING_OR_NULL = "any", "bool", "string", "string or null"
_ALLOWED = {
    BOOL: ("BOOL", "DYN"),
    STRING: ("STRING", "DYN"),
    STRING_OR_NULL: ("STRING", "NULL", "DYN"),
}
_MUST = {
    BOOL: "must evaluate to bool",
    STRING: "must evaluate to string",
    STRING_OR_NULL: "must evaluate to one of [string null_type]",
}


class CompileError(ValueError):
    """The expression is invalid or has the wrong type; the text is that of kube-apiserver."""


class EvaluationError(Exception):
    """The expression fails for this input, because of a missing key, a division by zero..."""


class OptionalResult(EvaluationError):
    """The result is or contains an optional, for which Python has no value."""


class Undecided(EvaluationError):
    """`authorizer` was asked something new. The text is the request, as JSON."""


class Program:
    """A compiled expression."""

    __slots__ = ("_env", "_expression", "_null_safe", "_tree", "source", "variables")

    def __init__(self, source: str, env: Any, tree: Any) -> None:
        """Takes over a checked tree. Raises CompileError."""
        from k8slite.api.cel.guards import add_guards
        from k8slite.api.cel.rewrites import rewrite
        from k8slite.api.cel.syntax import members, pack, positions

        at = positions(tree)
        self.variables = {
            name: at.get(node.id, 0) for name, node in members(tree.expr, "variables")
        }
        """The variables of a policy that it uses, with their positions in the source."""
        self._tree = pack(expr := tree.expr)
        rewrite(expr)
        add_guards(expr)
        self.source = source
        self._env = env
        self._expression = _loaded(env, expr)
        self._null_safe: Any = None

    def evaluate(
        self, variables: Mapping[str, Any], decisions: Mapping[str, str] | None = None
    ) -> Any:
        """Evaluate into plain Python values. `decisions` are those of the variable `authorizer`.

        Raises EvaluationError.
        """
        try:
            return _value(self._expression, variables, Account(decisions or {}))
        except EvaluationError as error:
            if isinstance(error, OptionalResult | Undecided) or str(error) == EXCEEDED:
                raise
        expression = self._null_safe or self._make_null_safe()
        return _value(expression, variables, Account(decisions or {}))

    def _make_null_safe(self) -> Any:
        """A variant for the second attempt, since it is slower and nested twice as deep."""
        from k8slite.api.cel.rewrites import make_null_safe
        from k8slite.api.cel.syntax import unpack

        try:
            make_null_safe(expr := unpack(self._expression.serialize()).expr)
            self._null_safe = _loaded(self._env, expr)
        except (CompileError, RuntimeError):
            self._null_safe = self._expression
        return self._null_safe


@lru_cache(maxsize=256)
def with_variables(program: Program, bound: tuple[tuple[str, Program], ...]) -> Program:
    """A program that computes these variables of its policy itself. Raises CompileError."""
    from k8slite.api.cel.syntax import Builder, members, unpack

    if len(bound) > BOUND_MAX or sum(len(each._tree) for _, each in bound) > BOUND_BYTES_MAX:
        raise CompileError("compilation failed: too many variables have optionals")
    tree = unpack(program._tree)
    build = Builder(tree.expr)
    for name, each in reversed(bound):
        local = f"variables:{name}"
        for node in [node for used, node in members(tree.expr, "variables") if used == name]:
            if not node.call_expr.function and not node.select_expr.test_only:
                node.CopyFrom(build.ident(local))
        tree.expr.CopyFrom(build.let(local, unpack(each._tree).expr, tree.expr))
    return Program(program.source, program._env, tree)


def _loaded(env: Any, expr: Any) -> Any:
    from k8slite.api.cel.syntax import pack

    try:
        return env.deserialize(pack(expr))
    except RuntimeError:
        raise CompileError("compilation failed: the expression is nested too deeply") from None


def _value(expression: Any, variables: Mapping[str, Any], spent: Account) -> Any:
    """Raises EvaluationError."""
    account.set(spent)
    try:
        result = expression.eval(data=variables)
    except (RuntimeError, TypeError) as error:
        raise EvaluationError(_reason(str(error))) from None
    if spent.undecided:
        raise Undecided(spent.undecided)
    if spent.left < 0:
        raise EvaluationError(EXCEEDED)
    try:
        if result.type().name() == "ERROR":
            raise EvaluationError(_reason(str(result.value())))
        return result.plain_value()
    except (RuntimeError, TypeError, SystemError):
        raise OptionalResult("the result is or contains an optional") from None


@lru_cache(maxsize=PROGRAMS_KEPT)
def compile_expression(
    source: str, variables: tuple[str, ...], result: str = ANY, shapes: bytes = b""
) -> Program:
    """Compile an expression that may use these variables. Raises CompileError.

    `shapes` is JSON with the shapes of those that contain `unordered` lists.
    """
    from k8slite.api.cel.unordered import ignore_order

    env = _environment(variables)
    tree, _ = check(env, source, result)
    if shapes:
        ignore_order(tree.expr, orjson.loads(shapes))
    return Program(source, env, tree)


def check(env: Any, source: str, result: str = ANY) -> tuple[Any, Any]:
    """The checked tree of an expression, and the type of its result. Raises CompileError."""
    from k8slite.api.cel.syntax import unpack

    try:
        expression = env.compile(source)
        tree = unpack(expression.serialize())
    except RuntimeError as error:
        raise CompileError(f"compilation failed: {words(str(error))}") from None
    if result in _ALLOWED and expression.return_type().name() not in _ALLOWED[result]:
        raise CompileError(_MUST[result])
    _check_literals(source, tree)
    return tree, expression.return_type()


def _check_literals(source: str, tree: Any) -> None:
    """Refuse constant patterns and times that are invalid."""
    from k8slite.api.cel.syntax import nodes, positions

    for node in nodes(tree.expr):
        function, args = node.call_expr.function, node.call_expr.args
        if not args or not args[0].const_expr.HasField("string_value"):
            continue
        if function in ("duration", "timestamp"):
            is_invalid = _loaded(_environment(()), node).eval().type().name() == "ERROR"
        elif function in ("matches", "find", "findAll") and node.call_expr.HasField("target"):
            is_invalid = bool(pattern_error(args[0].const_expr.string_value))
        else:
            continue
        if is_invalid:
            raise error_at(source, positions(tree)[args[0].id], f"invalid {function} argument")


def error_at(source: str, position: int, text: str) -> CompileError:
    """An error in the form of the library's."""
    *above, left = source[:position].split("\n")
    line, where = source.split("\n")[len(above)], f"<input>:{len(above) + 1}:{len(left) + 1}"
    return CompileError(
        f"compilation failed: ERROR: {where}: {text}\n | {line}\n | {'.' * len(left)}^"
    )


@lru_cache(maxsize=64)
def _environment(variables: tuple[str, ...]) -> Any:
    from k8slite.api.cel.library import new_environment

    return new_environment(variables)


def words(text: str) -> str:
    """The library's error without its code, at the position that the original reports."""
    code, found, rest = text.partition(": ")
    if found and code.isupper():
        text = rest.removesuffix(f" [{code}]")
    for theirs, ours in _TYPES.items():
        text = text.replace(theirs, ours)
    return _QUALIFIED.sub(_first_name, text)


_TYPES = {"google.protobuf.Timestamp": "timestamp", "google.protobuf.Duration": "duration"}


_QUALIFIED = re.compile(
    r"ERROR: <input>:(\d+):(\d+): undeclared reference to '(\w+)((?:\.\w+)*)\.\w+'"
    r"(.*\n \| .*\n \| )\.*\^"
)


def _first_name(match: re.Match[str]) -> str:
    """For an unknown name `a.b.c`, report `a`."""
    line, column, name, between, rest = match.groups()
    start = max(int(column) - len(name + between), 1)
    dots = "." * (start - 1)
    return f"ERROR: <input>:{line}:{start}: undeclared reference to '{name}'{rest}{dots}^"


_SAME = {
    r'Key not found in map : "?(.*?)"?': r"no such key: \1",
    r"divide by zero": "division by zero",
    r"No matching overloads found : (?:\(.*?\)\.)?@?([a-z][\w.]*)\(.*": r"no such overload: \1",
    r"(No matching overloads found|Applying SELECT to non-message type).*": "no such overload",
    r"Iteration budget exceeded.*": EXCEEDED,
    r"index out of bounds: index=(\S+) .*": r"index out of bounds: \1",
}


def _reason(text: str) -> str:
    """An evaluation error in the words of the original."""
    text = words(text).replace("Index error: ", "index out of bounds: ")
    for theirs, ours in _SAME.items():
        if match := re.fullmatch(theirs, text, re.DOTALL):
            return match.expand(ours)
    return text
