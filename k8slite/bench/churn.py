"""Memory of a cluster before many tests, at its peak, and some time after them.

Each test makes a namespace, a CustomResourceDefinition, custom objects, ConfigMaps and a Deployment
on fake nodes, changes them, and deletes them all. Tests run until the store has made the given
number of revisions. Memory is the sum of the proportional set sizes (PSS) of all processes of the
cluster, including the supervisor.
"""

from __future__ import annotations

import argparse
import http.client
import itertools
import json
import os
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from k8slite.bench.churn_load import revision, run_test
from k8slite.bench.clusters import REALISTIC, Api, Cluster, kind_line, open_cluster
from k8slite.cluster.processes.memory import pss_bytes
from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.cli.table import format_table
from raftkv.bench.processes import BenchFailed

NAME: Final = "bench-churn"
SETTLE_SECONDS: Final = 5.0
SAMPLE_SECONDS: Final = 2.0
PARALLEL_TESTS: Final = 8
MOMENTS: Final = ("before", "peak", "after")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--revisions",
        type=int,
        default=22_000,
        metavar="N",
        help="run tests until the store has this many revisions (default: %(default)s)",
    )
    add(
        "--wait",
        type=time_argument,
        default=600.0,
        metavar="SECONDS",
        help="idle time between the tests and the last measurement (default: 10m)",
    )
    add(
        "--control-planes",
        type=int,
        default=3,
        metavar="N",
        help="number of control planes (default: %(default)s)",
    )
    add("--nodes", type=int, default=2, metavar="N", help="number of nodes (default: %(default)s)")
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    size = {"nodes": arguments.nodes, "control_planes": arguments.control_planes}
    try:
        if min(arguments.revisions, *size.values()) < 1:
            raise BenchFailed("--revisions, --control-planes and --nodes must be at least 1")
        with open_cluster(NAME, **size) as cluster:
            result = REALISTIC | run_churn(cluster, arguments.revisions, arguments.wait, _progress)
    except (BenchFailed, OSError, http.client.HTTPException) as error:
        sys.stderr.write(f"bench churn: {error}\n")
        return 1
    if arguments.output == "json":
        print(json.dumps(result, indent=2))
    else:
        print(_table(result), kind_line(result), sep="\n", end="")
    return 0


def _progress(message: str) -> None:
    if sys.stderr.isatty():
        sys.stderr.write(f"{message}\n")


def _table(result: dict[str, Any]) -> str:
    rows = [
        [kind, str(count), *(f"{result[moment][kind] / 1e6:.0f}" for moment in MOMENTS)]
        for kind, count in result["processes"].items()
    ]
    table = format_table(["KIND", "PROCESSES", *(f"{each.upper()} MB" for each in MOMENTS)], rows)
    return (
        f"{table}\n{result['tests']} tests made {result['revisions']:,} revisions in "
        f"{result['churn_seconds']:.0f} s; AFTER is {result['wait_seconds']:.0f} s later"
    )


def run_churn(
    cluster: Cluster, revisions: int, wait_seconds: float, report: Callable[[str], None]
) -> dict[str, Any]:
    """Results in seconds, and in bytes by kind of process. Raises BenchFailed and OSError."""
    time.sleep(SETTLE_SECONDS)
    kinds = _processes(cluster)
    before = peak = _memory(kinds)

    def sample() -> None:
        nonlocal peak
        peak = max(peak, _memory(kinds), key=lambda found: found["all"])

    report(f"running tests for {revisions:,} revisions")
    first = revision(cluster.api)
    began = time.monotonic()
    tests = _churn(cluster.api, first + revisions, sample)
    made = revision(cluster.api) - first
    ended = time.monotonic()
    report(f"waiting for {wait_seconds:.0f} s")
    while (left := ended + wait_seconds - time.monotonic()) > 0:
        time.sleep(min(left, SAMPLE_SECONDS))
        sample()
    return {
        "cpus": os.cpu_count(),
        "tests": tests,
        "revisions": made,
        "churn_seconds": ended - began,
        "wait_seconds": wait_seconds,
        "processes": {**Counter(kinds.values()), "all": len(kinds)},
        "before": before,
        "peak": peak,
        "after": _memory(kinds),
    }


def _churn(api: Api, until: int, sample: Callable[[], None]) -> int:
    """Run tests until the store has reached a revision. Returns their number."""
    numbers = itertools.count()
    over = threading.Event()

    def work() -> None:
        try:
            while not over.is_set() and revision(api) < until:
                run_test(api, next(numbers))
        finally:
            over.set()

    with ThreadPoolExecutor(PARALLEL_TESTS) as pool:
        workers = [pool.submit(work) for _ in range(PARALLEL_TESTS)]
        try:
            while not over.wait(SAMPLE_SECONDS):
                sample()
        finally:
            over.set()
    for worker in workers:
        worker.result()
    sample()
    return next(numbers)


def _processes(cluster: Cluster) -> dict[int, str]:
    """The kind of each process, by its id."""
    assert cluster.k8slite is not None
    status = json.loads(cluster.k8slite("status", "-o", "json"))
    rows = {**status["components"], **status["own"]}
    return {row["pid"]: name.rstrip("-0123456789") for name, row in rows.items()}


def _memory(kinds: dict[int, str]) -> dict[str, int]:
    """Measure memory by process kind. Fail if a process exited, as a restart would hide leaks."""
    found: Counter[str] = Counter()
    for pid, kind in kinds.items():
        if not (size := pss_bytes(pid)):
            raise BenchFailed(f"a process of the kind {kind} has ended during the run")
        found[kind] += size
    return {**found, "all": found.total()}
