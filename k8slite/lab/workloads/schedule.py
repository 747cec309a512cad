"""Sends the requests of a load on a schedule, whether or not the earlier ones were answered.

A client that waits for each answer stops measuring during a stall. Here a request is timed from
when it was due, so a stall shows in every request that it held up.

Only `concurrency` requests are in flight, and further ones wait for their turn. While no request
succeeds, the system under test is the cause of that wait. Otherwise the cause is the runner's
limit, and the wait is recorded apart: as `Op.held`, or as `Unsent` if the turn never came.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator
from typing import Final

import attrs
import trio

from k8slite.lab.base.delivery import begin_delivery, current_delivery
from k8slite.lab.journal import JournalWriter, Op, Unsent
from k8slite.lab.journal.records import NOT_SENT, UNANSWERED
from k8slite.lab.journal.replies import Failure, Reply, error_text
from k8slite.lab.workloads.workload import Failed, LoadClient, NotSent, Workload

WAKEUPS_MAX: Final = 100
"""How often a second the sender wakes. At higher rates, several requests are due at once."""
HELD_SECONDS_MIN: Final = 0.01
"""The least delay that is recorded as held back. Less is the ordinary cost of starting a task."""
TIMEOUT: Final = UNANSWERED
_TIMED_OUT: Final = error_text(TIMEOUT, Reply(Failure.TIMEOUT))
_NOT_SENT: Final = error_text(NOT_SENT, Reply(Failure.NOT_SENT))


def due_times(rate: float, together: int = 1) -> Iterator[float]:
    """Generate each request's scheduled time, in seconds from the start."""
    together = max(together, math.ceil(rate / WAKEUPS_MAX))
    return (number // together * together / rate for number in itertools.count())


@attrs.define
class _Moment:
    """A time that is infinite until it has come."""

    t: float = math.inf


@attrs.define
class _Queue:
    """The requests of one process of a client."""

    slots: trio.Semaphore
    next_success: _Moment = attrs.field(factory=_Moment)

    async def take_turn(self, deadline: float) -> bool:
        """Acquire a slot, or return False if none is free before the deadline.

        A request then gets its whole timeout. With only the rest of it, every request after a stall
        would be cut short and cost a new connection, and the load would prolong the stall.
        """
        if self.slots.value:
            self.slots.acquire_nowait()
            return True
        with trio.CancelScope(deadline=deadline):
            await self.slots.acquire()
            return True
        return False


class Sender:
    """Sends the requests of one load through its client, and records each."""

    def __init__(self, load: Workload, client: LoadClient, journal: JournalWriter) -> None:
        self._load, self._client, self._journal = load, client, journal
        share = max(1, math.ceil(load.concurrency / client.processes))
        self._timeout = math.inf if client.keeps_time else load.timeout
        self._queues = [_Queue(trio.Semaphore(share)) for _ in range(client.processes)]
        self._unanswered: dict[int, float] = {}
        """When each request was due that has no record yet, the oldest first."""

    @property
    def recorded_until(self) -> float:
        """All requests that were due before this time have their records."""
        return next(iter(self._unanswered.values()), math.inf)

    async def run(self, until: trio.CancelScope) -> None:
        """Send until the scope is cancelled, and wait for the requests in flight."""
        start = self._journal.now()
        last = -1.0
        async with trio.open_nursery() as nursery:
            with until:
                for number, offset in enumerate(due_times(self._load.rate, self._client.together)):
                    if offset != last:
                        await trio.sleep_until(self._journal.origin + start + offset)
                        last = offset
                    self._unanswered[number] = start + offset
                    nursery.start_soon(self._send, number, start + offset)

    async def _send(self, number: int, due: float) -> None:
        load = self._load
        journal = self._journal
        process = number % len(self._queues)
        queue = self._queues[process]
        began = journal.now()
        success = queue.next_success
        blank = Op(due, due, due, load.name, "request", "ok", process=process)
        if await queue.take_turn(journal.origin + began + load.timeout):
            try:
                await self._invoke(self._generate(blank, number), began, success)
            except NotSent as error:
                journal.write(Unsent(due, journal.now(), load.name, str(error), cause=""))
            finally:
                queue.slots.release()
        elif math.isinf(success.t):
            now = journal.now()
            op = self._generate(blank, number)
            journal.write(op._replace(sent=now, end=now, outcome="fail", error=_NOT_SENT))
        else:
            count = load.concurrency or len(self._queues)
            reason = f"{count} requests were in flight; raise its `concurrency`"
            journal.write(Unsent(due, journal.now(), load.name, reason, cause=""))
        self._unanswered.pop(number, None)

    def _generate(self, blank: Op, number: int) -> Op:
        return _checked(self._client.generate(blank, number), "generate")

    async def _invoke(self, op: Op, began: float, success: _Moment) -> None:
        sent = self._journal.now()
        begin_delivery()
        result = op._replace(outcome="fail" if op.kind == "get" else "unknown", error=_TIMED_OUT)
        try:
            with trio.move_on_after(self._timeout):
                result = _checked(await self._client.invoke(op), "invoke")
        except Failed as failure:
            outcome = "fail" if failure.certain else result.outcome
            result = op._replace(outcome=outcome, error=error_text(str(failure), failure.reply))
        except trio.Cancelled:  # without a record, the write of an interrupted run looks invented
            self._record(result, sent, began, success)
            raise
        self._record(result, sent, began, success)

    def _record(self, op: Op, sent: float, began: float, success: _Moment) -> None:
        """Record a request. Its latency is its response time, or a longer stall that it met."""
        end = self._journal.now()
        queue = self._queues[op.process]
        if op.outcome == "ok":
            queue.next_success.t, queue.next_success = end, _Moment()
        held = end - op.t - max(end - sent, min(success.t, end) - began)
        held = round(held, 6) if held >= HELD_SECONDS_MIN else 0.0
        delivery = current_delivery()
        if delivery.pod is not None or delivery.reused:
            op = op.delivered_to(delivery.pod, reused=delivery.reused)
        self._journal.write(op._replace(t=op.t + held, sent=sent, end=end, held=held))


def _checked(op: object, method: str) -> Op:
    """Raise if a user's client returned an `Op` that could not be read back from the journal."""
    if isinstance(op, Op) and isinstance(op.key, str) and isinstance(op.value, str | None):
        return op
    raise TypeError(f"{method} must return an Op whose key and value are text, not {op!r}")
