"""Defines the benchmarks to compare. Each measures one source tree once, on fresh processes.

Only the servers and commands come from that tree. Loads and measuring come from this checkout, so
that a quicker load generator cannot pass for a quicker server.
"""

from __future__ import annotations

import json
import resource
import tempfile
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final

from bench.compare.ratios import Figure
from bench.compare.runs import image_build, lesson_runs
from bench.compare.trees import Tree
from k8slite.bench.api import LOAD
from k8slite.bench.clusters import open_cluster, output_of
from k8slite.bench.startup import run_startup
from raftkv.bench.cells import LoadOptions, figures, load
from raftkv.bench.children import open_child
from raftkv.bench.stores.filling import fill
from raftkv.bench.stores.members import open_members

Figures = dict[Figure, float]

SETTLE_SECONDS: Final = 3.0
IDLE_TIMES: Final = 3
"""An idle cluster is watched for so many times as long as a load, since its timers are seconds."""
API_CLIENTS: Final = 32
STORE_CLIENTS: Final = 64
STORE_KEYS: Final = 1_000
SCENARIO: Final = Path(__file__).with_name("simulated.yaml")


async def _cluster(tree: Tree, seconds: float, *, fast: bool) -> Figures:
    """Measure startup time, idle CPU and memory with three control planes and two nodes."""
    up = ["--control-planes", "3", "--nodes", "2", *(["--fast"] if fast else [])]
    found = run_startup(1, up, SETTLE_SECONDS, lambda _: None, IDLE_TIMES * seconds, tree.k8slite)
    run, flag = found["runs"][0], " --fast" if fast else ""
    return {
        Figure(f"up --detach{flag}, s"): run["ready_seconds"],
        Figure(f"idle{flag}: CPU time, ms/s"): 1000 * run["idle_cores"],
        Figure(f"idle{flag}: wake-ups/s"): run["wakeups_per_second"],
        Figure(f"idle{flag}: memory, MB"): run["pss_bytes"] / 1e6,
    }


async def _api(tree: Tree, seconds: float) -> Figures:
    """Benchmark pod requests on three API servers, counting the whole control plane's CPU time."""
    loads: dict[str, tuple[str, dict[str, int]]] = {
        "create": ("create", {}),
        "get": ("get", {"count": API_CLIENTS}),
        "update": ("get_put", {}),
    }
    found: Figures = {}
    kind = ["--realistic"]  # older commits have another default
    with open_cluster(
        "bench-compare", control_planes=3, command=tree.k8slite, flags=kind
    ) as cluster:
        async with open_child(LOAD, [json.dumps(cluster.api.target)]) as generator:
            for name, (method, more) in loads.items():
                before = sum(cluster.processor_seconds().values())
                arguments = {"clients": API_CLIENTS, "seconds": seconds, **more}
                await generator.send(json.dumps([method, arguments]))
                row = await generator.said()
                used = sum(cluster.processor_seconds().values()) - before
                found[Figure(f"API: {name}s/s", is_rate=True)] = row["per_second"]
                found[Figure(f"API: CPU time per {name}, us")] = 1e6 * used / row["requests"]
    return found


async def _store(tree: Tree, seconds: float, *, grpc: bool) -> Figures:
    """Benchmark a three-member store. With etcd's API, clients are spread over all members."""
    name = "etcd's API" if grpc else "store"
    options = partial(LoadOptions, seconds=seconds, keys=STORE_KEYS, everywhere=True)
    found: Figures = {}
    with tempfile.TemporaryDirectory(prefix="raftkv-bench-") as directory:
        async with open_members(3, Path(directory), grpc=grpc, program=tree.raftkv) as running:
            await fill(running, STORE_KEYS, options().value_bytes)
            for op in ("put", "get"):
                row = figures([await load(running, STORE_CLIENTS, options(op=op))])
                found[Figure(f"{name}: {op}s/s", is_rate=True)] = row["per_second"]
                found[Figure(f"{name}: CPU time per {op}, us")] = row["cpu_us"]
            row = figures([await load(running, 1, options(skip=int(grpc)))])
            found[Figure(f"{name}: median put of one client, ms")] = row["p50_ms"]
    return found


async def _simulation(tree: Tree, seconds: float) -> Figures:
    """Measure the CPU time of a fixed-length simulation, including its start."""
    before = _processor_of_children()
    with tempfile.TemporaryDirectory(prefix="k8slite-bench-") as directory:
        run = ["chaos", "run", str(SCENARIO), "--simulate", "--seed", "1", "--report", directory]
        output_of([*tree.k8slite, *run])
    return {Figure("two simulated minutes: CPU time, s"): _processor_of_children() - before}


def _processor_of_children() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


PARTS: Final[dict[str, Callable[[Tree, float], Awaitable[Figures]]]] = {
    "cluster": partial(_cluster, fast=False),
    "fast": partial(_cluster, fast=True),
    "api": _api,
    "store": partial(_store, grpc=False),
    "etcd-api": partial(_store, grpc=True),
    "simulation": _simulation,
    "lesson": lesson_runs,
    "image": image_build,
}
LONG_PARTS: Final = ("lesson", "image")
"""A round of these takes minutes, so by default they have only one."""
