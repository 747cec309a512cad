"""Kills the store's leader again and again under writes to the API, and counts what went wrong.

The cluster is fast, since only that kind resends a write that an election has lost. The load
repeats no write, and each has its own value. So a value that the watch shows twice was applied
twice.
"""

from __future__ import annotations

import argparse
from collections import Counter
from typing import Any

from outcome import capture

from k8slite.bench.clusters import kind_line
from k8slite.lab.experiments.experiment import Outcome, run_scenario
from k8slite.lab.journal import WatchEvent, measures
from k8slite.lab.journal.verdict import Result
from k8slite.lab.world import WorldError
from raftkv.bench.command import conclude
from raftkv.bench.processes import BenchFailed
from raftkv.bench.report.columns import table


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--kills", type=int, default=30, help="number of times to kill the leader (default: 30)"
    )
    parser.add_argument("--rate", type=float, default=200, help="writes per second (default: 200)")
    parser.add_argument(
        "-o", "--output", choices=("table", "json"), default="table", help="default: table"
    )


def run(arguments: argparse.Namespace) -> int:
    """Run the benchmark, and return 1 if any write failed, was lost or was applied twice."""

    # An experiment runs its own event loop, so it cannot run in that of `conclude`.
    result = capture(measure, arguments.kills, arguments.rate)

    async def measured() -> dict[str, Any]:
        return result.unwrap()

    def verdict(found: dict[str, Any]) -> int:
        return int(any(found[count] for count in ("errors", "lost", "doubled")))

    return conclude("kills", measured, _show, arguments.output, verdict)


def _show(found: dict[str, Any]) -> str:
    fields = ("kills", "writes", "per_second", "errors", "lost", "doubled")
    counts = table({field.upper().replace("_", " "): field for field in fields}, [found])
    return counts + "".join(f"{error}\n" for error in found["first_errors"]) + kind_line(found)


def measure(kills: int, rate: float, *, simulate: bool = False) -> dict[str, Any]:
    """Kill the Raft leader repeatedly under write load, and count the outcomes.

    Raises BenchFailed if the experiment cannot run.
    """
    kill = {"kill": {"target": "raft-leader", "for": "1s"}}
    steps = [{"wait": {"until": "healthy"}}, kill, {"wait": "1s"}]
    scenario = {
        "cluster": {"nodes": 0, "runtime": "fake", "fast": True},
        "load": [{"api": {"rate": max(rate, 1), "reads": "0%", "timeout": "30s"}}],
        "steps": [{"repeat": {"times": max(kills, 1), "steps": steps}}],
    }
    try:
        return _count(run_scenario(scenario, simulate=simulate))
    except WorldError as error:
        raise BenchFailed(str(error)) from None


def _count(outcome: Outcome) -> dict[str, Any]:
    journal = outcome.journal
    ops = journal.ops.get("api", [])
    durability = next((check for check in outcome.verdict.checks if check.name == "writes"), None)
    if not journal.completed or durability is None or durability.result is Result.INCONCLUSIVE:
        raise BenchFailed(outcome.verdict.reason)
    errors = [op.error for op in ops if op.outcome != "ok"]
    changes = {(event.value, event.revision) for event in journal.of(WatchEvent)}
    written = {op.value for op in ops}
    applied = Counter(value for value, _ in changes if value in written)
    answered = len(ops) - len(errors)
    return {
        "cluster": "fast",
        "kills": len(journal.faults),
        "writes": answered,
        "per_second": round(answered / (ops[-1].t - ops[0].t)),
        "errors": len(errors),
        "lost": next(int(m.value) for m in durability.measurements if m.name == measures.LOST),
        "doubled": sum(count > 1 for count in applied.values()),
        "first_errors": errors[:3],
    }
