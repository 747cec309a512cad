"""Time until a cluster is ready, and its memory, CPU time and wake-ups when idle.

Each run starts a fresh cluster with `k8slite up --detach` and deletes it. `up` waits until every
node is Ready and the service account `default` exists. Memory is the sum of the proportional set
sizes (PSS) of all processes of the cluster, including the supervisor. CPU time and wake-ups
are those of the same processes, over `--measure` seconds. A wake-up is a thread that had gone to
sleep by itself, as Linux counts it.

With `--compare kubernetes`, runs alternate with clusters of `up --upstream`. Their figures leave
out the monitor beside each upstream program, which a real cluster does not have.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from k8slite.bench.clusters import kind_line, temporary_home
from k8slite.bench.rounds import KUBERNETES
from k8slite.cluster.upstream.programs import UnusableProgram, describe
from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.python import module_command
from raftkv.base.starvation import times_of
from raftkv.bench.processes import BenchFailed

NAME = "bench-startup"
COMMAND = module_command("k8slite.cli.main")
MEASURE_SECONDS = 10.0
COLUMNS = {  # the key in a result, its unit, and the format
    "READY S": ("ready_seconds", 1, ".2f"),
    "PSS MB": ("pss_bytes", 1e6, ".0f"),
    "PROCESSES": ("processes", 1, ".0f"),
    "IDLE CORES": ("idle_cores", 1, ".3f"),
    "WAKE-UPS/S": ("wakeups_per_second", 1, ".0f"),
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--runs", type=int, default=3, metavar="N", help="new clusters to start (default: 3)")
    add(
        "--control-planes",
        type=int,
        default=3,
        metavar="N",
        help="number of control planes (default: %(default)s)",
    )
    add("--nodes", type=int, default=2, metavar="N", help="number of nodes (default: %(default)s)")
    add("--runtime", default="auto", help="pod runtime (default: %(default)s)")
    add(
        "--idle",
        type=time_argument,
        default=5.0,
        metavar="SECONDS",
        help="wait before measuring memory",
    )
    add(
        "--measure",
        type=time_argument,
        default=MEASURE_SECONDS,
        metavar="SECONDS",
        help="then measure CPU time and wake-ups for so long (default: 10s)",
    )
    add("--fast", action="store_true", help="start the clusters with --fast")
    add("--compare", choices=(KUBERNETES,), help="compare with the control plane of --upstream")
    add("--upstream-dir", metavar="DIR", help="like --compare, with the programs in this directory")
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    up = ["--control-planes", str(arguments.control_planes), "--nodes", str(arguments.nodes)]
    up += ["--runtime", arguments.runtime]
    ours = [*up, *(["--fast"] if arguments.fast else [])]
    report = _progress if sys.stderr.isatty() else _silence
    try:
        if arguments.compare or arguments.upstream_dir:
            results = _compare(arguments, ours, up, report)
        else:
            results = run_startup(arguments.runs, ours, arguments.idle, report, arguments.measure)
    except (BenchFailed, UnusableProgram) as error:
        sys.stderr.write(f"bench startup: {error}\n")
        return 1
    results["cluster"] = "fast" if arguments.fast else "realistic"
    if arguments.output == "json":
        print(json.dumps(results, indent=2))
    else:
        sys.stdout.write(show(results) + kind_line(results))
    return 0


def _compare(
    arguments: argparse.Namespace, ours: list[str], sizes: list[str], report: Callable[[str], None]
) -> dict[str, Any]:
    """Alternate between both control planes. Raises BenchFailed, UnusableProgram."""
    directory = arguments.upstream_dir or ""
    theirs = [*sizes, f"--upstream-dir={directory}" if directory else "--upstream"]
    upstream: dict[str, Any] = {"programs": describe(directory), "runs": []}
    results: dict[str, Any] = {"cpus": os.cpu_count(), "runs": [], "upstream": upstream}
    for number in range(1, arguments.runs + 1):
        report(f"run {number} of {arguments.runs}")
        for side, up in ((results, ours), (upstream, theirs)):
            side["runs"] += run_startup(1, up, arguments.idle, _silence, arguments.measure)["runs"]
    return results


def show(results: dict[str, Any]) -> str:
    """Format the runs and their medians as a table for each control plane."""
    ours = _table(results["runs"])
    theirs = results.get("upstream")
    return f"k8slite\n{ours}\n{theirs['programs']}\n{_table(theirs['runs'])}" if theirs else ours


def _table(runs: Sequence[dict[str, Any]]) -> str:
    shown = {title: column for title, column in COLUMNS.items() if column[0] in runs[0]}
    median = {key: statistics.median(each[key] for each in runs) for key, _, _ in shown.values()}
    lines = [f"{'RUN':6}" + "".join(f"{title:>12}" for title in shown)]
    for name, each in (*enumerate(runs, 1), ("median", median)):
        cells = (f"{each[key] / unit:12{form}}" for key, unit, form in shown.values())
        lines.append(f"{name:<6}" + "".join(cells))
    return "\n".join(lines) + "\n"


def _progress(message: str) -> None:
    sys.stderr.write(f"{message}\n")


def _silence(message: str) -> None:
    return


def run_startup(
    runs: int,
    up: list[str],
    idle: float,
    report: Callable[[str], None],
    measure: float = 0.0,
    command: Sequence[str] = COMMAND,
) -> dict[str, Any]:
    """Results of each run, in seconds and bytes. Raises BenchFailed.

    Without `measure`, there are no figures of CPU time and wake-ups.
    """
    with temporary_home(NAME) as home:
        environment = {**os.environ, "K8SLITE_HOME": str(home)}
        k8slite = partial(_command, command, environment)
        results = []
        for number in range(1, runs + 1):
            report(f"run {number} of {runs}")
            try:
                started = time.monotonic()
                k8slite("up", "--detach", "--name", NAME, *up)
                seconds = time.monotonic() - started
                time.sleep(idle)
                status = json.loads(k8slite("status", "-o", "json", "--name", NAME))
                rows = [*status["components"].values(), *status["own"].values()]
                cost = idle_cost([row["pid"] for row in rows], measure) if measure else {}
            finally:
                k8slite("down", "--name", NAME)
            results.append(
                {
                    "ready_seconds": seconds,
                    "pss_bytes": sum(row["memory"] for row in rows),
                    "processes": len(rows),
                    **cost,
                    "components": {
                        name: row["memory"]
                        for name, row in {**status["components"], **status["own"]}.items()
                    },
                }
            )
    return {"cpus": os.cpu_count(), "runs": results}


def idle_cost(pids: Collection[int], seconds: float) -> dict[str, float]:
    """The cores that these processes use in the next seconds, and their wake-ups in each."""
    began = time.monotonic()
    before = _threads(pids)
    time.sleep(seconds)
    after = _threads(pids)
    seconds = time.monotonic() - began
    ran = wakeups = 0.0
    for thread, counts in after.items():
        earlier = before.get(thread, (0.0, 0))
        ran, wakeups = ran + counts[0] - earlier[0], wakeups + counts[1] - earlier[1]
    return {"idle_cores": ran / seconds, "wakeups_per_second": wakeups / seconds}


def _threads(pids: Collection[int]) -> dict[str, tuple[float, int]]:
    """Read each thread's CPU seconds and its number of voluntary context switches."""
    found = {}
    for pid in pids:
        for thread in Path(f"/proc/{pid}/task").glob("*"):
            with contextlib.suppress(OSError):  # it has just ended
                rest = (thread / "status").read_text().partition("\nvoluntary_ctxt_switches:")[2]
                ran = times_of(f"{pid}/task/{thread.name}").ran
                found[thread.name] = ran, int(rest.split()[0])
    return found


def _command(command: Sequence[str], environment: dict[str, str], *arguments: str) -> str:
    done = subprocess.run(
        [*command, *arguments], env=environment, capture_output=True, text=True, check=False
    )
    if done.returncode:
        raise BenchFailed(f"k8slite {' '.join(arguments)}: {done.stderr.strip()}")
    return done.stdout
