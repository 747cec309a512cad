"""The kind of cluster that `up` chooses. test_user_namespace.py tests it with the kernel."""

from __future__ import annotations

from pathlib import Path

import pytest

from k8slite.cluster.host import capabilities, user_namespace
from k8slite.cluster.host.capabilities import UnsupportedOption, choose
from k8slite.cluster.host.user_namespace import ProbeFailed, subordinate_ids

pytestmark = pytest.mark.machine


@pytest.fixture
def user(monkeypatch: pytest.MonkeyPatch) -> pytest.MonkeyPatch:
    """An ordinary user on a machine where everything is available and permitted."""
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    monkeypatch.setattr("shutil.which", lambda name, path=None: f"/usr/sbin/{name}")
    monkeypatch.setattr(user_namespace, "probe_containers", lambda directory: None)
    monkeypatch.setattr(user_namespace, "has_other_ids", lambda: True)
    return monkeypatch


def test_an_ordinary_user_has_containers_in_a_user_namespace(user: pytest.MonkeyPatch) -> None:
    choice = choose("auto", "auto", Path("/home/a"))
    assert choice[:2] == ("oci", "iptables")
    assert choice.user_namespace
    assert "user namespace" in choice.notice
    assert "uidmap" not in choice.notice
    user.setattr(user_namespace, "has_other_ids", lambda: False)
    assert "uidmap" in choose("auto", "auto", Path("/home/a")).notice


def test_where_that_is_forbidden_no_pod_runs(user: pytest.MonkeyPatch) -> None:
    user.setattr(user_namespace, "probe_containers", lambda path: ProbeFailed(f"{path} is odd"))
    choice = choose("auto", "auto", Path("/home/a"))
    assert choice[:2] == ("none", "userspace")
    assert not choice.user_namespace
    assert choice.notice.startswith("pods will not run")
    assert "/home/a is odd" in choice.notice
    with pytest.raises(UnsupportedOption, match=r"--runtime oci.*/home/a is odd"):
        choose("oci", "auto", Path("/home/a"))


def test_pods_are_processes_only_if_that_runtime_is_named(user: pytest.MonkeyPatch) -> None:
    assert choose("process", "auto", Path("/home/a")) == ("process", "userspace", "", False)
    with pytest.raises(UnsupportedOption, match="--proxy userspace needs --runtime process"):
        choose("auto", "userspace", Path("/home/a"))


def test_root_needs_no_user_namespace(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr(capabilities, "why_no_containers", lambda directory: "")
    monkeypatch.setattr(capabilities.requirements, "limits_problem", lambda: None)
    monkeypatch.setattr("k8slite.network.egress.egress_unavailable_reason", lambda: "")
    assert choose("auto", "auto", Path("/root")) == ("oci", "iptables", "", False)
    monkeypatch.setattr("k8slite.network.egress.egress_unavailable_reason", lambda: "no tunnel")
    assert "other machines (no tunnel)" in choose("auto", "auto", Path("/root")).notice


def test_ranges_of_ids_go_by_name_or_number(tmp_path: Path) -> None:
    file = tmp_path / "subuid"
    assert subordinate_ids(str(file), 4242) is None
    file.write_text("somebody:100000:65536\n4242:5:10\n4242:300000:70000\n")
    assert subordinate_ids(str(file), 4242) == (300000, 65536)
    assert subordinate_ids(str(file), 4243) is None
    file.write_text("root:100000:65536\nodd\n")
    assert subordinate_ids(str(file), 0) == (100000, 65536)
