"""A write is applied at most once, and is reported as not applied only if that is certain."""

from unittest.mock import AsyncMock, Mock

import msgpack
import pytest
import trio

from raftkv import errors
from raftkv.client.session import RETRY_ELECTIONS, RETRY_SECONDS, Session, SessionWriter
from raftkv.mvcc import sessions
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.sessions import SessionTable
from raftkv.server.inbox import Proposal, Read
from raftkv.server.pending import Batch, Pending, refuse_growth, refuse_waiting
from raftkv.server.session_expiry import SessionExpiry
from raftkv.wire.protocol import SESSIONS, error_result

PUT = ("put", b"k", b"", 0, False)


def table_with(*serials):
    table = SessionTable()
    assert table.open(1)
    for serial in serials:
        assert table.recall(1, serial, 1) is None
        table.record(1, serial, [serial])
    return table


@pytest.mark.parametrize("floor", [2, 50])
def test_results_from_the_floor_on_survive_a_snapshot_and_older_writes_are_refused(floor):
    original = table_with(1, floor, floor + 1)
    original.recall(1, floor + 2, floor)
    for table in (original, SessionTable.load(original.dump())):
        assert not table.open(1)
        assert table.recall(1, floor, 1) == [floor]
        assert [table.is_new(1, n) for n in (1, floor, floor + 2)] == [False, False, True]
        assert table.size == 2 * (sessions.RESULT_BYTES + 2)
        for session, serial in ((1, floor - 1), (2, floor)):
            with pytest.raises(errors.SessionExpired):
                table.recall(session, serial, 1)


def test_a_session_ends_after_the_same_idle_sweeps_on_a_restored_replica():
    table = table_with(1)
    table.sweep()
    table.recall(1, 2, 2)
    for _ in range(sessions.IDLE_SWEEPS + 1):
        assert table.is_new(1, 2)
        table = SessionTable.load(table.dump())
        table.sweep()
    assert not table.is_new(1, 2)


def test_the_least_recently_used_session_is_evicted_on_a_restored_replica_too(monkeypatch):
    monkeypatch.setattr(sessions, "SESSIONS_MAX", 2)
    table = table_with()
    table.open(2)
    table.recall(1, 1, 1)
    table = SessionTable.load(table.dump())
    table.open(3)
    assert [table.is_new(each, 1) for each in (1, 2, 3)] == [True, False, True]


def test_the_limits_that_replicas_of_all_releases_must_share_are_fixed():
    limits = sessions.SESSIONS_MAX, sessions.BYTES_MAX, sessions.RESULT_BYTES, sessions.IDLE_SWEEPS
    assert limits == (4096, 32 << 20, 128, 10)


def test_the_clients_floor_never_passes_a_write_in_flight():
    session = Session(1)
    assert [session.number(PUT)[2:4] for _ in range(3)] == [(1, 1), (2, 1), (3, 1)]
    for serial, floor in ((2, 1), (1, 3), (3, 4)):
        session.end(serial)
        assert session.floor == floor


@pytest.mark.parametrize(
    "refusal",
    [errors.SessionExpired, errors.NoSpace, errors.RequestTooLarge, errors.PermissionDenied],
)
async def test_a_refused_retry_leaves_the_outcome_unknown(refusal):
    send, repeat = AsyncMock(side_effect=[errors.UnknownOutcome]), AsyncMock(side_effect=[refusal])
    writer = SessionWriter(send, repeat, 60)
    writer.session = Session(1)
    with pytest.raises(errors.UnknownOutcome):
        await writer.write(PUT)
    assert (repeat.call_args, writer.unresolved) == (send.call_args, 1)


@pytest.mark.parametrize(
    ("event", "error"),
    [
        (lambda pending: pending.take(5, 3), errors.ProposalDropped),
        (lambda pending: pending.take(5, 1), errors.ProposalDropped),
        (lambda pending: pending.add(5, Batch(3, [])), errors.LeaderChanged),
        (lambda pending: pending.covered(5), errors.LeaderChanged),
        (lambda pending: pending.covered(6), errors.LeaderChanged),
        (lambda pending: pending.expire(10), errors.LeaderChanged),
    ],
)
def test_a_write_counts_as_dropped_only_if_another_entry_was_committed_instead(event, error):
    pending, client = Pending(), Mock()
    pending.add(5, Batch(2, [Proposal(client, 1, PUT)]))
    pending.lost_leadership(9)
    pending.covered(4)
    pending.expire(8)
    client.reply.assert_not_called()
    assert event(pending) is None
    client.reply.assert_called_once_with(1, error_result(error()))
    pending.fail_writes(errors.LeaderChanged())
    client.reply.assert_called_once()


def test_a_read_is_answered_once_it_is_confirmed_and_its_index_is_applied():
    pending = Pending()
    pending.add_reads(1, ["read"])
    assert pending.ready_reads(9) == []
    pending.confirmed(1, 5)
    assert [pending.ready_reads(applied) for applied in (4, 5, 6)] == [[], ["read"], []]


def test_a_repeated_write_gets_its_first_result_also_on_a_restored_replica():
    machine = Machine()
    machine.apply(["session_open", 7])
    first = machine.apply(["once", 7, 1, 1, list(PUT)])[0]
    machine.sessions = SessionTable.load(machine.sessions.dump())
    result, events = machine.apply(["once", 7, 1, 1, list(PUT)])
    assert (first, result, [*events]) == ([2, None], [2, None], [])
    assert machine.apply(["session_open", 7])[0][0] == "error"


def test_results_beyond_the_byte_limit_end_whole_sessions(monkeypatch):
    monkeypatch.setattr(sessions, "BYTES_MAX", 2 * (sessions.RESULT_BYTES + 2))
    table = table_with(1, 2)
    table.open(2)
    assert len(table) == 2
    table.record(2, 1, [1])
    assert (len(table), table.size) == (1, sessions.RESULT_BYTES + 2)
    with pytest.raises(errors.SessionExpired):
        table.recall(1, 1, 1)


def writer_with(*outcomes, repeats=()):
    """Return a writer in session 1, and the mocks of its first attempts and of its repetitions."""
    send, repeat = AsyncMock(side_effect=outcomes), AsyncMock(side_effect=repeats)
    writer = SessionWriter(send, repeat, 60)
    writer.session = Session(1)
    return writer, send, repeat


HELLO = ["hello", 1, "member", SESSIONS]


async def test_a_write_moves_to_a_new_session_only_if_its_first_attempt_was_refused():
    writer, send, _ = writer_with(errors.SessionExpired, "a", "b", repeats=[HELLO, ["ok", 2]])
    assert [await writer.write(PUT), await writer.write(PUT)] == ["a", "b"]
    assert [call.args[0][1:4] for call in send.call_args_list] == [(1, 1, 1), (2, 1, 1), (2, 2, 2)]


async def test_concurrent_first_writes_share_one_session():
    async def repeat(request):
        await trio.lowlevel.checkpoint()
        return next(answers)

    answers, send = iter([HELLO, ["ok", 7]]), AsyncMock()
    writer = SessionWriter(send, repeat, 60)
    async with trio.open_nursery() as nursery:
        for _ in range(2):
            nursery.start_soon(writer.write, PUT)
    assert [call.args[0][1:3] for call in send.call_args_list] == [(7, 1), (7, 2)]


async def test_a_write_without_a_session_is_never_repeated():
    writer, send, repeat = writer_with(errors.UnknownOutcome, repeats=[["hello", 1, SESSIONS]])
    writer.session = None
    with pytest.raises(errors.UnknownOutcome):
        await writer.write(PUT)
    assert (send.call_args.args, repeat.call_count) == ((PUT,), 1)


async def test_a_retry_gives_the_true_outcome_or_leaves_it_unknown(autojump_clock):
    writer, _, repeat = writer_with(*[errors.UnknownOutcome] * 3, repeats=["a", errors.Compacted])
    assert await writer.write(PUT) == "a"
    with pytest.raises(errors.Compacted):
        await writer.write(PUT)
    assert writer.unresolved == 0

    async def silence(_):
        await trio.sleep_forever()

    repeat.side_effect = silence
    with pytest.raises(errors.UnknownOutcome):
        await writer.write(PUT)
    assert (writer.unresolved, writer.session.floor) == (1, 4)


def test_a_deposed_leader_answers_at_once_only_the_writes_that_are_safe_to_repeat():
    pending, client, once = Pending(), Mock(), ("once", 1, 1, 1, PUT)
    mixed = Batch(2, [Proposal(client, 2, once), Proposal(client, 3, PUT)])
    pending.add(5, Batch(2, [Proposal(client, 1, once)]))
    pending.add(6, mixed)
    assert (pending.proposals, pending.in_flight) == (3, True)
    pending.lost_leadership(9)
    pending.leading_again()
    pending.expire(10)
    client.reply.assert_called_once_with(1, error_result(errors.LeaderChanged()))
    assert [pending.take(index, 2) for index in (5, 6, 6)] == [None, mixed, None]


def test_a_write_is_answered_once_at_the_first_deadline_and_later_writes_are_unaffected():
    pending, client = Pending(), Mock()
    pending.lost_leadership(1)
    pending.add(5, Batch(2, [Proposal(client, 1, PUT)]))
    for deadline in (9, 20):
        pending.lost_leadership(deadline)
    pending.expire(8)
    assert pending.in_flight
    pending.expire(9)
    pending.add(6, Batch(3, [Proposal(client, 2, PUT)]))
    pending.expire(30)
    client.reply.assert_called_once_with(1, error_result(errors.LeaderChanged()))


def test_a_failed_read_is_never_served_and_a_confirmed_one_is_served_once():
    pending, client = Pending(), Mock()
    reads = [Read(client, number, "range", []) for number in range(4)]
    pending.add_reads(1, reads[:3])
    pending.add_reads(2, reads[3:])
    pending.confirmed(1, 5)
    pending.fail_all_reads(errors.LeaderChanged())
    pending.confirmed(2, 5)
    client.reply.assert_called_once_with(3, error_result(errors.LeaderChanged()))
    assert pending.take_confirmed(lambda read: read.request_id == 1) == [reads[1]]
    assert pending.take_confirmed(lambda _: True) == pending.ready_reads(4) == []
    assert pending.take_confirmed(lambda read: read.request_id == 2) == [reads[2]]
    assert pending.ready_reads(6) == [reads[0]]


def test_a_refused_request_leaves_the_inbox():
    client = Mock()
    inbox = Mock(proposals=[Proposal(client, 1, PUT)], reads=[Read(client, 2, "range", [])])
    refuse_waiting(inbox, errors.ProposalDropped())
    assert [call.args[0] for call in client.reply.call_args_list] == [1, 2]
    assert (inbox.proposals, inbox.reads, inbox.emptied.call_count) == ([], [], 1)


def test_sweeps_keep_their_distance_even_after_the_leader_was_paused():
    def sweeps_at(now, table):
        inbox.reset_mock()
        expiry.tick(Mock(sessions=table), now)
        return inbox.propose.called

    inbox = Mock()
    expiry = SessionExpiry(inbox, 10)
    times = [100, 109, 110, 119, 121, 129, 130, 500, 504, 505]
    assert [now for now in times if sweeps_at(now, table_with())] == [110, 121, 130, 500, 505]
    assert not sweeps_at(600, SessionTable())
    assert not sweeps_at(609, table_with())


def test_a_new_session_has_the_state_that_snapshots_of_all_releases_share():
    table = table_with()
    assert (table.dump(), table.size) == ([[1, 0, 0, []]], 0)
    assert table.recall(1, 3, 2) is None
    table.record(1, 3, [7])
    table.sweep()
    assert table.dump() == [[1, 2, 1, [(3, b"\x91\7")]]]


@pytest.mark.parametrize("floor", [1, 2, 3, 4, 5, 6, 7, 1 << 62])
def test_a_floor_discards_exactly_the_older_results_however_far_it_leaps(floor):
    table = table_with(1, 2, 4, 5)
    table.recall(1, floor, floor)
    kept = [serial for serial in (1, 2, 4, 5) if serial >= floor]
    assert [serial for serial, _ in table.dump()[0][3]] == kept
    assert table.size == len(kept) * (sessions.RESULT_BYTES + 2)


def test_limits_end_as_many_sessions_as_needed_and_no_more(monkeypatch):
    monkeypatch.setattr(sessions, "BYTES_MAX", 3 * (sessions.RESULT_BYTES + 2))
    table = SessionTable()
    for session in (1, 2, 3):
        table.open(session)
        table.record(session, 1, [1])
    assert len(table) == 3
    table.record(3, 2, [1, 2])
    assert [each[0] for each in table.dump()] == [3]


def test_a_lost_response_is_retried_for_the_documented_time():
    assert (RETRY_SECONDS, RETRY_ELECTIONS) == (10, 5)


@pytest.mark.parametrize("seconds", [3, lambda: 3])
async def test_retries_end_after_their_time_which_may_be_computed(seconds, autojump_clock):
    async def silence(_):
        await trio.sleep_forever()

    writer = SessionWriter(AsyncMock(), silence, seconds)
    for count in (1, 2):
        with pytest.raises(errors.UnknownOutcome):
            await writer.resolve(PUT, errors.UnknownOutcome())
        assert (writer.unresolved, trio.current_time()) == (count, 3 * count)


async def test_a_write_that_ends_does_not_end_an_earlier_one_in_flight():
    writer, send, _ = writer_with("a", errors.Compacted)
    writer.session.number(PUT)
    await writer.write(PUT)
    with pytest.raises(errors.Compacted):
        await writer.write(PUT)
    assert (writer.session.in_flight, send.call_args.args[0][2:4]) == ({1}, (3, 1))


async def test_a_late_refusal_in_an_old_session_does_not_discard_the_new_one():
    async def send(request):
        if request[1] == 1:
            writer.session = Session(2)
            raise errors.SessionExpired
        return request[1]

    writer = SessionWriter(send, AsyncMock(side_effect=AssertionError), 60)
    writer.session = Session(1)
    assert await writer.write(PUT) == 2


@pytest.mark.parametrize("command", [("delete", b"k"), PUT])
def test_a_deposed_leader_waits_for_the_outcome_of_a_write_without_a_session(command):
    pending, batch = Pending(), Batch(2, [Proposal(Mock(), 1, command)])
    pending.add(5, batch)
    pending.lost_leadership(9)
    assert ([*pending.commands()], pending.take(5, 2), pending.in_flight) == (
        [command],
        batch,
        False,
    )


def test_a_read_is_served_once_even_if_its_index_was_passed():
    pending = Pending()
    for index in (4, 5, 7):
        pending.add_reads(index, [index])
        pending.confirmed(index, index)
    assert [pending.ready_reads(applied) for applied in (6, 6, 8, 8)] == [[4, 5], [], [7], []]


def test_a_full_store_refuses_only_new_writes_that_would_grow_it():
    client = Mock()
    commands = [PUT, ("once", 1, 2, 1, PUT), ("once", 1, 1, 1, PUT), ("lease_revoke", 1)]
    proposals = [Proposal(client, *each) for each in enumerate(commands)]
    assert refuse_growth(proposals, table_with(1), 9) == proposals[2:]
    refusal = error_result(errors.NoSpace(f"{errors.NoSpace.text}: the quota is 9 bytes"))
    assert [call.args for call in client.reply.call_args_list] == [(0, refusal), (1, refusal)]


@pytest.mark.parametrize("length", [1, 127, 300])
def test_a_result_counts_with_the_same_size_when_it_is_kept_restored_and_dropped(length):
    table = table_with()
    table.record(1, 1, [b"x" * length])
    size = sessions.RESULT_BYTES + len(msgpack.packb([b"x" * length]))
    assert table.size == SessionTable.load(table.dump()).size == size
    table.recall(1, 2, 2)
    assert table.size == 0


def test_reads_that_keep_waiting_are_all_offered_again():
    pending = Pending()
    for index in (4, 6, 7):
        pending.add_reads(index, [index])
        pending.confirmed(index, index)
    assert pending.take_confirmed(lambda _: False) == []
    assert (pending.ready_reads(5), pending.take_confirmed(lambda _: True)) == ([4], [6, 7])
