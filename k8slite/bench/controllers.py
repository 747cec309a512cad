"""Measures how long a Deployment takes to scale up and down, and the memory of the control plane.

The pods run on hollow nodes (`hollow.py`). So the result includes the Deployment, its ReplicaSet,
the scheduler and all status updates through the API, but no containers. The cluster is fast,
because a realistic one creates only 20 pods a second. Memory is measured in a large realistic
cluster whose pods are all bound.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import Callable
from typing import Any

from humanize import naturalsize

from k8slite.bench.clusters import Cluster, kind_line, open_cluster
from k8slite.bench.hollow import HollowNodes
from k8slite.bench.scheduler import bind_pods, node_body
from raftkv.bench.processes import BenchFailed

NAME = "bench-controllers"
PATIENCE_SECONDS = 300.0
LOOK_SECONDS = 0.05
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
MERGE = "application/merge-patch+json"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--pods", type=int, default=1000, help="replicas of the Deployment (default: %(default)s)")
    add("--nodes", type=int, default=100, help="number of nodes (default: %(default)s)")
    add(
        "--large",
        default="5000,10000",
        metavar="NODES,PODS",
        help='size of the cluster for the memory measurement; "" skips it (default: %(default)s)',
    )
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    try:
        large = [int(word) for word in arguments.large.split(",") if word]
        if len(large) not in (0, 2):
            raise BenchFailed(f"--large {arguments.large}: must be NODES,PODS")
        result: dict[str, Any] = settle(arguments.nodes, arguments.pods)
        if large:
            result["large"] = memory(*large)
    except (BenchFailed, ValueError) as error:
        sys.stderr.write(f"bench controllers: {error}\n")
        return 1
    if arguments.output == "json":
        print(json.dumps(result, indent=2))
        return 0
    print(f"0 to {arguments.pods} pods: {result['up_seconds']:.1f} s")
    print(f"{arguments.pods} to 0 pods: {result['down_seconds']:.1f} s")
    print(kind_line(result), end="")
    if large:
        for own, size in result["large"].items():
            print(f"{own}, {large[0]} nodes and {large[1]} pods: {naturalsize(size)}")
    return 0


def settle(nodes: int, pods: int) -> dict[str, Any]:
    """Measure the seconds until all pods are available, and until all are deleted."""
    with open_cluster(NAME, flags=["--fast"]) as cluster:
        names = [f"fake-{number:05}" for number in range(nodes)]
        cluster.api.many("/api/v1/nodes", [node_body(number) for number in range(nodes)], 4)
        with HollowNodes(cluster.api, names) as hollow:
            cluster.api.one("POST", DEPLOYMENTS, json.dumps(deployment()).encode())
            before = cluster.processor_seconds()
            up = scaled(cluster, pods, lambda status: status.get("availableReplicas") == pods)
            used = cluster.processor_seconds()
            down = scaled(
                cluster, 0, lambda status: not status.get("replicas") and not hollow.present
            )
        return {
            "cluster": "fast",
            "nodes": nodes,
            "pods": pods,
            "up_seconds": up,
            "down_seconds": down,
            "processor_us_per_pod": {
                own: round((used[own] - before[own]) / pods * 1e6) for own in used
            },
        }


def scaled(cluster: Cluster, replicas: int, done: Callable[[Any], bool]) -> float:
    """Scale the Deployment. Returns the seconds until `done` accepts its status."""
    path = f"{DEPLOYMENTS}/web"
    began = time.monotonic()
    patch = json.dumps({"spec": {"replicas": replicas}}).encode()
    wanted = cluster.api.one("PATCH", path, patch, MERGE)["metadata"]["generation"]
    while True:
        status = cluster.api.one("GET", path).get("status", {})
        if status.get("observedGeneration", 0) >= wanted and done(status):
            return time.monotonic() - began
        if time.monotonic() - began > PATIENCE_SECONDS:
            raise BenchFailed(
                f"the Deployment did not settle within {PATIENCE_SECONDS:.0f} s; status: {status}"
            )
        time.sleep(LOOK_SECONDS)


def memory(nodes: int, pods: int) -> dict[str, int]:
    """Memory of scheduler and controller manager in bytes, when all pods are bound."""
    with open_cluster(NAME) as cluster:
        bind_pods(cluster, nodes, pods)
        found = cluster.memory()
    return {own: size for own, size in found.items() if own.startswith(("scheduler", "contr"))}


def deployment() -> Any:
    labels = {"app": "web"}
    resources = {"requests": {"cpu": "100m", "memory": "256Mi"}}
    containers = [{"name": "c", "image": "fake", "resources": resources}]
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers}}
    spec = {"replicas": 0, "selector": {"matchLabels": labels}, "template": template}
    return {"metadata": {"name": "web"}, "spec": spec}
