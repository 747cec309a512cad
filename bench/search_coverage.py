"""Times how soon a search has crashed a program at every point: `python -m bench.search_coverage`.

It needs root, redis-server, etcd, PostgreSQL and a checkout.
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Sequence
from math import inf
from pathlib import Path
from typing import Final, NamedTuple

import attrs

from bench.search import example
from k8slite.lab.journal.verdict import Result
from k8slite.lab.tools.search.loop import Progress, Search
from k8slite.lab.tools.search.planned_fault import Stage
from k8slite.lab.tools.search.results import SearchResult
from k8slite.lab.tools.search.run import plan_search
from k8slite.lab.tools.search.terminal import summary
from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.cli.table import format_table
from raftkv.bench.command import names_among

HEADINGS: Final = (
    "PROGRAM", "POINTS", "NOT REACHED", "CRASHED AT ALL AFTER S", "FAULTS TRIED", "AFTER S",
)  # fmt: skip


class Row(NamedTuple):
    scenario: str
    program: str = ""
    """The program whose directory the scenario needs as its parameter `bin`."""


ROWS: Final = {
    "redis": Row("redis-rewrite", "redis-server"),
    "etcd": Row("etcd-defrag", "etcd"),
    "postgresql": Row("postgresql"),
}


class Crashes(NamedTuple):
    """The numbers of points outside the first start. The other two are parts of the first."""

    known: int
    crashed: int
    unreachable: int
    is_surveyed: bool

    @classmethod
    def of(cls, result: SearchResult) -> Crashes:
        coverage = result.coverage
        cells = [e for e in coverage.items if e.sites[0].occasion.stage is not Stage.FIRST_START]
        known = {each.point for each in cells}
        crashed, open_ = (
            known & {each.point for each in some if each.mode.is_crash}
            for some in (coverage.tried, coverage.open)
        )
        is_surveyed = set(coverage.unsurveyed) <= {str(Stage.FIRST_START)}
        return cls(len(known), len(crashed), len(known - crashed - open_), is_surveyed)

    @property
    def is_complete(self) -> bool:
        return self.is_surveyed and 0 < self.known == self.crashed + self.unreachable


@attrs.define
class Stopwatch(Progress):
    """Notes when a search has crashed its program everywhere, and may interrupt it then."""

    search: Search
    is_whole: bool
    began: float = attrs.Factory(time.monotonic)
    crashed: float | None = None
    _runs: int = 0

    @property
    def seconds(self) -> float:
        return time.monotonic() - self.began

    def say(self, text: str) -> None:
        print(f"{self.seconds:4.0f}s {text}", file=sys.stderr)

    def look(self) -> None:
        runs = len(self.search.part.trials)
        if runs > self._runs:
            self._runs, crashes = runs, Crashes.of(self.search.result)
            self.say(f"crashed at {crashes.crashed} of {crashes.known} points")
            self.crashed = (self.crashed or self.seconds) if crashes.is_complete else None

    def waiting(self, runs: Sequence[str]) -> None:
        self.look()
        if self.crashed and not self.is_whole:
            raise KeyboardInterrupt


def measure(name: str, seconds: float, is_whole: bool, report: Path) -> list[str]:
    """The cells of one row of the table."""
    row, parameters = ROWS[name], {}
    if row.program:
        path = shutil.which(row.program) or sys.exit(f"error: {row.program} is not in the PATH")
        parameters["bin"] = os.path.dirname(path)
    search = plan_search(
        example(row.scenario), seed=1, report=report, parameters=parameters, until_covered=True
    )
    if search.part.trials:
        sys.exit(f"error: {report} has an earlier search: delete it, or choose another --report")
    watch = Stopwatch(search, is_whole)
    try:
        search.run(seconds, 0, inf, watch)
    except KeyboardInterrupt:
        if is_whole or not watch.crashed:
            raise
    watch.look()
    result = search.result
    crashes = Crashes.of(search.result)
    print(f"{name}:\n{summary(result)}\n", file=sys.stderr)
    crashed = f"{watch.crashed:.0f}" if watch.crashed else f"only at {crashes.crashed}"
    if result.result is Result.FAIL:
        crashed = "it has a finding"
    cells = [name, str(crashes.known), str(crashes.unreachable), crashed]
    tried = f"{len(result.coverage.tried)} of {len(result.coverage.items)}"
    return [*cells, tried, f"{watch.seconds:.0f}"] if is_whole else cells


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.search_coverage", description=__doc__)
    add = parser.add_argument
    add("--only", type=names_among(ROWS), default=list(ROWS), help=",".join(ROWS))
    add("--for", type=time_argument, default=900, dest="seconds", help="at most (default: 15m)")
    add("--whole", action="store_true", help="go on until each point has had each fault")
    add("--report", type=Path, help="keep the directories of the searches there")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        place = Path(options.report or scratch).resolve()
        rows = [
            measure(name, options.seconds, options.whole, place / name) for name in options.only
        ]
    print(format_table(HEADINGS[: len(rows[0])], rows), end="")


if __name__ == "__main__":
    main()
