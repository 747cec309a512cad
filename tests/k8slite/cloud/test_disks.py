"""The disks of volumes, without a cluster."""

import os
import threading

import pytest

from k8slite.cloud import disks
from tests.needs import is_privileged

pytestmark = [
    pytest.mark.machine,
    pytest.mark.root,
    pytest.mark.skipif(
        is_privileged() and bool(disks.missing()), reason="needs FUSE and loop devices"
    ),
]


@pytest.fixture
def disk(tmp_path):
    made = disks.Disk(disks.home_of(tmp_path), tmp_path / "volume")
    made.directory.mkdir()
    yield made
    made.discard()


def append(path, text, flags=0):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | flags)
    try:
        os.write(fd, text)
    finally:
        os.close(fd)


def files(disk):
    return {path.name: path.read_text() for path in disk.directory.iterdir()}


def test_only_synced_data_survives_a_power_loss_and_all_survives_a_release(disk, tmp_path):
    disk.directory.chmod(0o2777)
    append(disk.directory / "old", b"old")
    disk.mount()
    append(disk.directory / "log", b"1", os.O_SYNC)
    append(disk.directory / "log", b"2")
    append(disk.directory / "new", b"3")

    disk.power_off()
    disk.set_faults()  # as when another fault ends just then
    assert not disk.is_mounted()
    disk.power_cycle()
    assert files(disk) == {"old": "old", "log": "1"}

    append(disk.directory / "log", b"4")
    disks.release_all(disk.home)
    assert files(disk) == {"old": "old", "log": "14"}
    assert disk.directory.stat().st_mode & 0o7777 == 0o2777
    assert not os.path.ismount(disk.directory)
    assert os.listdir(tmp_path) == ["volume"]


def test_a_power_loss_fails_a_hanging_sync(disk):
    disk.mount()
    disk.set_faults(hangs=True)
    errors = []

    def write():
        try:
            append(disk.directory / "log", b"1", os.O_SYNC)
        except OSError as error:
            errors.append(error)

    writer = threading.Thread(target=write)
    writer.start()
    while writer.is_alive() and disk.counters() != (0, 1):
        writer.join(0.01)
    disk.power_off()
    writer.join()
    disk.power_cycle()
    assert errors
    assert files(disk) == {}


def test_a_disk_that_is_healed_for_the_stop_takes_no_more_faults(disk):
    disk.mount()
    disks.heal_all(disk.home)
    disk.set_faults(delay=0.01)
    append(disk.directory / "log", b"1", os.O_SYNC)
    assert disk.counters() == (0, 0)


def test_a_link_gets_no_disk_and_its_target_stays_as_it_is(disk, tmp_path):
    (disk.directory / "mine").write_text("kept")
    link = disks.Disk(disk.home, tmp_path / "link")
    link.directory.symlink_to(disk.directory)
    with pytest.raises(OSError, match="no plain directory"):
        link.mount()
    link.power_off()
    link.discard()
    assert files(disk) == {"mine": "kept"}
