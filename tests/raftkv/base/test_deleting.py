"""`delete_tree` removes whatever a container can leave, and nothing outside."""

import os
import subprocess

import pytest

from raftkv.base.linux.deleting import delete_tree


def test_a_tree_deeper_than_any_path_is_deleted(tmp_path):
    fd = os.open(tmp_path, os.O_RDONLY)
    for _ in range(2500):
        os.mkdir("deep", dir_fd=fd)
        parent, fd = fd, os.open("deep", os.O_RDONLY, dir_fd=fd)
        os.close(parent)
    os.close(fd)
    delete_tree(tmp_path / "deep")
    assert os.listdir(tmp_path) == []


def test_locked_directories_and_pipes_are_deleted_and_links_are_not_followed(tmp_path):
    for name in ("outside", "tree/locked/inner", "tree/read-only"):
        (tmp_path / name).mkdir(parents=True)
        (tmp_path / name / "file").touch()
    os.mkfifo(tmp_path / "tree/pipe")
    for link in ("tree/link", "link"):
        (tmp_path / link).symlink_to(tmp_path / "outside")
    (tmp_path / "tree/locked").chmod(0)
    (tmp_path / "tree/read-only").chmod(0o500)
    for name in ("tree", "link", "missing", "missing/parent"):
        delete_tree(tmp_path / name)
    assert (os.listdir(tmp_path), os.listdir(tmp_path / "outside")) == (["outside"], ["file"])


@pytest.mark.root
@pytest.mark.tool("chattr")
@pytest.mark.parametrize("flag", ["i", "a"])
def test_immutable_and_append_only_files_are_deleted(tmp_path, flag):
    tree = tmp_path / "tree"
    (tree / "directory").mkdir(parents=True)
    (tree / "directory/file").touch()
    try:
        if subprocess.run(["chattr", "-Rf", f"+{flag}", tree], check=False).returncode:
            pytest.skip("this file system has no such flags")
        delete_tree(tree)
        assert not tree.exists()
    finally:
        subprocess.run(["chattr", "-Rf", f"-{flag}", tree], check=False)
