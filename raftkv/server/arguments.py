"""Checks the arguments of requests that are not commands. Pure.

A request is `[id, operation, *arguments]`; see `raftkv.wire.protocol`.
"""

from __future__ import annotations

from typing import Any, Final, TypeVar

from raftkv.errors import InvalidRequest

WATCH_ARGUMENTS: Final = "watch has 5 arguments: id, key, end, start revision, options"
RANGE_ARGUMENTS: Final = "range has 5 arguments: key, end, limit, revision, options"
T = TypeVar("T")


def only_argument(message: list[Any], kind: type[T], what: str) -> T:
    """Return the argument of a request that takes one. Raises InvalidRequest."""
    _, operation, *arguments = message
    if len(arguments) != 1 or type(arguments[0]) is not kind:
        raise InvalidRequest(f"{operation} has one argument, {what}")
    return arguments[0]


def only_number(message: list[Any], what: str) -> int:
    """Return the argument of a request that takes one ID or revision. Raises InvalidRequest."""
    number = only_argument(message, int, what)
    if number < 0:
        raise InvalidRequest(f"{message[1]} has one argument, {what}")
    return number
