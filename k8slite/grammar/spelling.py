"""Undoes YAML's guesses in our own formats, where `012345` and `1.10` may be text. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Any, Final

import attrs

from k8slite.grammar.documents import Document, Unquoted
from k8slite.grammar.fields import Invalid, Key

OCTAL: Final = re.compile(r"[-+]?0[0-7_]+")
DECIMAL: Final = re.compile(r"\d+\.\d+")
UNTYPED: Final = ("parameters", "metadata", "chaosMesh")
"""The fields whose values have no type of their own, or that of another format."""


def with_text_as_written(
    document: Document, fields: Collection[str], *, except_decimals: bool = False
) -> Document:
    """Return the document with the values of these fields, or their entries, spelt as in the file.

    Embedded manifests keep the meaning that they have for kubectl. Raises Invalid for a number
    with a leading zero elsewhere, which YAML would read as octal. `except_decimals` is for a format
    that refuses `1.10` without quotes.
    """
    text_paths: set[tuple[Key, ...]] = set()

    def as_text(written: Any, path: tuple[Key, ...]) -> Any:
        if except_decimals and isinstance(written, Unquoted) and DECIMAL.fullmatch(written):
            return float(written)
        text_paths.add(path)
        return str(written) if isinstance(written, str) else written

    def read(data: Any, written: Any, path: tuple[Key, ...]) -> Any:
        if path and path[-1] in fields and not isinstance(written, list):
            if not isinstance(written, Mapping):
                return as_text(written, path)
            return {str(key): as_text(item, (*path, key)) for key, item in written.items()}
        if isinstance(data, list) and isinstance(written, list):
            pairs = enumerate(zip(data, written, strict=False))
            return [read(*pair, (*path, index)) for index, pair in pairs]
        if isinstance(data, Mapping) and isinstance(written, Mapping):
            if path and "apiVersion" in data:
                return data
            return {
                key: item if _is_untyped(key) else read(item, written.get(key, item), (*path, key))
                for key, item in data.items()
            }
        if type(data) is int and OCTAL.fullmatch(str(written)) and abs(data) > 7:
            advice = "leave out the leading zero, or put it in quotes if it is text"
            raise Invalid(f"YAML reads {written} as the octal number {data}: {advice}", *path)
        return data

    data = read(document.data, document.as_written(), ())
    return attrs.evolve(document, data=data, text_paths=frozenset(text_paths))


def _is_untyped(key: str) -> bool:
    return key in UNTYPED or key.startswith("x-")
