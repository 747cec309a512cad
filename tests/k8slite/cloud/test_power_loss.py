"""What the disk of a volume loses and keeps without power, and how much of the machine it takes."""

import ctypes
import io
import os
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from k8slite.cloud import disks
from k8slite.cloud.disk_remains import SECTOR_BYTES, keep_sectors
from k8slite.cloud.disk_server import PAGE_BYTES, Image
from k8slite.lab.faults.values import Platform
from k8slite.lab.faults.vocabulary import parse_step
from tests.k8slite.cloud import test_disks
from tests.waiting import eventually

disk = test_disks.disk
MIB = 1 << 20


def on_a_disk(test):
    for mark in test_disks.pytestmark:
        test = mark(test)
    return test


def write(path, data, offset=0, *, syncs=False, is_written_back=False):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT)
    try:
        os.pwrite(fd, data, offset)
        if syncs:
            os.fsync(fd)
        if is_written_back:  # as the kernel's flusher does it, for this file alone
            whole = ctypes.c_long(0)
            assert ctypes.CDLL(None).sync_file_range(fd, whole, whole, 7) == 0
    finally:
        os.close(fd)


def contents(disk):
    found = (path for path in disk.directory.rglob("*") if path.is_file())
    return {str(path.relative_to(disk.directory)): path.read_bytes() for path in found}


def sectors(data):
    return [data[at : at + SECTOR_BYTES] for at in range(0, len(data), SECTOR_BYTES)]


@pytest.mark.parametrize("seed", range(10))
def test_an_image_goes_back_to_its_last_flush(tmp_path, seed, monkeypatch):
    monkeypatch.setattr(os, "fdatasync", lambda _: None)
    rng, flushed = random.Random(seed), bytes(16 * PAGE_BYTES)
    path = tmp_path / "image"
    path.write_bytes(flushed)
    with open(path, "r+b") as file, open(tmp_path / "undo", "w+b") as undo:
        image = Image(file.fileno(), undo.fileno())
        for _ in range(200):
            if (chance := rng.random()) < 0.1:
                image.flush()
                flushed = path.read_bytes()
            elif chance < 0.2:
                image.lose_cache()
                assert path.read_bytes() == flushed
            else:
                data = rng.choice((bytes, rng.randbytes))(rng.randint(1, 4) * PAGE_BYTES)
                image.write(data, rng.randrange(12) * PAGE_BYTES)


def test_a_file_keeps_whole_sectors_and_about_its_share(tmp_path):
    lengths, overwritten = [], []
    for seed in range(200):
        rng = random.Random(seed)
        old, new = rng.randbytes(10_000), rng.randbytes(30_000)
        with open(tmp_path / "file", "w+b") as file:
            file.write(old)
            keep_sectors(file, io.BytesIO(new), 0.25, rng)
        found = (tmp_path / "file").read_bytes()
        assert len(found) in (len(old), len(new)) or len(found) % SECTOR_BYTES == 0
        assert found[len(old) :] == new[len(old) : len(found)]
        versions = list(zip(sectors(found), sectors(old), sectors(new[: len(found)]), strict=False))
        assert all(now in (before, after) for now, before, after in versions)
        lengths.append((len(found) - len(old)) / 20_000)
        overwritten += [now == after for now, _, after in versions[:-1]]
    assert min(lengths) == 0
    assert sum(lengths) / len(lengths) == pytest.approx(0.25, abs=0.06)
    assert sum(overwritten) / len(overwritten) == pytest.approx(0.25, abs=0.03)


def test_keep_is_an_option_for_real_volumes():
    fault = parse_step({"power-loss": {"target": "node-1", "keep": "25%"}})
    assert fault.effect.keep == 0.25
    assert not fault.why_not(Platform("processes", 3))
    assert "keep" in fault.why_not(Platform("simulation", 3))


@on_a_disk
@pytest.mark.parametrize("keep", [0.0, 0.5])
def test_writeback_makes_no_difference(disk, keep):
    disk.mount()
    results = []
    for is_written_back in (False, True):
        disks.clear(disk.directory)
        write(disk.directory / "pages", b"o" * MIB, syncs=True)
        write(disk.directory / "log", b"o" * 1000, syncs=True)
        for name, offset in (("pages", 0), ("log", 1000), ("new", 0)):
            write(disk.directory / name, b"n" * MIB, offset, is_written_back=is_written_back)
        assert bool(disk.power_cycle(keep, "seed")) == bool(keep)
        results.append(contents(disk))
    assert results[0] == results[1]
    assert (results[0] == {"pages": b"o" * MIB, "log": b"o" * 1000}) == (not keep)


@on_a_disk
def test_what_is_kept_survives_the_next_loss_and_a_link_is_not_followed(disk, tmp_path):
    (tmp_path / "outside").write_text("mine")
    disk.mount()
    (disk.directory / "new").mkdir()
    write(disk.directory / "new" / "file", b"n" * 5000)
    os.chown(disk.directory / "new" / "file", 7, 8)
    (disk.directory / "link").symlink_to(tmp_path / "outside")
    assert disk.power_cycle(1.0) == 5000
    disk.power_cycle()
    assert contents(disk) == {"new/file": b"n" * 5000, "link": b"mine"}
    assert (disk.directory / "new" / "file").stat().st_uid == 7
    assert (disk.directory / "link").is_symlink()


@on_a_disk
def test_a_sync_that_hangs_when_the_power_goes_is_torn(disk):
    disk.mount()
    write(disk.directory / "pages", b"o" * MIB, syncs=True)
    disk.set_faults(hangs=True)
    with ThreadPoolExecutor() as pool:
        pool.submit(write, disk.directory / "pages", b"n" * MIB, syncs=True)
        try:
            eventually(lambda: disk.counters() == (0, 1))
        finally:
            disk.power_off(keeps=True)
    disk.power_cycle(0.5)
    assert set(sectors(contents(disk)["pages"])) == {b"o" * SECTOR_BYTES, b"n" * SECTOR_BYTES}


@on_a_disk
def test_a_program_that_syncs_correctly_never_loses_anything(disk):
    """It appends to a log, and replaces its state by a new file. The last step is cut short."""
    disk.mount()
    log, state, draft = (disk.directory / name for name in ("log", "state", "draft"))
    synced, rng = b"", random.Random(1)
    for seed in range(8):
        record, old, new = (rng.randbytes(rng.randint(1, 20_000)) for _ in range(3))
        write(log, record, len(synced), syncs=True)
        synced += record
        for data in (old, new):
            draft.unlink(missing_ok=True)
            write(draft, data, syncs=data is old or seed % 2)
            if data is old or seed % 2:
                draft.rename(state)
            if data is old:
                directory = os.open(disk.directory, os.O_RDONLY)
                os.fsync(directory)
                os.close(directory)
        write(log, rng.randbytes(9000), len(synced), is_written_back=rng.random() < 0.5)
        disk.power_cycle(rng.choice((0, 0.3, 0.9)), str(seed))
        assert log.read_bytes().startswith(synced)
        assert state.read_bytes() in (old, new)


@on_a_disk
def test_the_space_of_deleted_files_comes_back(disk):
    def used():
        return next(disk.home.glob("*/image")).stat().st_blocks * 512

    disk.mount()
    at_first = used()
    write(disk.directory / "segment", b"1" * 16 * MIB, syncs=True)
    assert used() >= at_first + 16 * MIB
    (disk.directory / "segment").unlink()
    write(disk.directory / "mark", b"1", syncs=True)
    assert eventually(lambda: used() < at_first + 4 * MIB)
    disk.power_cycle()
    assert contents(disk) == {"mark": b"1"}


@on_a_disk
@pytest.mark.parametrize(
    ("how", "length"), [("truncate", 4000), ("truncate", 1 << 40), ("allocate", 64 * MIB)]
)
def test_a_file_that_was_given_a_length_has_the_old_or_the_new_one(disk, how, length):
    """Reading the holes of the largest would take hours."""
    disk.mount()
    paths = [disk.directory / str(number) for number in range(12)]
    for path in paths:
        write(path, b"header", syncs=True)
    for path in paths:
        with open(path, "r+b") as file:
            if how == "truncate":
                file.truncate(length)
            else:
                os.posix_fallocate(file.fileno(), 0, length)
        write(path, b"n" * 2000, 6)
    disk.power_cycle(0.5, "seed")
    assert {path.stat().st_size for path in paths} == {6, length}


@on_a_disk
def test_a_file_that_was_emptied_and_written_again_is_no_mix_of_both(disk):
    disk.mount()
    write(disk.directory / "state", b"o" * 20_000, syncs=True)
    (disk.directory / "state").write_bytes(b"n" * 30_000)
    disk.power_cycle(0.5, "seed")
    assert contents(disk) == {"state": b"o" * 20_000}


@on_a_disk
def test_a_missing_sync_before_a_rename_shows(disk):
    disk.mount()
    write(disk.directory / "state", b"old", syncs=True)
    write(disk.directory / "draft", b"new")
    (disk.directory / "draft").rename(disk.directory / "state")
    for _ in range(2):  # the second commit would include a writeback that the rename had begun
        write(disk.directory / "other", b"1", syncs=True)
    disk.power_cycle()
    assert contents(disk)["state"] == b""


@on_a_disk
def test_a_file_that_was_synced_before_it_got_its_name_is_not_torn(disk):
    disk.mount()
    directory = os.open(disk.directory, os.O_RDONLY)
    fd = os.open(disk.directory, os.O_TMPFILE | os.O_WRONLY)
    os.write(fd, b"n" * MIB)
    os.fsync(fd)
    os.link(f"/proc/self/fd/{fd}", "state", dst_dir_fd=directory)
    os.close(fd)
    os.close(directory)
    disk.power_cycle(0.9, "seed")
    assert contents(disk) == {"state": b"n" * MIB}
