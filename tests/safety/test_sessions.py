"""A write is applied at most once, and is reported as not applied only if that is certain."""

from unittest.mock import AsyncMock, Mock

import pytest

from raftkv import errors
from raftkv.client.session import Session, SessionWriter
from raftkv.mvcc import sessions
from raftkv.mvcc.sessions import SessionTable
from raftkv.server.inbox import Proposal
from raftkv.server.pending import Batch, Pending
from raftkv.wire.protocol import error_result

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


def test_a_read_is_answered_once_it_is_confirmed_and_its_index_is_applied():
    pending = Pending()
    pending.add_reads(1, ["read"])
    assert pending.ready_reads(9) == []
    pending.confirmed(1, 5)
    assert [pending.ready_reads(applied) for applied in (4, 5, 6)] == [[], ["read"], []]
