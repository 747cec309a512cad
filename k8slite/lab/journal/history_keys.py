"""Recognizes values of the form [key, value], which Jepsen writes for independent keys. Pure.

A pair can also be an ordinary value, such as a message. So it takes an operation whose own value
cannot look like that.
"""

from __future__ import annotations

import json
from typing import Any, Final

from k8slite.lab.journal.history_files import HistoryError
from k8slite.lab.journal.records import Call

RETURNING: Final = frozenset({"read", "dequeue", "drain"})
LOCKING: Final = frozenset({"acquire", "release"})
STORING: Final = frozenset({"write", "add", "enqueue"})


def key_text(key: Any) -> str:
    """A key as a `Call` has it."""
    return str(key) if type(key) is int else json.dumps(key, sort_keys=True)


def split_keys(calls: list[Call]) -> None:
    """Move the keys out of the calls' values, if that is where they are. Raises HistoryError."""
    if any(call.key for call in calls):
        # Our own files repeat the key in a field. Older ones have it only there.
        if not all(_is_pair(c.value) and key_text(c.value[0]) == c.key for c in calls if c.key):
            return
        if all(call.f == "cas" and not _is_pair(call.value[1]) for call in calls if call.key):
            return
        keyed = [index for index, call in enumerate(calls) if call.key]
    elif sign := next(filter(_has_key, calls), None):
        if plain := next((call for call in calls if not _is_pair(call.value)), None):
            if sign.f not in RETURNING | LOCKING | {"cas"}:
                return
            problem = f"the value must be [key, value], as in line {sign.invoked}"
            raise HistoryError(f"line {plain.invoked}: {problem}")
        keyed = list(range(len(calls)))
    else:
        return
    for index in keyed:
        calls[index] = _split(calls[index])


def _is_pair(value: Any) -> bool:
    return type(value) is list and len(value) == 2


def _has_key(call: Call) -> bool:
    if not _is_pair(call.value) or call.f in STORING:
        return False
    key, value = call.value
    if call.f == "cas":
        return _is_pair(value) and key is not None and type(key) is not list
    if call.f == "txn":
        return type(value) is list and type(key) is not list
    return value is None or call.f in RETURNING or call.f in LOCKING


def _split(call: Call) -> Call:
    (key, value), result = call.value, call.result
    if _is_pair(result) and result[0] == key:
        result = result[1]
    elif call.outcome != "ok":
        result = None
    elif call.f in RETURNING and (result is not None or call.f == "read"):
        problem = f"the {call.f} was invoked with [key, null], so it must return [key, value]"
        raise HistoryError(f"line {call.completed}: {problem}")
    return call._replace(key=key_text(key), value=value, result=result)
