"""A load of reads and writes on registers, recorded so that their consistency can be checked.

Every write has a value of its own, so a read tells which write it saw. The API and the store are
two implementations of `Registers`.
"""

from __future__ import annotations

import itertools
import math
from abc import abstractmethod
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Final, Protocol, TypeAlias

import attrs
import trio

from k8slite.grammar.fields import PERCENT, integer, option
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.control_plane.linearizable import Linearizable
from k8slite.lab.checkers.control_plane.watches import Watches
from k8slite.lab.checkers.control_plane.writes import Writes
from k8slite.lab.journal import Listing, Op, WatchEvent, WatchStarted
from k8slite.lab.workloads.workload import Failed, LoadClient, LoadContext, Workload
from k8slite.lab.world import World

Items: TypeAlias = list[tuple[str, str, int]]
"""Key, value, and the revision of its last change."""
OnChange: TypeAlias = Callable[[int, str, str | None], None]
"""Called with the revision, the key, and the new value or None."""

INITIAL: Final = "initial"
KEYS_MIN: Final = 8
KEYS_MAX: Final = 256
REQUESTS_PER_KEY: Final = 8
"""The requests per key and second. With more, the check of a stall gets expensive."""
RETRY_SECONDS: Final = 0.2
ATTEMPT_SECONDS: Final = 5.0
CATCH_UP_SECONDS: Final = 20.0


class HistoryGone(Exception):
    """The changes that a watch asks for are compacted."""


class Registers(Protocol):
    """One connection to the load's keys. All methods raise Failed."""

    async def create(self, key: str, value: str) -> None:
        """Make a key exist. Can be repeated."""
        ...

    async def get(self, key: str) -> tuple[str | None, int]:
        """The value, and the revision of its last change."""
        ...

    async def put(self, key: str, value: str) -> int:
        """Write, and return the new revision."""
        ...

    async def cas(self, key: str, value: str, expected: int) -> int:
        """Write if the key has the expected revision. Returns the new revision, or else 0."""
        ...

    async def list(self) -> tuple[int, Items]:
        """All keys at one revision."""
        ...

    async def watch(self, after: int, on_change: OnChange) -> None:
        """Report the changes after a revision. May return at any time. Raises HistoryGone."""
        ...


@attrs.frozen(kw_only=True)
class RegisterLoad(Workload):
    """The base of the workloads that read, write and watch the keys of k8slite's control plane."""

    reads: float = option(PERCENT, "the percentage of requests that are reads (default: 40%)", 0.4)
    keys: int = option(integer(1, 10_000), "the number of keys (default: derived from the rate)", 0)

    @abstractmethod
    def connect(self, world: World, name: str) -> AbstractAsyncContextManager[list[Registers]]:
        """Connect to new registers with this name, and delete them on exit."""

    async def open(self, context: LoadContext) -> LoadClient:
        connections = self.connect(context.world, context.unique_name())
        return _Client(self, await context.stack.enter_async_context(connections), context)

    def checkers(self) -> Sequence[Checker]:
        return Writes(), Linearizable(), Watches()


class _Client(LoadClient):
    """Spreads puts, compare-and-sets and gets over its connections, and watches all keys."""

    def __init__(
        self, load: RegisterLoad, connections: Sequence[Registers], context: LoadContext
    ) -> None:
        self.processes = len(connections)
        self._load, self._connections = load, connections
        self._journal, self._rng = context.journal, context.rng
        by_rate = min(max(math.ceil(load.rate / REQUESTS_PER_KEY), KEYS_MIN), KEYS_MAX)
        self._keys = [f"key-{number}" for number in range(load.keys or by_rate)]
        self._missing = self._keys[::-1]
        self._turns = itertools.cycle(connections)
        self._revisions: dict[str, int] = {}
        """The latest revision that was seen of each key."""
        self._watched = 0
        self._watching = trio.CancelScope()

    async def prepare(self) -> None:
        connection = next(self._turns)
        while self._missing:
            with trio.fail_after(ATTEMPT_SECONDS):
                await connection.create(self._missing[-1], INITIAL)
            self._missing.pop()
        listing = (await self._list(connection))._replace(initial=True)
        self._journal.write(listing)
        self._revisions = {key: revision for key, _, revision in listing.items}
        self._start_watch(listing.revision)

    def generate(self, op: Op, number: int) -> Op:
        key = self._rng.choice(self._keys)
        draw = self._rng.random()
        reads = self._load.reads
        if draw < reads:
            return op._replace(kind="get", key=key)
        if draw < (1 + reads) / 2:
            return op._replace(kind="put", key=key, value=f"v{number}")
        expected = self._revisions.get(key, 0)
        return op._replace(kind="cas", key=key, value=f"v{number}", expected=expected)

    async def invoke(self, op: Op) -> Op:
        connection, key, value = self._connections[op.process], op.key, op.value
        if value is None:
            value, revision = await connection.get(key)
        elif op.kind == "put":
            revision = await connection.put(key, value)
        else:
            revision = await connection.cas(key, value, op.expected)
        self._revisions[key] = max(revision, self._revisions.get(key, 0))
        rejected = op.kind == "cas" and not revision
        return op._replace(value=value, revision=revision, rejected=rejected)

    async def observe(self) -> None:
        """Watch all keys. Each resumption is at another server, whose history must fit."""
        for connection in itertools.cycle(self._connections):
            try:
                try:
                    with trio.CancelScope() as self._watching:
                        await connection.watch(self._watched, self._record_change)
                except HistoryGone:
                    self._start_watch((await self._list(connection)).revision)
            except (Failed, trio.TooSlowError):
                await trio.sleep(RETRY_SECONDS)

    async def finish(self) -> None:
        listing = await self._list(next(self._turns))
        self._journal.write(listing)
        newest = max((revision for _, _, revision in listing.items), default=0)
        with trio.move_on_after(CATCH_UP_SECONDS):
            while self._watched < newest:
                await self._wait_for_change()

    async def _wait_for_change(self) -> None:
        """Wait for the watch to advance, and resume it elsewhere if it may be half-open."""
        before = self._watched
        with trio.move_on_after(ATTEMPT_SECONDS):
            while self._watched == before:
                await trio.sleep(RETRY_SECONDS / 4)
            return
        # The store's client pings the connection of its watch, so there a stall is a bug.
        if self._load.kind != "store":
            self._watching.cancel()

    def _start_watch(self, revision: int) -> None:
        self._watched = revision
        self._journal.write(WatchStarted(self._journal.now(), self._load.name, 0, revision))

    def _record_change(self, revision: int, key: str, value: str | None) -> None:
        self._watched = revision
        self._journal.write(
            WatchEvent(self._journal.now(), self._load.name, 0, revision, key, value)
        )

    async def _list(self, connection: Registers) -> Listing:
        sent = self._journal.now()
        with trio.fail_after(ATTEMPT_SECONDS):
            revision, items = await connection.list()
        return Listing(sent, self._journal.now(), self._load.name, revision, items)
