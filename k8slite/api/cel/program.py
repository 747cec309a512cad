"""Compiles and evaluates CEL expressions. Pure.

Owns the environments (which define the available variables) and a cache of programs.
Evaluations are limited by their `budget`.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Any

import orjson

from k8slite.api.cel.authorizer import NoDecision
from k8slite.api.cel.budget import BUDGET, COST_MAX, EXCEEDED, Account, Exceeded, account
from k8slite.api.cel.issues import Issue, describe
from k8slite.api.cel.values import weight, with_unordered
from k8slite.api.values.patterns import pattern_error

PROGRAMS_KEPT = 4_096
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
    """Raised when the expression is invalid or has the wrong type, with the same message as
    kube-apiserver.
    """


class EvaluationError(Exception):
    """Raised when an expression fails at run time, for example on a missing key."""


class Undecided(EvaluationError):
    """Raised when `authorizer` needs a new decision. The message is the request as JSON."""


class Program:
    """A compiled expression."""

    __slots__ = ("_compiled", "_shapes", "names", "source", "variables")

    def __init__(self, source: str, tree: Any, shapes: bytes = b"") -> None:
        """Compile a syntax tree that has already been type-checked."""
        from k8slite.api.cel.evaluator import compile_tree
        from k8slite.api.cel.syntax import members, nodes, positions

        at = positions(tree)
        self.variables = {
            name: at.get(node.id, 0) for name, node in members(tree.expr, "variables")
        }
        """The variables of a policy that it uses, with their positions in the source."""
        self.names = frozenset(node.ident_expr.name for node in nodes(tree.expr))
        """The identifiers in the expression."""
        self.source = source
        self._compiled = compile_tree(tree.expr)
        self._shapes = {"fields": orjson.loads(shapes)} if shapes else {}

    def evaluate(
        self, variables: Mapping[str, Any], decisions: Mapping[str, str] | None = None
    ) -> Any:
        """Compute the value, which may share parts with the variables and must not be changed.

        `decisions` are those of the variable `authorizer`. Raises EvaluationError.
        """
        return self.run(Account(with_unordered(variables, self._shapes), decisions=decisions or {}))

    def run(self, spent: Account) -> Any:
        """Evaluate the program and record its cost in `spent`, which must be a new account."""
        spent.slots = [None] * self._compiled.slots
        token = account.set(spent)
        try:
            value = self._compiled.code(spent)
        except NoDecision as question:
            raise Undecided(str(question)) from None
        except ValueError as error:
            raise EvaluationError(str(error)) from None
        except (Exceeded, RecursionError):
            raise EvaluationError(EXCEEDED) from None
        finally:
            account.reset(token)
        if spent.cost > COST_MAX or weight(value, BUDGET) > BUDGET:
            raise EvaluationError(EXCEEDED)
        return value


@lru_cache(maxsize=PROGRAMS_KEPT)
def compile_expression(
    source: str, variables: tuple[str, ...], result: str = ANY, shapes: bytes = b""
) -> Program:
    """Compile an expression that may use these variables. Raises CompileError.

    `shapes` is JSON with the shapes of those that contain unordered lists: see `with_unordered`.
    """
    return Program(source, check(_environment(variables), source, result)[0], shapes)


def check(env: Any, source: str, result: str = ANY) -> tuple[Any, Any]:
    """Return the checked tree of an expression, and the type of its result. Raises CompileError."""
    expression = compiled(env, source)
    if result in _ALLOWED and expression.return_type().name() not in _ALLOWED[result]:
        raise CompileError(_MUST[result])
    return expression.tree, expression.return_type()


def compiled(env: Any, source: str) -> Any:
    """Parse and type-check an expression, and return it as an Expression. Raises CompileError."""
    try:
        expression = env.compile(source)
    except RuntimeError as error:
        raise CompileError(f"compilation failed: {error}") from None
    _check_literals(source, expression.tree)
    return expression


def _check_literals(source: str, tree: Any) -> None:
    """Refuse constant patterns and times that are invalid."""
    from k8slite.api.cel.syntax import nodes, positions

    for node in nodes(tree.expr):
        function, args = node.call_expr.function, node.call_expr.args
        if not args or not args[0].const_expr.HasField("string_value"):
            continue
        if function in ("duration", "timestamp"):
            is_invalid = not _is_convertible(function, args[0].const_expr.string_value)
        elif function in ("matches", "find", "findAll") and node.call_expr.HasField("target"):
            is_invalid = bool(pattern_error(args[0].const_expr.string_value))
        else:
            continue
        if is_invalid:
            raise error_at(source, positions(tree)[args[0].id], f"invalid {function} argument")


def _is_convertible(conversion: str, text: str) -> bool:
    from k8slite.api.cel.functions import function

    try:
        function(conversion)(text)
    except ValueError:
        return False
    return True


def error_at(source: str, position: int, text: str) -> CompileError:
    """Create an error that points at a position in the source."""
    return CompileError(f"compilation failed: {describe(source, Issue(position, text))}")


@lru_cache(maxsize=64)
def _environment(variables: tuple[str, ...]) -> Any:
    from k8slite.api.cel.library import new_environment

    return new_environment(variables)
