"""The growth benchmark notices harm that no fault has caused, and runs all its phases."""

import json
import subprocess
import sys

import pytest

from k8slite.bench import growth
from k8slite.bench.growth_observer import Observer


def node(name, ready):
    conditions = [{"type": "Ready", "status": ready}]
    return {"metadata": {"name": name}, "status": {"conditions": conditions}}


def lease(holder, acquired):
    spec = {"holderIdentity": holder, "acquireTime": acquired}
    return {"metadata": {"name": "kube-scheduler"}, "spec": spec}


async def test_only_elections_and_lost_nodes_that_a_phase_did_not_cause_are_reported():
    observer = Observer(None)
    observer.expect_elections()
    observer.may_be_lost.add("killed")
    for name in ("killed", "healthy"):
        observer._on_node(node(name, "True"), node(name, "Unknown"))
    observer._on_lease(lease("a", "1"), lease("b", "2"))
    observer._on_lease(lease("b", "2"), lease("b", "2"))
    assert observer.disturbances() == {"leases_lost": [], "healthy_nodes_not_ready": ["healthy"]}
    observer._on_lease(lease("b", "2"), lease("b", "3"))
    assert observer.disturbances()["leases_lost"] == ["kube-scheduler"]


@pytest.mark.campaign
@pytest.mark.slow
def test_both_sizes_go_through_all_phases():
    words = ["bench", "nodes", "--growth", "--nodes", "200", "--pods", "100", "-o", "json"]
    printed = subprocess.check_output([sys.executable, "-m", "k8slite.cli.main", *words])
    found = json.loads(printed)
    rows = found["results"]
    assert [row["phase"] for row in rows] == 2 * list(growth.PHASES)
    assert [row["lost_nodes"] for row in rows if row["phase"] == "zone loss"] == [2, 20]
    assert all(row["processor_seconds"]["apiserver"] > 0 for row in rows)
    assert "Leases lost: 0. Healthy nodes NotReady: 0." in growth.show(found)
