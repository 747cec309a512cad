"""The local cloud's volumes, on real files."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import trio

from k8slite.cloud.volumes import LocalVolumes


def test_a_copy_is_exact_and_made_once(tmp_path: Path) -> None:
    volumes = LocalVolumes(tmp_path)
    trio.run(volumes.create, "a")
    (tmp_path / "a/file").write_text("first")
    (tmp_path / "a/file").chmod(0o640)
    (tmp_path / "a/link").symlink_to("/etc/passwd")
    trio.run(volumes.create, "b", "a")
    (tmp_path / "a/file").write_text("second")
    trio.run(volumes.create, "b", "a")
    assert (tmp_path / "b/file").read_text() == "first"
    assert [(tmp_path / each).stat().st_mode & 0o777 for each in ("b", "b/file")] == [0o777, 0o640]
    assert (tmp_path / "b/link").is_symlink()


def test_nothing_is_left_of_failures_and_crashes(tmp_path: Path) -> None:
    volumes = LocalVolumes(tmp_path)
    with pytest.raises(OSError, match="cp failed"):
        trio.run(volumes.create, "a", "missing")
    (tmp_path / ".b.crashed/half").mkdir(parents=True)
    trio.run(volumes.create, "b")
    assert os.listdir(tmp_path) == ["b"]
    for _ in range(2):
        trio.run(volumes.delete, "b")
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize("name", ["..", "../other", "a/b", "*", "-r"])
async def test_names_cannot_lead_elsewhere(name: str, tmp_path: Path) -> None:
    volumes = LocalVolumes(tmp_path / "volumes")
    with pytest.raises(OSError, match="not the name"):
        await volumes.delete(name)
    with pytest.raises(OSError, match="not the name"):
        await volumes.create("a", name)
