"""Time until many pods run on many fake nodes, and the memory per node and pod.

Each run starts a fresh cluster with `k8slite up --runtime fake`. Its kubelets are real, and its
containers are timers. Pods are created over several connections and counted by a watch of running
pods. The time is measured from the first request until the last pod is seen running. Memory per
node is that of the process with all nodes, compared to the same process with twenty nodes.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from functools import partial
from typing import Any

from k8slite.bench import growth
from k8slite.bench.clusters import REALISTIC, Arrivals, kind_line, open_cluster
from raftkv.bench.command import conclude
from raftkv.bench.processes import BenchFailed

NAME = "bench-nodes"
FLEET = "fleet-1"
PATIENCE_SECONDS = 900.0
FEW = 20
"""The smallest number of nodes that share a process."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--nodes", type=int, default=1000, help="number of nodes (default: %(default)s)")
    add("--pods", type=int, default=10_000, help="number of pods (default: %(default)s)")
    add("--connections", type=int, default=16, help="connections that create pods (default: 16)")
    add(
        "--store",
        choices=("raftkv", "memory"),
        default="raftkv",
        help="storage backend (default: %(default)s)",
    )
    add(
        "--growth",
        action="store_true",
        help="compare each component's CPU time at this size and at a tenth of it, for creation, a "
        "failover, the loss of a zone, a restart and deletion",
    )
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    if arguments.growth:
        return conclude(
            "nodes",
            partial(_run_growth, arguments),
            lambda found: growth.show(found) + kind_line(found),
            arguments.output,
        )
    try:
        found = run_nodes(arguments.nodes, arguments.pods, arguments.connections, arguments.store)
    except BenchFailed as error:
        sys.stderr.write(f"bench nodes: {error}\n")
        return 1
    if arguments.output == "json":
        print(json.dumps(REALISTIC | found, indent=2))
        return 0
    print(f"{found['nodes']} nodes ready after {found['ready_seconds']:.1f} s")
    print(
        f"{found['pods']} pods running after {found['running_seconds']:.1f} s "
        f"({found['pods'] / found['running_seconds']:.0f}/s)"
    )
    per_node, per_pod = found["bytes_per_node"] / 1000, found["bytes_per_pod"] / 1000
    print(f"{per_node:.0f} kB a node, {per_pod:.0f} kB a pod")
    print(f"{'PROCESS':24}{'CPU S':>8}{'MB':>8}")
    for name, seconds in found["processor_seconds"].items():
        print(f"{name:24}{seconds:8.1f}{found['memory_bytes'][name] / 1e6:8.0f}")
    print(kind_line(REALISTIC), end="")
    return 0


async def _run_growth(arguments: argparse.Namespace) -> dict[str, Any]:
    nodes = growth.FACTOR * FEW
    pods = growth.FACTOR * growth.REPLICAS
    if arguments.nodes < nodes or arguments.pods < pods or arguments.store != "raftkv":
        raise BenchFailed(f"--growth needs raftkv, and at least {nodes} nodes and {pods} pods")
    return REALISTIC | await growth.run_growth(arguments.nodes, arguments.pods)


def run_nodes(nodes: int, pods: int, connections: int, store: str = "raftkv") -> dict[str, Any]:
    """Run the benchmark. Results are in seconds and bytes. Raises BenchFailed."""
    if nodes <= FEW:
        raise BenchFailed(f"--nodes {nodes}: only more than {FEW} nodes can be measured")
    with open_cluster(NAME, store, FEW) as small:
        base = small.memory()[FLEET]
    began = time.monotonic()
    with open_cluster(NAME, store, nodes) as made:
        ready = time.monotonic() - began
        idle = made.memory()[FLEET]
        running = Arrivals(made.api, "status.phase=Running", pods)
        before = made.processor_seconds()
        began = time.monotonic()
        bodies = [_pod(number) for number in range(pods)]
        made.api.many("/api/v1/namespaces/default/pods", bodies, connections)
        if not running.wait(PATIENCE_SECONDS):
            raise BenchFailed(f"only {running.count} of {pods} pods run")
        seconds = time.monotonic() - began
        memory = made.memory()
        processor = made.processor_seconds()
    return {
        "nodes": nodes,
        "pods": pods,
        "ready_seconds": ready,
        "running_seconds": seconds,
        "bytes_per_node": (idle - base) / max(1, nodes - FEW),
        "bytes_per_pod": (memory[FLEET] - idle) / max(1, pods),
        "processor_seconds": {own: processor[own] - before[own] for own in processor},
        "memory_bytes": memory,
    }


def _pod(number: int) -> bytes:
    resources = {"requests": {"cpu": "100m", "memory": "256Mi"}}
    spec = {"containers": [{"name": "main", "image": "fake", "resources": resources}]}
    return json.dumps({"metadata": {"name": f"pod-{number:05}"}, "spec": spec}).encode()
