"""The value types of a cluster's config file. Lists are converted to flag syntax (pure)."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import PurePath
from typing import Any, Final

import attrs

from k8slite.cluster.settings.mounts import SharedPath, format_mounts, parse_mounts
from k8slite.cluster.settings.ports import parse_port
from k8slite.grammar.fields import (
    BOOLEAN,
    POSITIVE_DURATION,
    TEXT,
    Type,
    at,
    duration_text,
    integer,
    list_of,
    mapping,
    matching,
    option,
    record,
)


def _read_scalar(value: Any) -> str:
    if isinstance(value, bool | int):
        return str(value).lower()
    text: str = TEXT.read("" if value is None else value)  # 1.10 would become 1.1
    return text


SCALAR: Final = Type(_read_scalar, {"type": ["string", "boolean", "integer", "null"]})
"""Text, for which YAML's `true` and whole numbers need no quotes."""
TIME: Final = Type(
    lambda value: duration_text(POSITIVE_DURATION.read(value)), POSITIVE_DURATION.schema
)
"""A duration with its unit, kept as text in one spelling, so that `1000ms` equals `1s`."""


def pairs(key: Type, value: Type) -> Type:
    """Create a field type that parses a mapping into a sorted tuple of pairs."""

    def read(given: Any) -> tuple[tuple[Any, Any], ...]:
        found = []
        for name, each in mapping(given).items():
            with at(name):
                found.append((key.read(name), value.read(each)))
        return tuple(sorted(found))

    schema = {"type": ["object", "null"], "additionalProperties": value.schema}
    return Type(read, schema, lambda found: {name: value.write(each) for name, each in found})


def joined(item: Type) -> Type:
    """Create a field type that reads a list, or comma-separated text, into flag syntax."""
    items = list_of(item)

    def read(value: Any) -> str:
        listed = value.split(",") if isinstance(value, str) else value
        return ",".join(items.read([value] if type(value) is int else listed or ()))

    schema = {"anyOf": [items.schema, item.schema]}
    return Type(read, schema, lambda text: text.split(",") if text else [])


def numbers(low: int, high: int) -> Type:
    """Create a field type that reads a list of whole numbers into flag syntax."""
    number = integer(low, high)

    def read(value: Any) -> str:
        is_digits = isinstance(value, str) and value.isdecimal()
        return str(number.read(int(value) if is_digits else value))

    def write(text: str) -> list[int]:
        return [int(word) for word in text.split(",") if word]

    return attrs.evolve(joined(Type(read, number.schema)), write=write)


def _read_port(value: Any) -> str:
    return str(parse_port(str(value) if type(value) is int else TEXT.read(value)))


PORTS: Final = joined(Type(_read_port, {"type": ["string", "integer"]}))
PATH: Final = matching(r"[^\x00]+", "a path")
FILE: Final = attrs.evolve(PATH)
"""The path of a file, which `up` checks to be readable."""
PATH_LIST: Final = joined(matching(r"[^\x00,]+", "a path without commas"))


@attrs.frozen(kw_only=True)
class _MountFields:
    """A directory, file or device of the machine that all nodes see."""

    host_path: str = option(PATH, "where it is on the machine")
    node_path: str = option(PATH, "where it is on the nodes (default: the same path)", "")
    read_only: bool = option(BOOLEAN, "whether pods can only read it (default: false)", False)


_MOUNT_FIELDS: Final = record(_MountFields)


def _read_mount(value: Any) -> list[SharedPath]:
    if isinstance(value, Mapping):
        value = str(SharedPath(*attrs.astuple(_MOUNT_FIELDS.read(value))))
    if isinstance(value, PurePath):
        return [SharedPath(str(value))]
    return parse_mounts(TEXT.read(value))


def _read_mounts(value: Any) -> str:
    listed = _MOUNT_LIST.read(value if isinstance(value, list | tuple | None) else [value])
    return format_mounts(mount for mounts in listed for mount in mounts)


_MOUNT: Final = Type(_read_mount, {"anyOf": [TEXT.schema, _MOUNT_FIELDS.schema]})
_MOUNT_LIST: Final = list_of(_MOUNT)
MOUNTS: Final = Type(
    _read_mounts,
    {"anyOf": [_MOUNT_LIST.schema, _MOUNT.schema]},
    lambda text: [str(mount) for mount in parse_mounts(text)],
)
"""The values of --mount. Each is text, or a mapping as in a node's `mounts`."""

_WORD: Final = matching(r" *[^,\s]+ *", "one word")
WORDS: Final = joined(attrs.evolve(_WORD, read=lambda value: _WORD.read(value).strip()))


def assignments(value: Type) -> Type:
    """Create a field type that reads a mapping as `A=1,B=2`. A list of values repeats its key."""
    entries = pairs(_WORD, value)

    def read(given: Any) -> str:
        if isinstance(given, str):
            return given
        found = entries.read(given)
        return ",".join(f"{key}={each}" for key, text in found for each in text.split(","))

    def write(text: str) -> dict[str, Any]:
        found: dict[str, list[str]] = {}
        for key, _, each in (pair.strip().partition("=") for pair in text.split(",") if pair):
            found.setdefault(key, []).append(each)
        return {key: value.write(",".join(values)) for key, values in found.items()}

    return Type(read, {"anyOf": [entries.schema, TEXT.schema]}, write)


SWITCH: Final = Type(
    lambda value: str(BOOLEAN.read(value)).lower(), BOOLEAN.schema, lambda text: text == "true"
)
