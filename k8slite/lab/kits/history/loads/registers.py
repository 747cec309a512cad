"""Sends reads, writes and compare-and-set operations (the `register` workload)."""

from __future__ import annotations

from typing import Any, Final

import attrs
import trio

from k8slite.lab.journal import FaultEnded, FaultStarted, Record
from k8slite.lab.kits.history.checks.registers import RegisterHistory
from k8slite.lab.workloads.application import protocol
from k8slite.lab.workloads.application.load import (
    FINAL_SECONDS,
    RETRY_SECONDS,
    ApplicationLoad,
    Driver,
    for_each,
)
from k8slite.lab.workloads.application.pool import Client
from k8slite.lab.workloads.application.protocol import Answer, Operation
from k8slite.lab.workloads.workload import Failed
from raftkv.base.starvation import stretched

READS: Final = 0.5
WRITES: Final = 0.3
"""The shares of reads and of writes among the operations. The rest are compare-and-set."""
CALLS_PER_KEY: Final = 100
UNKNOWN_WEIGHT: Final = 20
"""How many calls a write with an unknown outcome counts for, as it makes the search harder."""


@attrs.frozen(kw_only=True)
class RegisterLoad(ApplicationLoad):
    """Reads, writes and compare-and-set on a few keys. Finds stale reads and lost updates."""

    kind = "register"
    operations = RegisterHistory.functions
    writes = ("write", "cas")
    conditional = ("cas",)
    checker = RegisterHistory

    def driver(self) -> type[Driver]:
        return _RegisterDriver


def _read(key: int) -> Operation:
    return Operation("read", key=key, returns=protocol.number_or_null)


class _RegisterDriver(Driver):
    """Drives the register workload, with all clients on one key until that key is full.

    The next key is used only after a write to it is acknowledged, so that no client reads a value
    left by an earlier run.
    """

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._keys: list[int] = []
        """The keys that have been used. The last one is in use."""
        self._last_key = 0
        self._room = 0
        self._seen = 0

    async def survey(self, client: Client) -> tuple[Operation, Answer]:
        """Read a key, to check that the client can report a missing key."""
        return _read(0), (await self.pool.peek(client, _read(0))).answer

    async def try_out(self, client: Client) -> tuple[Operation, Answer]:
        return await self.call(client, self._write())

    def choose(self, client: Client) -> Operation:
        draw = self.rng.random()
        if draw < READS:
            return _read(self._keys[-1])
        if draw < READS + WRITES or self._room <= 0:
            return self._write()
        return Operation("cas", [self._seen, self.new_value()], self._keys[-1])

    def saw_record(self, record: Record) -> None:
        """Leave the key when a fault begins or ends, so that no write covers up its damage."""
        super().saw_record(record)
        if type(record) in (FaultStarted, FaultEnded):
            self._room = 0

    def _write(self) -> Operation:
        if self._room > 0:
            return Operation("write", self.new_value(), self._keys[-1])
        self._last_key += 1
        return Operation("write", self.new_value(), self._last_key)

    def saw(self, client: Client, operation: Operation, answer: Answer) -> None:
        f, key, is_ok = operation.f, operation.key or 0, answer.outcome == "ok"
        if is_ok and self._room <= 0 and key > max(self._keys[-1:], default=0):
            self._keys.append(key)
            self._room = CALLS_PER_KEY
        if key not in self._keys[-1:]:
            return
        if is_ok:
            self._room -= 1
            self._seen = (answer.value[1] if f == "cas" else answer.value) or self._seen
        elif answer.outcome == "info" and f != "read":
            self._room -= UNKNOWN_WEIGHT

    async def read_final_state(self) -> None:
        """Read every key, as its last write may be lost. Any client may, as none may be stale."""
        unread, progress, error = list(self._keys), trio.current_time(), ""

        async def read(client: Client) -> None:
            """Read keys until none is left, or one fails."""
            nonlocal progress, error
            while unread:
                _, answer = await self.call(client, _read(key := unread.pop()))
                if answer.outcome != "ok":
                    error = answer.reason
                    unread.append(key)
                    return
                progress = trio.current_time()

        while unread:
            clients = self.one_for_each_pod()
            await for_each([each for each in clients if each.works] or clients, read)
            if unread and trio.current_time() > progress + stretched(FINAL_SECONDS):
                raise Failed(error)
            await trio.sleep(2 * RETRY_SECONDS if unread else 0)
        # Replicas that have diverged show only if the same key is read beside each.
        serving = [each for each in self.one_for_each_pod() if each.works]
        await for_each(serving, lambda client: self.call(client, _read(self._keys[-1])))
