"""A client of one member's etcd API, whose gets and puts arrive together and so form batches."""

import contextlib
import itertools
import random
from collections import Counter

import attrs
import trio

from k8slite.lab.checkers.store.history import History
from tests.campaign.members import Process
from tests.raftkv.etcd.bursts import Bursts, get, put
from tests.sim.workload import KEYS, Scene

PATIENCE_SECONDS = 10.0
PAUSE_SECONDS = 0.4


@attrs.define
class BurstCaller:
    """Records its calls in the history. Those without a result stay unknown."""

    here: Scene
    member: Process
    history: History
    rng: random.Random
    reached: Counter
    numbers: itertools.count = attrs.Factory(lambda: itertools.count(1))

    async def run(self):
        while True:
            with contextlib.suppress(OSError):
                client = Bursts(await trio.open_tcp_stream(*self.member.etcd_api))
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(client.run)
                    while not client.is_lost and await self._burst(client):
                        await trio.sleep(self.rng.random() * PAUSE_SECONDS)
                    nursery.cancel_scope.cancel()
            await trio.sleep(PAUSE_SECONDS)

    async def _burst(self, client):
        """Make some calls at once. Returns whether all have ended."""
        kinds = ["put"] * self.rng.choice((0, 2, 5)) + ["get"] * self.rng.choice((2, 4))
        answered = []
        with trio.move_on_after(PATIENCE_SECONDS):
            async with trio.open_nursery() as nursery:
                for kind in kinds:
                    operation, call = self._begin(kind)
                    client.start(call)
                    nursery.start_soon(self._record, operation, call, answered)
        self.reached[f"calls in bursts to {self.member.release}"] += sum(answered)
        return len(answered) == len(kinds)

    def _begin(self, kind):
        """Begin an operation, as a client of its own, since a client makes one at a time."""
        number, key = 1_000_000 * self.member.id + next(self.numbers), self.rng.choice(KEYS)
        operation = self.history.begin(self.here.time(), number, kind, key)
        if kind == "get":
            return operation, get(key)
        operation.argument = b"%d" % number
        return operation, put(key, operation.argument)

    async def _record(self, operation, call, answered):
        await call.ended.wait()
        assert call.status in ("OK", "UNAVAILABLE", None), call.received
        answered.append(call.status == "OK")
        if call.status == "OK":
            pairs = call.response.kvs if call.method == "Range" else []
            result = next(((kv.value, kv.mod_revision) for kv in pairs), None)
            operation.ok(self.here.time(), result, call.response.header.revision)
        self.here.note(str(operation))
