"""Makes the leader fail under a write load, times the outage, and checks that no write is lost.

The outage lasts from the fault until the first write that started after the fault is acknowledged.
A new write starts every hundredth of an election timeout, whether or not earlier ones have
returned, so the result does not depend on a request timeout that the benchmark would have to pick.
"""

from __future__ import annotations

import contextlib
import itertools
import random
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final, NamedTuple

import attrs
import trio

from raftkv.base.nursery import open_background
from raftkv.bench.processes import BenchFailed, Running
from raftkv.bench.stores.clients import FAILED, Client
from raftkv.bench.stores.survey import TIMEOUT_SECONDS, read_members, retry, settled_leader

PREFIX: Final = b"failover/"
WRITERS: Final = 8
"""The number of clients that have a write in flight when the leader fails."""
WRITING_SECONDS: Final = (0.1, 0.2)
"""The range of the time before the fault. It is random, to hit any phase of the heartbeats."""
RECONNECT_SECONDS: Final = 0.5
"""The time for the client and the members of etcd to reconnect to a member that is back."""

Fault = Callable[[Running, int], contextlib.AbstractAsyncContextManager[None]]
"""Makes a member fail for the duration of a block."""


class Audit(NamedTuple):
    """The number of writes that are wrong on at least one member."""

    lost: int
    duplicated: int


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


def all_frozen(members: Sequence[int]) -> Fault:
    """Return a fault that freezes these members, whichever member leads."""

    @contextlib.asynccontextmanager
    async def fault(running: Running, _leader: int) -> AsyncIterator[None]:
        async with contextlib.AsyncExitStack() as stack:
            for member in members:
                await stack.enter_async_context(frozen(running, member))
            yield

    return fault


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
            await settled_leader(self._running, self._client)
            await trio.sleep(RECONNECT_SECONDS)
            return seconds
        raise BenchFailed(f"{self._running.store} did not recover within {timeout:g} s of a fault")

    async def confirm_outage(self, members: Sequence[int]) -> None:
        """Freeze so many members that no quorum is left, and check that writes stop.

        Raises BenchFailed if one is acknowledged all the same.
        """
        acknowledged = len(self.acknowledged)
        async with all_frozen(members)(self._running, 0):
            with trio.move_on_after(2 * self._election_seconds):
                async with trio.open_nursery() as nursery:
                    for _ in self._running.endpoints:
                        nursery.start_soon(retry, self._running, self._put)
        if len(self.acknowledged) > acknowledged:
            raise BenchFailed(f"{self._running.store} ACKNOWLEDGED a write without a quorum")
        await self.settle()

    async def settle(self) -> None:
        """Wait until all members are back and up to date. Raises BenchFailed."""
        with trio.move_on_after(TIMEOUT_SECONDS):
            await settled_leader(self._running, self._client)
            return
        raise BenchFailed(f"{self._running.store} did not recover within {TIMEOUT_SECONDS:g} s")

    async def audit(self) -> Audit:
        """Read all writes back from every member. Raises BenchFailed.

        A write is lost if it was acknowledged, but is missing or changed. Each key is put only
        once, so a second version shows that a retry was applied again.
        """
        copies = await read_members(self._running, self._client, PREFIX)
        lost = sum(
            any(key not in copy or copy[key].value != _value_of(key) for copy in copies)
            for key in self.acknowledged
        )
        twice = {key for copy in copies for key, stored in copy.items() if stored.version > 1}
        return Audit(lost, len(twice))

    async def _fail_over(self, fault: Fault) -> float:
        failed = trio.Event()
        recovered = trio.Event()

        async def keep_writing() -> None:
            while not failed.is_set():
                with contextlib.suppress(*FAILED):
                    await self._put()

        async def probe() -> None:
            with contextlib.suppress(*FAILED):
                await self._put()
                recovered.set()

        await retry(self._running, self._put)
        async with open_background() as nursery:
            for _ in range(WRITERS):
                nursery.start_soon(keep_writing)
            await trio.sleep(random.uniform(*WRITING_SECONDS))
            leader = await settled_leader(self._running, self._client)
            began = trio.current_time() + self._running.action_delay(leader)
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


def _value_of(key: bytes) -> bytes:
    return key.ljust(256, b".")
