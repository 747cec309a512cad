"""The base class for workloads that wait a bounded time for late writes at the end."""

from __future__ import annotations

import math
from abc import abstractmethod
from collections.abc import Sequence
from typing import Any, ClassVar

import attrs
import trio

from k8slite.grammar.fields import POSITIVE_DURATION, option
from k8slite.lab.journal.verdict import Cause, seconds
from k8slite.lab.kits.history.loads.convergence import Convergence
from k8slite.lab.workloads.application.load import FINAL_SECONDS, ApplicationLoad, Driver, for_each
from k8slite.lab.workloads.application.pool import Client
from k8slite.lab.workloads.application.protocol import Answer, Operation
from raftkv.base.starvation import stretched


@attrs.frozen(kw_only=True)
class SettlingLoad(ApplicationLoad):
    """The base of the workloads that wait in the end for writes that are missing."""

    settle_timeout: float = option(
        POSITIVE_DURATION,
        f"how long to wait for missing writes after the load stops (default: {FINAL_SECONDS:g}s, "
        "or less once later writes have overtaken them)",
        0.0,
    )


class SettlingDriver(Driver):
    """Writes unique numbers with one operation, and tracks when the replicas have them."""

    load: SettlingLoad
    write: ClassVar[str]
    """The name of the operation that writes a number."""
    steady_seconds: ClassVar[float]
    """How long nothing must arrive before a write is called lost."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        limit = self.load.settle_timeout
        self.limit = limit or FINAL_SECONDS
        steady = min(self.steady_seconds, self.limit / 2)
        self.convergence = Convergence(steady, waits_out=bool(limit))
        self._began = math.inf

    @abstractmethod
    async def settle(self) -> None:
        """Read until `convergence` has decided. Raises Failed."""

    async def read_final_state(self) -> None:
        self.pool.empty_reads = {"read": [], "read-member": [], "dequeue": None}
        self.begin_wait()
        self.convergence.end_load(self._began)
        await self.settle()

    def begin_wait(self) -> None:
        self._began = trio.current_time()

    @property
    def waited(self) -> float:
        return trio.current_time() - self._began

    @property
    def is_overdue(self) -> bool:
        return self.waited >= stretched(self.limit)

    def new_write(self) -> Operation:
        return Operation(self.write, self.new_value())

    async def try_out(self, client: Client) -> tuple[Operation, Answer]:
        return await self.call(client, self.new_write())

    async def call(self, client: Client, operation: Operation) -> tuple[Operation, Answer]:
        invoked = trio.current_time()
        _, answer = await super().call(client, operation)
        self._track(client, operation, answer, invoked)
        return operation, answer

    async def write_and_track(self, client: Client, operation: Operation) -> Answer:
        """Record a write of a direct client, whose refusals are no errors of the load."""
        invoked = trio.current_time()
        answer = await self.pool.call(client, operation)
        self._track(client, operation, answer, invoked)
        return answer

    def _track(self, client: Client, operation: Operation, answer: Answer, invoked: float) -> None:
        if operation.f == self.write and answer.outcome != "fail":
            acknowledged = trio.current_time() if answer.outcome == "ok" else math.inf
            self.convergence.wrote(operation.value, client.pod, invoked, acknowledged)

    async def write_markers(self) -> None:
        """Write through every pod if something is missing, to see whether new writes arrive."""
        if self.convergence.wants_markers():
            await self._write_beside(self.one_for_each_pod())
            self.convergence.marked(trio.current_time())

    async def leave_undecided(self, what: str, cause: Cause = Cause.STILL_ARRIVING) -> None:
        """End the wait as inconclusive. `what` describes the missing data.

        A history that ends with a write has no final read. So no tool that judges it calls the
        missing writes lost, and its other anomalies still count.
        """
        text = f"{what}, after a wait of {seconds(self.waited)}"
        hint = "raise the `settleTimeout` of the load to wait longer"
        serving = [each for each in self.one_for_each_pod() if each.works]
        is_open = await self._write_beside(serving)
        self.pool.doubt(f"{text}; {hint}", voids=not is_open, cause=cause)

    async def _write_beside(self, clients: Sequence[Client]) -> bool:
        calls = await for_each(clients, lambda client: self.call(client, self.new_write()))
        return any(answer.outcome == "ok" for _, answer in calls)
