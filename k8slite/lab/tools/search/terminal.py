"""Prints the progress and the verdict of a search."""

from __future__ import annotations

import sys
import textwrap
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from k8slite.lab.experiments.progress import say, show
from k8slite.lab.faults.points import Point
from k8slite.lab.report.results.summary import COLOURS, printable, printable_command, remark_lines
from k8slite.lab.tools.search.findings import fate_of_last_call
from k8slite.lab.tools.search.loop import Progress
from k8slite.lab.tools.search.private_files import private_words
from k8slite.lab.tools.search.results import Finding, SearchResult
from raftkv.base.cli.colour import colour
from raftkv.base.words import pluralize

TURN_SECONDS: Final = 2
POINTS_SHOWN: Final = 15
CALLS_SHOWN: Final = 5
LINE_CHARS_MAX: Final = 200
LINES_SHOWN: Final = 5
QUIET_SECONDS: Final = 30.0
"""When stderr is not a terminal, a status line is printed after this much silence."""


class TerminalProgress(Progress):
    """Prints progress to stderr, with a live status line if that is a terminal."""

    def __init__(self) -> None:
        self._began = self._said = time.monotonic()

    def say(self, text: str) -> None:
        self._said = time.monotonic()
        say(text)

    def waiting(self, runs: Sequence[str]) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self._began), 60)
        if sys.stderr.isatty() and runs:  # a line has room for one, so they take turns
            runs = [runs[seconds // TURN_SECONDS % len(runs)]]
        text = printable(f"{minutes}:{seconds:02} {'; '.join(runs)}")
        if sys.stderr.isatty():
            show(text)
        elif time.monotonic() > self._said + QUIET_SECONDS:
            self.say(text)


def summary(result: SearchResult, page: Path | None = None) -> str:
    """Format the coverage or the findings, the report's path `page`, and the verdict.

    The verdict comes last, because CI logs often show only the last lines.
    """
    report = [f"Report: {page}"] if page else []
    word = colour(result.result.upper(), COLOURS[result.result])
    name = printable(result.name)
    if not result.failing:
        covered = map(printable, _coverage(result)) if result.parts[0].unit == "trial" else ()
        verdict = f"{word} {name}: {printable(result.sentence)}{remark_lines(result.remarks)}"
        return "\n".join([*covered, *report, verdict])
    blocks = []
    for finding in result.findings:
        sentence = finding.sentence if finding.failure else f"{name}: {finding.sentence}"
        remarks = remark_lines([*finding.remarks, *result.egress_remarks])
        verdict = f"{word} {printable(sentence)}{remarks}"
        if finding.command:
            verdict += f"\nRepeat it with:\n    {printable_command(finding.command)}"
        blocks.append("\n".join([*map(printable, _evidence(finding)), verdict]))
    return "\n\n".join([*report, *blocks])


def _coverage(result: SearchResult) -> Iterator[str]:
    if covered := result.covered():
        yield "Faults that took effect:"
    width = max([10, *map(len, covered)])
    for kind, roles in covered.items():
        yield f"  {kind:{width}} {', '.join(f'{role} {n}' for role, n in roles.items())}"
    speed = f"{result.trials_per_minute:.1f} trials per minute"
    yield f"Leaders changed {pluralize(result.elections, 'time')}; {speed}."
    points = result.points()
    for sentence, others in map(points.coverage, points.groups):
        yield f"The search {sentence}. Remaining:" if others else f"The search {sentence}."
        yield from (f"  {each}" for each in others[:POINTS_SHOWN])
        if more := others[POINTS_SHOWN:]:
            yield f"  and {len(more):,} more, which the report lists"
    if result.left_out:
        yield "Not tested:"
    yield from (f"  {text}" for text in result.left_out)


def _evidence(finding: Finding) -> Iterator[str]:
    """Yield the violation and, for a crash point, the syscalls before it and the log after it."""
    if finding.failure is None or (run := finding.failure.proven().proof) is None:
        return
    if run.calls:
        yield f"Last file syscalls of {run.calls[0].pod}:"
        *before, last = (Point(each.call, each.path, each.to) for each in run.calls[-CALLS_SHOWN:])
        yield from (f"  {each}" for each in before)
        yield f"  {last}   <- {fate_of_last_call(run)}"
    if run.logged:
        yield "Last log lines after the fault:"
        yield from (
            f"  {textwrap.shorten(line, LINE_CHARS_MAX)}" for line in run.logged[-LINES_SHOWN:]
        )
    yield run.reason
    if finding.private_files:
        yield private_words(finding)
