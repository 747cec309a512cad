"""A load of reads and writes on registers, recorded so that their consistency can be checked.

Every write has a value of its own, so a read tells which write it saw. The API and the store are
two implementations of `Registers`.
"""

from __future__ import annotations

import itertools
import math
import random
from collections.abc import Callable, Sequence
from typing import Final, Literal, Protocol, TypeAlias

import trio

from k8slite.lab.journal import JournalWriter, Listing, Op, WatchEvent, WatchStarted
from k8slite.lab.scenario.loads import ApiLoad, StoreLoad
from k8slite.lab.workloads.schedule import NOT_SENT, TIMEOUT, take_turn

__all__ = ["Failed", "HistoryGone", "Items", "OnChange", "RegisterWorkload", "Registers"]

Kind: TypeAlias = Literal["get", "put", "cas"]
Items: TypeAlias = list[tuple[str, str, int]]
"""Key, value, and the revision of its last change."""
OnChange: TypeAlias = Callable[[int, str, str | None], None]
"""Called with the revision, the key, and the new value or None."""

INITIAL: Final = "initial"
KEYS_MIN: Final = 8
KEYS_MAX: Final = 256
REQUESTS_PER_KEY: Final = 8
"""Per second. With more, the linearizability of a stall gets expensive to check."""
RETRY_SECONDS: Final = 0.2
ATTEMPT_SECONDS: Final = 5.0
CATCH_UP_SECONDS: Final = 20.0


class Failed(Exception):
    """A request failed. `certain`: it had no effect, and never will."""

    def __init__(self, reason: str, *, certain: bool) -> None:
        super().__init__(reason)
        self.certain = certain


class HistoryGone(Exception):
    """The changes that a watch asks for are compacted."""


class Registers(Protocol):
    """One client of the load's keys. All methods raise Failed."""

    @property
    def concurrency(self) -> int:
        """How many requests it can have under way."""
        ...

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


class RegisterWorkload:
    """Spreads puts, compare-and-sets and gets over its clients, and watches all keys."""

    def __init__(
        self,
        load: ApiLoad | StoreLoad,
        clients: Sequence[Registers],
        journal: JournalWriter,
        rng: random.Random,
    ) -> None:
        self.problem = ""
        self._load, self._clients, self._journal, self._rng = load, clients, journal, rng
        self._slots = [trio.Semaphore(client.concurrency) for client in clients]
        by_rate = min(max(math.ceil(load.rate / REQUESTS_PER_KEY), KEYS_MIN), KEYS_MAX)
        self._keys = [f"key-{number}" for number in range(load.keys or by_rate)]
        self._revisions: dict[str, int] = {}
        """The latest revision that was seen of each key."""
        self._numbers = itertools.count()
        self._watched = 0

    async def prepare(self) -> None:
        missing = self._keys[::-1]
        for client in itertools.cycle(self._clients):
            self.problem = self.problem or TIMEOUT
            try:
                while missing:
                    with trio.fail_after(ATTEMPT_SECONDS):
                        await client.create(missing[-1], INITIAL)
                    missing.pop()
                break
            except (Failed, trio.TooSlowError) as error:
                self.problem = str(error)
                await trio.sleep(RETRY_SECONDS)
        listing = await self._list(initial=True)
        self._journal.write(listing)
        self._revisions = {key: revision for key, _, revision in listing.items}
        self._start_watch(listing.revision)

    async def send(self, due: float) -> None:
        number, load, rng = next(self._numbers), self._load, self._rng
        turn, key, draw = number % len(self._clients), rng.choice(self._keys), rng.random()
        kind: Kind = "get" if draw < load.reads else "put" if draw < (1 + load.reads) / 2 else "cas"
        t, value = due - self._journal.origin, None if kind == "get" else f"v{number}"
        if not await take_turn(self._slots[turn], due + load.timeout):
            now = self._journal.now()
            self._journal.write(
                Op(t, now, now, load.name, kind, "fail", key, value, error=NOT_SENT)
            )
            return
        try:
            await self._request(self._clients[turn], t, kind, key, value)
        finally:
            self._slots[turn].release()

    async def _request(
        self, client: Registers, t: float, kind: Kind, key: str, value: str | None
    ) -> None:
        outcome: Literal["ok", "fail", "unknown"] = "fail" if kind == "get" else "unknown"
        sent, revision, error = self._journal.now(), 0, TIMEOUT
        expected = self._revisions.get(key, 0) if kind == "cas" else 0
        try:
            with trio.move_on_after(self._load.timeout):
                if value is None:
                    value, revision = await client.get(key)
                elif kind == "put":
                    revision = await client.put(key, value)
                else:
                    revision = await client.cas(key, value, expected)
                outcome, error = "ok", ""
                self._revisions[key] = max(revision, self._revisions.get(key, 0))
        except Failed as failure:
            outcome, error = "fail" if failure.certain else outcome, str(failure)
        finally:  # also when the run is interrupted: a write without a record would look invented
            rejected = kind == "cas" and outcome == "ok" and not revision
            request = (t, sent, self._journal.now(), self._load.name, kind, outcome)
            self._journal.write(Op(*request, key, value, revision, expected, rejected, error))

    async def observe(self) -> None:
        """Watch all keys. Each resumption is at another server, whose history must fit."""
        for client in itertools.cycle(self._clients):
            try:
                await client.watch(self._watched, self._record_change)
            except Failed:
                await trio.sleep(RETRY_SECONDS)
            except HistoryGone:
                self._start_watch((await self._list()).revision)

    async def finish(self) -> None:
        listing = await self._list()
        self._journal.write(listing)
        newest = max((revision for _, _, revision in listing.items), default=0)
        with trio.move_on_after(CATCH_UP_SECONDS):
            while self._watched < newest:
                await trio.sleep(RETRY_SECONDS / 4)

    def _start_watch(self, revision: int) -> None:
        self._watched = revision
        self._journal.write(WatchStarted(self._journal.now(), self._load.name, 0, revision))

    def _record_change(self, revision: int, key: str, value: str | None) -> None:
        self._watched = revision
        self._journal.write(
            WatchEvent(self._journal.now(), self._load.name, 0, revision, key, value)
        )

    async def _list(self, *, initial: bool = False) -> Listing:
        clients = itertools.cycle(self._clients)
        while True:
            sent = self._journal.now()
            try:
                with trio.fail_after(ATTEMPT_SECONDS):
                    revision, items = await next(clients).list()
                return Listing(sent, self._journal.now(), self._load.name, revision, items, initial)
            except (Failed, trio.TooSlowError) as error:
                self.problem = str(error) or TIMEOUT
                await trio.sleep(RETRY_SECONDS)
