"""Control groups of ordinary users. The hierarchy is a plain directory here: see `delegated`."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from k8slite.kubelet.runtime.local.oci import cgroups
from k8slite.kubelet.runtime.local.oci.delegated import delegated_group, find_groups, settle

pytestmark = pytest.mark.machine

SCOPE = "user.slice/user-1000.slice/user@1000.service/app.slice/run-1.scope"
OWN = f"0::/{SCOPE}\n"


@pytest.fixture
def base(tmp_path: Path) -> Path:
    group = tmp_path / SCOPE
    group.mkdir(parents=True)
    (group / "cgroup.controllers").write_text("cpuset cpu io memory pids\n")
    (group / "cgroup.procs").write_text("11\n12\n")
    (group / "cgroup.subtree_control").write_text("")
    try:
        os.setxattr(group, "user.delegate", b"1")
    except OSError:
        pytest.skip("the file system has no such attributes")
    return tmp_path


def test_a_group_is_ours_if_it_can_be_divided(base: Path) -> None:
    assert delegated_group(base, OWN) == SCOPE
    assert delegated_group(base, f"0::/{SCOPE}/k8slite-own\n") == SCOPE
    for text in ("0::/\n", "4:memory:/user.slice\n", "0::/elsewhere\n"):
        assert delegated_group(base, text) == ""
    (base / SCOPE / "cgroup.controllers").write_text("memory pids\n")  # no CPU limits
    assert delegated_group(base, OWN) == ""


def test_a_terminals_group_is_left_alone(base: Path) -> None:
    os.setxattr(base / SCOPE, "user.delegate", b"0")
    assert not settle(base, OWN)
    assert not (base / SCOPE / "k8slite-own").exists()


def test_who_is_in_it_makes_room(base: Path) -> None:
    assert settle(base, OWN)
    group = base / SCOPE
    assert (group / "k8slite-own/cgroup.procs").read_text() == "12"  # the last one written
    assert (group / "cgroup.subtree_control").read_text() == "+cpu +memory +pids"
    assert not settle(base, "0::/\n")


def test_they_are_found_again(base: Path) -> None:
    (base / SCOPE / "k8slite-1f2e3d4c/podu").mkdir(parents=True)
    assert find_groups("k8slite-1f2e3d4c", base, 1000) == [base / SCOPE / "k8slite-1f2e3d4c"]
    assert find_groups("k8slite-1f2e3d4c", base, 1001) == []


@pytest.mark.parametrize("is_container", [True, False])
def test_root_moves_processes_only_inside_a_container(base, monkeypatch, is_container):
    top = base / SCOPE
    if is_container:
        (top / "cgroup.type").write_text("domain")
    monkeypatch.setattr(cgroups, "BASE", top)
    cgroups._allow_limits_below(top)
    assert (top / "cgroup.subtree_control").read_text() == "+cpu +memory +pids"
    assert (top / "k8slite-own").exists() == is_container


def test_a_missing_controller_is_named(base):
    (base / SCOPE / "cgroup.controllers").write_text("cpu pids\n")
    with pytest.raises(OSError, match="no controller for memory"):
        cgroups._allow_limits_below(base / SCOPE)
