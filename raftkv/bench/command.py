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
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import attrs
import trio

from raftkv.base.cli.parser import check_writable, seconds
from raftkv.base.nursery import first_leaf
from raftkv.base.own_files import check_replaceable, head_of
from raftkv.base.page import is_page
from raftkv.base.version import VERSION
from raftkv.bench.disturbance import Sample, disturbance, sample, sampling
from raftkv.bench.processes import BenchFailed
from raftkv.bench.report import raw, trust
from raftkv.bench.report.caveats import warning_paragraphs
from raftkv.bench.report.plot import is_chart
from raftkv.bench.stores import etcd

Results = dict[str, Any]
TOLD = (BenchFailed, OSError, trio.TooSlowError)
"""Expected errors, which are reported in one line without a stack trace."""
LONG_SECONDS = 10.0
"""Before a run of at least this duration, the user is warned if the machine is busy."""
LOOK_SECONDS = 0.5
LOOK_TOLERANCE = 2 * trust.TOLERANCE
"""A brief look is coarse, and sees the end of whatever started the benchmark."""


@attrs.frozen(kw_only=True)
class Outputs:
    """What a benchmark of the store offers beyond its table and its JSON."""

    planned_seconds: float | None = LONG_SECONDS
    """The expected duration, or None if other work on the machine cannot affect the results."""
    warnings: Callable[[Results], list[str]] | None = None
    """The warnings that `show` prints. Without it, those about other work follow the table."""
    rows: Callable[[Results], Iterable[Results]] | None = None
    """The rows for `-o csv`."""
    files: Sequence[tuple[str | None, Callable[[Results], str]]] = ()
    """The paths that the user may have given, each with the function that renders its file."""


class Explicit(argparse.Action):
    """Stores a value, and sets `has_fixed_NAME` to tell it from a default that can adapt."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: Any,
        option_string: str | None = None,
    ) -> None:
        vars(namespace).update({self.dest: values, f"has_fixed_{self.dest}": True})


def add_output(parser: argparse.ArgumentParser, *, csv: bool = False) -> None:
    add = parser.add_argument
    add(
        "--dir",
        type=_directory,
        default=None,
        metavar="DIR",
        help="directory for the members' temporary data",
    )
    add(
        "-o",
        "--output",
        choices=("table", "json", "csv") if csv else ("table", "json"),
        default="table",
        help="default: table" + "; csv has a row for each round or trial" * csv,
    )


def check_output_files(directory: str | None, chart: str | None, report: str | None = None) -> None:
    """Refuse files that cannot be written, or that are not ours. Raises ValueError, ForeignFile."""
    for file, what, is_ours in (
        (chart, "a chart of raftkv", lambda path: is_chart(head_of(path))),
        (report, "a report", is_page),
    ):
        check_writable(file, directory)
        if file:
            check_replaceable(Path(file), what, is_ours)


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
    outputs: Outputs | None = None,
) -> int:
    """Run a benchmark and print its results as a table, JSON or CSV.

    Returns the exit code, which is that of `verdict` after a successful measurement.

    After an error or Ctrl-C, what `so_far` returns is printed, marked as `incomplete`. With
    `outputs`, the results also say how much CPU time other programs used.
    """
    samples: list[Sample] = []

    async def run() -> Results:
        if outputs is None or outputs.planned_seconds is None:
            return await measure()
        if outputs.planned_seconds >= LONG_SECONDS:
            await _warn_if_busy()
        async with sampling(samples):
            return await measure()

    def complete(found: Results) -> Results:
        found = {"bench": name, "machine": machine(), **found}
        if len(samples) > 1:
            found["disturbance"] = disturbance(samples).rounded()
        if outputs:
            found["warnings"] = (outputs.warnings or trust.warnings)(found)
        return found

    try:
        with _terminated_like_interrupted():
            results = trio.run(run)
    except (*TOLD, KeyboardInterrupt, BaseExceptionGroup) as raised:
        error = _main_error(raised)
        if so_far is not None and so_far()["results"]:
            _write(complete(so_far() | {"incomplete": True}), show, output, outputs)
        if isinstance(error, KeyboardInterrupt):
            return 130
        if not isinstance(error, TOLD):
            raise
        words = str(error) or "timed out; the machine may be busy"
        sys.stderr.write(f"bench {name}: {words}\n")
        return 1
    results = complete(results)
    return _write(results, show, output, outputs) or verdict(results)


async def _warn_if_busy() -> None:
    start = sample()
    await trio.sleep(LOOK_SECONDS)
    found = disturbance([start, sample()])
    if found.exceeds(LOOK_TOLERANCE):
        sys.stderr.write(
            f"warning: this machine is busy, so the results will be unreliable: "
            f"{trust.shares(found)}\n"
        )


def _write(
    results: Results, show: Callable[[Results], str], output: str, outputs: Outputs | None
) -> int:
    """Print the results, and write the files. Returns an exit code."""
    if output == "json":
        sys.stdout.write(json.dumps(results) + "\n")
    elif output == "csv" and outputs and outputs.rows:
        sys.stdout.write(raw.as_csv(outputs.rows(results)))
        sys.stderr.writelines(f"warning: {each}\n" for each in results["warnings"])
    else:
        appended = results["warnings"] if outputs and not outputs.warnings else ()
        sys.stdout.write("\n".join([show(results), *warning_paragraphs(appended)]))
    for file, render in outputs.files if outputs else ():
        try:
            if file is not None:
                Path(file).write_text(render(results), "utf-8")
        except OSError as error:
            sys.stderr.write(f"bench {results['bench']}: {file}: {error.strerror}\n")
            return 1
    return 0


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
        "raftkv": VERSION,
        "python": platform.python_version(),
    }
    try:
        found["etcd"] = etcd.version()
    except (BenchFailed, OSError):
        found["etcd"] = None
    return found
