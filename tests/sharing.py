"""Distributes tests over the workers of `pytest -n`, and over the lanes of `tests/lanes.py`.

Tests with the marker `machine` or `root` change the machine (namespaces, mounts, firewall rules) or
compare its state before and after, so they must not run in parallel: one worker runs them all in
order. They mostly wait. The other tests run beside them, file by file.
"""

from __future__ import annotations

from typing import Final

import pytest

SERIAL: Final = "machine"

ISOLATED: Final = (
    *(
        f"tests/k8slite/cluster/test_{name}.py"
        for name in (
            "chaos", "containers", "etcd", "examples", "interruptions", "killed", "missing_parts",
            "node_edits", "paused_leaders", "pod_faults", "pod_restarts", "published_families",
            "publishing", "root", "services", "system_pods", "workloads",
        )
    ),
    "tests/clients/test_kubectl.py",
    "tests/differential/test_recorded.py",
    "tests/examples/test_ml.py",
    "tests/examples/test_plugin.py",
    "tests/examples/test_prometheus.py",
    "tests/k8slite/cli/test_kind_ingress.py",
    "tests/k8slite/kubelet/test_streaming.py",
    "tests/k8slite/lab/clients/test_examples.py",
    "tests/k8slite/lab/experiments/test_series.py",
    "tests/k8slite/lab/explorer/test_exploring.py",
    "tests/k8slite/lab/runner/test_real_leaders.py",
    "tests/k8slite/lab/search/test_real.py",
    "tests/k8slite/lab/search/test_real_points.py",
    "tests/k8slite/network/test_policy_kernel.py",
    "tests/raftkv/cli/",
    "tests/raftkv/etcd/",
    "tests/test_lessons.py",
)  # fmt: skip
"""The files whose long tests run in namespaces of their own, beside those of the lane `main`.

Such a test has only a loopback interface, and sees the other lanes' processes.
"""

SIMULATIONS: Final = (
    "tests/hostile/test_objects.py",
    "tests/k8slite/lab/test_matrix.py",
    "tests/sim/",
    "tests/raftkv/raft/",
    "tests/k8slite/lab/workloads/model/",
)
"""Their long tests have clocks of their own, and so no real deadlines."""

LANES: Final = {"main": (), "isolated": ISOLATED, "simulations": SIMULATIONS}
"""The files of each lane. The lane `main` has all other tests."""

FIRST: Final = (
    "tests/k8slite/lab/test_matrix.py",
    "tests/k8slite/lab/explorer/",
    "tests/k8slite/lab/clients/",
    "tests/raftkv/bench/",
    "tests/raftkv/etcd/",
    "tests/test_",
)
"""Files that can take minutes. They start first, so that no worker is left alone with one."""

QUICK: Final = (
    "tests/netsim/",
    *(
        f"tests/raftkv/{name}/"
        for name in ("base", "client", "mvcc", "plan", "raft", "server", "storage", "wire")
    ),
    *(
        f"tests/k8slite/{name}/"
        for name in ("api", "apiserver", "client", "cloud", "controllers", "scheduler")
    ),
    *(
        f"tests/k8slite/kubelet/test_{name}.py"
        for name in ("admission", "golden", "plan", "pure_functions", "restarts", "with_apiserver")
    ),
    *(
        f"tests/k8slite/proxy/test_{name}.py"
        for name in ("golden", "ipvs", "nft_rules", "proxy", "rules", "table")
    ),
    *(
        f"tests/k8slite/lab/{name}/"
        for name in ("checkers", "faults", "scenario", "store_checkers")
    ),
    "tests/k8slite/dns/test_server.py",
    "tests/k8slite/network/test_policy_plan.py",
    "tests/test_layers.py",
)
"""What `make quick` runs, except for the tests in there that are slow or need root or a tool."""


def is_quick(file: str) -> bool:
    return file.startswith(QUICK)


def lane_of(item: pytest.Item) -> str:
    lanes = (lane for lane, files in LANES.items() if item.nodeid.startswith(files))
    return next(lanes, "main") if item.get_closest_marker("long") else "main"


def _is_serial(item: pytest.Item) -> bool:
    return bool(item.get_closest_marker("machine") or item.get_closest_marker("root"))


def _rank(item: pytest.Item) -> int:
    if _is_serial(item):
        return -1
    return next((n for n, each in enumerate(FIRST) if item.nodeid.startswith(each)), len(FIRST))


def assign_groups(items: list[pytest.Item]) -> None:
    """Give each test its group for `--dist loadgroup`.

    The tests of a file stay together, since a file's last test may check what all have reached.
    """
    for item in items:
        file = item.nodeid.partition("::")[0]
        item.add_marker(pytest.mark.xdist_group(SERIAL if _is_serial(item) else file))
    items.sort(key=_rank)
