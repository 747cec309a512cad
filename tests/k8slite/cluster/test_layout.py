"""Directories of a cluster: ownership, deletion, and lookup by name."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from k8slite.cluster.launcher.cleanup import clean_nodes, delete
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec
from k8slite.cluster.state.layout import (
    FORMAT,
    Layout,
    NewerFormat,
    NoSuchCluster,
    find,
    home,
    known,
    locate,
    register,
    unregister,
)

PLACE = Place(port=6443, slot=0, first_port=20_000)


@pytest.fixture(autouse=True)
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    return tmp_path / "home"


def made(layout: Layout, name: str) -> Layout:
    layout.claim(name)
    layout.write(ClusterSpec(name=name), PLACE)
    register(name, layout)
    return layout


def test_a_cluster_is_found_by_its_name_and_gone_after_delete(own_home: Path) -> None:
    layout = made(find("a"), "a")
    assert [name for name, _ in known()] == ["a"]
    assert find("a").read() == (ClusterSpec(name="a"), PLACE)
    layout.log("raftkv-1").write_text("x")
    layout.delete()
    unregister("a")
    assert not own_home.exists()


def test_a_cluster_elsewhere_is_found_through_a_link(tmp_path: Path, own_home: Path) -> None:
    elsewhere = tmp_path / "else where" / ("x" * 120)
    layout = made(locate("a", elsewhere), "a")
    assert layout.root == elsewhere
    assert find("a") == layout
    assert locate("a", None) == layout
    with pytest.raises(InvalidSpec, match="leave --dir out"):
        locate("a", tmp_path / "third")
    layout.delete()
    unregister("a")
    assert not elsewhere.exists()
    assert not own_home.exists()


def test_the_files_of_killed_writers_are_deleted_too():
    layout = made(find("a"), "a")
    for name in (".cluster.json.2303", ".members.json.7", ".kubeconfig.7"):
        (layout.root / name).write_text("{")
    layout.delete()
    assert not layout.root.exists()


def test_what_is_not_ours_is_neither_taken_nor_deleted(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "precious").write_text("x")
    layout = Layout(tmp_path)
    with pytest.raises(InvalidSpec, match="not empty"):
        layout.claim("a")
    with pytest.raises(AssertionError):
        layout.delete()
    assert (tmp_path / "data" / "precious").exists()


def test_the_directory_of_another_cluster_is_refused(tmp_path: Path) -> None:
    made(Layout(tmp_path / "d"), "a")
    with pytest.raises(InvalidSpec, match="of cluster 'a'"):
        Layout(tmp_path / "d").claim("b")


def test_what_others_put_beside_ours_stays(tmp_path: Path) -> None:
    layout = made(Layout(tmp_path / "d"), "a")
    (layout.root / "notes").write_text("mine")
    layout.delete()
    assert [path.name for path in layout.root.iterdir()] == ["notes"]


UID = "0f8fad5b-d9cb-469f-a165-70867728950e"
OF_THE_CLUSTER = (
    "data/raftkv-2.old/wal", "data/.cloud.json.77", "images/layers/x", "logs/kubelet-1.log.1",
    "logs/apiserver-1-audit.log", "nodes/node-1/x", "nodes/big/var-log/x", "pki/node-3.key",
    "run/control.sock", f"volumes/pvc-{UID}/x", f"volumes/.pvc-{UID}.0a1b2c3d/x",
    "volumes/.trash/x",
)  # fmt: skip
OF_THE_USER = (
    "data/friday.backup", "data/raftkv-1.bak/wal", "images/app.tar", "logs/notes.txt",
    "logs/test.log", "logs/supervisor.log.old", "nodes/plans/pods/x/y", "pki/ingress.crt",
    "run/it.sh", "volumes/seed/rows", "volumes/snapshot-friday/rows",
)  # fmt: skip


def test_the_users_files_in_our_subdirectories_stay(tmp_path):
    layout = made(Layout(tmp_path / "d"), "a")
    for name in (*OF_THE_CLUSTER, *OF_THE_USER):
        (layout.root / name).parent.mkdir(parents=True, exist_ok=True)
        (layout.root / name).touch()
    clean_nodes(layout)
    layout.delete()
    left = {str(path.relative_to(layout.root)) for path in layout.root.rglob("*") if path.is_file()}
    assert left == set(OF_THE_USER)


@pytest.mark.root
@pytest.mark.machine
def test_a_mount_that_a_pod_left_in_a_volume_is_detached_and_keeps_its_files(tmp_path):
    layout = made(Layout(tmp_path / "d"), "a")
    source, target = tmp_path / "source", layout.volumes / f"pvc-{UID}" / "inner"
    for directory in (source, target):
        directory.mkdir(parents=True)
    (source / "file").touch()
    subprocess.run(["mount", "--bind", source, target], check=True)
    try:
        delete(layout)
    finally:
        subprocess.run(["umount", "--quiet", target], check=False)
    assert not layout.root.exists()
    assert (source / "file").exists()


def test_logs_of_a_failed_start_stay_and_the_directory_can_be_used_again(tmp_path: Path) -> None:
    layout = made(Layout(tmp_path / "d"), "a")
    layout.log("supervisor").write_text("why")
    layout.delete(keep_logs=True)
    assert layout.is_ours()
    assert not layout.exists()
    assert layout.log("supervisor").read_text() == "why"
    layout.claim("a")


def test_a_file_in_the_way_is_refused(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("x")
    with pytest.raises(InvalidSpec, match="not a directory"):
        Layout(tmp_path / "file").claim("a")


def test_a_vanished_directory_is_told(tmp_path: Path) -> None:
    layout = made(locate("a", tmp_path / "d"), "a")
    layout.root.rename(tmp_path / "unmounted")
    with pytest.raises(InvalidSpec, match="is missing"):
        locate("a", None)


@pytest.mark.parametrize("text", ["", "{", "[]", "{}", '{"spec": {}, "place": {}}', '{"spec": 1}'])
def test_a_broken_file_is_told_with_what_to_do(text: str) -> None:
    layout = made(find("a"), "a")
    layout.config.write_text(text)
    with pytest.raises(NoSuchCluster, match="k8slite down --name a"):
        layout.read()
    assert [name for name, _ in known()] == ["a"]


def test_the_format_is_written_and_only_a_newer_one_is_refused() -> None:
    layout = made(find("a"), "a")
    stored = json.loads(layout.config.read_text())
    assert stored.pop("format") == FORMAT
    layout.config.write_text(json.dumps(stored))
    assert layout.read() == (ClusterSpec(name="a"), PLACE)
    layout.config.write_text(json.dumps({"format": FORMAT + 1, "spec": "of another shape"}))
    with pytest.raises(NewerFormat, match=f"format {FORMAT + 1}.*use the newer k8slite"):
        layout.read()
    layout.config.write_text(json.dumps({**stored, "format": "2"}))
    with pytest.raises(NoSuchCluster, match="not a version number"):
        layout.read()


def test_one_directory_by_two_names_is_one_layout(
    tmp_path: Path, own_home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    layout = made(find("a"), "a")
    (tmp_path / "link").symlink_to(own_home)
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "link"))
    assert find("a") == layout


def test_clusters_of_one_name_have_networks_of_their_own(tmp_path: Path) -> None:
    names = {Layout(tmp_path / home).network("local") for home in ("a", "b")}
    assert len(names) == 2
    assert all(name.startswith("local-") for name in names)


def test_who_has_no_home_is_told_what_to_set(monkeypatch: pytest.MonkeyPatch) -> None:
    def no_home() -> Path:
        raise RuntimeError("Could not determine home directory.")

    for name in ("K8SLITE_HOME", "XDG_DATA_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr(Path, "home", no_home)
    with pytest.raises(InvalidSpec, match="K8SLITE_HOME"):
        home()
