"""Compares simulated failovers in two source trees. The machine's load does not affect them.

The 24 cases (`--cases`) are drawn from `--seed`, which is random by default, and each runs ten
times (`--rounds`). They vary the cluster size, timeouts, round trips and jitter, and add dead or
briefly absent followers, slow disks, slow pings and firewalls.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import fmean
from typing import Any, Final

import trio

from bench.compare.ratios import BETTER, WORSE, Figure, compared
from bench.compare.simulated_failover import Outcome
from bench.compare.trees import Tree
from raftkv.bench.processes import BenchFailed, last_line
from raftkv.bench.report.spread import NOISE, margin

NAME: Final = "failover"
SEEDS: Final = 10
CASES: Final = 24
SCRIPT: Final = Path(__file__).with_name("simulated_failover.py")
NEGLIGIBLE_MS: Final = 10

Runs = dict[str, list[Outcome]]
"""The outcomes of each case, one for each round."""


async def compare(
    trees: Sequence[Tree], seeds: int, case_seed: int = 0, cases: int = CASES
) -> list[dict[str, Any]]:
    """Simulate every case in both trees, and return the result rows. Raises BenchFailed."""
    return list(rows_of(*[await simulate(tree, seeds, case_seed, cases) for tree in trees]))


async def simulate(tree: Tree, seeds: int, case_seed: int = 0, cases: int = CASES) -> Runs:
    sys.stderr.write(
        f"{NAME}: simulating {cases} cases of --seed {case_seed}, {seeds} times each\n"
    )
    command = ["env", f"PYTHONPATH={tree.directory}", sys.executable, "-P", str(SCRIPT)]
    done = await trio.run_process(
        [*command, *map(str, (case_seed, cases, seeds))],
        capture_stdout=True,
        capture_stderr=True,
        check=False,
    )
    if done.returncode:
        raise BenchFailed(f"a simulated failover has crashed: {last_line(done.stderr)}")
    return {case: [Outcome(*run) for run in runs] for case, runs in json.loads(done.stdout).items()}


def rows_of(before: Runs, now: Runs) -> Iterator[dict[str, Any]]:
    """Compare each case. Split votes and errors get a row only if either side has some."""
    for case in before:
        sides = before[case], now[case]
        outages = [[1000 * run.outage_seconds for run in side] for side in sides]
        yield _row(f"{case}: outage, ms", outages, max(NEGLIGIBLE_MS, margin(*outages)))
        outages = [[1000 * run.watch_outage_seconds for run in side] for side in sides]
        yield _row(f"{case}: watch outage, ms", outages, max(NEGLIGIBLE_MS, margin(*outages)))
        splits = [[run.split_votes for run in side] for side in sides]
        if any(map(any, splits)):
            yield _row(f"{case}: split votes", splits, margin(*splits))
        for error in sorted({error for side in sides for run in side for error in run.errors}):
            counts = [[run.errors.count(error) for run in side] for side in sides]
            # An error that clients never saw before is a regression, however rare it is.
            yield _row(f"{case}: {error}", counts, margin(*counts) if any(counts[0]) else 0)


def _row(name: str, sides: Sequence[Sequence[float]], noise: float) -> dict[str, Any]:
    """Compare the means, since a median would hide what happens in a minority of the seeds."""
    before, now = map(fmean, sides)
    verdict = NOISE if abs(now - before) <= noise else WORSE if now > before else BETTER
    return compared(Figure(name), [before], [now]) | {"verdict": verdict, "by_seed": sides}
