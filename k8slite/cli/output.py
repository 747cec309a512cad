"""Output of commands: tables for users, JSON for programs."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from raftkv.base.cli.table import format_table


class CommandFailed(Exception):
    """The command failed; the message is for the user. Exit code 1."""


def error_message(error: BaseException) -> str:
    """The message for an exception; for OSError, the file and what is wrong with it."""
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    return str(error)


def print_table(
    headings: Sequence[str],
    rows: Sequence[Sequence[object]],
    *,
    colours: Mapping[int, Mapping[str, str]] | None = None,
) -> None:
    """Print a kubectl-style table. `colours` maps each column's values to their colours."""
    print(format_table(headings, rows, colours=colours), end="")


def print_json(value: Any) -> None:
    print(json.dumps(value, indent=2, allow_nan=False))
