"""Adds unique elements to a set, and reads it back at the end (the `set` workload)."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from k8slite.grammar.fields import BOOLEAN, TEXT, Invalid, option, shown
from k8slite.lab.checkers.histories.history import HistoryChecker
from k8slite.lab.checkers.histories.losses import LossLimit
from k8slite.lab.checkers.histories.sets import RUN_LIMITS, SetHistory
from k8slite.lab.engines import ENGINES
from k8slite.lab.journal import Phase, Record
from k8slite.lab.journal.application_records import IndirectClients
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.application import protocol
from k8slite.lab.workloads.application.convergence import Reading, State
from k8slite.lab.workloads.application.database_objects import RESOURCE, record_objects
from k8slite.lab.workloads.application.endpoints import ENDPOINTS, Endpoint, Endpoints, settings_of
from k8slite.lab.workloads.application.load import Driver, for_each, option_of
from k8slite.lab.workloads.application.members import Members
from k8slite.lab.workloads.application.pool import Client, Reply
from k8slite.lab.workloads.application.protocol import Answer, Operation
from k8slite.lab.workloads.application.settling import SettlingDriver, SettlingLoad
from k8slite.lab.workloads.application.status import data_directories
from k8slite.lab.workloads.workload import NotReady, NotSent
from raftkv.base.starvation import stretched

READ: Final = Operation("read", returns=protocol.elements)
DROP: Final = Operation("drop")
CLEAN_SECONDS: Final = 20.0
READ_SECONDS: Final = 15.0
"""The time allowed for reading the whole set, which may take longer than adding to it."""
SERVED_SECONDS: Final = 3.0
ROUND_SECONDS: Final = 1.0
FIRST_ROUND_SECONDS: Final = 0.25
"""The pauses between rounds grow from this to `ROUND_SECONDS`, as most lag is brief."""


NO_MANAGERS: Final = (
    "true", "false", "yes", "no", "on", "off", "1", "0", "none", "never", "auto", "disabled",
)  # fmt: skip


def _read_failover(value: Any) -> str:
    """Read a manager's name, or the words of `chaos database --failover`."""
    word = str(value).strip().lower()
    if word in ("optional", "required"):
        return "its failover manager" if word == "required" else ""
    if value is not None and word in NO_MANAGERS:
        raise Invalid(f"must be required, optional or a manager's name, not {shown(value)}")
    manager: str = TEXT.read(value)
    return manager


@attrs.frozen(kw_only=True)
class SetLoad(SettlingLoad):
    """Adds numbers to a set, and reads it in the end. Finds lost writes."""

    kind = "set"
    operations = SetHistory.functions
    writes = ("add",)
    checker = SetHistory

    direct: bool = option(
        BOOLEAN, "with a built-in client: also write to each member from beside its pod", False
    )
    max_loss: LossLimit | None = option_of(SetHistory, "max_loss")
    max_outage: float = option_of(SetHistory, "max_outage")
    clean_up: bool = option(
        BOOLEAN, "with a built-in client: delete the load's key or table at the end", False
    )

    endpoints: tuple[Endpoint, ...] = option(
        ENDPOINTS, "with `direct`: further Services or Sentinels that take writes", ()
    )
    failover: str = option(
        attrs.evolve(TEXT, read=_read_failover),
        "who must replace a primary that a fault keeps away, such as Sentinel; or `optional`",
        "",
    )
    operator: str = option_of(SetHistory, "operator")
    resource: str = option(
        RESOURCE, "that custom resource, as KIND.GROUP/NAME, so that fixes can patch it", ""
    )

    def __attrs_post_init__(self) -> None:
        for key in ("endpoints", "failover", "operator", "resource"):
            if getattr(self, key) and not self.direct:
                raise Invalid("needs `direct: true`, to see what each member does", key)
        if any(e.sentinel_group for e in self.endpoints) and not self.client.engine.monitor:
            able = (engine for engine in ENGINES.values() if engine.monitor)
            asks = ", and ".join(f"`{e.name}` can ask a {e.monitor_title}" for e in able)
            raise Invalid(f"only the client {asks}", "endpoints")
        for key, is_set in (("direct", self.direct), ("cleanUp", self.clean_up)):
            if is_set and not self.client.use:
                raise Invalid("needs a built-in client, such as `client: redis`", key)
        if self.max_loss and not self.direct:
            raise Invalid("needs `direct: true`, to see which writes were replicated", "maxLoss")
        if self.max_outage and not self.direct:
            raise Invalid(
                "needs `direct: true`: otherwise, use `writeGap` in `expect`", "maxOutage"
            )

    def history_checker(self) -> HistoryChecker:
        checker = super().history_checker()
        if not isinstance(checker, SetHistory):  # a subclass may name its own
            return checker
        return attrs.evolve(checker, **{name: getattr(self, name) for name in RUN_LIMITS})

    def environment(self) -> Mapping[str, str]:
        return {"K8SLITE_NAME_SERVER": "1"} if self.direct else {}

    def driver(self) -> type[Driver]:
        return _SetDriver


class _SetDriver(SettlingDriver):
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
        self._earlier: set[int | str] = set()
        self._in_history: set[int | str] = set()
        """The elements that the recorded reads have."""
        self._has_duplicates = False
        self._served: dict[str, float] = {}
        """When each pod last took a write, since the healing."""
        self._healed = trio.Event()
        self._reading = trio.Lock()
        self._is_ending = False
        self._members = Members(self.pool, Operation("read-member", returns=self._own_elements))
        self._routes = settings_of(self.load.client, self.load.endpoints)
        self._endpoints = Endpoints(self.pool, self._routes, self.load.client.engine.monitor)
        self._has_met_fault = False

    async def survey(self, client: Client) -> tuple[Operation, Answer]:
        """Read the set, and avoid an earlier run's elements, which would hide equal ones' loss."""
        answer = (await self.pool.peek(client, READ)).answer
        self._earlier.update(answer.value or ())
        self.avoid(answer.value or ())
        return READ, answer

    def _own_elements(self, value: Any) -> list[int | str]:
        return [each for each in protocol.elements(value) if each not in self._earlier]

    def new_write(self) -> Operation:
        write = super().new_write()
        return write._replace(returns=protocol.server) if self.load.direct else write

    def choose(self, client: Client) -> Operation:
        return self.new_write()

    def saw(self, client: Client, operation: Operation, answer: Answer) -> None:
        self._members.saw(operation, answer)
        if answer.outcome == "ok" and self._healed.is_set():
            self._served[client.pod] = trio.current_time()

    def saw_record(self, record: Record) -> None:
        super().saw_record(record)
        if type(record) is Phase and record.name == "recovery":
            self._healed.set()
            self._endpoints.saw_healing()

    async def prepare(self) -> None:
        """Read the set before the load: an element that was read once cannot be merely late."""
        await super().prepare()
        for found in (await self._read_among_writes()).values():
            self.convergence.saw(found, trio.current_time())
        client = self.load.client
        journal = self.pool.journal
        if self.load.direct:
            await self._members.prepare(client.engine.name, self.convergence.expected, self._locate)
            self._endpoints.prepare()
            hosts = [env.get("CLIENT_HOST", "") for env in self._routes]
            await record_objects(self._api, self.pool, self.load.resource, hosts)
        elif client.use and (host := dict(client.env).get("CLIENT_HOST")):
            journal.write(IndirectClients(journal.now(), self.pool.load, host))

    async def _locate(self, pod: PodInfo) -> Sequence[str]:
        env = self._routes[0]
        port = env.get("CLIENT_MEMBER_PORT") or env.get("CLIENT_PORT", "")
        number = int(port) if port.isdecimal() else self.load.client.engine.port
        return await data_directories(self._world, pod, number)

    async def observe(self) -> None:
        async with trio.open_nursery() as nursery:
            if self.load.direct:
                nursery.start_soon(self._members.write_to_each, self._write_once)
                nursery.start_soon(self._endpoints.write_through_each, self._write_once)
            await self._read_after_healing()

    async def before_fault(self) -> None:
        if self.load.direct and not self._has_met_fault:
            self._has_met_fault = True
            await self._endpoints.wait_until_started()
            await self._members.outlast_lag()
        await super().before_fault()

    async def _write_once(self, client: Client) -> Answer:
        return await self.write_and_track(client, self.new_write())

    async def read_final_state(self) -> None:
        await self._endpoints.stop()
        await self._members.stop()
        await super().read_final_state()
        has_replicas = bool(self.load.client.use) and len(self.pool.listed) > 1
        if has_replicas or self.load.direct:  # the load's own clients read only the primary
            retry = self.load.client.engine.reconnect_seconds
            seconds = self.load.settle_timeout or self.limit + retry
            await self._members.compare(self._read_primary, seconds)

    async def _read_primary(self) -> set[int | str] | None:
        for client in sorted(self.one_for_each_pod(), key=lambda client: not client.works):
            if (answer := (await self._peek(client)).answer).outcome == "ok":
                return set(answer.value)
        return None

    async def clean_up(self) -> None:
        if not (self.load.clean_up and self.last_value):
            return
        with trio.move_on_after(CLEAN_SECONDS, shield=True), contextlib.suppress(NotSent, NotReady):
            self.pool.is_strict = False
            await self.pool.aclose()  # an interrupted client may still owe an answer
            for client in sorted(self.pool.clients, key=lambda client: not client.works):
                if (await self.pool.peek(client, DROP, READ_SECONDS)).answer.outcome == "ok":
                    return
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
