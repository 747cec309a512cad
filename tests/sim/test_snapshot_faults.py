"""Disk faults reach a snapshot while it is written or read, on simulated and real disks."""

import contextlib
import errno

import pytest
import trio

import netsim
from k8slite.lab.injection.processes.faulty_host import FaultyHost
from raftkv.errors import SnapshotDamaged
from raftkv.raft.messages import SnapshotMeta
from raftkv.storage import snapshots
from tests.raftkv.thresholds import shrink

META = SnapshotMeta(7, 1, (1,), ())
NAME = snapshots.name_of(META)
PIECES = [bytes([number]) * 500 for number in range(8)]


@pytest.fixture(autouse=True)
def one_sync_per_piece(monkeypatch):
    shrink(monkeypatch, snapshot_piece_bytes=100)


async def store(disk, halfway=lambda: None):
    async def data():
        for number, piece in enumerate(PIECES):
            if number == len(PIECES) // 2:
                assert PIECES[number - 1] in disk.read(f"{NAME}.tmp")
                halfway()
            yield piece

    async with contextlib.aclosing(data()) as pieces:
        await snapshots.store(disk, NAME, META, pieces)


@pytest.mark.parametrize(("fault", "code"), [("full_disk", "ENOSPC"), ("sync_errors", "EIO")])
def test_a_simulated_disk_that_fails_within_a_snapshot_keeps_no_file(fault, code):
    async def scenario(world):
        disk = world.host("a").disk("data")
        with contextlib.ExitStack() as faults, pytest.raises(OSError) as caught:
            await store(disk, lambda: faults.enter_context(getattr(world, fault)("a")))
        assert (errno.errorcode[caught.value.errno], disk.names()) == (code, [])

    netsim.run(0, scenario)


def test_after_a_power_loss_a_snapshot_is_whole_or_absent_and_whole_once_stored():
    async def scenario(world, seconds):
        host, stored = world.host("a"), trio.Event()

        async def main():
            await store(host.disk("data"))
            stored.set()
            await trio.sleep_forever()

        host.start(main)
        await trio.sleep(seconds)
        world.crash("a")
        (disk,) = host.sim_disks()
        if stored.is_set() or NAME in disk.names():
            assert snapshots.read(disk, META).data == b"".join(PIECES)
        return stored.is_set()

    were_stored = {netsim.run(seed, scenario, (seed + 1) / 4000).result for seed in range(80)}
    assert were_stored == {False, True}


def test_damage_during_the_reading_of_a_snapshot_is_noticed():
    async def scenario(world):
        host = world.host("a")
        await store(host.disk("data"))
        with snapshots.open_stored(host.disk("data"), META) as stored:
            next(stored.pieces)
            host.sim_disks()[0].flip_bit(NAME, 8 * 3000)
            with pytest.raises(SnapshotDamaged, match="checksum"):
                list(stored.pieces)

    netsim.run(0, scenario)


async def test_a_real_disk_that_fills_up_within_a_snapshot_keeps_no_file(tmp_path):
    host = FaultyHost()
    disk = host.disk(str(tmp_path))
    with pytest.raises(OSError, match="No space left"):
        await store(disk, lambda: setattr(host, "disk_is_full", True))
    assert disk.names() == []


async def test_a_real_disk_that_hangs_holds_up_a_snapshot_until_it_is_healed(tmp_path):
    host = FaultyHost()
    disk = host.disk(str(tmp_path))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(store, disk, lambda: host.set_syncs(0, hang=True))
        with trio.fail_after(30):
            while not host.counters["syncs"]:
                await trio.sleep(0.01)
        assert disk.names() == [f"{NAME}.tmp"]
        host.set_syncs(0, hang=False)
    assert snapshots.read(disk, META).data == b"".join(PIECES)
