"""The log, the membership history and the leader's bookkeeping, compared with their definitions."""

from itertools import product

import pytest

from raftkv.raft import messages as m
from raftkv.raft.config import Restored
from raftkv.raft.errors import ChangeRefused
from raftkv.raft.log import RaftLog
from raftkv.raft.membership import (
    Change,
    ChangeKind,
    Configuration,
    History,
    changed,
    decode,
    encode,
)
from raftkv.raft.progress import Inflights, Progress, State
from raftkv.raft.quorum import Ballot, count_votes, has_quorum, majority_index
from raftkv.raft.reads import Reads
from tests.safety.test_raft import change_at

TERMS = {5: 1, 6: 3, 7: 4, 8: 4, 9: 6, 10: 6}


def meta(index, term=None):
    return m.SnapshotMeta(index, term or TERMS[index], (1,), ())


def entries(first, last=10):
    return [m.Entry(index, TERMS[index], m.NORMAL, b"ab") for index in range(first, last + 1)]


def log_of(commit=5, applied=5):
    """Return a log with a snapshot at 5 and the entries up to 10, which have two bytes each."""
    return RaftLog(Restored(m.HardState(6, 0, commit), meta(5), entries(6), applied))


def known_terms(log):
    return {index: term for index in range(-9, 20) if (term := log.term_at(index)) is not None}


def test_a_log_knows_only_the_terms_of_its_entries_and_of_the_one_before():
    assert (known_terms(log_of()), log_of().first_index) == (TERMS, 6)
    empty = RaftLog(Restored())
    assert (known_terms(empty), empty.first_index, empty.commit) == ({0: 0}, 1, 0)


def test_a_slice_has_as_many_entries_as_fit_and_at_least_one():
    for first, last, size in product(range(6, 11), range(6, 11), range(12)):
        if first <= last:
            assert log_of().slice(first, last, size) == entries(first, last)[: max(1, size // 2)]


def test_logs_are_compared_by_their_last_term_and_then_by_length():
    for term, index in product((5, 6, 7), (9, 10, 11)):
        assert log_of().is_up_to_date(index, term) == ((term, index) >= (6, 10))


def test_a_conflict_hint_is_the_last_entry_that_may_match():
    for index, term in product(range(3, 13), range(1, 8)):
        fitting = [each for each in TERMS.items() if each[0] <= index and each[1] <= term]
        expected = max(fitting, default=(min(index, 5), 0))
        assert log_of().last_index_with_term_at_most(index, term) == expected


@pytest.mark.parametrize(
    ("first", "terms", "position"),
    [
        (8, [], None),
        (8, [4, 6], None),
        (10, [6], None),
        (8, [3, 6], 0),
        (8, [4, 7], 1),
        (10, [6, 6], 1),
        (11, [6, 6], 0),
    ],
)
def test_a_conflict_is_the_first_entry_that_differs_or_is_missing(first, terms, position):
    offered = [m.Entry(index, term, m.NORMAL, b"") for index, term in enumerate(terms, first)]
    assert log_of().find_conflict(offered) == position


@pytest.mark.parametrize("index", range(6, 11))
def test_truncated_entries_count_neither_as_written_nor_as_synced(index):
    log = log_of()
    log.truncate_from(index)
    assert (log.entries, log.last_term) == (entries(6, index - 1), TERMS[index - 1])
    assert (log.last_index, log.stable, log.take_unhanded()) == (index - 1, index - 1, [])
    log.append(entries(index))
    log.persisted()
    assert (log.stable, log.take_unhanded(), log.take_unhanded()) == (index - 1, entries(index), [])
    log.persisted()
    assert (log.stable, known_terms(log)) == (10, TERMS)


def test_committed_entries_are_applied_once_in_order_and_no_cursor_goes_back():
    log = log_of()
    for index in (8, 6):
        log.commit_to(index)
    assert [log.take_committed(4) for _ in range(3)] == [entries(6, 7), entries(8, 8), []]
    for index in (7, 6):
        log.applied_to(index)
    assert (log.commit, log.applied) == (8, 7)


def test_an_installed_snapshot_replaces_the_log_and_is_not_yet_durable():
    log, snapshot = log_of(commit=7), m.Snapshot(meta(9, 7), b"")
    log.install(snapshot)
    assert (known_terms(log), log.entries, log.first_index, log.commit) == ({9: 7}, [], 10, 9)
    assert (log.stable, log.snapshot_meta, log.pending_snapshot) == (7, snapshot.meta, snapshot)
    assert log.take_committed(9) == log.take_unhanded() == []


@pytest.mark.parametrize("keep", range(6))
def test_compaction_keeps_the_requested_entries_and_ignores_an_older_snapshot(keep):
    log, offset = log_of(commit=9, applied=9), max(5, 9 - keep)
    log.compact(meta(9), keep)
    for index in (9, 8):
        log.compact(meta(index), 0)
    assert (log.entries, log.snapshot_meta) == (entries(offset + 1), meta(9))
    assert known_terms(log) == {index: TERMS[index] for index in range(offset, 11)}


@pytest.mark.parametrize(
    ("snapshot", "stored", "terms"),
    [
        (meta(8), entries(6), {6: 3, 7: 4, 8: 4, 9: 6, 10: 6}),
        (meta(9), entries(5, 9), {5: 1, 6: 3, 7: 4, 8: 4, 9: 6}),
        (meta(7), entries(6, 7), {6: 3, 7: 4}),
        (meta(8), entries(8, 9), {8: 4, 9: 6}),
        (meta(8), entries(6, 7), {8: 4}),
        (meta(8), [], {8: 4}),
        (meta(7), entries(8, 9), {7: 4, 8: 4, 9: 6}),
        (meta(7, 5), entries(6, 8), {7: 5}),
        (meta(8, 3), entries(6, 8), {8: 3}),
        (meta(8, 6), entries(6), {8: 6, 9: 6, 10: 6}),
    ],
)
def test_a_restart_keeps_only_entries_of_the_snapshots_history(snapshot, stored, terms):
    log = RaftLog(Restored(m.HardState(6), snapshot, stored, snapshot.index))
    assert (known_terms(log), log.commit, log.stable) == (terms, snapshot.index, max(terms))


@pytest.mark.parametrize(
    "breach",
    [
        lambda: log_of(commit=11),
        lambda: log_of(applied=6),
        lambda: log_of().commit_to(11),
        lambda: log_of(commit=7).truncate_from(7),
        lambda: RaftLog(Restored(m.HardState(6), meta(5), entries(7), 5)),
        lambda: RaftLog(Restored(m.HardState(6), None, entries(6))),
    ],
)
def test_a_member_stops_rather_than_continue_without_a_committed_entry(breach):
    with pytest.raises(AssertionError):
        breach()


@pytest.mark.parametrize("size", range(1, 7))
def test_a_majority_is_more_than_half_of_the_voters(size):
    voters = range(1, size + 1)
    for answers in product((True, False, None), repeat=size):
        votes = {n: each for n, each in enumerate(answers, 1) if each is not None} | {9: True}
        won, lost = 2 * answers.count(True) > size, 2 * answers.count(False) >= size
        assert count_votes(voters, votes) == Ballot("won" if won else "lost" if lost else "open")
        assert has_quorum(voters, [each for each in votes if votes[each]]) == won
        assert majority_index([7 if each else 3 for each in answers]) == (7 if won else 3)


@pytest.mark.parametrize(
    ("kind", "member", "expected"),
    [
        ("ADD_LEARNER", 1, ((2, 8), (1, 3))),
        ("ADD_VOTER", 1, ((1, 2, 8), (3,))),
        ("ADD_VOTER", 3, ((2, 3, 8), ())),
        ("REMOVE", 2, ((8,), (3,))),
        ("REMOVE", 3, ((2, 8), ())),
        ("DEMOTE", 8, ((2,), (3, 8))),
    ],
)
def test_a_change_affects_one_member_and_cannot_be_repeated(kind, member, expected):
    change = Change(ChangeKind[kind], member)
    after = changed(Configuration((2, 8), (3,)), change)
    assert decode(encode(after, b"context")) == (expected, b"context")
    with pytest.raises(ChangeRefused):
        changed(after, change)


def test_the_kinds_of_changes_keep_their_numbers():
    assert [*map(int, ChangeKind)] == [1, 2, 3, 4]


def history():
    """Return a history in which the only voter is the index of the latest change: 2, 4 or 6."""
    made = History(2, Configuration((2,)))
    assert not made.append([m.Entry(3, 1, m.NORMAL, b"")])
    assert made.append([change_at(4, (4,)), m.Entry(5, 3, m.NORMAL, b""), change_at(6, (6,))])
    return made


@pytest.mark.parametrize(("index", "latest"), [(2, 2), (3, 2), (4, 4), (5, 4), (6, 6), (7, 6)])
def test_a_configuration_lasts_from_its_entry_until_the_next(index, latest):
    truncated, compacted = history(), history()
    assert truncated.truncate_from(index + 1) == (latest < 6)
    assert (truncated.current_index, truncated.current.voters) == (latest, (latest,))
    compacted.compact(index)
    assert history().at(index) == compacted.at(latest) == Configuration((latest,))
    with pytest.raises(AssertionError):
        compacted.at(latest - 1)


@pytest.mark.parametrize("limits", [(3, 99), (99, 6), (99, 5)])
def test_the_window_is_limited_by_messages_and_by_bytes(limits):
    window = Inflights(*limits)
    for _ in range(2):
        for index in (2, 4, 6):
            assert not window.full
            window.add(index, 2)
        window.free_to(1)
        assert window.full
        window.free_to(3)
        assert (window.full, len(window)) == (False, 2)
        window.add(8, 2)
        assert window.full
        window.clear()


def test_a_window_opens_only_once_it_is_below_its_limit():
    window = Inflights(9, 6)
    for index, size in ((1, 1), (2, 1), (3, 6)):
        window.add(index, size)
    assert [window.free_to(index) or window.full for index in (1, 2, 3)] == [True, True, False]
    window.clear()
    window.add(4, 5)
    assert not window.full


def peer_in(state):
    """Return a peer that has acknowledged entry 4, and was sent everything up to 9."""
    peer = Progress(10, Inflights(9, 99))
    peer.accepted(4)
    if state is State.REPLICATE:
        peer.become_replicate()
    if state is State.SNAPSHOT:
        peer.become_snapshot(7)
    else:
        peer.sent(9, 1)
    return peer


@pytest.mark.parametrize(
    ("state", "index", "may_match", "next_index"),
    [
        (State.PROBE, 9, 6, 7),
        (State.PROBE, 9, 5, 6),
        (State.PROBE, 9, 9, 9),
        (State.PROBE, 9, 1, 5),
        (State.PROBE, 8, 6, None),
        (State.PROBE, 10, 6, None),
        (State.REPLICATE, 5, 4, 5),
        (State.REPLICATE, 4, 3, None),
        (State.REPLICATE, 3, 2, None),
        (State.SNAPSHOT, 9, 6, None),
    ],
)
def test_only_a_current_rejection_moves_the_next_index_back(state, index, may_match, next_index):
    peer = peer_in(state)
    assert peer.rejected(index, may_match) == bool(next_index)
    assert (peer.match, peer.next) == (4, next_index or 10)
    assert peer.state is (State.PROBE if next_index else state)
    assert peer.probe_sent == (state is State.PROBE and not next_index)
    assert len(peer.inflights) == (peer.state is State.REPLICATE)


@pytest.mark.parametrize("index", [3, 4, 5, 10, 11])
def test_an_acknowledgement_never_moves_a_peer_back(index):
    peer = peer_in(State.REPLICATE)
    assert peer.accepted(index) == (index > 4)
    assert (peer.match, peer.next) == (max(4, index), max(10, index + 1))


def test_a_new_peer_has_confirmed_nothing():
    peer = Progress(10, Inflights(1, 1))
    assert (peer.match, peer.read_sequence, peer.commit_sent, peer.active) == (0, 0, 0, False)


def test_each_read_is_confirmed_or_failed_once_and_counts_until_then():
    reads = Reads()
    reads.wait(1)
    assert (reads.pending, reads.take_waiting(), reads.take_waiting()) == (1, [1], [])
    for number in (1, 2, 3):
        reads.add(2 * number, 7)
        reads.add(2 * number + 1, 8)
        assert (reads.begin_round(), reads.wants_round) == (number, False)
    reads.confirm(2)
    reads.wait(8)
    reads.add(9, 8)
    assert (reads.ready, reads.pending) == ([(2, 7), (3, 8), (4, 7), (5, 8)], 4)
    reads.quickest = [2]
    for _ in range(2):
        reads.fail_all()
    assert (sorted(reads.failed), reads.pending, reads.quickest) == ([6, 7, 8, 9], 0, [])


def test_neither_a_truncation_nor_a_snapshot_makes_unsynced_entries_count_as_synced():
    log = RaftLog(Restored(m.HardState(6), meta(5), entries(6, 6), 5))
    log.append(entries(7))
    log.take_unhanded()
    log.truncate_from(10)
    assert log.stable == 6
    log.commit_to(8)
    log.install(m.Snapshot(meta(12, 6), b""))
    assert log.stable == 6


@pytest.mark.parametrize(("until", "applied", "stable"), list(product((0, 7, 10), (5, 8), (6, 10))))
def test_only_the_data_of_applied_and_durable_commands_is_evicted(until, applied, stable):
    log = log_of(commit=9, applied=applied)
    log.entries[1] = log.entries[1]._replace(kind=m.MEMBERSHIP)
    log.stable = stable
    log.evict(until)
    evicted = [entry.index for entry in log.entries if not isinstance(entry.data, bytes)]
    assert evicted == [index for index in (6, 8) if index <= min(until, applied, stable)]
    assert log.evicted == min(until, applied, stable)
    assert (known_terms(log), len(log.slice(6, 10, 7))) == (TERMS, 3)
