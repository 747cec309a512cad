"""Measure the CPU time that a whole cluster needs for everyday kubectl and Helm work.

The default cluster is compared with one that runs Kubernetes' control plane and etcd (`--upstream`)
behind the same kubelets and load balancer, or with the default cluster of an earlier commit. The
two take turns, each round on a new cluster. The clients' CPU time does not count. A round of both
takes about four minutes, in which nothing else should run.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import shutil
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

from bench.compare.ratios import turns
from bench.compare.trees import copy_commit
from bench.everyday.clients import Clients
from bench.everyday.jobs import GROUPS
from k8slite.bench.clusters import COMMAND, output_of, temporary_home
from k8slite.bench.pods.usage import Meter
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.state.lock import holder
from raftkv.bench.command import conclude, names_among
from raftkv.bench.processes import BenchFailed
from raftkv.bench.report.columns import table
from raftkv.bench.report.spread import with_spread

NAME: Final = "bench-everyday"
TOTAL: Final = "all jobs"


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m bench.everyday", description=__doc__)
    add = parser.add_argument
    add("--against", metavar="COMMIT", help="compare with this commit instead of Kubernetes")
    names = list(GROUPS)
    add("--only", type=names_among(names), default=names, metavar="GROUP,...", help=",".join(names))
    add("--rounds", type=int, default=3, metavar="N", help="runs of each side (default: 3)")
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")
    return parser


def run_round(up: Sequence[str], flags: Sequence[str], groups: Sequence[str]) -> dict[str, float]:
    """Return the CPU seconds of each job on a new cluster. `up` is the k8slite command."""
    used: dict[str, float] = {}

    @contextlib.contextmanager
    def timed(job: str) -> Iterator[None]:
        with meter.measure() as cost:
            yield
        used[job] = cost.cpu_seconds
        sys.stderr.write(f"  {job}: {cost.cpu_seconds:.2f} CPU s in {cost.seconds:.1f} s\n")

    with temporary_home(NAME) as home:
        environment = {**os.environ, "K8SLITE_HOME": str(home)}
        layout = Layout(home / NAME)
        try:
            output_of([*up, "up", "--detach", "--name", NAME, *flags], environment)
            supervisor = holder(layout.lock)
            if not supervisor:
                raise BenchFailed("the cluster has stopped right after its start")
            meter = Meter(supervisor)
            kubeconfig = Path(shutil.copy(layout.kubeconfig, home.parent))
            for group in groups:
                directory = home.parent / group
                directory.mkdir()
                clients = Clients(kubeconfig, directory, "default").in_new_namespace(group)
                GROUPS[group](clients, timed)
        finally:
            with contextlib.suppress(BenchFailed):
                output_of([*up, "down", "--name", NAME], environment)
    return used | {TOTAL: sum(used.values())}


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    """Raises BenchFailed."""
    for program in ("kubectl", *(["helm"] if "helm" in options.only else [])):
        if not shutil.which(program):
            raise BenchFailed(f"{program} is not on the PATH; `.ci/setup long` installs it")
    peer = options.against or "Kubernetes"
    seconds: dict[str, tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
    with tempfile.TemporaryDirectory(prefix="k8slite-everyday-") as directory:
        sides: list[tuple[Sequence[str], Sequence[str]]] = [
            (COMMAND, ["--upstream"]),
            (COMMAND, []),
        ]
        if options.against:
            sides[0] = (copy_commit(options.against, Path(directory, "tree")).k8slite, [])
        for number, side in enumerate(turns(options.rounds)):
            sys.stderr.write(f"round {number // 2 + 1}: {(peer, 'k8slite')[side]}\n")
            for job, used in run_round(*sides[side], options.only).items():
                seconds[job][side].append(used)
    rows = [
        {"job": job, "peer": theirs, "k8slite": ours, "share": median(ours) / median(theirs)}
        for job, (theirs, ours) in seconds.items()
    ]
    return {"peer": peer, "results": rows}


def report(results: Mapping[str, Any]) -> str:
    columns = {
        "JOB": "job",
        "K8SLITE": "k8slite",
        results["peer"].upper(): "peer",
        "SHARE": "share",
    }
    rows = [
        row
        | {side: with_spread(median(row[side]), row[side]) for side in ("k8slite", "peer")}
        | {"share": f"{row['share']:.2f}"}
        for row in results["results"]
    ]
    return "# CPU seconds of the whole cluster, ± the furthest round\n" + table(columns, rows)


def main(words: list[str]) -> int:
    """Run the command line. Returns the exit code."""
    parser = build_parser()
    options = parser.parse_args(words)
    if options.rounds < 1:
        parser.error("--rounds must be 1 or more")
    return conclude("everyday", partial(measure, options), report, options.output)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
