"""Distributes tests over the workers of `pytest -n`.

Tests with the marker `machine` or `root` change the machine (namespaces, mounts, firewall rules) or
compare its state before and after, so they must not run in parallel: one worker runs them all in
order. They mostly wait. The other tests run beside them, file by file.
"""

from __future__ import annotations

from typing import Any, Final

import pytest
from xdist.scheduler import LoadScopeScheduling

__all__ = ["Lanes", "assign_lanes", "is_quick"]

SERIAL: Final = "@machine"
"""Ends the id of a test in the serial lane. The scheduler knows nothing of a test but its id."""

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


def assign_lanes(items: list[pytest.Item]) -> None:
    """Label the tests of the serial lane and put them first, since that lane takes longest."""
    for item in items:
        if item.get_closest_marker("machine") or item.get_closest_marker("root"):
            item._nodeid += SERIAL
    items.sort(key=lambda item: not item.nodeid.endswith(SERIAL))


class Lanes(LoadScopeScheduling):  # type: ignore[misc]  # xdist has no types
    """Distributes lanes in the order in which their tests were collected."""

    def __init__(self, config: Any, log: Any) -> None:
        config.option.loadscopereorder = False
        super().__init__(config, log)

    def _split_scope(self, nodeid: str) -> str:
        return SERIAL if nodeid.endswith(SERIAL) else nodeid.partition("::")[0]
