"""`k8slite bench quorum | failover | startup | api | ...`: run a benchmark."""

from __future__ import annotations

from typing import Any, Final

from raftkv.bench.table import BENCHMARKS, FOR_DEVELOPERS, Benchmark, add_benchmarks

_PURPOSES: Final = {
    "startup": "measure cluster startup time and idle CPU and memory use",
    "churn": "measure a cluster's memory use before, during and after many tests",
    "fixture": "measure how long a test takes to get a clean cluster and to advance its clock",
    "load": "measure the chaos runner's CPU time at 1,000 requests per second",
    "judging": "measure the time and memory to check and report on a million operations",
    "api": "measure request, list and watch performance of one API server",
    "kills": "count failed, lost and duplicated API writes when the Raft leader is killed",
    "scheduler": "measure scheduler throughput in pods per second",
    "controllers": "measure how long a large Deployment takes to settle",
    "nodes": "run a scale test with thousands of fake nodes and pods",
    "proxy": "measure how long a node takes to apply a Service change",
}
CLUSTER: Final = {
    name: Benchmark(f"k8slite.bench.{name}", purpose) for name, purpose in _PURPOSES.items()
} | {
    "pods": Benchmark(
        "k8slite.bench.pods.command", "measure real pods: startup, logs, exec, cp and port-forward"
    ),
    "realism": Benchmark(
        "k8slite.bench.realism.command",
        "compare what clients see in faults on fast, realistic and upstream clusters",
    ),
}
_CLUSTER_FOR_DEVELOPERS: Final = frozenset(
    {"churn", "fixture", "load", "judging", "kills", "controllers", "nodes", "proxy"}
)


def add_commands(commands: Any, *, called: bool) -> None:
    """Add `bench`; only if it is `called` also its subcommands, which import slow modules."""
    parser = commands.add_parser(
        "bench",
        help="benchmark quorum sizes, failovers and the control plane",
        description="Run a benchmark on this machine. Nothing else should run at the same time.",
    )
    if called:
        unlisted = FOR_DEVELOPERS | _CLUSTER_FOR_DEVELOPERS
        add_benchmarks(parser, BENCHMARKS | CLUSTER, unlisted=unlisted)
