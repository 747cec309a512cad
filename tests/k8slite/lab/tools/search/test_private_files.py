"""The copies of volumes that a finding keeps."""

import os

import pytest

from k8slite.lab.injection.processes.pods.volume_copies import ENTRY_BYTES, LEFT_OUT, Copies
from k8slite.lab.tools.search.private_files import keep_private_files

MB = 1 << 20


@pytest.fixture
def volume(tmp_path):
    (tmp_path / "data/wal").mkdir(parents=True)
    (tmp_path / "data/id").write_text("7")
    (tmp_path / "data/wal/1").write_bytes(os.urandom(MB))
    (tmp_path / "data/table").write_bytes(os.urandom(3 * MB))
    (tmp_path / "volumes").mkdir()
    return tmp_path / "data"


def copy_of(volume, *limits):
    Copies(volume.with_name("volumes"), *limits).make("crash-1", {"data": volume})
    return volume.with_name("volumes") / "crash-1"


def test_the_largest_files_are_left_out_and_listed(volume):
    copy = copy_of(volume, 2 * MB)
    assert (copy / "data/wal/1").read_bytes() == (volume / "wal/1").read_bytes()
    assert not (copy / "data/table").exists()
    assert (copy / LEFT_OUT).read_text() == "data/table: its 3,145,728 bytes exceed the limit\n"


def test_empty_files_count_too(volume):
    for number in range(100):
        (volume / f"empty-{number}").touch()
    assert len(list(copy_of(volume, 10 * ENTRY_BYTES).glob("data/**/*"))) <= 10


def test_a_copy_that_must_be_whole_is_not_begun(volume):
    assert not copy_of(volume, 2 * MB, True).exists()


def test_a_file_that_its_program_may_have_changed_again_is_not_kept(volume):
    copies = volume.with_name("volumes")
    is_late = (copies / "crash-1.partial/data/wal/1").exists
    Copies(copies, 8 * MB).make("crash-1", {"data": volume}, is_late)
    assert (copies / "crash-1/data/id").read_text() == "7"
    assert not (copies / "crash-1/data/wal/1").exists()
    assert "data/wal/1: there was no time" in (copies / "crash-1" / LEFT_OUT).read_text()


def test_a_link_is_listed_and_not_followed(volume, tmp_path):
    (tmp_path / "outside").write_text("not the pod's")
    (volume / "link").symlink_to(tmp_path / "outside")
    copy = copy_of(volume, 8 * MB)
    assert not os.path.lexists(copy / "data/link")
    assert (copy / LEFT_OUT).read_text() == f"data/link: a symbolic link to {tmp_path}/outside\n"


def test_a_file_with_holes_reaches_the_report_without_taking_their_space(volume, tmp_path):
    os.truncate(volume / "wal/1", 64 * MB)
    copy_of(volume, 8 * MB)
    (tmp_path / "scratch").mkdir()
    (tmp_path / "report").mkdir()
    (tmp_path / "volumes").rename(tmp_path / "scratch/volumes")
    keep_private_files(tmp_path / "scratch", tmp_path / "report")
    kept = tmp_path / "report/volumes/crash-1/data/wal/1"
    assert kept.read_bytes() == (volume / "wal/1").read_bytes()
    assert 512 * kept.stat().st_blocks < 8 * MB
    assert kept.stat().st_mode & 0o777 == 0o600
