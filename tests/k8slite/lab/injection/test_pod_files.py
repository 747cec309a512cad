"""A fault reaches the plain files on a pod's volumes, and nothing else."""

import os
import subprocess

import pytest

from k8slite.lab.injection.processes.pods.pod_files import FilesOfPod
from k8slite.lab.injection.processes.pods.volumes import Volume


def files_in(directory, changed=None, **mount):
    mounts = [{"name": "data", "mountPath": "/data", **mount}]
    pod = {"spec": {"containers": [{"name": "main", "volumeMounts": mounts}]}}
    return FilesOfPod(pod, [Volume("data", directory)], set() if changed is None else changed)


@pytest.fixture
def volume(tmp_path):
    """It has the file sub/log, and so has the directory `outside` beside it."""
    for name in ("volume", "outside"):
        (tmp_path / name / "sub").mkdir(parents=True)
        (tmp_path / name / "sub/log").write_text(name)
    yield tmp_path / "volume"
    assert (tmp_path / "outside/sub/log").read_text() == "outside"


WAYS_OUT = {
    "link": ("sub/log", lambda name, outside: name.symlink_to(outside)),
    "link to a directory": ("sub", lambda name, outside: name.symlink_to(outside)),
    "link in place of the volume": ("", lambda name, outside: name.symlink_to(outside)),
    "hard link": ("sub/log", lambda name, outside: name.hardlink_to(outside)),
    "pipe": ("sub/log", lambda name, _: os.mkfifo(name)),
}


@pytest.mark.parametrize("way", WAYS_OUT)
def test_a_name_that_is_swapped_after_the_listing_is_not_followed(volume, way):
    files, (name, make) = files_in(volume), WAYS_OUT[way]
    (volume / name).rename(volume.parent / "former")
    make(volume / name, volume.parent / "outside" / name)

    with pytest.raises(OSError, match=r"sub/log|Not a directory"):
        files.write("/data/sub/log", 0, b"!")
    with pytest.raises(OSError, match=r"sub/log|Not a directory"):
        files.truncate("/data/sub/log", 0)
    if name:
        assert not files_in(volume).paths


@pytest.mark.machine
@pytest.mark.root
@pytest.mark.parametrize("name", ["sub", "sub/log"])
def test_a_bind_mount_is_not_entered(volume, name):
    files = files_in(volume)
    subprocess.run(["mount", "--bind", volume.parent / "outside" / name, volume / name], check=True)
    try:
        with pytest.raises(OSError, match="leads out of its volume"):
            files.write("/data/sub/log", 0, b"!")
    finally:
        subprocess.run(["umount", volume / name], check=True)


@pytest.mark.parametrize(
    ("mount", "paths"),
    [
        ({}, ["/data/other", "/data/sub/log"]),
        ({"subPath": "sub"}, ["/data/log"]),
        ({"subPath": "sub/log"}, ["/data"]),
        ({"subPathExpr": "$(POD)"}, []),
        ({"readOnly": True}, []),
    ],
)
def test_files_have_the_paths_at_which_a_container_can_write_them(volume, mount, paths):
    (volume / "other").touch()
    assert files_in(volume, **mount).paths == paths


def test_a_change_keeps_the_time_and_reaches_a_shared_file_once(volume):
    os.utime(volume / "sub/log", (1, 1))
    files = files_in(volume, changed := set())
    files.write("/data/sub/log", 1, b"O")
    files.truncate("/data/sub/log", 3)
    files.sync()
    assert (files.read("/data/sub/log", 0, 9), (volume / "sub/log").stat().st_mtime) == (b"vOl", 1)
    assert not files_in(volume, changed).paths


def test_zeros_at_the_end_are_not_in_use_whether_they_are_holes_or_not(volume):
    with open(volume / "sub/log", "r+b") as file:
        file.seek(1 << 22)
        file.write(b"x" + bytes(3 << 20))
        file.truncate(1 << 36)
    (volume / "zeros").write_bytes(bytes(10))
    files = files_in(volume)
    assert [files.used_bytes(path) for path in files.paths] == [(1 << 22) + 1, 0]
