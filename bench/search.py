"""Searches programs with known bugs, and their sound variants: `python -m bench.search`.

It needs root, redis-server, etcd, a checkout, and pip's index for two versions of PySyncObj.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final, NamedTuple

from k8slite.experiments import search_scenario
from raftkv.base.cli.table import format_table

PYSYNCOBJ: Final = str(Path(__file__).parents[1] / "examples/pysyncobj/app.yaml")
SOUND_MINUTES: Final = 15
NO_POWER_LOSS: Final = ("kill", "restart", "pause", "partition", "delay")
"""No version of PySyncObj syncs its journal, so power losses would hide the bug of 0.3.15."""


class Row(NamedTuple):
    scenario: str
    parameters: dict[str, str]
    minutes: float
    has_bug: bool = True
    faults: tuple[str, ...] = ("fair",)


ROWS: Final = {
    "sentinel": Row("redis-sentinel", {}, 3),
    "redis-everysec": Row("redis-power-loss", {"sync": "everysec"}, 3),
    "redis-always": Row("redis-power-loss", {"sync": "always"}, SOUND_MINUTES, False),
    "etcd-serializable": Row("etcd-reads", {"reads": "serializable"}, 3),
    "etcd-linearizable": Row("etcd-reads", {"reads": "linearizable"}, SOUND_MINUTES, False),
    "pysyncobj-0.3.15": Row(PYSYNCOBJ, {}, 20, True, NO_POWER_LOSS),
    "pysyncobj-0.3.16": Row(PYSYNCOBJ, {}, SOUND_MINUTES, False, NO_POWER_LOSS),
}


def environment_with(requirement: str, place: Path) -> str:
    """Make a virtual environment with one package, and return its path."""
    subprocess.run([sys.executable, "-m", "venv", place], check=True)
    subprocess.run([place / "bin/pip", "install", "--quiet", requirement], check=True)
    return str(place)


def measure(name: str, searches: int, place: Path) -> list[str]:
    """The cells of one row of the table."""
    row = ROWS[name]
    parameters = dict(row.parameters)
    if row.scenario == PYSYNCOBJ:
        parameters["python"] = environment_with(name.replace("-", "=="), place / "environment")
    results = []
    for seed in range(1, (searches if row.has_bug else 1) + 1):
        report, seconds = place / f"seed-{seed}", 60 * row.minutes
        results.append(
            search_scenario(
                row.scenario,
                seconds=seconds,
                seed=seed,
                report=report,
                faults=row.faults,
                parameters=parameters,
            )
        )
        print(f"{name}, seed {seed}: {results[-1].result}: {results[-1].headline}", file=sys.stderr)
    failing = [each.failing[0] for each in results if each.failing]
    failures = [part.failure for part in failing if part.failure]
    return [
        name,
        f"{len(failing)} of {len(results)}",
        ", ".join(f"{sum(each.elapsed for each in part.trials):.0f}s" for part in failing),
        ", ".join(str(len(each.best.schedule.faults)) for each in failures),
        ", ".join("{}/{}".format(*each.rate()) for each in failures),
        f"{statistics.mean(each.trials_per_minute for each in results):.1f}",
    ]


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.search", description=__doc__)
    parser.add_argument("--only", choices=ROWS, action="append", help="a row (default: all)")
    parser.add_argument("--searches", type=int, default=4, help="of each bug (default: 4)")
    parser.add_argument("--report", type=Path, help="keep the directories of the searches there")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        place = arguments.report or Path(scratch)
        rows = [measure(name, arguments.searches, place / name) for name in arguments.only or ROWS]
    headings = ("PROGRAM", "FOUND", "AFTER", "FAULTS LEFT", "REPEATS", "TRIALS/MIN")
    print(format_table(headings, rows), end="")


if __name__ == "__main__":
    main()
