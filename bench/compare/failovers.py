"""Compares simulated failovers in two source trees. The machine's load does not affect them."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import fmean
from typing import Any, Final

import trio

from bench.compare.ratios import BETTER, WORSE, Figure, compared
from bench.compare.trees import Tree
from raftkv.bench.processes import BenchFailed, last_line
from raftkv.bench.report.spread import NOISE, margin

NAME: Final = "failover"
SEEDS: Final = 10
SCRIPT: Final = Path(__file__).with_name("simulated_failover.py")
NEGLIGIBLE_MS: Final = 10

Runs = dict[str, list[tuple[float, int, list[str]]]]
"""For each case and seed: the outage in seconds, the split votes, and the clients' errors."""


async def compare(trees: Sequence[Tree], seeds: int) -> list[dict[str, Any]]:
    """Simulate every case in both trees, and return the result rows. Raises BenchFailed."""
    return list(rows_of(*[await simulate(tree, seeds) for tree in trees]))


async def simulate(tree: Tree, seeds: int) -> Runs:
    sys.stderr.write(f"{NAME}: simulating {seeds} seeds of each case\n")
    command = ["env", f"PYTHONPATH={tree.directory}", sys.executable, "-P", str(SCRIPT)]
    done = await trio.run_process(
        [*command, *map(str, range(seeds))], capture_stdout=True, capture_stderr=True, check=False
    )
    if done.returncode:
        raise BenchFailed(f"a simulated failover has crashed: {last_line(done.stderr)}")
    runs: Runs = json.loads(done.stdout)
    return runs


def rows_of(before: Runs, now: Runs) -> Iterator[dict[str, Any]]:
    """Compare each case. Split votes and errors get a row only if either side has some."""
    for case in before:
        sides = before[case], now[case]
        outages = [[1000 * seconds for seconds, _, _ in side] for side in sides]
        yield _row(f"{case}: outage, ms", outages, max(NEGLIGIBLE_MS, margin(*outages)))
        splits = [[count for _, count, _ in side] for side in sides]
        if any(map(any, splits)):
            yield _row(f"{case}: split votes", splits, margin(*splits))
        for error in sorted({each for side in sides for _, _, errors in side for each in errors}):
            counts = [[errors.count(error) for _, _, errors in side] for side in sides]
            # An error that clients never saw before is a regression, however rare it is.
            yield _row(f"{case}: {error}", counts, margin(*counts) if any(counts[0]) else 0)


def _row(name: str, sides: Sequence[Sequence[float]], noise: float) -> dict[str, Any]:
    """Compare the means, since a median would hide what happens in a minority of the seeds."""
    before, now = map(fmean, sides)
    verdict = NOISE if abs(now - before) <= noise else WORSE if now > before else BETTER
    return compared(Figure(name), [before], [now]) | {"verdict": verdict, "by_seed": sides}
