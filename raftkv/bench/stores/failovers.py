"""Makes the leader fail under a write load, times the outage, and checks that no write is lost.

The outage lasts from the fault until the first write that started after the fault is acknowledged.
A new write starts every hundredth of an election timeout, whether or not earlier ones have
returned, so the result does not depend on a request timeout that the benchmark would have to pick.
"""

from __future__ import annotations

import contextlib
import itertools
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final, TypeVar

import attrs
import trio

from raftkv.base.nursery import open_background
from raftkv.bench.processes import BenchFailed, Running
from raftkv.bench.stores.clients import FAILED, Client
from raftkv.client import prefix_end

PREFIX: Final = b"failover/"
WRITERS: Final = 8
"""The number of clients that have a write in flight when the leader fails."""
WRITING_SECONDS: Final = (0.1, 0.2)
"""The range of the time before the fault. It is random, to hit any phase of the heartbeats."""
RECONNECT_SECONDS: Final = 0.5
"""The time for a member that has caught up to reconnect to the other followers as well."""
RETRY_SECONDS: Final = 0.05
TIMEOUT_SECONDS: Final = 60.0

Fault = Callable[[Running, int], contextlib.AbstractAsyncContextManager[None]]
"""Makes a member fail for the duration of a block."""
T = TypeVar("T")


@contextlib.asynccontextmanager
async def killed(running: Running, member: int) -> AsyncIterator[None]:
    await running.act(member, "kill")
    yield
    await running.act(member, "restart")


@contextlib.asynccontextmanager
async def frozen(running: Running, member: int) -> AsyncIterator[None]:
    await running.act(member, "freeze")
    yield
    await running.act(member, "thaw")


@attrs.define
class Failovers:
    """Runs failovers on one cluster, and records every acknowledged write."""

    _running: Running
    _client: Client
    _election_seconds: float
    acknowledged: list[bytes] = attrs.field(factory=list)
    _numbers: itertools.count[int] = attrs.field(factory=itertools.count)

    async def outage(self, fault: Fault) -> float:
        """Apply a fault to the leader, wait for full recovery, and return the outage in seconds.

        Raises BenchFailed.
        """
        timeout = TIMEOUT_SECONDS + 10 * self._election_seconds
        with trio.move_on_after(timeout):
            seconds = await self._fail_over(fault)
            await self._settled_leader()
            await trio.sleep(RECONNECT_SECONDS)
            return seconds
        raise BenchFailed(f"{self._running.store} did not recover within {timeout:g} s of a fault")

    async def count_lost(self) -> int:
        """Read all writes back, and count the acknowledged ones that are missing or changed."""
        stored: dict[bytes, bytes] = {}
        start = PREFIX
        with trio.fail_after(TIMEOUT_SECONDS):
            while page := await self._retry(self._client.page, start, prefix_end(PREFIX)):
                stored |= page
                start = max(page) + b"\0"
        return sum(stored.get(key) != _value_of(key) for key in self.acknowledged)

    async def _fail_over(self, fault: Fault) -> float:
        failed, recovered = trio.Event(), trio.Event()

        async def keep_writing() -> None:
            while not failed.is_set():
                with contextlib.suppress(*FAILED):
                    await self._put()

        async def probe() -> None:
            with contextlib.suppress(*FAILED):
                await self._put()
                recovered.set()

        await self._retry(self._put)
        async with open_background() as nursery:
            for _ in range(WRITERS):
                nursery.start_soon(keep_writing)
            await trio.sleep(random.uniform(*WRITING_SECONDS))
            leader = await self._settled_leader()
            began = trio.current_time()
            async with fault(self._running, leader):
                failed.set()
                while not recovered.is_set():
                    nursery.start_soon(probe)
                    with trio.move_on_after(self._election_seconds / 100):
                        await recovered.wait()
                return trio.current_time() - began

    async def _put(self) -> None:
        key = b"%b%09d" % (PREFIX, next(self._numbers))
        await self._client.put(key, _value_of(key))
        self.acknowledged.append(key)

    async def _settled_leader(self) -> int:
        """Wait until all members have caught up and exactly one leads. Returns its number."""
        members, revision = range(len(self._running.endpoints)), 0
        while True:
            statuses = [await self._retry(self._client.status, member) for member in members]
            revision = revision or max(each.revision for each in statuses)
            leaders = [member for member in members if statuses[member].is_leader]
            if len(leaders) == 1 and all(each.revision >= revision for each in statuses):
                return leaders[0]
            await trio.sleep(RETRY_SECONDS)

    async def _retry(self, request: Callable[..., Awaitable[T]], *arguments: object) -> T:
        while True:
            self._running.check()
            with contextlib.suppress(*FAILED):
                return await request(*arguments)
            await trio.sleep(RETRY_SECONDS)


def _value_of(key: bytes) -> bytes:
    return key.ljust(256, b".")
