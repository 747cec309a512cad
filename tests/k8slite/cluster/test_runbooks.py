"""Membership changes, recovery and the example runbooks on running clusters of both stores."""

import json
import os
import shutil

import pytest

from k8slite.cluster.upstream.programs import PROGRAMS
from tests.k8slite.cluster.real import cluster, json_in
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
    verdict = json_in(printed)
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
    assert "from a snapshot" in json.dumps(rehearse(local, "restore-snapshot"))
    failovers = rehearse(local, "change-timers")["failovers"]
    assert any(failover["cause"].startswith("pause") for failover in failovers)
    assert local.status()["spec"]["election_timeout"] == "3s"


@real_programs
def test_an_upgrade_keeps_the_old_program_until_a_restart_and_ends_with_the_new(local):
    """The new etcd is a copy of the old one, so the versions are never mixed."""
    new = local.home.parent / "new"
    new.mkdir()
    for name in PROGRAMS.values():
        (new / name).symlink_to(shutil.which(name))
    (new / "etcd").unlink()
    shutil.copy(shutil.which("etcd"), new)

    def upgraded():
        rows = local.status()["components"]
        programs = {name: os.readlink(f"/proc/{row['pid']}/exe") for name, row in rows.items()}
        return sorted(name for name, path in programs.items() if path == str(new / "etcd"))

    local.must("up", "--detach", "--upstream", "--nodes", "0")
    local.write("kept")
    servers = local.row("apiserver-1")["pid"]
    printed = local.must("up", "--detach", "--upstream-dir", str(new), "--no-restart")
    assert "restart them: raftkv-1, raftkv-2, raftkv-3." in printed
    local.must("chaos", "kill", "raftkv-2", "--for", "1s")
    eventually(local.all_run)
    local.must("restart", "raftkv-1")
    assert upgraded() == ["raftkv-1"]
    local.must("up", "--detach", "--upstream-dir", str(new))
    assert upgraded() == ["raftkv-1", "raftkv-2", "raftkv-3"]
    assert local.row("apiserver-1")["pid"] == servers
    eventually(lambda: local.has("kept"))


@pytest.mark.tool("etcdctl")
def test_a_snapshot_restores_a_stopped_cluster_whose_members_have_lost_all_data(local):
    snapshot = str(local.home.parent / "snapshot.db")
    local.must("up", "--detach", "--nodes", "0")
    local.write("before")
    local.must(
        "store", "exec", "--member", "raftkv-1", "--", "etcdctl", "snapshot", "save", snapshot
    )
    local.write("after")
    assert "add --in-place" in local.run("restore", snapshot)[1]
    local.must("stop")
    for number in (1, 2, 3):
        shutil.rmtree(local.layout.data(f"raftkv-{number}"))
    local.must("restore", snapshot, "--in-place")
    local.must("start")
    assert (local.has("before"), local.has("after")) == (True, False)

    local.write("after")
    local.must("chaos", "pause", "raft-leader", "--for", "inf")
    assert "joins as a new member" in local.must("restore", snapshot, "--in-place")
    local.must("chaos", "heal")
    eventually(lambda: local.leader("raftkv") and len(voters(local)) == 3)
    assert (local.has("before"), local.has("after")) == (True, False)
