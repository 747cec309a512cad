"""Compiles and evaluates CEL expressions. Pure.

Owns the environments (which define the available variables), a cache of programs, and the
translation of error messages. Evaluations are limited to 10,000 iterations of comprehensions, the
library's limit, and by their `budget`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from functools import lru_cache
from typing import Any

from k8slite.api.cel.authorizer import using
from k8slite.api.cel.budget import EXCEEDED, Account, account

__all__ = [
    "OPTIONAL_RESULT",
    "CompileError",
    "EvaluationError",
    "Program",
    "compile_expression",
]

PROGRAMS_KEPT = 4_096
OPTIONAL_RESULT = "the result is or contains an optional"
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


class Program:
    """A compiled expression."""

    __slots__ = ("_env", "_expression", "_soft", "source")

    def __init__(self, source: str, env: Any, expression: Any) -> None:
        self.source = source
        self._env = env
        self._expression = _guarded(env, expression)
        self._soft: Any = None
        """A variant for values without fields; created when it is first needed."""

    def evaluate(
        self,
        variables: Mapping[str, Any],
        authorize: Callable[[Mapping[str, Any]], tuple[bool, str]] | None = None,
    ) -> Any:
        """Evaluate into plain Python values. `authorize` decides for the variable `authorizer`.

        Raises EvaluationError.
        """
        with using(authorize):
            try:
                return _value(self._expression, variables)
            except EvaluationError as error:
                if _NO_FIELDS not in str(error):
                    raise EvaluationError(_reason(str(error))) from None
            self._soft = self._soft or _null_safe(self._env, self.source) or self._expression
            try:
                return _value(self._soft, variables)
            except EvaluationError as error:
                raise EvaluationError(_reason(str(error))) from None


def _guarded(env: Any, expression: Any) -> Any:
    """Keep an expression from ending the process. Raises CompileError."""
    from k8slite.api.cel.guards import add_guards
    from k8slite.api.cel.syntax import pack, unpack

    try:
        tree = unpack(expression.serialize())
        add_guards(tree)
        return env.deserialize(pack(tree))
    except RuntimeError as error:
        raise CompileError(f"compilation failed: {words(str(error))}") from None


def _value(expression: Any, variables: Mapping[str, Any]) -> Any:
    """Raises EvaluationError with the library's message."""
    account.set(spent := Account())
    try:
        result = expression.eval(data=variables)
    except (RuntimeError, TypeError) as error:
        raise EvaluationError(str(error)) from None
    if spent.left < 0:
        raise EvaluationError(EXCEEDED)
    try:
        if result.type().name() == "ERROR":
            raise EvaluationError(str(result.value()))
        return result.plain_value()
    except (RuntimeError, TypeError, SystemError):
        raise EvaluationError(OPTIONAL_RESULT) from None


def _null_safe(env: Any, source: str) -> Any:
    """A variant of the expression in which null has no fields; None if that is impossible."""
    from k8slite.api.cel import guards, macros
    from k8slite.api.cel.syntax import pack, unpack

    if macros.has_optional_results(source):
        return None
    try:
        tree = unpack(env.compile(source, disable_check=True).serialize())
        macros.expand(tree)
        macros.make_null_safe(tree, frozenset((*_NAMED_EVERYWHERE, "authorizer")))
        guards.add_guards(tree)
        return env.deserialize(pack(tree))
    except RuntimeError:
        return None


@lru_cache(maxsize=PROGRAMS_KEPT)
def compile_expression(source: str, variables: tuple[str, ...], result: str = ANY) -> Program:
    """Compile an expression that may use these variables. Raises CompileError."""
    return compile_with(_environment(variables), source, result, variables)


def compile_with(env: Any, source: str, result: str, variables: tuple[str, ...]) -> Program:
    """Compile in an existing environment. Raises CompileError."""
    from k8slite.api.cel import macros
    from k8slite.api.cel.syntax import pack, unpack

    try:
        expression = env.compile(source)
    except RuntimeError as error:
        expanded = expand_macros(env, source, variables)
        if expanded is not None:
            return Program(source, env, expanded)
        raise CompileError(f"compilation failed: {words(str(error))}") from None
    wanted = _ALLOWED.get(result)
    if wanted is not None and expression.return_type().name() not in wanted:
        raise CompileError(_MUST[result])
    if macros.has_optional_results(source):
        tree = unpack(expression.serialize())
        macros.wrap_optional_results(tree)
        expression = env.deserialize(pack(tree))
    return Program(source, env, expression)


def expand_macros(env: Any, source: str, variables: Iterable[str]) -> Any:
    """Expand comprehensions with two variables, without type checks; None if there are none.

    Raises CompileError for undeclared names.
    """
    from k8slite.api.cel import macros
    from k8slite.api.cel.syntax import pack, unpack

    try:
        tree = unpack(env.compile(source, disable_check=True).serialize())
    except RuntimeError:
        return None
    if not macros.expand(tree):
        return None
    known = frozenset((*variables, *_NAMED_EVERYWHERE))
    for name in macros.undeclared(tree.expr, known):
        text = f"undeclared reference to '{name}' (in container '')"
        raise CompileError(f"compilation failed: ERROR: <input>:1:1: {text}")
    return env.deserialize(pack(tree))


_NAMED_EVERYWHERE = (
    "int", "uint", "double", "bool", "string", "bytes", "list", "map", "null_type", "type", "sets",
    "format", "strings", "optional", "google", "jsonpatch", "lists", "ip",
)  # fmt: skip
"""Names of types, and prefixes of function names."""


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


_NO_FIELDS = "Applying SELECT to non-message type"
_SAME = {
    "Key not found in map : ": "no such key: ",
    "divide by zero": "division by zero",
    "modulus by zero": "modulus by zero",
    "No matching overloads found : ": "no such overload: ",
    _NO_FIELDS: "no such overload",
    "Iteration budget exceeded": EXCEEDED,
    "Index error: ": "index out of bounds: ",
}


def _reason(text: str) -> str:
    """An evaluation error in the words of the original."""
    text = words(text)
    for theirs, ours in _SAME.items():
        if text.startswith(theirs):
            rest = text[len(theirs) :]
            return ours + (rest.strip('"') if ours.endswith("key: ") else rest)
    return text
