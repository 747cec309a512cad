"""Watch events are sent in rounds: those that arrive during a pause are sent together, in order."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from raftkv.base.streams import Flusher
from raftkv.client import prefix_end
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.steps import finish
from raftkv.outbox import CROWDED_BYTES
from raftkv.server.client_sessions import DirectSession, Session
from raftkv.server.watch_streams import RECEIVER_SECONDS, WatchStreams
from raftkv.wire.framing import unpack
from raftkv.wire.protocol import PREV_KV
from tests.raftkv.thresholds import shrink


class Bench:
    """A state machine, its watch streams, and the messages for their connections."""

    def __init__(self) -> None:
        self.machine = Machine()
        self.streams = WatchStreams(self.machine)
        self._near, self._far = trio.testing.memory_stream_pair()

    def session(self, *watch_ids: int) -> Session:
        """A connection that watches the keys with the prefix k."""
        session = Session(1, self._near, Flusher())
        for watch_id in watch_ids:
            self.watch(session, watch_id)
        return session

    def watch(self, session: Session, watch_id: int) -> None:
        self.streams.create(session, 1, [1, "watch", watch_id, b"k", prefix_end(b"k"), 0, 0])

    def put(self, *keys: bytes) -> None:
        for key in keys:
            self.streams.notify(self.machine.apply(["put", key, b"v", 0, False])[1])


@asynccontextmanager
async def open_bench() -> AsyncIterator[Bench]:
    bench = Bench()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(bench.streams.tell)
        yield bench
        nursery.cancel_scope.cancel()


def pushes(session: Session) -> list[tuple[Any, list[int]]]:
    """(watch ids, revisions) of each message in the outbox."""
    packed = session.outbox._take()[4:]
    found = [message for message in unpack(packed) if message[0] == 0]
    return [(message[1], [event[1][3] for event in message[4]]) for message in found]


async def test_news_gather_in_the_pause_after_a_round(mock_clock: MockClock) -> None:
    async with open_bench() as bench:
        sessions = [bench.session(7) for _ in range(100)]
        bench.put(b"k1")
        await wait_all_tasks_blocked()
        bench.put(b"k2", b"k3")
        await wait_all_tasks_blocked()
        assert all(pushes(session) == [(7, [2])] for session in sessions)
        mock_clock.jump(100 * RECEIVER_SECONDS)
        await wait_all_tasks_blocked()
        assert all(pushes(session) == [(7, [3, 4])] for session in sessions)


async def test_watches_of_a_connection_share_a_push(mock_clock: MockClock) -> None:
    async with open_bench() as bench:
        session, other = bench.session(1, 2, 3), bench.session(1)
        bench.streams.cancel(session, 5, [5, "watch_cancel", 2])
        bench.put(b"k1", b"other")
        await wait_all_tasks_blocked()
        assert pushes(session) == [([1, 3], [2])]
        assert pushes(other) == [(1, [2])]


async def test_now_is_what_is_applied_not_what_was_told(mock_clock: MockClock) -> None:
    """A watch created while events are pending receives none of them, and others lose none."""
    async with open_bench() as bench:
        early, late = bench.session(1), bench.session()
        bench.put(b"k1")
        bench.watch(late, 1)
        bench.put(b"k2")
        await wait_all_tasks_blocked()
        assert pushes(early) == [(1, [2]), (1, [3])]
        assert pushes(late) == [(1, [3])]


async def test_a_lagging_watch_survives_a_snapshot_at_the_same_revision(monkeypatch) -> None:
    shrink(monkeypatch, history_events=1)
    bench = Bench()
    bench.put(b"k1", b"k2")
    bench.streams.notify(bench.machine.apply(["delete", b"k", b"l", False])[1])
    session = bench.session()
    bench.streams.create(session, 1, [1, "watch", 7, b"k", b"l", 4, 0])
    finish(bench.streams._step(session.watches[7]))
    assert bench.streams.behind == 1

    bench.streams.replace_machine(bench.machine)
    finish(bench.streams._step(session.watches[7]))
    bench.put(b"k3")
    assert (pushes(session), bench.streams.behind) == ([(7, [4, 4]), (7, [5])], 0)


@pytest.mark.parametrize(
    ("options", "reads", "behind"), [(PREV_KV, False, 2), (PREV_KV, True, 0), (0, False, 0)]
)
async def test_only_unread_values_of_large_revisions_make_a_watch_fall_behind(
    monkeypatch, options, reads, behind
) -> None:
    shrink(monkeypatch, step_keys=2)
    bench, value = Bench(), bytes(CROWDED_BYTES // 4)
    for number in range(30):
        bench.streams.notify(bench.machine.apply(["put", b"k%02d" % number, value, 0, False])[1])
    session = DirectSession(1, lambda *_: None)
    for watch_id, end in enumerate((b"l", b"m")):
        bench.streams.create(session, 1, [1, "watch", watch_id, b"k", end, 0, options])
    for prefix in (b"k0", b"k1", b"k2"):
        deletion = ["delete", prefix, prefix_end(prefix), False]
        finish(bench.streams.notify_in_steps(finish(bench.machine.execute_in_steps(deletion))[1]))
        bench.put(b"k")
        while reads and session.outbox.unsent_bytes:
            await session.receive()
    assert bench.streams.behind == behind


async def test_a_lone_event_for_few_connections_does_not_wait_for_a_round(mock_clock) -> None:
    async with open_bench() as bench:
        session = bench.session(*range(100))
        bench.put(b"k1")
        await wait_all_tasks_blocked()
        session.outbox._take()
        mock_clock.jump(1)
        bench.put(b"k2", b"k3", b"k4")
        assert [revisions for _, revisions in pushes(session)] == [[3]]
        await wait_all_tasks_blocked()
        assert [revisions for _, revisions in pushes(session)] == [[4, 5]]
