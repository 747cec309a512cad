"""One task that reads many sockets: pauses, end of stream, errors, cancellation, fairness."""

from __future__ import annotations

import itertools
import socket
from collections.abc import AsyncIterator

import pytest
import trio
import trio.testing

from raftkv.base.polling import TURN_READS, Poller


def pair() -> tuple[trio.SocketStream, trio.SocketStream]:
    near, far = trio.socket.socketpair()
    return trio.SocketStream(near), trio.SocketStream(far)


@pytest.fixture
async def poller(nursery: trio.Nursery) -> AsyncIterator[Poller]:
    poller = Poller()
    nursery.start_soon(poller.run)
    yield poller
    nursery.cancel_scope.cancel()


async def test_what_arrives_is_taken_until_the_end(poller: Poller) -> None:
    near, far = pair()
    taken = bytearray()

    def take(data: bytes | bytearray) -> bool:
        taken.extend(data)
        return True

    async with near, trio.open_nursery() as nursery:

        @nursery.start_soon
        async def _send() -> None:
            for number in range(3):
                await far.send_all(b"%d" % number * 40_000)
                await trio.testing.wait_all_tasks_blocked()
            await far.aclose()

        assert not await poller.feed(near, take)
    assert taken == b"0" * 40_000 + b"1" * 40_000 + b"2" * 40_000


async def test_after_a_pause_the_rest_is_still_there(poller: Poller) -> None:
    near, far = pair()
    taken: list[bytes | bytearray] = []

    def take_once(data: bytes | bytearray) -> bool:
        taken.append(data)
        return False

    async with near, far:
        await far.send_all(b"first")
        assert await poller.feed(near, take_once)
        await far.send_all(b"second")
        await trio.testing.wait_all_tasks_blocked()
        assert taken == [b"first"]
        assert await poller.feed(near, take_once)
        assert taken == [b"first", b"second"]


async def test_an_error_of_the_taker_reaches_the_owner_alone(poller: Poller) -> None:
    near, far = pair()

    def refuse(_: object) -> bool:
        raise ValueError("nonsense")

    async with near, far:
        await far.send_all(b"x")
        with pytest.raises(ValueError, match="nonsense"):
            await poller.feed(near, refuse)
        await far.send_all(b"y")
        assert await poller.feed(near, lambda data: data != b"y") is True  # it still works


async def test_a_lost_connection_is_an_error(poller: Poller) -> None:
    listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    far = await trio.open_tcp_stream("127.0.0.1", listeners[0].socket.getsockname()[1])
    near = await listeners[0].accept()
    await listeners[0].aclose()
    far.setsockopt(trio.socket.SOL_SOCKET, trio.socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
    await far.aclose()  # with a reset
    async with near:
        with pytest.raises(ConnectionResetError):
            await poller.feed(near, lambda data: True)


async def test_a_cancelled_owner_is_forgotten(poller: Poller) -> None:
    near, far = pair()
    taken: list[object] = []

    def take(data: bytes | bytearray) -> bool:
        taken.append(data)
        return True

    async with near, far:
        with trio.CancelScope() as scope:
            scope.cancel()
            await poller.feed(near, take)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poller.feed, near, take)
            await trio.testing.wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()
        await far.send_all(b"for nobody")
        await trio.testing.wait_all_tasks_blocked()
        assert not taken
        assert await near.receive_some() == b"for nobody"


async def test_one_ends_another_in_the_same_turn(poller: Poller) -> None:
    """Both have data, and the one read first cancels both."""
    pairs = [pair(), pair()]
    taken: list[object] = []
    async with trio.open_nursery() as nursery:

        def take(data: bytes | bytearray) -> bool:
            taken.append(data)
            nursery.cancel_scope.cancel()
            return True

        for near, _ in pairs:
            nursery.start_soon(poller.feed, near, take)
        await trio.testing.wait_all_tasks_blocked()
        for _, far in pairs:
            await far.send_all(b"x")
    assert 1 <= len(taken) <= 2
    for near, far in pairs:
        await near.aclose()
        await far.aclose()


async def test_others_get_their_turn_between_many(poller: Poller) -> None:
    pairs = [socket.socketpair() for _ in range(5 * TURN_READS)]
    turns: list[int] = []
    taken = 0

    def take(_: object) -> bool:
        nonlocal taken
        taken += 1
        return True

    async with trio.open_nursery() as nursery:
        for near, _ in pairs:
            stream = trio.SocketStream(trio.socket.from_stdlib_socket(near))
            nursery.start_soon(poller.feed, stream, take)
        await trio.testing.wait_all_tasks_blocked()
        for _, far in pairs:
            far.send(b"x")
        while taken < len(pairs):
            turns.append(taken)
            await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()
    for near, far in pairs:
        near.close()
        far.close()
    steps = [after - before for before, after in itertools.pairwise([*turns, taken])]
    # Tasks run in any order within a turn: first in one and last in the next, we see two turns.
    assert TURN_READS <= max(steps) <= 2 * TURN_READS
