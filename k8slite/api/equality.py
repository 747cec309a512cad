"""Decides whether two JSON values are equal. Use this instead of `==` for free-form values.

In Python, `0 == False` and `[1] == [True]`, but these are different JSON values. `1` and `1.0` are
the same number, as they are once Kubernetes has stored them.
"""

from __future__ import annotations

import re
from typing import Any

import orjson

_WHOLE_FLOAT = re.compile(rb"\.0[,\]}]")
_INT64_END = 2**63


def json_equal(one: Any, other: Any) -> bool:
    """Return whether two values are the same JSON value."""
    if one != other:
        return False
    if type(one) not in (dict, list):
        return (type(one) is bool) == (type(other) is bool)
    if one is other:
        return True
    # `==` has compared everything but the types of numbers, which the encoded text shows.
    return _sorted_json(one) == _sorted_json(other) or json_key(one) == json_key(other)


def json_key(value: Any) -> bytes:
    """Encode a value so that equal values, and only those, give the same text."""
    return _sorted_json(_with_integers(value))


def write_whole_numbers(obj: dict[str, Any]) -> None:
    """Replace numbers such as 1.0 with integers, in place, as Go's encoder does.

    A Go client cannot decode `1.0` into an integer field.
    """
    if _WHOLE_FLOAT.search(orjson.dumps(obj)):
        obj.update(_with_integers(obj))


def _sorted_json(value: Any) -> bytes:
    return orjson.dumps(value, option=orjson.OPT_SORT_KEYS)


def _with_integers(value: Any) -> Any:
    if type(value) is dict:
        return {name: _with_integers(item) for name, item in value.items()}
    if type(value) is list:
        return [_with_integers(item) for item in value]
    is_whole = type(value) is float and value.is_integer() and abs(value) < _INT64_END
    return int(value) if is_whole else value
