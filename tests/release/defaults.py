"""Finds the defaults of arguments and fields, and the lengths of the records that are tuples."""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Iterator, Mapping
from enum import Enum
from pkgutil import resolve_name

import attrs

from raftkv.base.version import VERSION
from tests.release.record import Fact

LENGTH = "(length)"
TEXT_LENGTH_MAX = 40
"""A longer text is a message, whose wording is not promised."""


def offered(names: Iterable[Fact]) -> Iterator[Fact]:
    """The defaults of the functions, methods and classes among these facts of modules."""
    for module, name, use in names:
        if use.startswith(("def", "async", "class")):
            detail = detail_of(module, name)
            if detail and "=" in detail:
                yield Fact(f"= {module}", name, detail)


def detail_of(module: str, name: str) -> str | None:
    """Such as `defaults rate=20 wait=True`. None if the name does not exist."""
    try:
        found = resolve_name(f"{module}:{name}")
    except (ImportError, AttributeError):
        return None
    if inspect.isclass(found) and issubclass(found, Enum):  # its signature is Python's own
        return written({})
    try:
        values = {key: each.default for key, each in inspect.signature(found).parameters.items()}
    except (TypeError, ValueError):
        values = {}
    if hasattr(found, "_fields") and issubclass(found, tuple):  # programs unpack these
        values[LENGTH] = len(found._fields)
    return written(values)


def written(values: Mapping[str, object]) -> str:
    """The detail for those defaults that are plain values. Versions are meant to change."""
    words = {key: _word(value) for key, value in values.items() if key not in ("version", "format")}
    return " ".join(["defaults", *(f"{key}={word}" for key, word in words.items() if word)])


def _word(value: object) -> str:
    if value is attrs.NOTHING:  # a factory computes it
        return ""
    if isinstance(value, Enum):
        return value.name or ""
    if isinstance(value, int | float):
        return repr(value).removesuffix(".0")
    if isinstance(value, str):
        # An absolute path may be that of this machine.
        is_plain = len(value) <= TEXT_LENGTH_MAX and VERSION not in value and value[:1] != "/"
        return repr(value).replace(" ", r"\x20") if value and is_plain else ""
    if type(value) in (tuple, list):
        words = list(map(_word, value))
        return ",".join(words) if all(words) else ""
    return ""
