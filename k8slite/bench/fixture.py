"""Time for a test to get a clean cluster with fake nodes, and to move its time.

Each run opens a new light cluster. `ready`: until its API has answered a request. `pod`: from then
until a new pod is ready, which includes the start of all controllers unless that was done in
advance. `end`: until it is deleted. With `spare`, as in the pytest fixture, the next cluster starts
while a test runs (--test-seconds). `cpu` is the CPU time of the cluster's process.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import statistics
import time
from pathlib import Path
from typing import Final

from k8slite.lab.worlds.light.cluster import LightCluster, Spare, open_light
from raftkv.base.cli.parser import seconds
from raftkv.base.cli.table import format_table

POD: Final = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "web"},
    "spec": {"containers": [{"name": "web", "image": "web"}]},
}
ADVANCES: Final = ("10m", "1h", "1d", "30d")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--runs", type=int, default=15, metavar="N", help="clusters to start (default: 15)")
    add("--nodes", type=int, default=1, metavar="N", help="number of nodes (default: %(default)s)")
    add(
        "--test-seconds",
        type=seconds,
        default=0.5,
        metavar="S",
        help="duration of each test (default: %(default)s)",
    )
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    options = {"nodes": arguments.nodes}
    runs = range(max(1, arguments.runs))
    first = _one_test(open_light(**options), 0.0)
    fresh = [_one_test(open_light(**options), 0.0) for _ in runs]
    with contextlib.closing(Spare()) as spare:
        _one_test(spare.open(options), arguments.test_seconds)
        spared = [_one_test(spare.open(options), arguments.test_seconds) for _ in runs]
    results = {"first": first, "fresh": _medians(fresh), "spare": _medians(spared)}
    with open_light(**options) as cluster:
        cluster.wait_for(cluster.apply(POD)[0], "Ready")
        advances = {duration: _advance(cluster, duration) for duration in ADVANCES}
    load = os.getloadavg()[0]
    if arguments.output == "json":
        print(
            json.dumps({"cluster": "light", **results, "advance": advances, "load": load}, indent=2)
        )
        return 0
    for title, rows in (("CLUSTER", results), ("ADVANCE", advances)):
        columns = [f"{name.upper()} MS" for name in next(iter(rows.values()))]
        cells = [[name, *(f"{ms:.0f}" for ms in row.values())] for name, row in rows.items()]
        print(format_table([title, *columns], cells))
    print(f"medians of {len(runs)} runs on light clusters; {os.cpu_count()} CPUs, load {load:.1f}")
    return 0


def _one_test(
    opening: contextlib.AbstractContextManager[LightCluster], seconds: float
) -> dict[str, float]:
    began = time.monotonic()
    with opening as cluster:
        cluster.request("GET", "/api/v1/namespaces/default")
        ready = time.monotonic()
        cluster.wait_for(cluster.apply(POD)[0], "Ready")
        running = time.monotonic()
        cpu = _processor_ms(cluster)
        time.sleep(seconds)
        ending = time.monotonic()
    spans = {"ready": ready - began, "pod": running - ready, "end": time.monotonic() - ending}
    return {**{name: 1000 * span for name, span in spans.items()}, "cpu": cpu}


def _advance(cluster: LightCluster, duration: str) -> dict[str, float]:
    began = time.monotonic()
    cpu = _processor_ms(cluster)
    cluster.advance(duration)
    return {"real": 1000 * (time.monotonic() - began), "cpu": _processor_ms(cluster) - cpu}


def _processor_ms(cluster: LightCluster) -> float:
    pid = int(cluster.layout.lock.read_text())
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return 1000 * (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _medians(runs: list[dict[str, float]]) -> dict[str, float]:
    return {name: statistics.median(run[name] for run in runs) for name in runs[0]}
