"""Measures the time of scheduling decisions alone: `python -m k8slite.bench.scheduler_decisions`.

Works on a generated snapshot, without a cluster: nodes in three zones, pods of ten applications.
Prints one JSON object. `k8slite/bench/scheduler.py` runs it.
"""

from __future__ import annotations

import argparse
import json
import random
import sys
import time

from k8slite.api.meta import Obj
from k8slite.bench.scheduler import HOST, ZONE, pod_spec
from k8slite.scheduler.cache.pod_info import pod_info
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.config import default_profile
from k8slite.scheduler.cycle.decide import decide
from k8slite.scheduler.framework import Handle

SHAPES = ("plain", "owned", "spread", "affinity")
"""Of pods; "owned": by ReplicaSets, so that the default constraints spread them."""


def a_node(number: int) -> Obj:
    own = f"fake-{number:05}"
    labels = {HOST: own, ZONE: f"zone-{number % 3}"}
    size = {"cpu": "32", "memory": "256Gi", "pods": "110", "nvidia.com/gpu": "8"}
    ready = {"type": "Ready", "status": "True", "reason": "KubeletReady"}
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": own, "labels": labels},
        "spec": {},
        "status": {"allocatable": size, "capacity": size, "conditions": [ready]},
    }


def a_pod(number: int, shape: str) -> Obj:
    app = f"app-{number % 10}"
    metadata: Obj = {"name": f"pod-{number:05}", "namespace": "default", "labels": {"app": app}}
    if shape == "owned":
        owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": app, "uid": app}
        metadata["ownerReferences"] = [{**owner, "controller": True}]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod_spec(app, shape)}


def measure(nodes: int, pods: int, shape: str) -> dict[str, float]:
    """Measure the CPU microseconds per decision when scheduling pods in turn onto empty nodes."""
    snapshot = Snapshot()
    profile = default_profile(Handle(snapshot))
    for number in range(nodes):
        snapshot.put_node(a_node(number))
    infos = []
    for number in range(pods):
        pod = a_pod(number, shape)
        pod["metadata"]["uid"] = pod["metadata"]["name"]
        infos.append(pod_info(pod))
    rng = random.Random(1)
    start = 0
    times = []
    for info in infos:
        began = time.thread_time()
        decision = decide(info, snapshot, start, rng, profile)
        snapshot.assume(info, decision.node)
        times.append(time.thread_time() - began)
        start = (start + decision.looked_at) % nodes
    times.sort()
    return {
        "nodes": nodes,
        "pods": pods,
        "mean_us": sum(times) / len(times) * 1e6,
        "p50_us": times[len(times) // 2] * 1e6,
        "p99_us": times[len(times) * 99 // 100] * 1e6,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--nodes", type=int, default=100)
    parser.add_argument("--pods", type=int, default=1000)
    parser.add_argument("--shape", choices=SHAPES, default="plain")
    arguments = parser.parse_args()
    result = measure(arguments.nodes, arguments.pods, arguments.shape)
    sys.stdout.write(json.dumps({"shape": arguments.shape, **result}) + "\n")


if __name__ == "__main__":
    main()
