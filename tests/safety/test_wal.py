"""What the write-ahead log has synced survives new segments, snapshots and crashes."""

from unittest.mock import Mock

import msgpack
import pytest

from raftkv.errors import SnapshotDamaged, StorageFailed, WalDamaged, WrongCluster
from raftkv.raft.messages import HardState
from raftkv.storage import snapshots
from raftkv.storage.records import Tail, encode, scan
from raftkv.storage.replay import BATCH, FORMAT, HEAD, owner_of, segment_name
from raftkv.storage.snapshots import name_of
from raftkv.storage.wal import Wal, begin_log
from tests.raftkv.storage.fake_disk import Crashed, FakeDisk, FakeFile
from tests.raftkv.storage.test_wal import ME, entry, filled, reopen, snapshot


async def test_the_newest_segment_alone_restores_term_vote_commit_and_identity():
    disk = FakeDisk()
    wal, _ = await Wal.open(disk, ME, segment_bytes=1)
    wal.append(HardState(5, 3, 0), [entry(1)])
    await wal.save_snapshot(snapshot(1))
    await wal.release(1)
    found = await reopen(disk.after_crash())
    assert (len(found.segments), found.hard_state, found.identity) == (1, (5, 3, 1), ME)


async def test_a_vote_is_kept_when_entries_follow_it_before_the_sync():
    disk = FakeDisk()
    wal, _ = await Wal.open(disk, ME)
    wal.append(HardState(5, 3, 0), [])
    wal.append(None, [entry(1)])
    wal.begin_sync()
    await wal.sync()
    assert (await reopen(disk.after_crash())).hard_state == (5, 3, 0)


@pytest.mark.parametrize("covered", range(4))
async def test_no_entry_after_the_snapshot_is_released(covered):
    disk = await filled(4, segment_bytes=1)
    wal, _ = await Wal.open(disk)
    if covered:
        await wal.save_snapshot(snapshot(covered))
    await wal.release(4)
    assert (await reopen(disk.after_crash())).entries == [*map(entry, range(covered + 1, 5))]


@pytest.mark.parametrize(("term", "last_index"), [(1, 3), (2, 4), (3, 3)])
async def test_entries_survive_only_a_snapshot_of_the_same_history(term, last_index):
    disk = FakeDisk()
    wal, _ = await Wal.open(disk, ME)
    wal.append(HardState(3, 0, 0), [entry(1), entry(2), entry(3)])
    await wal.sync()
    wal.append(None, [entry(3, 2), entry(4, 2)])
    await wal.save_snapshot(snapshot(3, term))
    found = await reopen(disk.after_crash())
    assert (wal.last_index, found.last_index, found.hard_state.commit) == (
        last_index,
        last_index,
        3,
    )


async def test_a_recorded_snapshot_is_never_dropped():
    disk = await filled(2)
    wal, _ = await Wal.open(disk)
    await wal.save_snapshot(snapshot(1))
    await wal.store_snapshot(snapshot(2))
    for index in (1, 2):
        wal.drop_snapshot(snapshot(index).meta)
        assert (name_of(snapshot(index).meta) in disk.names()) == (index == 1)


async def test_an_interrupted_sync_ends_the_use_of_the_log():
    disk = FakeDisk()
    wal, _ = await Wal.open(disk, ME)
    wal.append(None, [entry(1)])
    disk.sync_error = Crashed()
    with pytest.raises(Crashed):
        await wal.sync()
    disk.sync_error = None
    with pytest.raises(StorageFailed):
        await wal.sync()


@pytest.mark.parametrize("sequence", [1, 2, 3])
async def test_a_missing_segment_is_damage(sequence):
    disk = await filled(3, segment_bytes=1)
    disk.delete(segment_name(sequence))
    with pytest.raises(WalDamaged):
        await reopen(disk)


@pytest.mark.parametrize("other", [{"cluster": 6}, {"cluster": 8}, {"member": 2}])
async def test_a_log_opens_only_for_its_own_member(other):
    with pytest.raises(WrongCluster):
        await Wal.open(await filled(1), ME._replace(**other))


async def test_the_store_version_survives_new_segments_and_restarts():
    disk = await filled(1)
    wal, _ = await Wal.open(disk, segment_bytes=1)
    assert wal.store_version == 1
    await wal.raise_store_version(2)
    wal.append(None, [entry(2)])
    await wal.sync()
    assert (await Wal.open(disk.after_crash()))[0].store_version == 2


@pytest.mark.parametrize(("term", "expected"), [(0, 4), (9, 9)])
async def test_a_restored_log_has_no_old_entries_and_no_lower_term(term, expected):
    disk = await filled(3)
    await begin_log(disk, ME, snapshot(2, 4), term)
    found = await reopen(disk.after_crash())
    assert (found.entries, found.hard_state) == ([], (expected, 0, 2))


async def test_begin_sync_writes_at_once_so_that_later_changes_are_not_taken_for_durable():
    disk = FakeDisk()
    wal, _ = await Wal.open(disk, ME)
    for state, entries in ((HardState(5, 3, 0), []), (None, [entry(1)])):
        wal.append(state, entries)
        disk.steps.clear()
        wal.begin_sync()
        assert disk.steps == ["append"]
        await wal.sync()
        assert disk.steps == ["append", "sync", "synced"]


@pytest.mark.parametrize("first", [1, 2, 3, 4, 5])
@pytest.mark.parametrize("synced", [0, 2, 4])
async def test_a_conflicting_entry_replaces_all_later_ones_whether_synced_or_not(first, synced):
    disk, old = FakeDisk(), [*map(entry, range(1, 5))]
    wal, _ = await Wal.open(disk, ME, segment_bytes=1)
    wal.append(HardState(2, 0, 0), old[:synced])
    await wal.sync()
    wal.append(None, old[synced:])
    wal.append(None, [entry(first, 2)])
    assert wal.last_index == first
    await wal.save_snapshot(snapshot(first, 2))
    found = await reopen(disk.after_crash())
    assert (wal.last_index, found.entries) == (first, [*old[: first - 1], entry(first, 2)])


@pytest.mark.parametrize(("index", "term", "last"), [(1, 1, 4), (2, 2, 4), (3, 2, 4), (3, 1, 3)])
async def test_a_reopened_log_knows_the_terms_of_its_entries(index, term, last):
    disk = FakeDisk()
    wal, _ = await Wal.open(disk, ME)
    wal.append(HardState(3, 0, 0), [entry(1), entry(2, 2), entry(3, 2), entry(4, 3)])
    await wal.sync()
    wal, _ = await Wal.open(disk.after_crash())
    await wal.save_snapshot(snapshot(index, term))
    assert wal.last_index == last


async def test_a_snapshot_never_lowers_the_commit_index():
    disk = await filled(4)
    wal, _ = await Wal.open(disk)
    await wal.save_snapshot(snapshot(1))
    assert wal.hard_state == (await reopen(disk.after_crash())).hard_state == (1, 1, 3)


async def test_entries_may_replace_uncommitted_ones_of_a_released_segment():
    disk = FakeDisk()
    wal, _ = await Wal.open(disk, ME, segment_bytes=1)
    wal.append(HardState(1, 0, 1), [*map(entry, (1, 2, 3))])
    await wal.sync()
    wal.append(HardState(2, 0, 1), [entry(2, 2), entry(3, 2), entry(4, 2)])
    await wal.save_snapshot(snapshot(3, 2))
    await wal.release(3)
    assert (await reopen(disk.after_crash())).entries == [entry(n, 2) for n in (2, 3, 4)]


def disk_with(*segments):
    """Write records with valid checksums. Each segment's head continues the chain before it."""
    disk, chain = FakeDisk(), 0
    for sequence, (changes, *batches) in enumerate(segments, 1):
        head = {"type": HEAD, "format": FORMAT, "sequence": sequence, "chain": chain}
        head |= {"identity": ME, "state": (1, 0, 0), "last_index": 0, "snapshots": []} | changes
        file, chain = disk.open_append(segment_name(sequence)), 0
        for record in ([*head.values()], *batches):
            data, chain = encode(msgpack.packb(record), chain)
            file.append(data)
    return disk


def batch(*indexes, state=None):
    return [BATCH, state, [*map(entry, indexes)], None]


@pytest.mark.parametrize(
    "segments",
    [
        [[{}, batch(2)]],
        [[{}, batch(1), batch(3)]],
        [[{}, batch(0)]],
        [[{}, batch(1, state=(1, 0, 2))]],
        [[{}, [7, None, [], None]]],
        [[{}, [BATCH]]],
        [[{}, 7]],
        [[{}, []]],
        [[{"type": BATCH}]],
        [[{"format": 99}]],
        [[{"sequence": 0}]],
        [[{"sequence": 2}]],
        [[{"last_index": 1}]],
        [[{"last_index": 2, "snapshots": [snapshot(1).meta]}]],
        [[{}], [{"chain": 0}]],
        [[{}], [{"chain": 1 << 32}]],
        [[{}], [{"identity": ME._replace(incarnation=1)}]],
    ],
)
async def test_records_with_valid_checksums_are_damage_if_they_do_not_fit_together(segments):
    assert (await reopen(disk_with([{}, batch(1)], [{}, batch(2, state=(1, 0, 2))]))).entries
    with pytest.raises(WalDamaged):
        await reopen(disk_with(*segments))


async def test_an_empty_segment_is_damage():
    disk = await filled(1)
    disk.open_append(segment_name(2))
    with pytest.raises(WalDamaged):
        await reopen(disk)
    assert owner_of(disk) == ME


@pytest.mark.parametrize("kept", [1, 15, 16, 17, 47])
def test_only_the_last_segment_may_end_with_a_torn_record(kept):
    first, chain = encode(b"a" * 20, 0)
    data = first + encode(b"b" * 32, chain)[0][:kept]
    assert [*scan("", data, last=True)][1:] == [Tail(len(first), chain, torn=True)]
    with pytest.raises(WalDamaged):
        [*scan("", data, last=False)]


@pytest.mark.parametrize("size", [1, 16, 600])
def test_a_zeroed_record_before_an_intact_one_is_damage(size):
    first, chain = encode(b"a" * size, 0)
    with pytest.raises(WalDamaged):
        [*scan("", bytes(len(first)) + encode(b"b" * 16, chain)[0], last=True)]


def test_a_changed_byte_in_the_last_record_is_damage_and_not_a_torn_write():
    record, _ = encode(b"a" * 608, 0)
    for offset in (*range(17), 511, 512, len(record) - 1):
        data = bytearray(record)
        data[offset] ^= 1
        with pytest.raises(WalDamaged):
            [*scan("", bytes(data), last=True)]


async def test_opening_deletes_the_logs_leftovers_and_no_other_file():
    disk = await filled(1)
    foreign = ["notes.tmp", "my.snap", "peers"]
    leftovers = [name_of(snapshot(1).meta), "peers.tmp", "joined.tmp", segment_name(2) + ".tmp"]
    for name in (*foreign, *leftovers, leftovers[0] + ".tmp"):
        disk.open_append(name)
    await reopen(disk)
    assert disk.after_crash().names() == sorted([segment_name(1), *foreign])


@pytest.mark.parametrize("operation", ["append", "replace: write", "directory"])
async def test_any_disk_error_ends_the_use_of_the_log(operation):
    def step(what):
        if what == operation:
            raise OSError(5, "Input/output error")

    async def use():
        await wal.save_snapshot(snapshot(1))
        await wal.release(1)

    disk = await filled(2, segment_bytes=1)
    wal, _ = await Wal.open(disk)
    disk.step = step
    with pytest.raises(StorageFailed):
        await use()
    del disk.step
    for call in (wal.sync, lambda: wal.release(0), lambda: wal.store_snapshot(snapshot(2))):
        with pytest.raises(StorageFailed):
            await call()
    with pytest.raises(StorageFailed):
        wal.append(None, [entry(3)])


async def test_a_log_that_cannot_be_created_or_continued_is_reported():
    async def full(*_):
        raise OSError(28, "No space left on device")

    disk, empty = await filled(1), FakeDisk()
    wal, _ = await Wal.open(disk)
    disk.replace = empty.replace = full
    with pytest.raises(StorageFailed, match="free some space"):
        await Wal.open(empty)
    with pytest.raises(StorageFailed):
        await begin_log(disk, ME, snapshot(2))
    with pytest.raises(StorageFailed):
        await wal.raise_store_version(2)


@pytest.mark.parametrize("streamed", [False, True])
async def test_a_snapshot_in_many_pieces_is_read_whole_and_every_byte_is_checked(
    streamed, monkeypatch
):
    async def pieces():
        yield saved.data[:3]
        yield saved.data[3:]

    monkeypatch.setattr(snapshots, "PIECE_BYTES", 4)
    disk, saved = FakeDisk(), snapshot(1, data=b"0123456789")
    name = name_of(saved.meta)
    if streamed:
        assert await snapshots.store(disk, name, saved.meta, pieces()) == 10
    else:
        await disk.replace(name, await snapshots.pack(saved))
    assert await snapshots.load(disk, saved.meta) == snapshots.read(disk, saved.meta) == saved
    with pytest.raises(SnapshotDamaged):
        snapshots.read(disk, saved.meta._replace(voters=(1, 2, 4)))
    for offset in range(len(disk.read(name))):
        damaged = disk.copy()
        damaged.files[name].data[offset] ^= 1
        with pytest.raises(SnapshotDamaged):
            snapshots.read(damaged, saved.meta)


async def test_a_sync_that_cannot_begin_ends_the_use_of_the_log(monkeypatch):
    wal, _ = await Wal.open(FakeDisk(), ME)
    monkeypatch.setattr(FakeFile, "begin_sync", Mock(side_effect=OSError(5, "Input/output error")))
    wal.append(None, [entry(1)])
    with pytest.raises(StorageFailed):
        wal.begin_sync()
    with pytest.raises(StorageFailed):
        await wal.sync()
