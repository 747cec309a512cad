"""Distributes tests over the workers of `pytest -n`.

Tests with the marker `machine` or `root` change the machine (namespaces, mounts, firewall rules) or
compare its state before and after, so they must not run in parallel: one worker runs them all in
order. They mostly wait. The other tests run beside them, file by file.
"""

from __future__ import annotations

from typing import Final

import pytest

__all__ = ["assign_lanes", "is_quick"]

SERIAL: Final = "machine"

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
    "tests/test_floors.py",
)
"""What `make quick` runs, except for the tests in there that are slow or need root or a tool."""


def is_quick(file: str) -> bool:
    return file.startswith(QUICK)


def _lane_of(item: pytest.Item) -> str:
    is_serial = item.get_closest_marker("machine") or item.get_closest_marker("root")
    return SERIAL if is_serial else item.nodeid.partition("::")[0]


def assign_lanes(items: list[pytest.Item]) -> None:
    """Give each test its group for `--dist loadgroup`. The long serial lane starts first."""
    for item in items:
        item.add_marker(pytest.mark.xdist_group(_lane_of(item)))
    items.sort(key=lambda item: _lane_of(item) != SERIAL)
