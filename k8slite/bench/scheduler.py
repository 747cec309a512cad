"""Pods bound per second on fake nodes through the API, and the time of scheduling decisions alone.

Each run starts a fresh control plane with one API server, adds Node objects without kubelets,
creates pods over several connections, and watches until every pod is bound. The rate is measured
from the first request to the last binding. Decisions alone are measured in a separate process
without a cluster. With `--compare kubernetes`, runs alternate with a control plane of etcd,
kube-apiserver, kube-scheduler and kube-controller-manager without rate limits.
"""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from itertools import product
from typing import Any

import attrs
import trio

from k8slite.bench.clusters import (
    REALISTIC,
    Api,
    Arrivals,
    Cluster,
    kind_line,
    open_cluster,
    output_of,
)
from k8slite.bench.rounds import K8SLITE, KUBERNETES, medians
from k8slite.bench.servers import find_program, open_kubernetes
from raftkv.base.cli.progress import open_progress
from raftkv.base.python import module_command
from raftkv.bench.command import conclude, names_among, numbers
from raftkv.bench.processes import BenchFailed
from raftkv.bench.report.columns import table

NAME = "bench-scheduler"
MEASURE = module_command("k8slite.bench.scheduler_decisions")
PATIENCE_SECONDS = 600.0
SETTLE_SECONDS = 120.0
ZONE, HOST = "topology.kubernetes.io/zone", "kubernetes.io/hostname"
NAMESPACE = "kube-public"
"""Unlike `default`, it has no events of nodes."""
EVENTS_QUIET_SECONDS = 2.0
SHAPES = ("plain", "spread", "affinity")
COMPONENTS = ("scheduler", "controller-manager")
STEP_SECONDS = 15.0
COLUMNS = {
    "NODES": "nodes",
    "PODS": "shape",
    "SERVER": "server",
    "BOUND/S": "per_second",
    "RATIO": "ratio",
    "WITH EVENTS": "with_events_per_second",
    "DECISION US": "decision_us",
    "P99 US": "decision_p99_us",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--nodes",
        type=numbers,
        default="100,1000",
        metavar="N,...",
        help="number of nodes (default: %(default)s)",
    )
    add("--pods", type=int, default=3000, help="number of pods (default: %(default)s)")
    add("--shape", type=names_among(SHAPES), default="plain", help=f"pod shape: {','.join(SHAPES)}")
    add("--compare", choices=(KUBERNETES,), help="compare with kube-scheduler from the PATH")
    add("--members", type=int, default=1, metavar="N", help="of each side's store (default: 1)")
    add(
        "--rounds",
        type=int,
        default=1,
        metavar="N",
        help="report the median of N rounds (default: 1)",
    )
    add("--connections", type=int, default=16, help="connections that create pods (default: 16)")
    add(
        "--store",
        choices=("raftkv", "memory"),
        default="raftkv",
        help="storage backend (default: %(default)s)",
    )
    add("--decisions-only", action="store_true", help="measure decisions only, without a cluster")
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    return conclude(
        "scheduler",
        partial(run_scheduler, arguments),
        lambda found: (
            table(COLUMNS, found["results"]) + (kind_line(found) if "cluster" in found else "")
        ),
        arguments.output,
    )


async def run_scheduler(options: argparse.Namespace) -> dict[str, Any]:
    """Benchmark the scheduler.

    `results` has one row per node count, pod shape and server. Raises BenchFailed.
    """
    servers = [K8SLITE]
    if options.compare and not options.decisions_only:
        find_program("kube-scheduler")
        servers.append(KUBERNETES)
    steps = list(product(options.nodes, options.shape, range(options.rounds), servers))
    rows = []
    async with open_progress(len(steps) * STEP_SECONDS) as progress:
        for nodes, shape, _, server in steps:
            row = {"nodes": nodes, "pods": options.pods, "shape": shape, "server": server}
            with progress.step(f"{nodes} nodes, {shape}: {server}", STEP_SECONDS):
                if server == K8SLITE:
                    row |= await trio.to_thread.run_sync(_decisions, nodes, options.pods, shape)
                if not options.decisions_only:
                    async with _open(server, options.store, options.members) as cluster:
                        load = (cluster, nodes, options.pods, shape, options.connections)
                        row |= await trio.to_thread.run_sync(
                            bind_pods, *load, abandon_on_cancel=True
                        )
                        row["memory_bytes"] = cluster.memory()
            rows.append(row)
    kind = {} if options.decisions_only else REALISTIC
    return {**kind, "results": medians(rows, "nodes", "shape")}


@asynccontextmanager
async def _open(server: str, store: str, members: int) -> AsyncIterator[Cluster]:
    if server == KUBERNETES:
        async with open_kubernetes(members, COMPONENTS) as cluster:
            yield cluster
    else:
        with open_cluster(NAME, store, control_planes=members) as cluster:
            yield _without_replicas(cluster)


def _without_replicas(cluster: Cluster) -> Cluster:
    """Keep the whole store, but only one of each other component, as on the side of Kubernetes.

    They are those of one control plane, because a component uses only the API server beside it.
    """
    k8slite = cluster.k8slite
    assert k8slite is not None

    def components() -> dict[str, Any]:
        rows: dict[str, Any] = json.loads(k8slite("status", "-o", "json"))["components"]
        return rows

    def have_leaders() -> bool:
        leading = {row["role"] for row in components().values() if row["status"].get("leading")}
        return leading.issuperset(COMPONENTS)

    rows = components()
    spare = []
    for role in ("apiserver", *COMPONENTS):
        spare += sorted(name for name, row in rows.items() if row["role"] == role)[1:]
    if spare:
        k8slite("chaos", "kill", ",".join(spare), "--for", "inf", "--no-wait")
        _await(have_leaders, "the remaining scheduler or controller manager does not lead")
    pids = {name: pid for name, pid in cluster.pids.items() if name not in spare}
    return attrs.evolve(cluster, pids=pids)


def _decisions(nodes: int, pods: int, shape: str) -> dict[str, int]:
    words = ("--nodes", str(nodes), "--pods", str(pods), "--shape", shape)
    found = json.loads(output_of([*MEASURE, *words]))
    return {"decision_us": round(found["mean_us"]), "decision_p99_us": round(found["p99_us"])}


def bind_pods(
    cluster: Cluster, nodes: int, pods: int, shape: str = "plain", connections: int = 16
) -> dict[str, Any]:
    """Create nodes and pods, and wait until all pods are bound.

    Returns the throughput, and each component's CPU time per pod. Raises BenchFailed.
    """
    api = cluster.api
    api.many("/api/v1/nodes", [node_body(number) for number in range(nodes)], connections)
    _await_nodes(api)
    seen = Arrivals(api, "spec.nodeName!=", pods)
    before = cluster.processor_seconds()
    began = time.monotonic()
    path = f"/api/v1/namespaces/{NAMESPACE}/pods"
    api.many(path, [_pod(number, shape) for number in range(pods)], connections)
    created = time.monotonic() - began
    if not seen.wait(PATIENCE_SECONDS):
        raise BenchFailed(f"only {seen.count} of {pods} pods got a node")
    seconds = time.monotonic() - began
    used = cluster.processor_seconds()
    return {
        "per_second": round(pods / seconds),
        "with_events_per_second": round(pods / (_await_events(api, pods) - began)),
        "created_per_second": round(pods / created),
        "processor_us_per_pod": {
            own: round((used[own] - before[own]) / pods * 1e6) for own in used
        },
    }


def _await_events(api: Api, pods: int) -> float:
    """Wait for the `Scheduled` event of each pod. Returns when the last one was there.

    Schedulers drop events if they have too many, so the wait also ends when no more arrive.
    """
    count = 0
    grown_at = time.monotonic()
    while count < pods and time.monotonic() < grown_at + EVENTS_QUIET_SECONDS:
        page = api.one("GET", f"/api/v1/namespaces/{NAMESPACE}/events?limit=1")
        now = len(page["items"]) + page["metadata"].get("remainingItemCount", 0)
        if now > count:
            count = now
            grown_at = time.monotonic()
        time.sleep(0.1)
    return grown_at


def _await_nodes(api: Api) -> None:
    """Wait until the controllers have removed the initial taints of the new nodes."""

    def have_no_taints() -> bool:
        nodes = api.one("GET", "/api/v1/nodes")["items"]
        return not any(node["spec"].get("taints") for node in nodes)

    _await(have_no_taints, "some nodes are tainted")


def _await(is_met: Callable[[], bool], problem: str) -> None:
    ends_at = time.monotonic() + SETTLE_SECONDS
    while not is_met():
        if time.monotonic() > ends_at:
            raise BenchFailed(f"{problem} after {SETTLE_SECONDS:.0f} s")
        time.sleep(0.2)


def node_body(number: int) -> bytes:
    own = f"fake-{number:05}"
    size = {"cpu": "32", "memory": "256Gi", "pods": "110"}
    ready = {"type": "Ready", "status": "True", "reason": "KubeletReady"}
    metadata = {"name": own, "labels": {HOST: own, ZONE: f"zone-{number % 3}"}}
    status = {"allocatable": size, "capacity": size, "conditions": [ready]}
    return json.dumps({"metadata": metadata, "spec": {}, "status": status}).encode()


def pod_spec(app: str, shape: str) -> dict[str, Any]:
    """Build a pod spec that tolerates all taints, as the fake nodes will soon count as dead."""
    selector = {"matchLabels": {"app": app}}
    resources = {"requests": {"cpu": "100m", "memory": "256Mi"}}
    spec: dict[str, Any] = {
        "containers": [{"name": "c", "image": "fake", "resources": resources}],
        "tolerations": [{"operator": "Exists"}],
    }
    if shape == "spread":
        rule = {"maxSkew": 1, "topologyKey": ZONE, "labelSelector": selector}
        spec["topologySpreadConstraints"] = [{**rule, "whenUnsatisfiable": "DoNotSchedule"}]
    elif shape == "affinity":
        term = {"topologyKey": HOST, "labelSelector": selector}
        weighted = [{"weight": 100, "podAffinityTerm": term}]
        rules = {"preferredDuringSchedulingIgnoredDuringExecution": weighted}
        spec["affinity"] = {"podAntiAffinity": rules}
    return spec


def _pod(number: int, shape: str) -> bytes:
    app = f"app-{number % 10}"
    spec = {**pod_spec(app, shape), "nodeSelector": {}}
    metadata = {"name": f"pod-{number:05}", "labels": {"app": app}}
    return json.dumps({"metadata": metadata, "spec": spec}).encode()
