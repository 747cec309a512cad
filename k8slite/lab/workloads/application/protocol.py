"""The JSON Lines protocol that application clients speak (pure)."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any, Final, Literal, NamedTuple

import orjson

from k8slite.lab.checkers.histories.history import shown

ERROR_LENGTH_MAX: Final = 200
NUMBER: Final = re.compile(r"-?[0-9]{1,19}")
MISSING: Final = object()
SETUP: Final = "setup"
NO_VALUE: Final = 0
"""The value of a `setup` that a client need not know. The values of writes begin at 1."""
TYPES: Final = ("ok", "fail", "info", "gone")
ONLY_ANSWERS: Final = (
    'print exactly one line such as {"type": "ok"} for each operation, and send other output to '
    "standard error"
)


class Nonsense(ValueError):
    """Raised when a client's answer is invalid. The message describes a valid answer."""


class Operation(NamedTuple):
    """An operation for a client program to perform."""

    f: str
    value: Any = None
    key: int | None = None
    returns: Callable[[Any], Any] | None = None
    """Reads the value of an answer `ok`, if the operation has one. Raises Nonsense.

    If the answer lacks a value, it gets an object that is of no type of JSON."""

    @property
    def line(self) -> str:
        """The operation as a line of JSON. Order and spacing are fixed, as scripts rely on it."""
        fields = {"f": self.f, "key": self.key, "value": self.value}
        return json.dumps({name: each for name, each in fields.items() if each is not None})


class Answer(NamedTuple):
    """A client program's answer to an operation."""

    outcome: Literal["ok", "fail", "info"]
    value: Any = None
    error: str = ""
    is_gone: bool = False
    """Whether the server has said that the load's data no longer exists."""

    @property
    def reason(self) -> str:
        """The reason for the failure, with a fallback if the client gave no error."""
        return self.error or f"the client answered {self.outcome}"


def read_answer(line: bytes, operation: Operation) -> Answer:
    """Parse a client's line as the answer to an operation. Raises Nonsense."""
    fields = _object(line)
    if fields is None:
        raise Nonsense(ONLY_ANSWERS)
    outcome = fields.get("type")
    if outcome not in TYPES:
        raise Nonsense('an answer needs a "type", which is "ok", "fail", "info" or "gone"')
    if fields.get("f", operation.f) != operation.f:
        raise Nonsense("that is the answer to another operation")
    if outcome == "ok":
        returns = operation.returns
        return Answer("ok", returns(fields.get("value", MISSING)) if returns else operation.value)
    error = " ".join(str(fields.get("error") or "").split())
    if outcome == "gone":
        return Answer("fail", error=error[:ERROR_LENGTH_MAX] or "it is gone", is_gone=True)
    return Answer(outcome, error=error[:ERROR_LENGTH_MAX])


def is_answer(line: bytes) -> bool:
    """Whether a line could be taken for the answer to some operation."""
    return (_object(line) or {}).get("type") in TYPES


def _object(line: bytes) -> dict[str, Any] | None:
    try:
        found = orjson.loads(line)
    except orjson.JSONDecodeError:
        return None
    return found if isinstance(found, dict) else None


def _whole(value: Any) -> int | None:
    """The value as a 64-bit integer, or None. Many stores return numbers as text."""
    if (isinstance(value, str) and NUMBER.fullmatch(value.strip())) or (
        isinstance(value, float) and value.is_integer()
    ):
        value = int(value)
    return value if type(value) is int and -(2**63) <= value < 2**64 else None


def number_or_null(value: Any) -> int | None:
    """Read an answer's value as an integer, or None for null. Raises Nonsense for all else."""
    number = _whole(value)
    if number is None and value is not None:
        raise Nonsense('the answer needs a "value": the number, or null if there is none')
    return number


def token(value: Any) -> int | None:
    """Read the fencing token of a lock; None if it has none. Raises Nonsense."""
    number = _whole(value)
    if number is None and value is not None and value is not MISSING:
        raise Nonsense('the "value" of an acquire is its fencing token, a whole number, or absent')
    return number


def server(value: Any) -> str:
    """Read the address or host name of the server that took a write. "" if it is not given."""
    return value if isinstance(value, str) else ""


def leader(value: Any) -> bool | str:
    """Read whether the client's own server leads, or the name or address of the one that does."""
    if value is None or isinstance(value, bool | str):
        return value or False
    raise Nonsense('the answer needs a "value": true, false, or the name or address of the leader')


def is_name_of(name: str, pod: str, ip: str) -> bool:
    """Whether a server's address or host name, with or without a port, is that of this pod."""
    host = re.sub(r"(?<=[^:]):[0-9]+$", "", name.removeprefix("::ffff:").rpartition("@")[2])
    return ip in (name, host.strip("[]")) or pod.partition("/")[2] == host.partition(".")[0]


def elements(value: Any) -> list[int | str]:
    """The elements of a set. Those that are no numbers become text, and count as never written."""
    if isinstance(value, list):
        numbers = [each if type(each) is int else _whole(each) for each in value]
        # A list without any number is more likely a message of an error than the set.
        if not value or any(number is not None for number in numbers):
            pairs = zip(numbers, value, strict=True)
            return [shown(each).strip('"') if number is None else number for number, each in pairs]
    raise Nonsense('the answer needs a "value": all numbers of the set, such as [3, 7] or []')
