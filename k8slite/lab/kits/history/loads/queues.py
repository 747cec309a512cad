"""Enqueues and dequeues messages, then drains the queue (the `queue` workload)."""

from __future__ import annotations

from collections import Counter
from typing import Any, Final

import attrs
import trio

from k8slite.lab.journal.verdict import Cause
from k8slite.lab.kits.history.checks.queues import QueueHistory
from k8slite.lab.kits.history.loads.convergence import Reading, State
from k8slite.lab.kits.history.loads.settling import SettlingDriver, SettlingLoad
from k8slite.lab.workloads.application import protocol
from k8slite.lab.workloads.application.load import (
    FINAL_SECONDS,
    RETRY_SECONDS,
    Driver,
    for_each,
    option_of,
)
from k8slite.lab.workloads.application.pool import Client
from k8slite.lab.workloads.application.protocol import Answer, Operation
from raftkv.base.starvation import stretched


def _message(value: Any) -> int | None:
    message = protocol.number_or_null(value)
    return None if message == protocol.NO_VALUE else message


DEQUEUE: Final = Operation("dequeue", returns=_message)
DEQUEUE_ANY: Final = Operation("dequeue", returns=protocol.number_or_null)
"""Also takes what a client has made of `setup`."""
ENQUEUES: Final = 0.6
"""The share of enqueues. It is more than half, so that there are messages to lose."""
REPEATS_MAX: Final = 100
"""The most deliveries in a row without progress, after which the queue is taken never to empty."""
DELIVERIES_MAX: Final = 10
"""A queue may deliver its whole backlog again after a fault, but not more often than this."""


@attrs.frozen(kw_only=True)
class QueueLoad(SettlingLoad):
    """Enqueues and dequeues numbers. Finds lost, invented and duplicated messages."""

    kind = "queue"
    operations = QueueHistory.functions
    writes = QueueHistory.functions
    checker = QueueHistory

    delivery: str = option_of(QueueHistory, "delivery")

    def driver(self) -> type[Driver]:
        return _QueueDriver


class _QueueDriver(SettlingDriver):
    write = "enqueue"
    steady_seconds = 15.0  # unlike a replica, a queue cannot show the messages that it holds back

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._deliveries: Counter[int] = Counter()
        self._repeats = 0
        self._unknown_dequeues = 0

    async def survey(self, client: Client) -> tuple[Operation, Answer]:
        """Drain any messages left by an earlier run."""
        taken: set[int] = set()
        repeats = 0
        deadline = trio.current_time() + stretched(FINAL_SECONDS)
        while (answer := (await self.pool.peek(client, DEQUEUE_ANY)).answer).value is not None:
            repeats += answer.value in taken
            taken.add(answer.value)
            self.avoid([answer.value])
            if repeats > REPEATS_MAX or trio.current_time() > deadline:
                what = f"dequeues messages such as {answer.value} without end, before any enqueue"
                hint = 'remove the message, and answer "value": null if the queue is empty'
                raise self.pool.bad_client(client.complaint(self.pool.load, what, hint))
        return DEQUEUE_ANY, answer

    def choose(self, client: Client) -> Operation:
        return self.new_write() if self.rng.random() < ENQUEUES else DEQUEUE

    def saw(self, client: Client, operation: Operation, answer: Answer) -> None:
        if operation.f != "dequeue":
            return
        self._unknown_dequeues += answer.outcome == "info"
        if answer.outcome == "ok" and (message := answer.value) is not None:
            self._deliveries[message] += 1
            is_ours = 0 < message <= self.last_value
            is_progress = is_ours and self._deliveries[message] <= DELIVERIES_MAX
            self._repeats = 0 if is_progress else self._repeats + 1

    async def settle(self) -> None:
        """Dequeue through every pod until the queue is empty and no more messages are expected."""
        self._repeats, was_empty = 0, False
        # A dequeue with an unknown outcome could have taken a message, so as few as possible go to
        # clients that are refused anyway.
        has_served = {client.pod for client in self.one_for_each_pod() if client.works}
        while True:
            clients = self.one_for_each_pod()
            clients = [each for each in clients if each.works or each.pod in has_served] or clients
            answers = await for_each(clients, self._drain)
            if self._repeats > REPEATS_MAX:
                what = f"{self.app} delivers the same messages again and again"
                return await self.leave_undecided(what, Cause.UNREAD)
            errors = [each for each in answers if each.outcome != "ok"]
            if len(errors) < len(answers):
                if not was_empty:  # the time that the backlog took is no wait
                    self.begin_wait()
                was_empty = True
                if await self._is_settled(errors):
                    return None
            elif self.is_overdue:
                what = f"{self.app} cannot be drained: {errors[0].reason}"
                return await self.leave_undecided(what, Cause.UNREAD)
            await trio.sleep(2 * RETRY_SECONDS)

    async def _drain(self, client: Client) -> Answer:
        while True:
            _, answer = await self.call(client, DEQUEUE)
            if answer.value is None or self._repeats > REPEATS_MAX:
                return answer

    async def _is_settled(self, errors: list[Answer]) -> bool:
        """Judge a round in which the queue was found empty. Returns whether the wait is over."""
        convergence, is_last = self.convergence, self.is_overdue
        delivered = set(self._deliveries)
        # All pods serve one queue, so each of them has shown all that was delivered.
        views = dict.fromkeys(convergence.writers(convergence.expected), delivered) or {
            "": delivered
        }
        reading = Reading(trio.current_time(), views, is_whole=not errors)
        state = convergence.decide(reading, is_last=is_last)
        missing = len(convergence.missing())
        if not missing:
            return True
        what = f"{missing:,} of {len(convergence.expected):,} messages have not been delivered"
        if is_last and errors:
            what = f"{what}, and {self.app} cannot be drained: {errors[0].reason}"
            await self.leave_undecided(what, Cause.UNREAD)
        elif state is State.UNDECIDED:
            await self.leave_undecided(what)
        elif not is_last:
            # A queue may deliver a message again whose consumer was not heard of.
            if state is State.LOST and missing > self._unknown_dequeues:
                return True
            await self.write_markers()
        return is_last
