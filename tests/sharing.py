"""Distributes tests over the two workers of `pytest -n 2`.

Half of the suite waits for real clusters and containers, the other half computes. Tests that change
the machine (namespaces, mounts, firewall rules) compare its state before and after, so they must
not run in parallel: one worker runs them all in order. The other tests run beside them, file by
file.
"""

from __future__ import annotations

from typing import Any, Final

from xdist.scheduler import LoadScopeScheduling

__all__ = ["Lanes", "is_quick", "lane_of", "turn_of"]

MACHINE: Final = (
    "tests/campaign/",
    "tests/clients/",
    "tests/k8slite/cluster/",
    "tests/k8slite/demo/",
    "tests/k8slite/dns/test_from_pods.py",
    "tests/examples/",
    "tests/k8slite/lab/dashboard/test_live.py",
    "tests/k8slite/lab/experiments/test_processes.py",
    "tests/k8slite/kubelet/",
    "tests/k8slite/network/",
    "tests/k8slite/proxy/",
    "tests/k8slite/streaming/",
    "tests/k8slite/testing/base/test_api_faults.py",
    "tests/k8slite/testing/test_processes.py",
)
"""Namespaces, mounts, rules, control groups, processes that are looked for by name."""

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

LONG: Final = (
    "tests/k8slite/api/test_cel_evaluator.py",
    "tests/k8slite/api/test_nonsense.py",
    "tests/k8slite/api/test_schema_fuzz.py",
    "tests/k8slite/apiserver/test_every_kind.py",
    "tests/k8slite/apiserver/test_hostile.py",
    "tests/k8slite/apiserver/test_watchers.py",
    "tests/k8slite/controllers/test_manager.py",
    "tests/k8slite/controllers/test_odd_objects.py",
    "tests/k8slite/controllers/test_storms.py",
    "tests/k8slite/scheduler/test_counters.py",
    "tests/k8slite/scheduler/test_decide.py",
    "tests/k8slite/scheduler/test_ranking.py",
    "tests/raftkv/client/test_priority.py",
    "tests/raftkv/mvcc/test_part_twins.py",
    "tests/raftkv/mvcc/test_twin.py",
    "tests/raftkv/raft/test_part_twins.py",
    "tests/raftkv/raft/test_swarm.py",
    "tests/raftkv/storage/test_wal_swarm.py",
)
"""Files in there that take too long for it."""


def is_quick(file: str) -> bool:
    return file.startswith(QUICK) and file not in LONG


def lane_of(test: str) -> str:
    """The lane of a test; tests of the same lane run in the same worker."""
    return "machine" if test.startswith(MACHINE) else test.partition("::")[0]


def turn_of(test: str) -> int:
    """Sort key: the slowest tests come first, so that both workers end at about the same time."""
    long = ("tests/sim/", "tests/test_virtual_machine.py")
    return 0 if test.startswith(MACHINE) else 1 if test.startswith(long) else 2


class Lanes(LoadScopeScheduling):  # type: ignore[misc]  # xdist has no types
    """Distributes lanes in the order in which their tests were collected."""

    def __init__(self, config: Any, log: Any) -> None:
        config.option.loadscopereorder = False
        super().__init__(config, log)

    def _split_scope(self, nodeid: str) -> str:
        return lane_of(nodeid)
