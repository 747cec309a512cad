"""The trash keeps files and objects whole and private, however its writer ends."""

import contextlib
import errno
import json
import os
import random
import stat
from pathlib import Path

import pytest

from k8slite.cli.main import main
from k8slite.cluster import trash as module
from k8slite.cluster.state.layout import find
from k8slite.cluster.trash import Keeper, Origin, Trash, holds_files

SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}, "data": {"k": "sesame"}}


@pytest.fixture
def trash(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(module, "as_root", lambda work: work())
    layout = find("local")
    layout.claim("local")
    layout.config.touch()
    return Trash(layout)


def volume(trash, name="pvc-a", text="rows"):
    directory = trash.layout.volumes / name
    (directory / "sub").mkdir(parents=True)
    (directory / "sub" / "file").write_text(text)
    (directory / "link").symlink_to("/nonexistent")
    directory.chmod(0o751)
    return Origin(directory, "default", name)


def only_entry(trash):
    [entry], problems = trash.entries()
    assert problems == []
    return entry


def test_emptying_a_volume_costs_a_rename_and_keeps_its_mode(trash):
    origin = volume(trash)
    inode = (origin.directory / "sub" / "file").stat().st_ino
    Keeper(trash, "lose-disk", 7).empty_volume(origin)
    entry = only_entry(trash)
    [kept] = entry.volumes
    assert (entry.cause, entry.fault_id, kept.origin) == ("lose-disk", 7, origin)
    assert (kept.files / "sub" / "file").stat().st_ino == inode
    assert list(origin.directory.iterdir()) == []
    assert stat.S_IMODE(origin.directory.stat().st_mode) == 0o751


def test_a_copy_does_not_change_with_its_volume(trash):
    origin = volume(trash, text="x" * 100_000)
    Keeper(trash, "corrupt").copy_volume(origin)
    os.truncate(origin.directory / "sub" / "file", 0)
    entry = only_entry(trash)
    assert (entry.volumes[0].files / "sub" / "file").stat().st_size == 100_000
    assert (entry.volumes[0].files / "link").readlink() == Path("/nonexistent")
    assert entry.size_bytes > 0


def test_objects_accumulate_and_are_unreadable_without_the_key(trash):
    keeper = Keeper(trash, "cleanup")
    assert trash.ids() == []
    keeper.keep_objects([SECRET])
    keeper.keep_objects([SECRET | {"kind": "ConfigMap"}])
    entry = only_entry(trash)
    assert (entry.contents, trash.objects_of(entry)[0]) == ("secret/a, configmap/a", SECRET)
    files = [path for path in trash.layout.root.rglob("*") if path.is_file()]
    assert not any(b"sesame" in path.read_bytes() for path in files)
    for path in (trash.directory, trash.layout.data("trash.key")):
        assert path.stat().st_mode & 0o077 == 0
    trash.layout.data("trash.key").unlink()
    with pytest.raises(OSError, match="cannot be decrypted"):
        trash.objects_of(entry)


def test_deleting_the_cluster_deletes_its_trash(trash):
    keeper = Keeper(trash, "cleanup")
    keeper.keep_objects([SECRET])
    keeper.move_volume(volume(trash))
    trash.layout.delete()
    assert not trash.layout.root.exists()


class Killed(BaseException):
    pass


@pytest.mark.parametrize("error", [Killed(), OSError(errno.ENOSPC, "No space left on device")])
@pytest.mark.parametrize("can_rename", [True, False])
def test_a_failure_at_any_step_leaves_each_file_in_place_or_in_the_trash(
    trash, monkeypatch, error, can_rename
):
    steps_left = 0

    def failing(function):
        def call(*arguments):
            nonlocal steps_left
            steps_left -= 1
            if steps_left < 0:
                raise error
            return function(*arguments)

        return call

    if not can_rename:
        monkeypatch.setattr(module, "_try_rename", lambda *_: False)
    monkeypatch.setattr(module, "_size", lambda _: 0)
    run = module.run_utility
    monkeypatch.setattr(module, "run_utility", lambda *words: words[0] == "sync" or run(*words))
    for name in ("write_file", "run_utility", "_try_rename", "sync_directory", "_create_like"):
        monkeypatch.setattr(module, name, failing(getattr(module, name)))
    outcomes = set()
    for steps in range(100):
        origin = volume(trash, f"pvc-{steps}")
        steps_left = steps
        with contextlib.suppress(Killed, OSError):
            Keeper(trash, "lose-disk").empty_volume(origin)
        entries, problems = trash.entries()
        kept = [v.files for entry in entries for v in entry.volumes if v.origin == origin]
        places = [place for place in (origin.directory, *kept) if (place / "sub/file").exists()]
        assert places
        assert (problems, len(places) >= len(kept)) == ([], True)
        outcomes.add(places == kept)
        if steps_left >= 0:
            break
    assert (outcomes, places) == ({False, True}, kept)


@pytest.mark.parametrize("seed", range(10))
def test_a_directory_holds_files_if_any_lies_at_any_depth(tmp_path, seed):
    rng = random.Random(seed)
    directories = [tmp_path]
    for number in range(6):
        directories.append(rng.choice(directories) / str(number))
        directories[-1].mkdir()
    os.mkfifo(rng.choice(directories) / "pipe")
    assert not holds_files(tmp_path)
    mark = rng.choice(directories) / ".mark"
    mark.touch() if seed % 2 else mark.symlink_to("nowhere")
    assert holds_files(tmp_path)
    assert not holds_files(tmp_path / "missing")


def test_version_1_of_an_entry_opens_and_a_newer_or_damaged_one_hides_no_other(trash, capsys):
    record = {"version": 1, "created": 1.5, "cause": "corrupt", "fault": 3, "objects": []}
    place = {"directory": "volumes/pvc-a", "namespace": "ns", "name": "data", "pod": ""}
    for name, changes in (("00000a", {}), ("00000b", {"version": 2}), ("00000c", {"version": ""})):
        (trash.directory / name / "volumes/0/files").mkdir(parents=True)
        text = json.dumps(record | {"objectBytes": 0} | changes)
        (trash.directory / name / "entry.json").write_text(text)
        text = json.dumps(place | {"bytes": 2_500_000})
        (trash.directory / name / "volumes/0/volume.json").write_text(text)
    assert main(["trash", "list"]) == 1
    out, err = capsys.readouterr()
    assert out.splitlines()[1].split()[2:] == ["corrupt", "2.5", "MB", "claim", "ns/data"]
    assert "00000b needs the newer k8slite" in err
    assert "00000c is damaged" in err


DAMAGES = {
    "entry.json": ["claim_default_pvc-a", "objects.json"],
    "objects": ["claim_default_pvc-a"],
    "volumes/0/volume.json": ["objects.json", "volume_0"],
    "volumes/0/files": ["objects.json"],
}


@pytest.mark.parametrize("is_cut", [False, True])
@pytest.mark.parametrize("part", DAMAGES)
def test_a_damaged_entry_is_listed_and_its_other_parts_are_exported(
    trash, tmp_path, capsys, part, is_cut
):
    keeper = Keeper(trash, "cleanup")
    keeper.keep_objects([SECRET])
    keeper.move_volume(volume(trash))
    path = trash.directory / keeper.id / part
    path.rename(tmp_path / "lost")
    if is_cut:
        path.write_text("{")
    assert main(["trash", "list"]) == 1
    out, err = capsys.readouterr()
    assert (keeper.id in out, "damaged: " in out, "--to DIR" in err) == (True, True, True)
    assert main(["trash", "restore", keeper.id]) == 1
    assert "is damaged" in capsys.readouterr().err
    code = main(["trash", "restore", keeper.id, "--to", str(tmp_path / "out")])
    assert code == (part == "objects")
    assert sorted(os.listdir(tmp_path / "out")) == DAMAGES[part]
    assert all(file.read_text() == "rows" for file in tmp_path.glob("out/*/sub/file"))


def test_the_command_exports_and_discards_without_a_running_cluster(trash, tmp_path, capsys):
    keepers = [Keeper(trash, "cleanup") for _ in range(2)]
    for number, keeper in enumerate(keepers):
        keeper.keep_objects([SECRET])
        keeper.move_volume(volume(trash, f"pvc-{number}"))
    first, second = (keeper.id for keeper in keepers)
    out = tmp_path / "out"
    assert main(["trash", "restore", first, "--to", str(out)]) == 0
    assert (out / "claim_default_pvc-0/sub/file").read_text() == "rows"
    assert json.loads((out / "objects.json").read_text())["items"][0]["data"] == SECRET["data"]
    assert out.stat().st_mode & 0o077 == 0
    assert main(["trash", "restore", second, "--to", str(out)]) == 2
    assert main(["trash", "restore", second]) == 1
    assert main(["trash", "discard"]) == 2
    assert main(["trash", "discard", first, ".."]) == 1
    assert "is not running" in capsys.readouterr().err
    assert main(["trash", "discard", first]) == 0
    capsys.readouterr()
    assert main(["trash", "-o", "json", "list"]) == 0
    assert [entry["id"] for entry in json.loads(capsys.readouterr().out)] == [second]
    assert main(["trash", "discard", "--all"]) == 0
    assert list(trash.directory.iterdir()) == []


@pytest.mark.parametrize(("number", "may_hold"), [(errno.EACCES, True), (errno.ENOENT, False)])
def test_an_unreadable_directory_may_hold_files_but_a_deleted_one_does_not(
    tmp_path, monkeypatch, number, may_hold
):
    def scandir(path):
        if Path(path).name == "private":
            raise OSError(number, os.strerror(number))
        return real_scandir(path)

    (tmp_path / "private").mkdir()
    real_scandir = os.scandir
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", scandir)
        assert holds_files(tmp_path) == may_hold


def test_volumes_that_cannot_be_renamed_are_copied_and_emptied(trash, monkeypatch):
    def rename(path, target):
        if path.name.startswith("pvc-"):
            raise OSError(errno.EXDEV, "another file system")
        os.rename(path, target)

    monkeypatch.setattr(Path, "rename", rename)
    keeper = Keeper(trash, "lose-disk")
    for name in ("pvc-a", "pvc-b"):
        keeper.empty_volume(volume(trash, name, text=name))
        assert os.listdir(trash.layout.volumes / name) == []
    kept = [(saved.files / "sub/file").read_text() for saved in only_entry(trash).volumes]
    assert kept == ["pvc-a", "pvc-b"]


@pytest.mark.parametrize("directory", ["/etc", "volumes/../.."])
def test_an_entry_that_names_a_place_outside_the_cluster_is_damaged(trash, directory):
    Keeper(trash, "corrupt").copy_volume(volume(trash))
    [record] = trash.directory.glob("*/volumes/0/volume.json")
    record.write_text(json.dumps(json.loads(record.read_text()) | {"directory": directory}))
    assert "is damaged" in trash.entries()[1][0]


def test_a_failed_utility_raises_its_own_message(tmp_path):
    with pytest.raises(OSError, match=r"cp: .*missing"):
        module.run_utility("cp", tmp_path / "missing", tmp_path / "copy")
