"""Converts records to lines of JSON and back. Pure.

A line is an object with the record's `type` and its fields, without those that have their default.
Times are rounded to microseconds. A reader ignores types and fields that it does not know.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from types import UnionType
from typing import Any, Final, Literal, NamedTuple, get_args, get_origin, get_type_hints

import orjson

from k8slite.lab.journal.records import Op, Probe, Record
from k8slite.lab.journal.replies import ErrorText, read_error, reply_fields

Reader = Callable[[Any], Any]
"""Returns a value of JSON as its field holds it. Raises ValueError if it has another type."""

REQUIRED: Final = object()
TIMES: Final = frozenset({"t", "sent", "end"})
LATEST: Final = 1e9
"""The bound on the seconds between any time of a run and its start. Views can rely on it."""
REPEATED: Final = frozenset({"load", "key", "member", "error", "source", "lease", "holder"})
"""Fields with few distinct texts, of which a large journal should hold one copy."""
OF_USERS: Final = (b'{"type":"call"', b'{"type":"observation"', b'{"type":"run"')
"""How the lines begin that can hold any value of a user."""
LONG_INTEGER: Final = re.compile(rb"\d{19}")
"""It may not fit into 64 bits, and orjson would then round it."""


class _Field(NamedTuple):
    name: str
    default: Any
    read: Reader


def _exactly(kind: type) -> Reader:
    def read(value: Any) -> Any:
        if type(value) is not kind:
            raise ValueError
        return value

    return read


def _number(value: Any) -> float:
    if type(value) not in (float, int) or not -LATEST < value < LATEST:
        raise ValueError
    return float(value)


def _reader(hint: Any) -> Reader:
    origin = get_origin(hint)
    arguments = get_args(hint)
    if hint is Any:
        return lambda value: value
    if origin is Literal:
        return {word: word for word in arguments}.__getitem__
    if origin is UnionType:
        present = _reader(arguments[0])
        return lambda value: None if value is None else present(value)
    if origin is Mapping:
        return _exactly(dict)
    as_list = _exactly(list)
    if origin is Sequence:
        item = _reader(arguments[0])
        return lambda value: tuple(map(item, as_list(value)))
    if origin is tuple:
        parts = [_reader(argument) for argument in arguments]
        return lambda value: tuple(r(v) for r, v in zip(parts, as_list(value), strict=True))
    return _number if hint is float else _exactly(hint)


def _fields(kind: Any) -> tuple[_Field, ...]:
    return tuple(
        _Field(
            name,
            kind._field_defaults.get(name, REQUIRED),
            sys.intern if name in REPEATED else _reader(hint),
        )
        for name, hint in get_type_hints(kind).items()
    )


TYPES: Final[dict[str, Any]] = {
    kind.__name__[0].lower() + kind.__name__[1:]: kind for kind in get_args(Record)
}
"""The class of each `type`, such as `faultStarted`."""
_NAMES: Final = {kind: name for name, kind in TYPES.items()}
_FIELDS: Final = {kind: _fields(kind) for kind in TYPES.values()}
_ERROR: Final = Op._fields.index("error")
_SEEN: Final = Probe._fields.index("seen")


def to_json(record: Record) -> dict[str, Any]:
    """The object that the record's line holds."""
    kind = type(record)
    found: dict[str, Any] = {"type": _NAMES[kind]}
    values: Sequence[Any] = record
    for (name, default, _), value in zip(_FIELDS[kind], values, strict=True):
        if name in TIMES:
            found[name] = round(value, 6)
        elif value != default or name == "version":
            found[name] = value
    if type(record) is Op and type(record.error) is ErrorText:
        found.update(reply_fields(record.reply))
    elif type(record) is Probe and type(record.seen) is ErrorText:
        found.update(reply_fields(record.seen.reply))
    return found


def encode(record: Record) -> bytes:
    """The record's line, with its end."""
    found = to_json(record)
    options = orjson.OPT_APPEND_NEWLINE | orjson.OPT_NON_STR_KEYS
    try:
        return orjson.dumps(found, _plain, options)
    except TypeError:
        found = _without_surrogates(found)
    try:
        return orjson.dumps(found, _plain, options)
    except TypeError:  # an integer beyond 64 bits, or very deep nesting
        return json.dumps(found, default=_plain, separators=(",", ":")).encode() + b"\n"


def _plain(value: Any) -> Any:
    if isinstance(value, Mapping):
        return dict(value)
    return list(value) if isinstance(value, tuple) else str(value)


def _without_surrogates(value: Any) -> Any:
    """Replace the surrogates that Python uses for undecodable bytes, as in file names."""
    if isinstance(value, str):
        return value.encode(errors="replace").decode()
    if isinstance(value, Mapping):
        return {_without_surrogates(k): _without_surrogates(v) for k, v in value.items()}
    return [_without_surrogates(v) for v in value] if isinstance(value, list | tuple) else value


def decode(line: bytes) -> Record | None:
    """The record of a line, or None if its type is unknown. Raises ValueError if it is damaged."""
    try:
        is_exact = line.startswith(OF_USERS) and LONG_INTEGER.search(line)
        found = json.loads(line) if is_exact else orjson.loads(line)
    except (ValueError, RecursionError):
        raise ValueError("it is not JSON") from None
    if type(found) is not dict or type(found.get("type")) is not str:
        raise ValueError("it is not an object with a type")
    kind = TYPES.get(found["type"])
    if kind is None:
        return None
    values = []
    for name, default, read in _FIELDS[kind]:
        if name in found:
            try:
                values.append(read(found[name]))
            except (ValueError, TypeError, KeyError):
                raise ValueError(f"its field {name} has a wrong value") from None
        elif default is REQUIRED:
            raise ValueError(f"it lacks the field {name}")
        else:
            values.append(default)
    if kind is Op:
        values[_ERROR] = read_error(values[_ERROR], found)
    elif kind is Probe:
        values[_SEEN] = read_error(values[_SEEN], found)
    record: Record = tuple.__new__(kind, values)
    return record
