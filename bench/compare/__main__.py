"""Compare this checkout with a commit: start-up, idle cost, API, store, failover and images.

The two take turns in each part, so that other work on the machine affects both. A difference is
`within noise` unless Welch's test finds it at 95% and it is 3% or more. Among so many figures, one
may be named by chance: measure its part again with more rounds. The exit code is 0 whatever the
figures are. With the defaults it takes about ten minutes, in which nothing else should run.
"""

from __future__ import annotations

import argparse
import random
import sys
import tempfile
from collections import defaultdict
from functools import partial
from pathlib import Path
from typing import Any

from bench.compare import failovers
from bench.compare.parts import LONG_PARTS, PARTS
from bench.compare.ratios import Figure, compared, report, turns
from bench.compare.trees import copy_checkout, copy_commit
from raftkv.base.cli.parser import seconds as time_argument
from raftkv.bench.command import conclude, names_among

NAMES = [*PARTS, failovers.NAME]


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m bench.compare", description=__doc__)
    add = parser.add_argument
    add("commit", metavar="COMMIT", help="a commit, tag or branch of this repository")
    add("newer", nargs="?", metavar="NEWER", help="a commit to use in place of this checkout")
    add(
        "--only",
        type=names_among(NAMES),
        default=NAMES,
        metavar="PART,...",
        help=",".join(NAMES),
    )
    rounds = f"runs of each side (default: 3, and 1 for {' and '.join(LONG_PARTS)})"
    rounds += f"; for {failovers.NAME}, the runs of each case (default: {failovers.SEEDS})"
    add("--rounds", type=int, metavar="N", help=rounds)
    add(
        "--seed",
        type=int,
        default=random.randrange(10_000),
        help="selects the failover cases (default: a random seed, which is printed)",
    )
    add(
        "--cases",
        type=int,
        default=failovers.CASES,
        metavar="N",
        help="the number of failover cases (default: %(default)s)",
    )
    add("--seconds", type=time_argument, default=1.0, help="length of each load (default: 1)")
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")
    return parser


async def measure(options: argparse.Namespace, rows: list[dict[str, Any]]) -> dict[str, Any]:
    """Add the results of each part to `rows`. Raises BenchFailed."""
    names = (options.commit, options.newer or "this checkout")
    with tempfile.TemporaryDirectory(prefix="k8slite-compare-") as directory:
        second = Path(directory, "b")
        trees = (
            copy_commit(options.commit, Path(directory, "a")),
            copy_commit(options.newer, second) if options.newer else copy_checkout(second),
        )
        for part in options.only:
            if part == failovers.NAME:
                rounds = options.rounds or failovers.SEEDS
                rows += await failovers.compare(trees, rounds, options.seed, options.cases)
                continue
            values: dict[Figure, tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
            rounds = options.rounds or (1 if part in LONG_PARTS else 3)
            for number, side in enumerate(turns(rounds)):
                sys.stderr.write(f"{part}, round {number // 2 + 1}: {names[side]}\n")
                for figure, value in (await PARTS[part](trees[side], options.seconds)).items():
                    values[figure][side].append(value)
            rows += [compared(figure, *sides) for figure, sides in values.items()]
    return _results(options, rows)


def _results(options: argparse.Namespace, rows: list[dict[str, Any]]) -> dict[str, Any]:
    return {"commit": options.commit, "newer": options.newer, "seed": options.seed, "results": rows}


def main(words: list[str]) -> int:
    """Run the command line. Returns the exit code."""
    parser = build_parser()
    options = parser.parse_args(words)
    if (options.rounds is not None and options.rounds < 2) or not options.seconds > 0:
        parser.error("--rounds must be 2 or more, to show the noise, and --seconds above zero")
    if options.cases < 1:
        parser.error("--cases must be 1 or more")
    rows: list[dict[str, Any]] = []
    return conclude(
        "compare",
        partial(measure, options, rows),
        report,
        options.output,
        so_far=partial(_results, options, rows),
    )


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
