"""The log reads back the data of its entries, as written and after a restart."""

import random
import subprocess
import sys

import pytest

from raftkv.base.linux.host import OsDisk
from raftkv.raft.messages import NORMAL, Entry, HardState, Snapshot, SnapshotMeta
from raftkv.server.unsynced import UnsyncedDisk
from raftkv.storage.replay import Identity, segment_name
from raftkv.storage.wal import Wal

ME = Identity(5, 1, 77)
SIZES = (0, 1, 255, 256, 65_535, 65_536)
"""msgpack changes the width of a length between these."""


def blanked(entries):
    return [entry._replace(data=range(len(entry.data))) for entry in entries]


@pytest.mark.parametrize("seed", range(6))
async def test_entries_are_read_back_after_truncations_snapshots_and_restarts(seed, tmp_path):
    rng = random.Random(seed)
    disk = UnsyncedDisk(OsDisk(tmp_path))
    wal, _ = await Wal.open(disk, ME, segment_bytes=300_000)
    model, covered, term = [], 0, 1  # the entries after the snapshot at `covered`
    try:
        for _ in range(80):
            if rng.random() < 0.2:
                term += rng.choice((1, 200, 2**33))
                del model[rng.randint(0, len(model)) :]
            first = covered + len(model) + 1
            new = [
                Entry(index, term, NORMAL, rng.randbytes(rng.choice(SIZES)))
                for index in range(first, first + rng.choice((1, 2, 17)))
            ]
            wal.append(HardState(term, 0, covered), new)
            model += new
            if rng.random() < 0.2:  # Its record also has the new entries.
                last = rng.choice([*model, Entry(model[-1].index + 300, term, NORMAL, b"")])
                await wal.save_snapshot(Snapshot(SnapshotMeta(*last[:2], (1, 2), ()), b"state"))
                model = model[last.index - covered :]
                covered = last.index
                await wal.release(covered)
            await wal.sync()
            if rng.random() < 0.15:
                wal.close()
                wal, _ = await Wal.open(disk, ME, segment_bytes=300_000)
            if part := model[rng.randint(0, len(model)) :][: rng.randint(1, 30)]:
                assert wal.read(blanked(part)) == part
        assert segment_name(1) not in disk.names()
    finally:
        wal.close()


async def test_only_durable_entries_count_as_old(tmp_path):
    wal, _ = await Wal.open(UnsyncedDisk(OsDisk(tmp_path)), ME)
    try:
        wal.append(None, [Entry(index, 1, NORMAL, bytes(10)) for index in (1, 2, 3)])
        assert wal.last_before(0) == 0
        await wal.sync()
        assert [wal.last_before(size) for size in (0, 10, 11, 20, 21)] == [3, 2, 1, 1, 0]
    finally:
        wal.close()


@pytest.mark.slow
async def test_reading_the_open_segment_keeps_its_lock(tmp_path):
    entries = [Entry(1, 1, NORMAL, b"data")]
    wal, _ = await Wal.open(UnsyncedDisk(OsDisk(tmp_path)), ME)
    try:
        wal.append(None, entries)
        await wal.sync()
        assert wal.read(blanked(entries)) == entries
        assert "BlockingIOError" in try_to_lock(tmp_path / segment_name(1))
    finally:
        wal.close()


def try_to_lock(path):
    code = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'a'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
    command = [sys.executable, "-c", code, path]
    return subprocess.run(command, capture_output=True, text=True, check=False).stderr
