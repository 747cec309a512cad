"""A directory gets all of an entry's files in one step, or keeps all of its own."""

import errno
import os
import shutil

import attrs
import pytest

from k8slite.cluster import trash as trash_module
from k8slite.cluster.trash import Keeper
from k8slite.lab.objects.restore_plan import Contents
from k8slite.lab.worlds.processes import restored_files as files
from k8slite.lab.worlds.processes import restorer
from tests.k8slite.cluster.test_trash import only_entry, trash, volume  # noqa: F401  # a fixture


@pytest.fixture
def kept(trash, monkeypatch):  # noqa: F811
    def run_utility(*words):
        if words[0] != "sync":  # which would flush the whole machine
            trash_module.run_utility(*words)

    for module in (files, restorer):
        monkeypatch.setattr(module, "as_root", lambda work: work())
    monkeypatch.setattr(files, "run_utility", run_utility)
    Keeper(trash, "lose-disk").empty_volume(volume(trash, text="older"))
    trash.directory.chmod(0o2700)
    return trash, only_entry(trash).volumes[0]


def put(kept, *, replaces):
    store, saved = kept
    keeper = Keeper(store, "restore")
    with store.staging():
        files.put(
            store,
            files.stage(store, saved, saved.origin.directory),
            saved.origin,
            keeper,
            replaces=replaces,
        )
    assert files.contents_of(store, saved.files, saved.origin.directory) is Contents.SAME
    return keeper


def test_a_volume_with_only_empty_directories_is_filled_without_a_new_entry(kept):
    (kept[1].origin.directory / "a/b").mkdir(parents=True)
    assert not put(kept, replaces=False).exists


@pytest.mark.parametrize("can_swap", [True, False])
def test_newer_files_stay_or_go_to_the_trash(kept, monkeypatch, can_swap):
    def refuse(*_):
        raise OSError(errno.EINVAL, "not supported")

    if not can_swap:
        monkeypatch.setattr(trash_module, "exchange", refuse)
    store, saved = kept
    (newer := saved.origin.directory / "newer").write_text("rows")
    with pytest.raises(OSError, match="newer files meanwhile"):
        put(kept, replaces=False)
    assert (os.listdir(newer.parent), len(os.listdir(store.directory))) == (["newer"], 1)
    entry = store.read(put(kept, replaces=True).id)
    assert (entry.volumes[0].files / "newer").read_text() == "rows"


CHANGES = {
    "content": lambda top: (top / "sub/file").write_text("OLDER"),
    "mode": lambda top: (top / "sub/file").chmod(0o400),
    "extra file": lambda top: (top / "sub/more").touch(),
    "missing file": lambda top: (top / "sub/file").unlink(),
    "link": lambda top: ((top / "link").unlink(), (top / "link").symlink_to("/nonexistenT")),
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_copy_that_differs_from_the_entry_is_never_put_in_place(kept, monkeypatch, change):
    def run_utility(*words):
        if words[0] == "sync":
            CHANGES[change](words[-1])
        else:
            trash_module.run_utility(*words)

    monkeypatch.setattr(files, "run_utility", run_utility)
    with pytest.raises(OSError, match="the copy differs"):
        put(kept, replaces=True)
    assert os.listdir(kept[1].origin.directory) == []


def test_a_copy_that_would_fill_the_disk_is_not_begun(kept):
    store, saved = kept
    too_large = attrs.evolve(saved, size_bytes=shutil.disk_usage(store.directory).total + 1)
    with pytest.raises(OSError, match="are free"):
        files.stage(store, too_large, saved.origin.directory)


def test_a_killed_restores_copy_is_deleted_but_not_that_of_a_running_one(kept):
    store, saved = kept
    left = files.stage(store, saved, saved.origin.directory)
    with store.staging():
        assert not left.exists()
        running = files.stage(store, saved, saved.origin.directory)
        with pytest.raises(OSError, match="another restore"), store.staging():
            pass
        store.discard(only_entry(store).id)
        assert running.exists()


def test_a_failed_export_leaves_no_directory(kept, tmp_path, monkeypatch):
    def run_utility(*words):
        trash_module.run_utility(*words)
        if words[0] == "cp":
            raise OSError(errno.ENOSPC, "full")

    monkeypatch.setattr(restorer, "run_utility", run_utility)
    with pytest.raises(OSError, match="full"):
        restorer.export(kept[0], only_entry(kept[0]), print, directory=tmp_path / "to/out")
    assert os.listdir(tmp_path / "to") == []
