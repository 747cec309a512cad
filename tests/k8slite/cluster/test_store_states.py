"""`status` names the state of a store that needs an operator, and its advice ends that state."""

import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from k8slite.cluster.store.raftkv_data import RaftkvData
from k8slite.cluster.upstream.programs import PROGRAMS, find_restore_tool
from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_runbooks import voters
from tests.k8slite.cluster.test_upstream import real_programs
from tests.ordinary import make_home
from tests.waiting import eventually

pytestmark = [pytest.mark.campaign, pytest.mark.tool("etcdctl")]

both_stores = pytest.mark.parametrize("flags", [(), ("--upstream",)], ids=["raftkv", "etcd"])
FILL = """\
for attempt in $(seq 40); do
  head -c 900000 /dev/zero | tr '\\0' x | etcdctl put /ballast || break
done
"""


@pytest.fixture
def local():
    home = make_home(0)
    try:
        with cluster(home / "clusters", "states") as made:
            yield made
    finally:
        shutil.rmtree(home)


def follow_advice(local, state):
    """Wait until `status` names the state, run the commands that it gives, and check the result."""

    def reason():
        return next((text for text in local.status()["reasons"] if state in text), None)

    said = eventually(reason)
    print(f"status: {local.status()['health']}: {said}")
    commands = re.findall(r"`k8slite ([^`]+)`", said)
    assert commands
    for command in commands:
        assert f"--name {local.name}" in command
        local.must(*shlex.split(command))
    local.must("wait", "--timeout", "2m")
    local.write("accepted")
    print(f"after {commands}: {local.status()['health']}")


def save_snapshot(local):
    path = str(local.home.parent / "snapshot.db")
    local.must("store", "exec", "--member", "raftkv-2", "--", "etcdctl", "snapshot", "save", path)
    return path


@real_programs
@both_stores
def test_a_restore_leaves_a_machine_behind_a_partition_in_the_old_store(local, flags):
    local.must("up", "--detach", "--nodes", "0", *flags)
    snapshot = save_snapshot(local)
    local.write("after")
    local.must("chaos", "partition", "control-plane-1")
    before = {name: local.row(name)["pid"] for name in ("raftkv-1", "apiserver-1")}
    assert "cuts control-plane-1 off" in local.must("restore", snapshot, "--in-place")
    assert {name: local.row(name)["pid"] for name in before} == before
    assert local.revision("raftkv-1") < 10**6 < local.revision("raftkv-2")
    local.must("chaos", "heal")
    follow_advice(local, "raftkv-1 is split off")
    assert (len(voters(local)), local.has("after")) == (3, False)


def test_raftkv_members_that_were_each_restored_alone_are_a_split_store(local):
    local.must("up", "--detach", "--nodes", "0")
    snapshot = Path(save_snapshot(local))
    for plane in ("control-plane-1", "control-plane-2"):
        local.must("chaos", "partition", plane)
    code, refusal = local.run("restore", str(snapshot), "--in-place")
    assert (code, "does not reach through" in refusal) == (1, True)
    local.must("stop")
    store = RaftkvData(local.layout, local.layout.read()[0])
    for number in (1, 2, 3):
        directory = local.layout.data(f"raftkv-{number}")
        shutil.rmtree(directory)
        store.restore(snapshot, {number: directory})
    local.must("start")
    follow_advice(local, "split into 3 separate stores")
    assert len(voters(local)) == 3


@real_programs
def test_etcd_members_that_were_each_restored_alone_are_a_split_store(local):
    local.must("up", "--detach", "--nodes", "0", "--upstream", "--control-planes", "2")
    local.write("kept")
    snapshot = save_snapshot(local)
    local.must("stop")
    for number in (1, 2):
        name = f"raftkv-{number}"
        url = f"https://192.0.2.{number}0:2380"
        shutil.rmtree(local.layout.data(name))
        restore = find_restore_tool(), "snapshot", "restore", snapshot, f"--name={name}"
        alone = f"--initial-advertise-peer-urls={url}", f"--initial-cluster={name}={url}"
        subprocess.run([*restore, *alone, f"--data-dir={local.layout.data(name)}"], check=True)
    local.must("start")
    code, refusal = local.run("repair")
    assert (code, "--survivor" in refusal) == (1, True)
    follow_advice(local, "split into 2 separate stores")
    assert (len(voters(local)), local.has("kept")) == (2, True)


@real_programs
@both_stores
def test_a_full_store_accepts_writes_after_the_advice(local, flags):
    size = "--control-planes", "1", "--quota-backend-bytes", str(2**24)
    local.must("up", "--detach", "--nodes", "0", *size, *flags)
    local.must("store", "exec", "--", "sh", "-c", FILL)
    follow_advice(local, "reached its quota")


@real_programs
def test_a_snapshot_with_an_alarm_can_be_restored_and_started_and_then_disarmed(local):
    size = "--control-planes", "1", "--nodes", "0", "--quota-backend-bytes", str(2**24)
    local.must("up", "--detach", "--upstream", *size)
    snapshot = str(local.home.parent / "snapshot.db")
    save = f"etcdctl --endpoints=https://192.0.2.10:2379 snapshot save {snapshot}"
    local.must("store", "exec", "--", "sh", "-c", FILL + save)
    assert "alarm disarm" in local.must("up", "--detach", "--quota-backend-bytes", str(2**26))
    assert "alarm disarm" in local.must("restore", snapshot, "--in-place")
    local.must("stop")
    local.must("start")
    follow_advice(local, "alarm is still armed")


@real_programs
def test_an_upgrade_to_a_crashing_etcd_stops_at_one_member_and_can_be_rolled_back(local):
    new = local.home.parent / "new"
    new.mkdir()
    for name in set(PROGRAMS.values()) - {"etcd"}:
        (new / name).symlink_to(shutil.which(name))
    (new / "etcd").write_text(
        f'#!/bin/sh\n[ "$1" != --version ] || exec {shutil.which("etcd")} --version\n'
        'echo "panic: unknown field"; exit 2\n'
    )
    (new / "etcd").chmod(0o755)
    local.must("up", "--detach", "--nodes", "0", "--upstream")
    code, printed = local.run("up", "--detach", "--upstream-dir", str(new))
    assert (code, printed.count("stop etcd")) == (1, 1)
    assert "roll back" in printed.splitlines()[-1]
    follow_advice(local, "keeps crashing since its upgrade (panic: unknown field)")
    assert len(voters(local)) == 3

    local.must("stop")
    before = local.layout.read()[0].upstream_dir
    code, printed = local.run("up", "--detach", "--upstream-dir", str(new))
    assert (code, printed.count("install the other etcd")) == (1, 3)
    assert "keeps its former programs" in printed
    assert local.layout.read()[0].upstream_dir == before
