"""The CPU time that the runner of an experiment needs for its load.

Each kind of load runs alone, without faults, on a process cluster with one control plane. The time
is that of the runner's whole process, with its observers and its journal. The target is 1,000
requests a second within a third of a core.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
import time
from typing import Any, Final

from k8slite.bench.clusters import REALISTIC, kind_line
from k8slite.lab.experiments.experiment import plan
from k8slite.lab.journal import Op, Phase, Record
from k8slite.lab.scenario.files import SHIPPED, include_from
from k8slite.lab.scenario.format import API_VERSION, KIND, scenario_from
from raftkv.base.cli.parser import seconds
from raftkv.base.cli.table import format_table

KINDS: Final = ("api", "store", "http")
CORES_PER_THOUSAND_MAX: Final = 1 / 3


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--load", choices=KINDS, action="append", help="run only this kind of load (repeatable)")
    add(
        "--rate",
        type=int,
        default=1000,
        metavar="N",
        help="requests per second (default: %(default)s)",
    )
    add(
        "--seconds",
        type=seconds,
        default=10,
        metavar="N",
        help="duration of each load (default: %(default)s)",
    )
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns 1 if the target is missed."""
    rows = []
    for kind in arguments.load or KINDS:
        print(f"{kind} ...", file=sys.stderr)
        rows.append(_measure(kind, arguments.rate, arguments.seconds))
    held = all(
        row["answered/s"] >= 0.99 * arguments.rate
        and row["cores"] <= CORES_PER_THOUSAND_MAX * arguments.rate / 1000
        for row in rows
    )
    if arguments.output == "json":
        print(json.dumps({**REALISTIC, "results": rows, "load": os.getloadavg()[0]}, indent=2))
    else:
        table = format_table([name.upper() for name in rows[0]], [[*row.values()] for row in rows])
        target = f"a third of a core for 1,000 a second: {'met' if held else 'missed'}"
        print(f"{table}{target}; load {os.getloadavg()[0]:.1f}")
        print(kind_line(REALISTIC), end="")
    return 0 if held else 1


def _measure(kind: str, rate: int, seconds: float) -> dict[str, Any]:
    is_http = kind == "http"
    spec = {
        "cluster": {"controlPlanes": 1, "nodes": int(is_http)},
        "setup": ["shipped:web"] if is_http else [],
        "load": [{kind: {"rate": rate, **({"service": "web"} if is_http else {})}}],
        "steps": [{"wait": f"{seconds:f}s"}],
    }
    document = {"apiVersion": API_VERSION, "kind": KIND, "spec": spec}
    scenario = scenario_from(document, include=lambda *named: include_from(SHIPPED, *named))
    phases: dict[str, tuple[float, float]] = {}

    def listen(record: Record) -> None:
        if type(record) is Phase:
            phases[record.name] = record.t, time.process_time()

    outcome = plan(scenario).run(None, [listen])
    if "recovery" not in phases:
        raise SystemExit(f"error: {outcome.verdict.reason}")
    (start, used_before), (end, used) = phases["steps"], phases["recovery"]
    ops = [op for op in outcome.journal.of(Op) if op.load == kind and start <= op.end < end]
    latencies = sorted(op.end - op.t for op in ops if op.outcome == "ok") or [0.0]
    return {
        "load": kind,
        "answered/s": round(len(latencies) / (end - start)),
        "failed": sum(op.outcome != "ok" for op in ops),
        "median ms": round(latencies[len(latencies) // 2] * 1000, 1),
        "cores": round((used - used_before) / (end - start), 3),
        "cpu us/request": round((used - used_before) / max(len(ops), 1) * 1e6),
    }
