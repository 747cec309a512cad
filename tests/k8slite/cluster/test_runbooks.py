"""Membership changes, recovery and the example runbooks on running clusters of both stores."""

import json
import shutil

import pytest

from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_realistic import EXAMPLES
from tests.k8slite.cluster.test_upstream import real_programs
from tests.ordinary import make_home
from tests.waiting import eventually

pytestmark = pytest.mark.campaign


@pytest.fixture
def local():
    home = make_home(0)
    try:
        with cluster(home / "clusters", "runbooks") as made:
            yield made
    finally:
        shutil.rmtree(home)


def voters(local):
    return local.row(local.leader("raftkv"))["status"]["members"]


def rehearse(local, name):
    printed = local.must("chaos", "run", str(EXAMPLES / "runbooks" / f"{name}.yaml"), "-o", "json")
    verdict = json.loads(printed[printed.index("\n{") :])
    results = {check["name"]: check["result"] for check in verdict["checks"]}
    assert results["writes"] == results["checksums"] == "pass"
    return verdict


@real_programs
@pytest.mark.tool("etcdctl")
def test_etcd_keeps_an_object_through_every_procedure_and_each_prints_its_commands(local):
    local.must("up", "--detach", "--upstream", "--control-planes", "1", "--nodes", "0")
    local.write("kept")
    assert local.must("scale", "--control-planes", "3").count("member promote") == 2
    assert voters(local) == [1, 2, 3]

    shutil.rmtree(local.layout.data("raftkv-2"))
    assert "member remove" in local.must("repair")
    assert voters(local) == [1, 3, 12]

    local.must("chaos", "kill", "control-plane-1,control-plane-2", "--for", "inf")
    assert "snapshot restore" in local.must("repair", "--force-new-quorum")
    local.must("remove", "control-plane-1,control-plane-2")
    assert voters(local) == [3]

    backup = str(local.home.parent / "backup")
    assert "snapshot save" in local.must("backup", backup)
    local.must("down")
    assert "snapshot restore" in local.must("restore", backup)
    eventually(lambda: local.has("kept"))


@real_programs
@pytest.mark.tool("etcdctl")
@pytest.mark.parametrize("flags", [(), ("--upstream",)], ids=["raftkv", "etcd"])
def test_the_example_runbooks_pass(local, flags):
    local.must("up", "--detach", "--nodes", "0", "--quota-backend-bytes", str(2**24), *flags)
    rehearse(local, "out-of-quota")
    if flags:
        assert "needs k8slite's own" in local.run("up", "--detach", "--election-timeout", "3s")[1]
        return
    failovers = rehearse(local, "change-timers")["failovers"]
    assert any(failover["cause"].startswith("pause") for failover in failovers)
    assert local.status()["spec"]["election_timeout"] == "3s"
