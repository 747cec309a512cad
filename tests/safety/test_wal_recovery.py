"""What a restart makes of the files of a log, and how it tells a crash from damage."""

import errno
import os
from itertools import product
from unittest.mock import AsyncMock, Mock

import pytest
import trio.testing

from raftkv.errors import SnapshotDamaged, StorageFailed, WalDamaged
from raftkv.raft.messages import HardState
from raftkv.storage import records, snapshots
from raftkv.storage.records import Record, Tail, encode, scan
from raftkv.storage.replay import BATCH, FORMAT, HEAD, Identity, owner_of, replay, segment_name
from raftkv.storage.snapshots import name_of
from raftkv.storage.wal import SEGMENT_BYTES, Wal, begin_log
from tests.raftkv.storage.fake_disk import FakeDisk, FakeFile
from tests.raftkv.storage.test_wal import ME, entry, filled, reopen, snapshot
from tests.safety.test_wal import batch, disk_with

FIRST = segment_name(1)


def test_the_format_of_a_record_is_fixed():
    assert (HEAD, BATCH, FORMAT, records.CHAIN_START) == (0, 1, 2, 0)
    header = bytes.fromhex("03000000c24124356c352feb9336dc55")
    assert encode(b"abc", 7) == (header + b"abc" + bytes(13), 0xEB2F356C)


def test_the_documented_sizes_are_fixed():
    assert (SEGMENT_BYTES, records.PAYLOAD_BYTES_MAX) == (64 << 20, 1 << 30)


def chained(*sizes):
    chain, made = 0, []
    for size in sizes:
        data, chain = encode(b"a" * size, chain)
        made.append(data)
    return made


def ending(data):
    """Return where the valid records of a last segment end, and how."""
    try:
        *_, tail = scan("", bytes(data), last=True)
    except WalDamaged as error:
        return error.offset, error.reason
    return tail.offset, "torn" if tail.torn else "whole"


@pytest.mark.parametrize(("order", "offset"), [("02", 32), ("001", 32), ("021", 32), ("12", 0)])
def test_a_missing_repeated_or_moved_record_is_damage(order, offset):
    made = chained(1, 2, 3)
    found = ending(b"".join(made[int(n)] for n in order))
    assert found == (offset, "the record is whole but not the next one of this log")


def test_a_record_counts_from_its_last_byte_on_with_or_without_padding_and_reserved_space():
    first, second = chained(16, 20)
    for kept, last in product(range(80), (False, True)):
        data = first + second.ljust(80, b"\0")[:kept]
        if 0 < kept < 36:
            assert ending(data) == (32, "torn")
            continue
        *found, tail = scan("", data, last)
        assert [(type(each), each.offset) for each in found] == [(Record, 0), (Record, 32)][
            : 1 + bool(kept)
        ]
        assert tail == Tail(32 + min(kept, 48), found[-1].chain, torn=False)


@pytest.mark.parametrize(
    ("zeroed", "is_torn"),
    [
        ((48, 512), True),
        ((512, 1024), True),
        ((1024, 1536), True),
        ((1536, 1665), True),
        ((63, 1665), True),
        ((64, 512), False),
        ((513, 1024), False),
        ((512, 1023), False),
        ((768, 1280), False),
        ((1537, 1665), False),
        ((1536, 1664), False),
    ],
)
def test_a_last_record_is_torn_only_if_a_whole_sector_of_it_was_never_written(zeroed, is_torn):
    data, (start, stop) = bytearray(b"".join(chained(32, 1601)) + bytes(1000)), zeroed
    data[start:stop] = bytes(stop - start)
    assert ending(data) == (48, "torn" if is_torn else "the checksum does not match")


def test_a_complete_header_with_a_wrong_checksum_is_damage():
    assert ending(b"a" * 16) == (0, "the header's checksum does not match")
    assert ending(bytes(15) + b"a") == (0, "the header's checksum does not match")
    assert ending(b"a" * 15 + bytes(17)) == ending(bytes(16) + b"a") == (0, "torn")


@pytest.mark.parametrize("gap", [16, 32, 48])
@pytest.mark.parametrize("size", [1, 16])
def test_only_an_intact_later_record_proves_that_a_bad_one_was_durable(gap, size):
    (later,) = chained(size)
    whole = later[: 16 + size]
    for data in (whole, later + bytes(16)):
        assert ending(bytes(gap) + data) == (0, f"a whole record follows at byte {gap}")
    for broken in (whole[:-1], whole[:-1] + b"b", whole[:-1] + b"c"):
        assert ending(bytes(gap) + broken) == (0, "torn")
    assert ending(bytes(gap) + later[:16] + b"b" * 16 + whole)[1].endswith(f"byte {gap + 32}")


@pytest.mark.parametrize("tail", ["whole", "unpadded", "reserved", "torn", "torn padding"])
async def test_a_reopened_log_is_durable_and_continues_directly_after_its_last_record(tail):
    disk = await filled(1)
    whole = disk.read(FIRST)
    unpadded = whole.rstrip(b"\0")
    assert len(unpadded) < len(whole)
    disk.files[FIRST].durable = b""
    disk.files[FIRST].data[:] = {
        "whole": whole,
        "unpadded": unpadded,
        "reserved": whole + bytes(64),
        "torn": whole + chained(64)[0][:32],
        "torn padding": unpadded + b"x",
    }[tail]
    disk.steps.clear()
    wal, _ = await Wal.open(disk)
    assert ("truncate" in disk.steps) == (tail != "whole")
    assert len(disk.after_crash().read(FIRST)) == len(whole)
    wal.append(None, [entry(2)])
    await wal.sync()
    assert (await reopen(disk.after_crash())).entries == [entry(1), entry(2)]


async def test_a_new_log_belongs_to_nobody_unless_an_owner_is_named():
    disk = FakeDisk()
    assert (replay(disk), owner_of(disk)) == (None, None)
    wal, found = await Wal.open(disk)
    assert (wal.identity, wal.last_index, found.tail.torn) == (Identity(0, 0, 0), 0, False)
    assert (disk.names(), "truncate" in disk.steps, found.format) == ([FIRST], False, 2)
    await Wal.open(await filled(1), ME._replace(incarnation=1))


@pytest.mark.parametrize(
    "unreadable", [b"a" * 32, *(encode(p, 0)[0] for p in (b"\xc1", b"\1", b"\x90"))]
)
async def test_the_owner_is_read_from_the_first_segment_that_has_a_head(unreadable):
    disk = await filled(1, segment_bytes=1)
    disk.files[FIRST].data[:] = unreadable
    assert owner_of(disk) == ME
    with pytest.raises(WalDamaged):
        replay(disk)


def stray(name):
    disk = FakeDisk()
    disk.open_append(name)
    return disk


LATE = {"last_index": 2}
TOO_SHORT = disk_with([{"state": (1, 0, 1)}], [{}], [{}])
AFTER_HEAD = len(disk_with([{}]).read(FIRST))


@pytest.mark.parametrize(
    ("disk", "name", "offset", "reason"),
    [
        (stray("notes.wal"), "notes.wal", 0, "not a file of the log"),
        (stray(name_of(snapshot(1).meta)), name_of(snapshot(1).meta), 0, "their log is missing"),
        (stray(FIRST), FIRST, 0, "has no head"),
        (disk_with([{"type": 7}]), FIRST, 0, "does not begin with a head"),
        (disk_with([{"type": -1}]), FIRST, 0, "does not begin with a head"),
        (disk_with([{"format": 0}]), FIRST, 0, "unknown format 0"),
        (disk_with([{}, [0, None, [], None]]), FIRST, AFTER_HEAD, "unknown record 0"),
        (disk_with([{}, batch(2)]), FIRST, AFTER_HEAD, "entry 2 does not follow"),
        (disk_with([LATE]), FIRST, 0, "begins at entry 3 without a snapshot"),
        (disk_with([LATE | {"snapshots": [snapshot(1).meta]}]), FIRST, 0, "behind its snapshot"),
        (disk_with([LATE | {"state": (1, 0, 2)}, batch(2)]), FIRST, AFTER_HEAD, "does not follow"),
        (disk_with([LATE | {"state": (1, 0, 2)}, batch(1)]), FIRST, AFTER_HEAD, "does not follow"),
        (TOO_SHORT, segment_name(3), len(TOO_SHORT.read(segment_name(3))), "ends at 0"),
        (disk_with([{}], [{"identity": (0, 0, 0)}]), segment_name(2), 0, "does not continue"),
    ],
)
def test_damage_is_reported_with_its_file_offset_and_reason(disk, name, offset, reason):
    with pytest.raises(WalDamaged, match=reason) as caught:
        replay(disk)
    assert (caught.value.file, caught.value.offset) == (name, offset)


async def with_snapshots(disk, *indexes):
    for index in indexes:
        await disk.replace(name_of(snapshot(index).meta), await snapshots.pack(snapshot(index)))
    return disk


@pytest.mark.parametrize("first", [2, 3, 4, 5, 6, 7])
async def test_a_batch_replaces_everything_from_its_first_entry_on_even_before_the_segment(first):
    head = {"last_index": 4, "state": (1, 0, 1)}
    covered = first - 1
    replaced = [BATCH, None, [entry(first, 2)], snapshot(covered).meta]
    found = replay(await with_snapshots(disk_with([head, batch(5, 6), replaced]), covered))
    assert (found.entries, found.last_index) == (
        [*map(entry, range(5, first)), entry(first, 2)],
        first,
    )


async def test_a_log_of_the_first_format_continues_in_a_new_segment():
    disk = disk_with([{"format": 1}, batch(1)])
    wal, _ = await Wal.open(disk)
    found = replay(disk)
    assert (found.segments, found.format, wal.store_version) == ([(1, 0), (2, 1)], FORMAT, 1)


@pytest.mark.parametrize("count", [0, 1, 3])
async def test_a_restored_log_leaves_a_gap_so_that_older_files_are_ignored_and_deleted(count):
    disk = await filled(count - 1, segment_bytes=1) if count else FakeDisk()
    await begin_log(disk, ME, snapshot(9))
    wal, _ = await Wal.open(disk)
    names = {segment_name(count + 2 if count else 1), name_of(snapshot(9).meta)}
    assert (set(disk.after_crash().names()), wal.last_index) == (names, 9)


@pytest.mark.parametrize(("released", "usable"), [(0, True), (2, True), (3, False)])
async def test_an_older_snapshot_replaces_a_damaged_one_only_if_the_log_reaches_it(
    released, usable
):
    disk = await filled(4, segment_bytes=1)
    wal, _ = await Wal.open(disk)
    for index in (1, 2, 4):
        await wal.save_snapshot(snapshot(index, data=b"%d" % index))
    await wal.release(released)
    kept = [snapshot(2).meta, snapshot(4).meta]
    assert [name for name in disk.names() if name.endswith(".snap")] == [*map(name_of, kept)]
    assert (replay(disk).snapshot_metas, replay(disk).snapshot_data) == (kept, b"4")
    disk.delete(name_of(kept[1]))
    if usable:
        found = replay(disk)
        assert (found.snapshot_meta, found.snapshot_data, len(found.warnings)) == (kept[0], b"2", 1)
        disk.delete(name_of(kept[0]))
    with pytest.raises(SnapshotDamaged, match=f"{name_of(kept[1])} is missing, and the log"):
        replay(disk)


async def test_a_snapshot_that_is_saved_repeatedly_keeps_its_file():
    disk = await filled(1)
    wal, _ = await Wal.open(disk)
    for _ in range(3):
        await wal.save_snapshot(snapshot(1))
    assert replay(disk).snapshot_data == b"state"


@pytest.mark.parametrize("index", range(5))
async def test_released_segments_are_deleted_durably_oldest_first_and_once(index):
    disk = await filled(3, segment_bytes=1)
    wal, _ = await Wal.open(disk)
    await wal.save_snapshot(snapshot(3))
    disk.steps.clear()
    for each in (index, index):
        await wal.release(each)
    gone = min(index, 3)
    assert disk.steps == ["delete"] * gone + ["directory"] * bool(gone)
    assert [each.sequence for each in replay(disk.after_crash()).segments] == [*range(gone + 1, 5)]


@pytest.mark.parametrize("spare", [-1, 0, 1])
async def test_a_segment_ends_once_it_has_its_size_and_is_then_closed(spare, monkeypatch):
    size = len((await filled(1)).read(FIRST))
    monkeypatch.setattr(FakeFile, "close", close := Mock())
    disk = await filled(1, size + spare)
    assert len(disk.names()) == close.call_count == (1 if spare > 0 else 2)


@pytest.mark.parametrize("reopened", [False, True])
@pytest.mark.parametrize("first", range(3, 9))
async def test_a_running_log_and_its_replay_agree_on_what_a_snapshot_replaces(first, reopened):
    old = [entry(n, term) for n, term in zip(range(3, 8), (1, 2, 2, 3, 4), strict=True)]
    new = [entry(first, 5), entry(first + 1, 5), entry(first + 2, 6)]
    terms = {each.index: each.term for each in (*old[: first - 3], *new)}
    for index, term in [(2, 1), (first + 3, 6), *product(terms, range(1, 7))]:
        disk = FakeDisk()
        wal, _ = await Wal.open(disk, ME)
        await wal.save_snapshot(snapshot(2))
        for entries in (old[:2], old[2:], new):
            wal.append(None, entries)
            await wal.sync()
        if reopened:
            wal, _ = await Wal.open(disk)
        await wal.save_snapshot(snapshot(index, term))
        is_held = index == 2 or terms.get(index) == term
        last = first + 2 if is_held else index
        found = replay(disk)
        assert wal.last_index == found.last_index == last
        assert found.entries == ([*old[: first - 3], *new] if is_held else [])


@pytest.mark.parametrize("index", [1, 2])
async def test_a_snapshot_before_the_first_kept_entry_replaces_nothing(index):
    disk = await with_snapshots(disk_with([LATE | {"snapshots": [snapshot(2).meta]}, batch(3)]), 2)
    wal, _ = await Wal.open(disk)
    wal.append(None, [entry(4)])
    await wal.save_snapshot(snapshot(index + 1))
    assert wal.last_index == replay(disk).last_index == 4


async def test_an_idle_sync_writes_nothing_and_a_busy_one_begins_at_once(monkeypatch):
    monkeypatch.setattr(FakeFile, "begin_sync", begin := Mock())
    wal, _ = await Wal.open(disk := FakeDisk(), ME)
    disk.steps.clear()
    wal.append(None, [])
    wal.begin_sync()
    await wal.sync()
    assert (disk.steps, begin.call_count) == ([], 0)
    await wal.save_snapshot(snapshot(1))
    assert (disk.steps[-3:], begin.call_count) == (["append", "sync", "synced"], 1)


async def test_a_new_store_version_first_makes_pending_entries_durable():
    wal, _ = await Wal.open(disk := FakeDisk(), ME)
    wal.append(HardState(2, 1, 0), [entry(1)])
    await wal.raise_store_version(2)
    found = replay(disk.after_crash())
    assert (found.entries, found.hard_state, found.format[0]) == ([entry(1)], (2, 1, 0), "3")


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO])
async def test_a_failed_sync_is_final_and_only_a_full_disk_gets_the_advice_to_free_space(code):
    wal, _ = await Wal.open(disk := FakeDisk(), ME)
    wal.append(HardState(2, 1, 0), [])
    disk.sync_error = OSError(code, os.strerror(code))
    for use in (wal.sync, lambda: Wal.open(disk)):
        with pytest.raises(StorageFailed) as caught:
            await use()
        assert ("free some space" in str(caught.value)) == (code != errno.EIO)
    assert wal.hard_state == HardState()
    wal.close()
    with pytest.raises(StorageFailed, match=os.strerror(code)):
        await wal.record_snapshot(snapshot(1).meta)


async def test_a_closed_log_accepts_nothing():
    wal, _ = await Wal.open(FakeDisk(), ME)
    wal.close()
    with pytest.raises(StorageFailed, match="it is closed"):
        wal.append(None, [entry(1)])


async def test_a_snapshot_is_not_recorded_unless_its_file_was_written():
    wal, _ = await Wal.open(disk := FakeDisk(), ME)
    disk.replace = AsyncMock(side_effect=OSError(errno.EIO, "Input/output error"))
    with pytest.raises(StorageFailed, match="a snapshot can't be written"):
        await wal.save_snapshot(snapshot(1))
    assert replay(disk).snapshot_metas == []


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda data: b"x" + data[1:], "not a snapshot file"),
        (lambda data: data[:12], "not a snapshot file"),
        (lambda data: data[:13] + b"\2" + data[14:], "checksum does not match"),
        (lambda data: data[:-1], "checksum does not match"),
        (lambda data: data + b"x", "checksum does not match"),
    ],
)
async def test_a_damaged_snapshot_is_reported_with_its_cause(change, reason):
    disk, saved = FakeDisk(), snapshot(1)
    await disk.replace(name_of(saved.meta), change(await snapshots.pack(saved)))
    with pytest.raises(SnapshotDamaged, match=reason):
        snapshots.read(disk, saved.meta)


async def test_a_snapshot_is_handled_in_pieces_between_which_other_tasks_run(monkeypatch):
    monkeypatch.setattr(snapshots, "PIECE_BYTES", 2)
    disk, saved = FakeDisk(), snapshot(1)
    with trio.testing.assert_checkpoints():
        packed = await snapshots.pack(saved)
    await disk.replace("received", packed)
    with snapshots.open_stored(disk, saved.meta, "received") as stored:
        assert (stored.size, [*stored.pieces]) == (5, [b"st", b"at", b"e"])
    disk.rename("received", name_of(saved.meta))
    with trio.testing.assert_checkpoints():
        assert await snapshots.load(disk, saved.meta) == saved


@pytest.mark.parametrize("sequence", [1, 2, 3])
async def test_of_several_segments_only_the_last_may_be_torn(sequence):
    disk = await filled(2, segment_bytes=1)
    disk.open_append(segment_name(sequence)).append(b"torn")
    if sequence == 3:
        assert replay(disk).tail.torn
    else:
        with pytest.raises(WalDamaged, match="a later segment exists"):
            replay(disk)


async def test_a_large_snapshot_is_read_a_quarter_of_a_mebibyte_at_a_time():
    disk, saved = FakeDisk(), snapshot(1, data=bytes((256 << 10) + 1))
    await disk.replace(name_of(saved.meta), await snapshots.pack(saved))
    with snapshots.open_stored(disk, saved.meta) as stored:
        assert [*map(len, stored.pieces)] == [256 << 10, 1]


async def test_segments_are_replayed_in_order_however_the_directory_lists_them():
    disk = await filled(2, segment_bytes=1)
    disk.names = Mock(return_value=disk.names()[::-1])
    assert replay(disk).entries == [entry(1), entry(2)]


async def test_a_snapshot_commits_its_entries_also_in_the_head_of_the_next_segment():
    wal, _ = await Wal.open(disk := FakeDisk(), ME, segment_bytes=1)
    await wal.save_snapshot(snapshot(5))
    await wal.release(5)
    assert wal.hard_state.commit == replay(disk).hard_state.commit == 5


@pytest.mark.parametrize("index", [4, 6])
async def test_an_older_or_newer_snapshot_is_refused_under_the_name_of_another(index):
    disk, wanted = FakeDisk(), snapshot(5).meta
    await disk.replace(name_of(wanted), await snapshots.pack(snapshot(index)))
    with pytest.raises(SnapshotDamaged, match="do not match its name"):
        snapshots.read(disk, wanted)
