"""Parses flags, prints tables and sets the exit code for all benchmark commands.

Exit codes: 0 success; 1 an error, reported in one line on stderr; 2 wrong arguments; 130
interrupted. All started processes are stopped in each case.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import signal
import sys
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import trio

from raftkv.base.cli.parser import check_writable, seconds
from raftkv.base.cli.table import format_table
from raftkv.base.nursery import first_leaf
from raftkv.bench.processes import BenchFailed
from raftkv.bench.stores import etcd

__all__ = ["TOLD", "add_output", "conclude", "machine", "names_among", "numbers", "table"]

Results = dict[str, Any]
TOLD = (BenchFailed, OSError, trio.TooSlowError)
"""Expected errors, which are reported in one line without a stack trace."""


def add_output(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--dir",
        type=_directory,
        default=None,
        metavar="DIR",
        help="directory for the members' temporary data",
    )
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def _directory(text: str) -> str:
    try:
        check_writable(None, text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return text


def election_timeout(text: str) -> float:
    """Parse the value of `--election-timeout` into seconds."""
    if not 0.05 <= seconds(text) <= 50:
        raise argparse.ArgumentTypeError(f"{text!r} is not a time from 50ms to 50s")
    return seconds(text)


def numbers(text: str, least: int = 1) -> list[int]:
    """Parse `1,3,5` as a list. Raises ValueError with a message for users."""
    parts = text.split(",")
    found = [int(each) for each in parts if each.isascii() and each.strip().isdigit()]
    if len(found) != len(parts) or min(found) < least:
        raise ValueError(f"{text!r} is not a list of numbers like 1,3,5")
    return found


def names_among(choices: Collection[str]) -> Callable[[str], list[str]]:
    """The `type` of a flag that takes a comma-separated list of these choices."""

    def parse(text: str) -> list[str]:
        if not {*text.split(",")} <= {*choices}:
            raise argparse.ArgumentTypeError(f"{text!r}: choose from {', '.join(choices)}")
        return text.split(",")

    return parse


def conclude(
    name: str,
    measure: Callable[[], Awaitable[Results]],
    show: Callable[[Results], str],
    output: str,
    verdict: Callable[[Results], int] = lambda results: 0,
    so_far: Callable[[], Results] | None = None,
) -> int:
    """Run a benchmark and print its results as a table or JSON.

    Returns the exit code, which is that of `verdict` after a successful measurement.

    After an error or Ctrl-C, what `so_far` returns is printed, marked as `incomplete`.
    """

    def write(found: Results) -> Results:
        found = {"bench": name, "machine": machine(), **found}
        sys.stdout.write(json.dumps(found) + "\n" if output == "json" else show(found))
        return found

    try:
        with _terminated_like_interrupted():
            results = trio.run(measure)
    except (*TOLD, KeyboardInterrupt, BaseExceptionGroup) as raised:
        error = _main_error(raised)
        if so_far is not None and so_far()["results"]:
            write(so_far() | {"incomplete": True})
        if isinstance(error, KeyboardInterrupt):
            return 130
        if not isinstance(error, TOLD):
            raise
        words = str(error) or "timed out; the machine may be busy"
        sys.stderr.write(f"bench {name}: {words}\n")
        return 1
    return verdict(write(results))


def _main_error(raised: BaseException) -> BaseException:
    """Pick the error to report. Several hosts can fail at once, but that must not hide a bug."""
    if isinstance(raised, BaseExceptionGroup):
        return first_leaf(raised.split(TOLD)[1] or raised)
    return raised


@contextmanager
def _terminated_like_interrupted() -> Iterator[None]:
    """Handle SIGTERM like Ctrl-C within the block, so that cleanup runs."""
    before = signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)


def machine() -> dict[str, Any]:
    """A description of this machine, for the results."""
    found: dict[str, Any] = {
        "cpus": os.cpu_count(),
        "system": f"{platform.system()} {platform.release()}",
        "python": platform.python_version(),
    }
    try:
        found["etcd"] = etcd.version()
    except (BenchFailed, OSError):
        found["etcd"] = None
    return found


def table(columns: Mapping[str, str], results: Sequence[Mapping[str, Any]]) -> str:
    """Format results as a table. `columns` maps each heading to a field name."""
    rows = ([_cell(result.get(field)) for field in columns.values()] for result in results)
    return format_table(list(columns), rows, gap=2, right=True)


def _cell(value: Any) -> str:
    if value is None:
        return ""
    return f"{value:,.0f}" if isinstance(value, float) and value >= 1000 else str(value)
