"""Typed messages between the processes of a cluster, and their form in JSON. Pure.

A message is an attrs class whose fields are the keys of a JSON object. Fields that are None are
left out, and an infinite number is null. A reader ignores unknown keys, because a cluster keeps
running while k8slite is upgraded.
"""

from __future__ import annotations

import functools
import json
import math
import types
from collections.abc import Iterable, Mapping
from typing import Any, ClassVar, Generic, Literal, TypeVar, cast, get_args, get_origin

import attrs

Json = dict[str, Any]
T = TypeVar("T")
R = TypeVar("R", bound="Request[Any]")


@attrs.frozen
class Request(Generic[T]):
    """A request whose answer has type `T`. The `op` key identifies its class to the receiver.

    A subclass needs `attrs.frozen` only if it has fields.
    """

    op: ClassVar[str]

    def read_answer(self, answer: Any) -> T:
        """The typed form of the receiver's answer. Raises ValueError."""
        (kind,) = get_args(cast(Any, self).__orig_bases__[0])
        return cast(T, None if kind is types.NoneType else from_json(kind, answer))


def parse(message: Json, kinds: Iterable[type[R]]) -> R | None:
    """The request in a message; None if it is of none of these kinds. Raises ValueError."""
    kind = next((kind for kind in kinds if kind.op == message.get("op")), None)
    return None if kind is None else from_json(kind, message, kind.op)


def as_line(message: object) -> bytes:
    """Encode a message as a line of JSON. None is encoded as an empty object."""
    return json.dumps({} if message is None else message, default=_as_object).encode() + b"\n"


def to_json(message: object) -> Any:
    """A message as plain data."""
    return json.loads(as_line(message))


def _as_object(value: Any) -> Any:
    """Convert one level of a value to JSON. Classes can define `to_json` and `from_json`."""
    if hasattr(value, "to_json"):
        return value.to_json()
    if isinstance(value, Mapping):
        return dict(value)
    fields = attrs.asdict(value, recurse=False, filter=lambda _, item: item is not None)
    fields = {name: None if item == math.inf else item for name, item in fields.items()}
    return {"op": value.op, **fields} if isinstance(value, Request) else fields


def from_json(kind: type[T], data: Any, where: str = "") -> T:
    """The reverse of `to_json`. Raises ValueError, which names the field that is wrong."""
    return cast(T, _read(kind, data, where or kind.__name__))


def _read(kind: Any, data: Any, where: str) -> Any:
    origin = get_origin(kind)
    arguments = get_args(kind)
    if data is None and float in (kind, *arguments) and origin in (None, types.UnionType):
        return math.inf
    if origin is types.UnionType:  # only `X | None`
        return None if data is None else _read(arguments[0], data, where)
    if kind is Any or type(data) is kind or (kind is float and type(data) is int):
        return data
    if origin is Literal and data in arguments:
        return data
    if origin in (tuple, list) and isinstance(data, list):
        return origin(_read(arguments[0], item, where) for item in data)
    if origin in (dict, Mapping) and isinstance(data, dict):
        return {key: _read(arguments[1], item, f"{where}.{key}") for key, item in data.items()}
    if origin is None and attrs.has(kind) and isinstance(data, dict):
        return _read_object(kind, data, where)
    raise ValueError(f"{where} cannot be {data!r:.40}")


def _read_object(kind: Any, data: Json, where: str) -> Any:
    if hasattr(kind, "from_json"):
        return kind.from_json(data)
    values = {}
    for field in _fields_of(kind):
        if field.name in data:
            values[field.name] = _read(field.type, data[field.name], f"{where}.{field.name}")
        elif field.default is attrs.NOTHING:
            raise ValueError(f"{where} needs the field {field.name}")
    return kind(**values)


@functools.cache
def _fields_of(kind: Any) -> Any:
    return attrs.fields(attrs.resolve_types(kind))
