"""What the write-ahead log has synced survives new segments, snapshots and crashes."""

import pytest

from raftkv.errors import StorageFailed, WalDamaged, WrongCluster
from raftkv.raft.messages import HardState
from raftkv.storage.replay import segment_name
from raftkv.storage.snapshots import name_of
from raftkv.storage.wal import Wal, begin_log
from tests.raftkv.storage.fake_disk import Crashed, FakeDisk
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
