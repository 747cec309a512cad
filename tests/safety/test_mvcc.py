"""A read sees one revision, whatever is written, compacted or freed between its steps and pages."""

from itertools import product
from types import SimpleNamespace

import pytest

from raftkv import errors
from raftkv.base.kv import thresholds
from raftkv.mvcc import sizes
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.paging import PIN_SECONDS
from raftkv.mvcc.scans import scan
from raftkv.mvcc.steps import finish
from raftkv.mvcc.txn import read_only_txn
from raftkv.server.inbox import Read
from raftkv.server.reading import queue_if_long, range_result
from raftkv.wire.protocol import COUNT_ONLY, KEYS_ONLY, RENEW_PIN, UNCOUNTED
from tests.raftkv.thresholds import shrink
from tests.safety.store_model import EVERYTHING, RandomStore, select


def outcome(steps):
    try:
        return tuple((yield from steps))
    except (errors.Compacted, errors.FutureRevision):
        return "error"


def page(machine, *arguments):
    queued = []
    long_reads = SimpleNamespace(ask=lambda _, __, steps: queued.append(steps))
    if queue_if_long(Read(None, 1, "range", arguments), machine, long_reads):
        return (yield from queued[0])
    return range_result(machine, arguments)


def whole_range(store):
    """The member splits this range into pages, so no compaction may interrupt it."""
    key, end = store.span()
    revision = store.rng.randint(store.model.compacted or 1, store.model.revision)
    expected = select(store.model.states[revision], key, end)
    pairs, count, more, _ = yield from page(store.machine, key, end, 0, revision, 0)
    while more:
        yield
        key = pairs[-1][0] + b"\0"
        rest, _, more, _ = yield from page(store.machine, key, end, 0, revision, UNCOUNTED)
        pairs += rest
    assert (pairs, count) == (expected, len(expected))


def counted_pages(store):
    """The client asks for each page, and is told how many keys are left."""
    _, key, end, limit, revision, keys_only, count_only = store.read()
    limit = min(limit or 1, thresholds.current.page_pairs)
    options = KEYS_ONLY * keys_only | COUNT_ONLY * count_only
    while True:
        expected, _ = store.model.apply(["range", key, end, limit, revision, keys_only, count_only])
        found = yield from outcome(page(store.machine, key, end, limit, revision, options))
        assert found == expected
        if found == "error" or not found[2]:
            return
        key = found[0][-1][0] + b"\0"
        revision = revision or found[3]
        yield


def transaction(store):
    txn = store.txn(store.read)
    expected, _ = store.model.apply(txn)
    assert (yield from outcome(read_only_txn(store.machine.store, txn))) == expected


def long_scan(store):
    revision = store.revision()
    expected, _ = store.model.apply(["range", *EVERYTHING, 5, revision, False, False])
    steps = scan(store.machine.store, *EVERYTHING, revision, 5, counts=True)
    assert (yield from outcome(steps)) == expected


def slow_snapshot(store):
    expected = store.machine.snapshot()
    pieces = []
    for piece in store.machine.snapshot_parts():
        pieces.append(piece)
        yield
    assert b"".join(pieces) == expected


def slow_hash(store):
    expected = finish(store.machine.hash_kv())
    assert (yield from store.machine.hash_kv()) == expected


def sweep(machine):
    while machine.store.sweep(2):
        pass


def check_direct_read(store, machine):
    read = store.read()
    options = dict(zip(("limit", "revision", "keys_only", "count_only"), read[3:], strict=True))
    try:
        found = machine.range(*read[1:3], **options)
    except (errors.Compacted, errors.FutureRevision):
        found = "error"
    assert found == store.model.apply(read)[0]


def check_state(machine, model):
    sweep(machine)
    revisions = machine.store.events(model.compacted, model.revision + 1)
    assert [event for events in revisions for event in events] == model.history()
    assert (machine.size, machine.store.swept) == (model.size(), True)
    assert {lease.id: (lease.ttl, lease.remaining) for lease in machine.leases} == model.leases
    leased = {(pair[0], pair[5]) for pair in model.states[model.revision].values() if pair[5]}
    assert {(key, lease.id) for lease in machine.leases for key in lease.keys} == leased


@pytest.mark.parametrize("seed", range(16))
def test_overlapping_readers_keep_their_revisions_and_then_release_them(seed, monkeypatch):
    store = RandomStore(seed, monkeypatch)
    readers = []

    def advance():
        kind = store.rng.choice([whole_range, counted_pages, counted_pages, transaction, long_scan])
        readers.append(kind(store))
        readers[:] = [r for r in readers if store.chance(0.3) or next(r, "done") != "done"]
        store.machine.store.sweep(store.rng.choice([1, 3, 100]))

    for number in range(70):
        for _ in store.write():
            advance()
        if number == 45:
            readers.append((slow_snapshot if seed % 2 else slow_hash)(store))
            next(readers[-1], None)
        advance()
        check_direct_read(store, store.machine)
    for reader in readers:
        finish(reader)
    check_state(store.machine, store.model)


@pytest.mark.parametrize("seed", range(100, 110))
def test_a_restored_store_continues_like_the_original(seed, monkeypatch):
    store = RandomStore(seed, monkeypatch)
    for _ in range(8):
        for _ in range(8):
            finish(store.write())
            check_direct_read(store, store.machine)
        original = store.machine
        store.machine = Machine.restore(original.snapshot())
        check_state(original, store.model)
        check_state(store.machine, store.model)
        assert (store.machine.digest, store.machine.hash()) == (original.digest, original.hash())


def put(key, value=b"v", lease=0):
    return ["put", key, value, lease, False]


def machine_after(*commands):
    machine = Machine()
    for command in commands:
        assert machine.execute(command)[0][0] != "error"
    return machine


def overwrite_and_compact(machine):
    machine.execute(["delete", *EVERYTHING, False])
    machine.execute(["compact", machine.revision])
    sweep(machine)


@pytest.fixture
def paged(monkeypatch):
    """A store whose revision 4 has three pages. The first was read."""
    shrink(monkeypatch, page_pairs=1)
    machine = machine_after(put(b"a"), put(b"b"), put(b"c"))
    range_result(machine, [b"a", b"z", 0, 0, 0])
    return machine


def next_key(machine, key):
    return range_result(machine, [key, b"z", 0, 4, UNCOUNTED])[0][0][0]


def test_a_revision_stays_until_its_last_reader_is_done_and_admits_no_new_reader(paged):
    range_result(paged, [b"a", b"z", 0, 0, 0])
    overwrite_and_compact(paged)
    with pytest.raises(errors.Compacted):
        range_result(paged, [b"a", b"z", 0, 4, 0])
    for key in (b"b", b"c", b"b", b"c"):
        assert next_key(paged, key) == key
        sweep(paged)
    assert paged.size == 0


def test_a_range_that_continues_at_another_member_is_protected_there(paged):
    other = Machine.restore(paged.snapshot())
    next_key(other, b"b")
    overwrite_and_compact(other)
    assert next_key(other, b"c") == b"c"
    sweep(other)
    assert other.size == 0


@pytest.mark.parametrize("options", [RENEW_PIN, UNCOUNTED])
@pytest.mark.parametrize("silence", [0.9, 1, 2])
def test_only_an_abandoned_range_loses_its_revision(paged, options, silence):
    overwrite_and_compact(paged)
    for now in (100, 200):
        range_result(paged, [b"b", b"z", 0, 4, options])
        paged.store.pins.expire(now)
    paged.store.pins.expire(200 + silence * PIN_SECONDS)
    sweep(paged)
    if silence < 1:
        assert next_key(paged, b"c") == b"c"
    else:
        with pytest.raises(errors.Compacted):
            next_key(paged, b"c")


def test_a_page_that_is_cut_by_its_size_says_that_more_follows(monkeypatch):
    monkeypatch.setattr(sizes, "ANSWER_BYTES_MAX", 2500)
    machine = machine_after(*(put(key, bytes(1000)) for key in (b"a", b"b", b"c")))
    pairs, count, more, _ = range_result(machine, [b"a", b"z", 3, 0, 0])
    assert (len(pairs), count, more) == (2, 3, True)
    overwrite_and_compact(machine)
    assert next_key(machine, b"c") == b"c"


def test_a_count_between_two_writes_of_a_transaction_is_not_reused():
    count = ["range", b"a", b"z", 0, 0, False, True]
    machine = machine_after(["txn", [], [put(b"a"), count, put(b"b")], []], put(b"c"))
    assert range_result(machine, [b"a", b"z", 0, 2, COUNT_ONLY])[1] == 2


def test_different_histories_have_different_checksums():
    def checksums(command):
        machine = machine_after(["lease_grant", 1, 60], put(b"a"), command)
        return machine.digest, machine.hash(), finish(machine.hash_kv())

    commands = [put(b"a"), put(b"b"), put(b"a", b""), put(b"a", lease=1)]
    found = [checksums(command) for command in [*commands, ["delete", b"a", None, False]]]
    assert [len(set(column)) for column in zip(*found, strict=True)] == [5, 5, 5]
    assert [checksums(["txn", [], [command], []]) for command in commands] == found[:4]


def test_the_hash_of_a_revision_covers_compacted_keys_and_no_later_write():
    one, other = (machine_after(put(key), put(b"c"), ["compact", 3]) for key in (b"a", b"b"))
    before = finish(one.hash_kv())
    one.execute(put(b"d"))
    assert finish(one.hash_kv(3)) == before != finish(other.hash_kv())
    assert [finish(outcome(one.hash_kv(revision))) for revision in (2, 5)] == ["error"] * 2


def test_a_bumped_store_keeps_its_keys_and_has_no_history():
    machine = machine_after(put(b"a"), put(b"a"), put(b"b"), ["delete", b"b", None, False])
    machine.bump_revision(10)
    assert (machine.compact_revision, machine.size) == (15, 2)
    _, events = machine.execute(put(b"a"))
    for replica in (machine, Machine.restore(machine.snapshot())):
        assert [*map(list, replica.store.events(16, 17))] == [events]
        assert replica.range(*EVERYTHING, revision=15).kvs == [(b"a", b"v", 2, 3, 2, 0)]
        with pytest.raises(errors.Compacted):
            replica.store.events(14, 17)


def test_a_snapshot_with_any_byte_changed_or_missing_is_refused():
    data = machine_after(put(b"a")).snapshot()
    for place, byte in enumerate(data):
        for damaged in (data[:place], data[:place] + bytes([byte ^ 128]) + data[place + 1 :]):
            with pytest.raises(errors.SnapshotDamaged):
                Machine.restore(damaged)


def test_a_long_write_that_a_session_repeats_takes_effect_once():
    machine = machine_after(["session_open", 7], put(b"a"))
    write = ["once", 7, 1, 1, ["delete", *EVERYTHING, False]]
    assert machine.is_new(write)
    result, _ = finish(machine.execute_in_steps(write))
    machine.execute(put(b"a"))
    for replica in (machine, Machine.restore(machine.snapshot())):
        assert (replica.is_new(write), replica.is_new(write[4])) == (False, True)
        repeated, events = replica.execute(write)
        assert ([*repeated[:2]], events) == ([*result[:2]], [])


def test_a_check_fails_only_for_another_digest_at_the_same_revision():
    machine = machine_after(put(b"a"), ["check", 0, 0])
    for revision, offset in product((1, 2, 3), (-1, 0, 1)):
        result, _ = machine.execute(["check", revision, machine.digest + offset])
        assert result == (2, revision != 2 or offset == 0)


def test_membership_changes_survive_a_snapshot():
    machine = machine_after(
        ["store_version", 2],
        ["member_add", 1, "a", "a:1", False],
        ["member_info", 2, "b", "b:1", "b:2", 5],
        ["member_add", 3, "c", "c:1", False],
        ["member_update", 2, "new:1"],
        ["member_remove", 3],
    )
    members = Machine.restore(machine.snapshot()).members
    assert [member.peer_address for member in members] == ["a:1", "new:1"]
    assert (members.version, members.superseded) == (2, machine.members.superseded)


def test_a_command_with_too_large_an_answer_has_no_effect(monkeypatch):
    monkeypatch.setattr(sizes, "ANSWER_BYTES_MAX", 1)
    machine = machine_after(put(b"a"), put(b"b"))
    delete = ["delete", b"a", b"c", True]
    for command in (delete, ["txn", [], [put(b"c"), delete], []]):
        assert machine.apply(command)[0][:2] == ["error", "RequestTooLarge"]
        assert machine.range(*EVERYTHING)[1:] == (2, False, 3)
    with pytest.raises(errors.RequestTooLarge):
        finish(read_only_txn(machine.store, ["txn", [], [["range", *EVERYTHING, 0, 0, 0, 0]], []]))


@pytest.mark.parametrize("write", [put(b"a"), ["delete", b"z", None, False]])
def test_later_writes_free_compacted_history(monkeypatch, write):
    shrink(monkeypatch, sweep_events=1, sweep_per_write=1)
    machine = machine_after(*[put(b"a")] * 5, ["compact", 6], write)
    assert not machine.store.swept
    for _ in range(2):
        machine.execute(write)
    assert machine.store.swept


def test_a_snapshot_has_users_and_sessions_together_and_a_backup_has_no_sessions():
    machine = machine_after(["session_open", 7], ["role_add", "r"])
    for has_sessions in (False, True):
        restored = Machine.restore(b"".join(machine.snapshot_parts(sessions=has_sessions)))
        assert (len(restored.sessions), [*restored.auth.roles]) == (has_sessions, ["r"])


@pytest.mark.parametrize("compacted", [1, 21])
def test_large_values_are_written_to_a_snapshot_in_small_pieces(monkeypatch, compacted):
    shrink(monkeypatch, snapshot_piece_bytes=1000)
    machine = machine_after(
        *(put(b"%d" % n, bytes(400)) for n in range(20)), ["compact", compacted]
    )
    assert 1000 <= max(map(len, machine.snapshot_parts())) < 1500


def test_apply_returns_lists_except_for_ranges():
    read = ["range", b"a", None, 0, 0, False, True]
    result, _ = Machine().apply(["txn", [], [["txn", [], [put(b"a")], []], read], []])
    assert result == [2, True, [[2, True, [[2, None]]], ([], 1, False, 2)]]


def test_a_range_without_options_has_all_current_values():
    machine = machine_after(put(b"a", b"old"), put(b"a", b"new"), put(b"b", b"other"))
    for reader in (machine, machine.store):
        assert [pair[1] for pair in reader.range(*EVERYTHING)[0]] == [b"new", b"other"]
