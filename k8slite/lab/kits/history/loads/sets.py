"""Adds unique elements to a set, and reads it back at the end (the `set` workload)."""

from __future__ import annotations

import contextlib
import itertools
import math
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from k8slite.grammar.fields import BOOLEAN, Invalid, option
from k8slite.lab.journal import Phase, Record
from k8slite.lab.journal.application_records import IndirectClients, MemberRead
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.kits.history.checks.sets import SetHistory
from k8slite.lab.kits.history.loads.convergence import Reading, State
from k8slite.lab.kits.history.loads.replicas import Replicas
from k8slite.lab.kits.history.loads.settling import SettlingDriver, SettlingLoad
from k8slite.lab.workloads.application import protocol
from k8slite.lab.workloads.application.load import Driver, for_each
from k8slite.lab.workloads.application.pool import Client, Reply
from k8slite.lab.workloads.application.protocol import Answer, Operation
from k8slite.lab.workloads.application.status import Probe
from k8slite.lab.workloads.workload import NotReady, NotSent
from raftkv.base.starvation import stretched

NEEDS_BUILT_IN: Final = "needs a built-in client, such as `client: redis`"
READ: Final = Operation("read", returns=protocol.elements)
DROP: Final = Operation("drop")
CLEAN_SECONDS: Final = 20.0
READ_SECONDS: Final = 15.0
"""The time allowed for reading the whole set, which may take longer than adding to it."""
SERVED_SECONDS: Final = 3.0
ROUND_SECONDS: Final = 1.0
FIRST_ROUND_SECONDS: Final = 0.25
"""The pauses between rounds grow from this to `ROUND_SECONDS`, as most lag is brief."""


@attrs.frozen(kw_only=True)
class SetLoad(SettlingLoad):
    """Adds numbers to a set, and reads it in the end. Finds lost writes."""

    kind = "set"
    operations = SetHistory.functions
    writes = ("add",)
    checker = SetHistory

    clean_up: bool = option(
        BOOLEAN, "with a built-in client: delete the load's key or table at the end", False
    )

    def __attrs_post_init__(self) -> None:
        if self.clean_up and not self.client.use:
            raise Invalid(NEEDS_BUILT_IN, "cleanUp")

    def driver(self) -> type[Driver]:
        return SetDriver


class SetDriver(SettlingDriver):
    """Drives the set workload, reading the set through every pod.

    It reads before the load, after healing, and at the end until the result is clear. A single read
    could come from a lagging replica, or from a deposed leader that still has writes it is about to
    lose.
    """

    load: SetLoad
    write = "add"
    steady_seconds = 3.0

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._read = Operation("read", returns=self._own_elements)
        self._earlier: set[int | str] = {protocol.NO_VALUE}
        self._in_history: set[int | str] = set()
        """The elements that the recorded reads have."""
        self._has_duplicates = False
        self._served: dict[str, float] = {}
        """When each pod last took a write, since the healing."""
        self._healed = trio.Event()
        self._reading = trio.Lock()
        self._is_ending = False
        self._probes: list[Probe] = []
        self._read_member = Operation("read-member", returns=self._own_elements)

    async def survey(self, client: Client) -> tuple[Operation, Answer]:
        """Read the set, and avoid an earlier run's elements, which would hide equal ones' loss."""
        answer = (await self.pool.peek(client, READ)).answer
        self._earlier.update(answer.value or ())
        self.avoid(answer.value or ())
        return READ, answer

    def _own_elements(self, value: Any) -> list[int | str]:
        return [each for each in protocol.elements(value) if each not in self._earlier]

    def choose(self, client: Client) -> Operation:
        return self.new_write()

    def saw(self, client: Client, operation: Operation, answer: Answer) -> None:
        if answer.outcome == "ok" and self._healed.is_set():
            self._served[client.pod] = trio.current_time()

    def saw_record(self, record: Record) -> None:
        super().saw_record(record)
        if type(record) is Phase and record.name == "recovery":
            self._healed.set()

    async def prepare(self) -> None:
        """Read the set before the load: an element that was read once cannot be merely late."""
        await super().prepare()
        for found in (await self._read_among_writes()).values():
            self.convergence.saw(found, trio.current_time())
        await self.prepare_members()

    async def prepare_members(self) -> None:
        """Record that all clients use one address, so that none may reach a cut-off primary."""
        client, journal = self.load.client, self.pool.journal
        if client.use and (host := dict(client.env).get("CLIENT_HOST")):
            journal.write(IndirectClients(journal.now(), self.pool.load, host))

    async def observe(self) -> None:
        await self._read_after_healing()

    async def read_final_state(self) -> None:
        await super().read_final_state()
        if replicas := self.replicas():  # the load's own clients read only the primary
            retry = self.load.client.engine.reconnect_seconds
            seconds = self.load.settle_timeout or self.limit + retry
            is_final = (lambda _: False) if self.load.settle_timeout else self.is_final
            await replicas.compare(self._read_primary, seconds, self.convergence.skipped, is_final)

    def is_final(self, read: MemberRead) -> bool:
        """Whether more waiting for a member could change neither the verdict nor its cause."""
        return read.has_lasting_gap

    def replicas(self) -> Replicas | None:
        """The servers to compare with the primary at the end, if the client can read them."""
        has_replicas = bool(self.load.client.use) and len(self.pool.listed) > 1
        return Replicas(self.pool, self._read_member) if has_replicas else None

    async def _read_primary(self) -> set[int | str] | None:
        for client in sorted(self.one_for_each_pod(), key=lambda client: not client.works):
            if (answer := (await self._peek(client)).answer).outcome == "ok":
                return set(answer.value)
        return None

    def new_probe(self, nursery: trio.Nursery) -> Probe:
        self._probes.append(super().new_probe(nursery))
        return self._probes[-1]

    async def clean_up(self) -> None:
        is_created = self.load.needs_setup and self._setup.was_tried
        if not (self.load.clean_up and (self.last_value or is_created)):
            return
        for probe in self._probes:
            probe.retire()
        with trio.move_on_after(CLEAN_SECONDS, shield=True), contextlib.suppress(NotSent, NotReady):
            self.pool.is_strict = False
            await self.pool.aclose()  # an interrupted client may still owe an answer
            clients = self.pool.clients or list(map(self.pool.direct, self.pool.pods))
            clients = sorted(clients, key=lambda client: not client.works)
            # A broker deletes nothing during the election that follows an interrupted fault.
            for client in itertools.cycle(clients) if is_created else clients:
                if (await self.pool.peek(client, DROP, READ_SECONDS)).answer.outcome == "ok":
                    return
                await trio.sleep(FIRST_ROUND_SECONDS)
        self.note(f"{self.pool.environment['K8SLITE_LOAD']} could not be deleted from {self.app}")

    async def _read_after_healing(self) -> None:
        """Read once after the healing, so that a loss has stood for a while when the load ends."""
        await self._healed.wait()
        views: Mapping[str, set[int | str]] = {}
        while not views:
            await trio.sleep(ROUND_SECONDS)
            async with self._reading:
                if self._is_ending:
                    return
                t = trio.current_time()
                if views := await self._read_among_writes():
                    self.convergence.observe(Reading(t, views))

    async def _read_among_writes(self) -> dict[str, set[int | str]]:
        async def read(client: Client) -> tuple[str, Answer]:
            async with client.turn:
                return client.pod, await self.pool.call(client, self._read)

        answers = await for_each((each for each in self.one_for_each_pod() if each.works), read)
        views = {pod: set(answer.value) for pod, answer in answers if answer.outcome == "ok"}
        self._in_history.update(*views.values())
        return views

    async def settle(self) -> None:
        async with self._reading:
            self._is_ending = True
        pause = FIRST_ROUND_SECONDS
        while not await self._round():
            await trio.sleep(pause)
            pause = min(2 * pause, ROUND_SECONDS)

    async def _round(self) -> bool:
        """Read the set through every pod, and return whether the wait is over."""
        t = trio.current_time()
        is_last = self.is_overdue
        replies = await for_each(self.one_for_each_pod(), self._peek)
        heard = [each for each in replies if each.answer.outcome == "ok"]
        if not heard:
            if is_last:
                await self._give_up_reading(replies[0])
            return is_last
        views = {each.client.pod: set(each.answer.value) for each in heard}
        has_news = self._has_news(heard)
        is_whole = all(each in heard or not self._counts(each.client) for each in replies)
        leader = self.leaders[0] if len(self.leaders) == 1 else ""
        reading = Reading(t, views, leader, is_whole and len(self.leaders) < 2)
        if self.convergence.silent(reading):  # one timeout at the limit should not decide
            is_last = is_last and self.waited > stretched(self.limit) + READ_SECONDS
        state = self.convergence.decide(reading, is_last=is_last)
        if state is State.LOST_BY_LEADER and not has_news:
            heard = [each for each in heard if each.client.pod == leader]
        if has_news or state is not State.WAITING:
            self._record(heard)
        if state is State.UNDECIDED:
            await self.leave_undecided(self._lag())
        elif state is State.WAITING:
            await self.write_markers()
        elif unread := sorted(each.client.pod for each in replies if each.client.pod not in views):
            self.note(f"the set cannot be read beside {', '.join(map(_name, unread))}")
        # The leader's read must stand alone to decide, so after a round with news one more follows.
        return state is not State.WAITING and not (state is State.LOST_BY_LEADER and has_news)

    async def _peek(self, client: Client) -> Reply:
        return await self.pool.peek(client, self._read, READ_SECONDS)

    def _counts(self, client: Client) -> bool:
        """Whether a client's read is worth waiting for. One timeout does not make a pod dead."""
        has_served = trio.current_time() < self._served.get(client.pod, -math.inf) + SERVED_SECONDS
        return client.works or has_served or client.pod in self.leaders

    def _has_news(self, replies: Sequence[Reply]) -> bool:
        """Whether the reads show more than lag. Recording every round would swell the journal."""
        lists = [each.answer.value for each in replies]
        strangers = set().union(*lists) - self.convergence.expected - self._in_history
        return bool(strangers) or (not self._has_duplicates and any(map(_repeats, lists)))

    def _record(self, replies: Sequence[Reply]) -> None:
        self.pool.record(*replies)
        for elements in (each.answer.value for each in replies):
            self._in_history.update(elements)
            self._has_duplicates |= _repeats(elements)

    def _lag(self) -> str:
        total = f"of {len(self.convergence.expected):,} writes"
        if nowhere := self.convergence.missing():
            return f"{len(nowhere):,} {total} have not reached any replica of {self.app}"
        lacks = [f"{_name(pod)} lacks {count:,}" for pod, count in self.convergence.lags().items()]
        return f"the replicas of {self.app} do not agree: {' and '.join(lacks)} {total}"

    async def _give_up_reading(self, reply: Reply) -> None:
        trouble = reply.client.trouble
        why = f"the client {trouble} (hint: {trouble.hint})" if trouble else reply.answer.reason
        await self.leave_undecided(
            f"the final state of {self.app} cannot be read: {why}", Cause.UNREAD
        )


def _repeats(elements: Sequence[int | str]) -> bool:
    return len(set(elements)) < len(elements)


def _name(pod: str) -> str:
    return pod.partition("/")[2]
