"""Output for people and programs: tables, JSON, and bytes that may not be text."""

from __future__ import annotations

import base64
import io
import json
import sys
from collections.abc import Iterable, Sequence
from typing import Any

from raftkv.base.cli.table import format_table


def keep_bytes() -> None:
    """Let standard output write the result of `text` as the original bytes, in any locale."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        if sys.stdout.isatty():
            sys.stdout.reconfigure(errors="backslashreplace")
        else:
            sys.stdout.reconfigure(encoding="utf-8", errors="surrogateescape")


def text(data: bytes) -> str:
    """Decode UTF-8 for standard output. Invalid bytes are escaped, unless it keeps them."""
    is_kept = sys.stdout.errors == "surrogateescape"
    return data.decode("utf-8", "surrogateescape" if is_kept else "backslashreplace")


def json_bytes(data: bytes) -> str | dict[str, str]:
    """A string if the bytes are UTF-8, else `{"base64": ...}`."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def write(line: str) -> None:
    sys.stdout.write(line + "\n")


def write_json(value: Any) -> None:
    sys.stdout.write(json.dumps(value, ensure_ascii=False) + "\n")
    sys.stdout.flush()


def write_table(headings: Sequence[str], rows: Iterable[Sequence[Any]]) -> None:
    """Print a table whose columns are as wide as their contents, and two spaces apart."""
    sys.stdout.write(format_table(headings, rows, gap=2))
