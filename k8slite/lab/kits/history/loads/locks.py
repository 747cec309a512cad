"""Makes clients compete for a distributed lock (the `lock` workload)."""

from __future__ import annotations

import math
import re
from typing import Any, Final

import attrs
import trio

from k8slite.lab.journal import AppState, FaultEnded, FaultStarted, Observation, Readiness, Record
from k8slite.lab.journal.verdict import Cause, seconds
from k8slite.lab.kits.history.checks.locks import LEASE_TOPIC, LockHistory
from k8slite.lab.workloads.application import protocol
from k8slite.lab.workloads.application.load import (
    RETRY_SECONDS,
    ApplicationLoad,
    Driver,
    option_of,
)
from k8slite.lab.workloads.application.pool import Client
from k8slite.lab.workloads.application.protocol import Answer, Operation
from k8slite.lab.workloads.workload import Failed

ACQUIRE: Final = Operation("acquire", returns=protocol.token)
RELEASE: Final = Operation("release")
READY_MADE_LEASE_SECONDS: Final = 5.0
LEASE_SHARE: Final = 0.8
"""A holder releases the lock after this share of its lease."""
LINGER_SECONDS: Final = 2.0
"""The lock is held for so long after a fault, as a killed pod is not seen to be down at once."""
ANNOUNCED_SECONDS: Final = 5.0
"""How long after its announcement a fault can still begin."""
HOLDER_SECONDS: Final = 1.0
"""How long a fault waits for the lock to get a holder."""
ORPHAN_SECONDS: Final = 30.0
"""How long the lock may stay with a client that is gone, if its lease is not known."""
POLL_SECONDS: Final = 0.01
EXPIRY_JITTER_SECONDS: Final = 1.0
"""How much leases may differ in length, since many services count them in whole seconds."""
FINAL_TURNS: Final = 6
"""How often the lock is passed on at the end, as a run full of faults has few such changes."""


@attrs.frozen(kw_only=True)
class LockLoad(ApplicationLoad):
    """Acquires and releases one lock. Finds two holders, and fencing tokens that do not grow."""

    kind = "lock"
    operations = LockHistory.functions
    writes = LockHistory.functions
    conditional = ("acquire",)
    checker = LockHistory

    lease: float = option_of(LockHistory, "lease")

    def driver(self) -> type[Driver]:
        return _LockDriver

    @property
    def known_lease(self) -> float:
        """The lease duration from the scenario, or else from a built-in client, or else 0."""
        if self.lease or not self.client.use:
            return self.lease
        written = dict(self.client.env).get("CLIENT_LEASE", "")
        return float(written) if written.isdecimal() else READY_MADE_LEASE_SECONDS

    def history_checker(self) -> LockHistory:
        return LockHistory(lease=self.known_lease)


class _Trial:
    """Tracks faults to determine how long the current holder must keep the lock.

    A trial begins with a fault. It ends when the application refuses a rival although it is well
    again, since only then can it show that it has forgotten the holder.
    """

    def __init__(self) -> None:
        self.is_on = False
        self._faults: set[int] = set()
        self._down: set[str] = set()
        self._not_before = -math.inf

    def begin(self, seconds_min: float) -> None:
        self.is_on, self._not_before = True, trio.current_time() + seconds_min

    def saw(self, record: Record, pods: set[str]) -> None:
        if type(record) is FaultStarted:
            self._faults.add(record.id)
            self.begin(0.0)
        elif type(record) is FaultEnded and record.id in self._faults:
            self._faults.remove(record.id)
            self.begin(LINGER_SECONDS)
        elif type(record) is Readiness and record.name in pods:
            (self._down.add if record.state == "unready" else self._down.discard)(record.name)

    def saw_new_leader(self, round_seconds: float) -> None:
        """Let the trial last one more round. A longer hold would count towards the failover."""
        self._faults.clear()
        self._down.clear()
        self._not_before = trio.current_time() + round_seconds

    def saw_refusal(self, invoked: float) -> None:
        if not (self._faults or self._down) and invoked >= self._not_before:
            self.is_on = False


class _LockDriver(Driver):
    """A client holds the lock until its next turn, or through a fault, while the others try."""

    load: LockLoad

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._trying = trio.Lock()
        self._trial = _Trial()
        self._hold_max = LEASE_SHARE * self.load.known_lease or math.inf
        self._pods: set[str] = set()
        self._leader = ""
        self._holder: Client | None = None
        self._since = 0.0
        """When the holder began to acquire the lock, which is the earliest start of its lease."""
        self._is_prolonged = False
        """Whether the holder has passed up its turn to release the lock."""
        self._takeovers: list[float] = []
        """The ages at which prolonged holds were lost to a rival."""
        self._orphan_until = -math.inf
        """The time until which a client that was replaced may still have the lock."""
        self._refusals: set[str] = set()
        """The errors with which the healthy application says that the lock is taken."""

    async def try_out(self, client: Client) -> tuple[Operation, Answer]:
        async with self._trying:  # or the others would seem to be refused
            operation, answer = await self.call(client, ACQUIRE)
            return await self.call(client, RELEASE) if client.holds else (operation, answer)

    async def prepare(self) -> None:
        """Have clients contend for a held lock, to learn how the application refuses them."""
        await super().prepare()
        for client in [each for each in self.pool.clients if each.works]:
            await self.call(client, ACQUIRE)
        await self._release_all()

    def choose(self, client: Client) -> Operation:
        return RELEASE if client.holds else ACQUIRE

    @property
    def _is_held(self) -> bool:
        return self._holder is not None and self._holder.holds

    def _rivals(self, holder: Client) -> list[Client]:
        others = [each for each in self.pool.clients if each is not holder]
        return [each for each in others if each.works] or others

    def stand_in(self, client: Client) -> Client:
        is_young = trio.current_time() - self._since < self._hold_max
        is_holding = client is self._holder and client.holds and self._trial.is_on and is_young
        if not (is_holding and (rivals := self._rivals(client))):
            return client
        self._is_prolonged = True
        return self.rng.choice([each for each in rivals if not each.turn.locked()] or rivals)

    async def call(self, client: Client, operation: Operation) -> tuple[Operation, Answer]:
        invoked = trio.current_time()
        if operation is RELEASE and client is self._holder:
            self._holder = None
        _, answer = await super().call(client, operation)
        if client.holds:
            if self._is_held and self._is_prolonged and self._holder is not client:
                self._takeovers.append(age := trio.current_time() - self._since)
                self._hold_max = min(self._hold_max, LEASE_SHARE * age)
            self._holder, self._since, self._is_prolonged = client, invoked, False
        elif self._is_held and self._is_rejection(client, operation, answer):
            if self.pool.is_strict:
                self._refusals.add(_without_numbers(answer.error))
            self._trial.saw_refusal(invoked)
        return operation, answer

    def saw(self, client: Client, operation: Operation, answer: Answer) -> None:
        client.holds = operation is ACQUIRE and answer.outcome == "ok"
        if answer.outcome == "info":
            self._expect_orphan()

    def _expect_orphan(self) -> None:
        """Record that a departed client may hold the lock, as after an unknown outcome."""
        self._orphan_until = trio.current_time() + (2 * self.load.known_lease or ORPHAN_SECONDS)

    def _is_rejection(self, client: Client, operation: Operation, answer: Answer) -> bool:
        """Whether an acquire was refused. During a long hold, this relies on the error text."""
        is_kept = self._is_held and self._trial.is_on
        if not (self._refusals and (is_kept or trio.current_time() < self._orphan_until)):
            return super()._is_rejection(client, operation, answer)
        is_known = _without_numbers(answer.error) in self._refusals
        if is_refusal := operation is ACQUIRE and answer.outcome == "fail" and is_known:
            self._failures = 0
        return is_refusal

    def saw_record(self, record: Record) -> None:
        super().saw_record(record)
        self._pods.update(self.pool.pods if type(record) is FaultStarted else ())
        self._trial.saw(record, self._pods)
        if type(record) is FaultEnded and math.isfinite(self._orphan_until):
            self._expect_orphan()  # an acquire that the fault has held up may arrive only now
        if type(record) is AppState and record.app == self.app:
            new = next((pod for pod in record.leaders if pod != self._leader), "")
            if new and self._leader:
                self._trial.saw_new_leader(self.processes / self.load.rate)
            self._leader = new or self._leader

    async def before_fault(self) -> None:
        self._trial.begin(ANNOUNCED_SECONDS)
        with trio.move_on_after(HOLDER_SECONDS):
            while not self._is_held:
                await trio.sleep(POLL_SECONDS)
        await super().before_fault()

    async def read_final_state(self) -> None:
        """Try the holder's rivals once more, pass the lock around, and leave it free."""
        if self._holder and self._is_held and self._is_prolonged:
            for rival in self._rivals(self._holder):
                if trio.current_time() - self._since < self._hold_max:
                    await self.call(rival, ACQUIRE)
        await self._release_all()
        serving = [each for each in self.pool.clients if each.works]
        for client in (serving * FINAL_TURNS)[: max(FINAL_TURNS, len(serving))]:
            await self.try_out(client)
        if self._takeovers and not self.load.known_lease:
            await self._measure_lease(self._takeovers)

    async def _release_all(self) -> None:
        for client in self.pool.clients:
            if client.holds:
                await self.call(client, RELEASE)

    async def _measure_lease(self, ages: list[float]) -> None:
        """Hold the lock as long again without a fault. If it is lost again, it has only expired."""
        self._takeovers, self._trial.is_on = [], False
        try:
            await self.call_until_ok(ACQUIRE)
        except Failed as failure:
            text = "the lock got a second holder, and whether it had expired cannot be measured"
            hint = "set the `lease` of the load"
            self.pool.doubt(f"{text}: {failure}; {hint}", voids=True, cause=Cause.UNREAD)
            return
        holder, since, lasted = self._holder, self._since, 0.0
        assert holder is not None
        while self._holder is holder and lasted < max(ages) + EXPIRY_JITTER_SECONDS:
            lasted = trio.current_time() - since
            await trio.sleep(RETRY_SECONDS / 2)
            await self.call(self._rivals(holder)[0], ACQUIRE)
        has_expired = self._holder is not holder
        await self._release_all()
        if has_expired and lasted >= RETRY_SECONDS / 2:
            self._record_lease(lasted, ages)

    def _record_lease(self, lasted: float, ages: list[float]) -> None:
        lease = max(lasted / 2, lasted - EXPIRY_JITTER_SECONDS)
        journal = self.pool.journal
        facts = {"load": self.pool.load, "seconds": lease, "measured": lasted}
        journal.write(Observation(journal.now(), LEASE_TOPIC, facts))
        if unclear := [age for age in ages if lease <= age < lasted - RETRY_SECONDS]:
            text = (
                f"the lock got a second holder after {seconds(unclear[0])}, and without a fault it "
                f"expires after about {seconds(lasted)}; set the `lease` of the load"
            )
            self.pool.doubt(text, cause=Cause.UNTESTED)


def _without_numbers(error: str) -> str:
    """The error without numbers and ids, which may name the holder and so change."""
    return re.sub(r"[-\w]*\d[-\w]*", "", error)
