"""Runs transactions that append to lists and read them (the `append` workload)."""

from __future__ import annotations

import functools
import itertools
import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from k8slite.grammar.fields import integer, option
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.kits.history.loads.convergence import Reading, State
from k8slite.lab.kits.history.loads.settling import SettlingDriver, SettlingLoad
from k8slite.lab.kits.history.transactions.appends import AppendHistory
from k8slite.lab.workloads.application import protocol
from k8slite.lab.workloads.application.load import Driver, for_each, option_of
from k8slite.lab.workloads.application.pool import Client, Reply
from k8slite.lab.workloads.application.protocol import Answer, Nonsense, Operation
from k8slite.lab.workloads.workload import RATE

STEPS_MAX: Final = 4
"""The most appends and reads in one transaction."""
APPENDS_MAX: Final = 16
"""The most appends to one key. New keys keep reads short, and test inserts as well as updates."""
GROUPS_PER_SECOND: Final = 10
"""The rate of groups of transactions. They start together, as short ones would rarely overlap."""
KEYS_PER_READ: Final = 50
"""How many keys one final read covers. etcd allows 128 operations in a transaction."""
KEYS_PER_RUN: Final = 1_000_000
READ_SECONDS: Final = 15.0
ROUND_SECONDS: Final = 0.5
SAME_STEPS: Final = (
    'the answer needs a "value": the operations of the transaction in their order, each read with '
    'its list, such as [["append", 3, 17], ["r", 5, [4, 9]]]'
)


@attrs.frozen(kw_only=True)
class AppendLoad(SettlingLoad):
    """Runs transactions that append to lists and read them. Finds what their isolation forbids."""

    kind = "append"
    operations = AppendHistory.functions
    writes = ("txn",)
    conditional = ("txn",)
    checker = AppendHistory

    isolation: str = option_of(AppendHistory, "isolation")
    keys: int = option(integer(1, 1000), "the number of lists in use at a time (default: 5)", 5)
    rate: float = option(RATE, "transactions per second (default: 100)", 100.0)
    concurrency: int = option(integer(1, 256), "the number of clients (default: 10)", 10)

    def driver(self) -> type[Driver]:
        return _AppendDriver

    def is_write(self, operation: Operation) -> bool:
        return bool(_appended(operation))

    def environment(self) -> Mapping[str, str]:
        return {"K8SLITE_ISOLATION": self.isolation}


def _transaction(steps: list[list[Any]]) -> Operation:
    return Operation("txn", steps, returns=functools.partial(_completed, steps))


def _reads(keys: Sequence[int]) -> Iterator[Operation]:
    for start in range(0, len(keys), KEYS_PER_READ):
        yield _transaction([["r", key, None] for key in keys[start : start + KEYS_PER_READ]])


def _appended(operation: Operation) -> list[int]:
    return [element for f, _, element in operation.value if f == "append"]


def _elements(answer: Answer) -> Iterator[int | str]:
    return itertools.chain.from_iterable(found for f, _, found in answer.value if f == "r")


def _completed(asked: list[list[Any]], answered: Any) -> list[list[Any]]:
    """The steps of a transaction with the lists that it has read. Raises Nonsense."""
    try:
        steps = []
        for (f, key, element), step in zip(asked, answered, strict=True):
            if (
                not isinstance(step, list)
                or step[0] != f
                or protocol.number_or_null(step[1]) != key
            ):
                raise Nonsense
            found = [] if step[2] is None else step[2]
            steps.append([f, key, protocol.elements(found) if f == "r" else element])
    except (ValueError, TypeError, IndexError):
        raise Nonsense(SAME_STEPS) from None
    return steps


class _AppendDriver(SettlingDriver):
    """All clients share a few keys, each of which is replaced after some appends."""

    load: AppendLoad
    write = ""  # no function writes a bare number, so `call` takes note of the appends
    steady_seconds = 3.0

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._base = 0
        """The keys of this run are greater than this number."""
        self._count = 0
        self._room: dict[int, int] = {}
        """The keys in use, with the number of appends that each has left."""
        self._recorded: dict[tuple[str, int], Any] = {}
        """By pod and first key, the latest answer after the load that is in the history."""

    async def survey(self, client: Client) -> tuple[Operation, Answer]:
        """Skip the keys that an earlier run has used, whose elements would look invented."""
        while True:
            base = self._base
            (read,) = _reads(range(base + 1, base + 1 + KEYS_PER_READ))
            answer = (await self.pool.peek(client, read)).answer
            # A store that answers every key with elements is left to the checker.
            if answer.outcome != "ok" or not any(_elements(answer)) or base >= 1000 * KEYS_PER_RUN:
                return read, answer
            self._base = max(self._base, base + KEYS_PER_RUN)

    async def prepare(self) -> None:
        await super().prepare()
        self.together = min(self.processes, max(2, math.ceil(self.load.rate / GROUPS_PER_SECOND)))

    def _new_key(self) -> int:
        self._count += 1
        return self._base + self._count

    def new_write(self) -> Operation:
        """Create an append to a fresh key, so that it cannot conflict."""
        return _transaction([["append", self._new_key(), self.new_value()]])

    def choose(self, client: Client) -> Operation:
        return _transaction([self._step() for _ in range(self.rng.randint(1, STEPS_MAX))])

    def _step(self) -> list[Any]:
        while len(self._room) < self.load.keys:
            self._room[self._new_key()] = self.rng.randint(2, APPENDS_MAX)
        key = self.rng.choice(list(self._room))
        if self.rng.random() < 0.5:
            return ["r", key, None]
        self._room[key] -= 1
        if not self._room[key]:
            del self._room[key]
        return ["append", key, self.new_value()]

    async def call(self, client: Client, operation: Operation) -> tuple[Operation, Answer]:
        invoked = trio.current_time()
        _, answer = await super().call(client, operation)
        acknowledged = trio.current_time() if answer.outcome == "ok" else math.inf
        for element in _appended(operation) if answer.outcome != "fail" else ():
            self.convergence.wrote(element, client.pod, invoked, acknowledged)
        if answer.outcome == "ok":
            self.convergence.saw(set(_elements(answer)), acknowledged)
        return operation, answer

    def _all_reads(self) -> Iterator[Operation]:
        return _reads(range(self._base + 1, self._base + self._count + 1))

    async def settle(self) -> None:
        """Read until it is clear which appends have lasted. The last reads are the final ones."""
        state, reading = await self._round()
        while state is State.WAITING:
            if reading.views:
                await self.write_markers()
            await trio.sleep(ROUND_SECONDS)
            state, reading = await self._round()
        if not reading.views:
            await self.leave_undecided(f"the lists of {self.app} cannot be read", Cause.UNREAD)
        elif state is State.UNDECIDED:
            lacking = set().union(*map(self.convergence.missing, self.convergence.lags()))
            text = f"{len(lacking):,} appends have not reached every replica of {self.app}"
            await self.leave_undecided(text)

    async def _round(self) -> tuple[State, Reading]:
        """Read all keys through every pod, decide the result, and record the deciding reads."""
        t = trio.current_time()
        is_last = self.is_overdue
        clients = self.one_for_each_pod()
        groups = await self._read_beside(clients)
        views: dict[str, set[int | str]] = {}
        for reply in itertools.chain.from_iterable(groups):
            views.setdefault(reply.client.pod, set()).update(_elements(reply.answer))
        serving = {each.pod for each in clients if each.works or each.pod in self.leaders}
        leader = self.leaders[0] if len(self.leaders) == 1 else ""
        reading = Reading(t, views, leader, serving <= views.keys() and len(self.leaders) < 2)
        if not views:
            return State.UNDECIDED if is_last else State.WAITING, reading
        state = self.convergence.decide(reading, is_last=is_last)
        for replies in groups:
            if state is State.WAITING:  # repeating the same answers would only swell the journal
                self._record(
                    [e for e in replies if self._recorded.get(_place(e)) != e.answer.value]
                )
            elif state is State.LOST_BY_LEADER:
                self._record([each for each in replies if each.client.pod == leader])
            else:
                self._record(replies)
        return state, reading

    async def _read_beside(self, clients: Sequence[Client]) -> list[list[Reply]]:
        """Read each key range with all clients concurrently, and group the replies by range.

        Only clients that could read every range are included.
        """
        groups = []
        for read in self._all_reads():
            peek = functools.partial(self.pool.peek, operation=read, timeout=READ_SECONDS)
            replies = await for_each(clients, peek)
            clients = [each.client for each in replies if each.answer.outcome == "ok"]
            groups.append(replies)
        return [[each for each in replies if each.client in clients] for replies in groups]

    def _record(self, replies: Sequence[Reply]) -> None:
        if replies:
            self.pool.record(*replies)
            self._recorded.update((_place(each), each.answer.value) for each in replies)


def _place(reply: Reply) -> tuple[str, int]:
    """The pod and the first key of a read."""
    _, key, _ = reply.operation.value[0]
    return reply.client.pod, key
