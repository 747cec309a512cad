"""The runbooks that k8slite prints work on plain etcd members. Add `-s` to watch them."""

import json
import os
import re
import shutil
from pathlib import Path

import pytest

from k8slite.cluster.upstream.programs import PROGRAMS
from tests.k8slite.cluster.plain_etcd import plain_machines
from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_upstream import real_programs
from tests.needs import require_tool
from tests.ordinary import make_home

pytestmark = [pytest.mark.campaign, pytest.mark.tool("ip"), pytest.mark.tool("nsenter")]

ETCD_DIRS = [path for path in os.environ.get("K8SLITE_TEST_ETCD_DIRS", "").split(":") if path]
QUOTA = 2**25


@pytest.fixture
def home():
    made = make_home(0)
    yield made
    shutil.rmtree(made)


@pytest.fixture(params=[None, *ETCD_DIRS], ids=lambda path: Path(path or "PATH").name)
def programs(request, home):
    """A directory for --upstream-dir. Its etcd is from the PATH, or from one of `ETCD_DIRS`."""
    paths = [require_tool(name) for name in PROGRAMS.values() if name != "etcd"]
    paths += [require_tool(name, request.param) for name in ("etcd", "etcdctl")]
    paths += filter(None, [shutil.which("etcdutl", path=request.param)])  # etcd 3.4 has none
    directory = home / "programs"
    directory.mkdir()
    for path in map(Path, paths):
        (directory / path.name).symlink_to(path.absolute())
    return directory


@pytest.fixture
def local(home):
    with cluster(home / "clusters", "printed") as made:
        yield made


@pytest.fixture
def plain(tmp_path, programs):
    with plain_machines(tmp_path, programs) as machines:
        yield machines


def start(local, plain, programs, count):
    flags = "--control-planes", str(count), "--upstream-dir", str(programs)
    local.must("up", "--detach", "--nodes", "0", *flags)
    plain.found(count)
    plain.etcdctl(1, "put kept yes")


@real_programs
def test_the_runbooks_that_change_members_work_without_k8slite(local, plain, programs):
    start(local, plain, programs, 1)
    plain.follow(local.must("scale", "--control-planes", "3"))
    before = plain.voters()
    assert len(before) == 3
    assert (plain.home(1) / "snapshot.db").exists()

    shutil.rmtree(local.layout.data("raftkv-2"))
    shutil.rmtree(plain.home(2) / "etcd/member")
    plain.follow(local.must("repair"))
    assert plain.voters()["raftkv-2"] != before["raftkv-2"]

    leader = local.leader("raftkv")
    printed = local.must("replace", leader)
    assert "move-leader" in printed
    plain.follow(printed)
    assert plain.voters()[leader] != before[leader]

    plain.follow(local.must("remove", "control-plane-3"))
    assert sorted(plain.voters()) == ["raftkv-1", "raftkv-2"]
    assert plain.keys() == ["kept"]


@real_programs
def test_the_runbooks_that_recover_etcd_work_without_k8slite(local, plain, programs, home):
    start(local, plain, programs, 3)
    plain.follow(local.must("backup", str(home / "backup")))
    (saved,) = plain.directory.glob("*/snapshot.db")
    shutil.copy(saved, plain.directory / "monday.db")
    snapshot = str(home / "monday.db")
    save = "etcdctl", "snapshot", "save", snapshot
    local.must("store", "exec", "--member", "raftkv-1", "--", *save)
    plain.etcdctl(1, "put lost yes")
    plain.follow(local.must("restore", snapshot, "--in-place"))
    assert (len(plain.voters()), plain.keys()) == (3, ["kept"])

    local.must("chaos", "kill", "control-plane-1,control-plane-2", "--for", "inf")
    plain.stop(1, kill=True)
    plain.stop(2, kill=True)
    printed = local.must("repair", "--force-new-quorum")
    assert "Writes after revision" in printed
    plain.follow(printed)
    assert (list(plain.voters()), plain.keys()) == (["raftkv-3"], ["kept"])
    plain.follow(local.must("replace", "control-plane-1"))
    assert (len(plain.voters()), plain.keys()) == (2, ["kept"])


@real_programs
def test_the_runbooks_of_a_stopped_cluster_work_without_k8slite(local, plain, programs, home):
    start(local, plain, programs, 1)
    backup = str(home / "backup")
    plain.follow(local.must("backup", backup))
    shutil.copy(plain.home(1) / "snapshot.db", plain.directory)
    plain.etcdctl(1, "put lost yes")
    local.must("down")
    plain.follow(local.must("restore", backup))
    assert (len(plain.voters()), plain.keys()) == (1, ["kept"])


@real_programs
def test_the_runbooks_that_restart_members_work_without_k8slite(local, plain, programs, home):
    """The new programs are copies of the old ones, so that both versions can be upgraded."""
    start(local, plain, programs, 3)
    before = plain.voters()
    plain.follow(local.must("up", "--detach", "--quota-backend-bytes", str(QUOTA)))
    for number in plain.running:
        log = (plain.home(number) / "etcd.log").read_text()
        records = [json.loads(line) for line in log.splitlines() if line.startswith("{")]
        assert any(record.get("quota-size-bytes") == QUOTA for record in records)

    new = plain.new_programs = shutil.copytree(programs, home / "new", symlinks=True)
    for name in ("etcd", "kube-scheduler"):
        (new / name).unlink()
        shutil.copy(programs / name, new)
    printed = local.must("up", "--detach", "--upstream-dir", str(new))
    assert re.findall(r"kubeadm upgrade (\w+)", printed) == ["apply", "node", "node"]
    for number in plain.running:
        upgrade = re.search(rf"control-plane-{number}: .*kubeadm upgrade", printed)
        assert upgrade.start() < printed.index(f"control-plane-{number}: stop ")
    plain.follow(printed)
    assert (plain.voters(), plain.keys()) == (before, ["kept"])
    for process in plain.running.values():
        assert os.readlink(f"/proc/{process.pid}/exe") == str(new / "etcd")
