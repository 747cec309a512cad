"""Simulates failovers with raftkv's real Raft core and modelled links, disks and clients. Pure.

Whole servers on `netsim` would need about 50 times the CPU time for each trial. A test checks that
they give the same outages.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

import attrs

from raftkv.base.host import Address
from raftkv.bench.processes import BenchFailed
from raftkv.bench.sites.formulas import ELECTION_TICKS, Conditions
from raftkv.raft import Effects, Message, RaftConfig, RaftNode, Restored, Role
from raftkv.server.config import ServerConfig

PATIENCE_ELECTIONS: Final = 100
WRITES, WRITES_IN_FLIGHT = 8, 4
"""The load before the fault. It leaves the followers with logs of different lengths."""
LOAD, PROBE = b"load", b"probe"


@attrs.frozen(kw_only=True)
class Model:
    """A cluster and its surroundings. Times are in seconds, and `latency` is one way."""

    members: int
    election_seconds: float
    latency: float = 0.0
    jitter: float = 0.0
    sync_seconds: float = Conditions().sync_seconds
    hop_seconds: float = Conditions().work_seconds / 2
    """The time to send and to process a message."""
    exit_seconds: float = 0.04
    """From SIGKILL until the sockets close. Linux first ends the member's asynchronous I/O."""

    def configs(self) -> list[RaftConfig]:
        """Return the configuration that `raftkv serve` would give each member's core."""
        peers = {number: Address(f"m{number}", 0) for number in range(1, self.members + 1)}
        return [
            ServerConfig(
                id=number,
                client_address=address,
                peer_address=address,
                peers=peers,
                election_ticks=ELECTION_TICKS,
                campaign_at_start=number == 1,
            ).raft()
            for number, address in peers.items()
        ]


def simulate(model: Model, fault: str, trials: int, seed: int) -> Iterable[float]:
    """Yield the outage of each trial in seconds. Raises BenchFailed if no leader emerges.

    A killed leader closes its connections. A frozen or partitioned leader only falls silent.
    """
    configs = model.configs()
    for trial in range(trials):
        cluster = _Cluster(model, configs, random.Random(f"{seed}/{trial}"))
        yield cluster.fail_over(closes_connections=fault == "kill")


class _Cluster:
    """One trial: a queue of timed events that drives the cores."""

    def __init__(self, model: Model, configs: list[RaftConfig], rng: random.Random) -> None:
        self._model = model
        self._rng = rng
        self._now = 0.0
        self._events: list[tuple[float, int, int, Callable[[], object]]] = []
        self._order = itertools.count()
        self._arrivals: dict[tuple[int, int], float] = {}
        self._syncing: set[int] = set()
        self._probed_term = 0
        self._writer = 0
        """The member that has acknowledged the client's latest write."""
        voters = [config.id for config in configs]
        self._nodes = {each.id: RaftNode(each, Restored(), voters, rng) for each in configs}
        self._tick_seconds = model.election_seconds / ELECTION_TICKS
        for member in voters:
            self._after(0, member, lambda: None)
            self._after(rng.random() * self._tick_seconds, member, partial(self._tick, member))

    def fail_over(self, *, closes_connections: bool) -> float:
        """Fail the leader under load. Returns the time until a new write is acknowledged."""
        model = self._model
        self._run_until_written()
        leader = self._writer
        write_seconds = 2 * (model.latency + model.hop_seconds) + model.jitter + model.sync_seconds
        interval = write_seconds / WRITES_IN_FLIGHT
        for number in range(WRITES):
            self._after(number * interval, leader, partial(self._propose, leader, LOAD))
        failed_at = self._now + (WRITES - self._rng.random()) * interval
        while self._events[0][0] < failed_at:
            self._step()
        self._now = failed_at
        del self._nodes[leader]
        for member, node in self._nodes.items() if closes_connections else ():
            delay = model.exit_seconds + self._transit(leader, member)
            self._after(delay, member, partial(node.report_gone, leader))
        self._run_until_written()
        return self._now + model.hop_seconds - failed_at

    def _run_until_written(self) -> None:
        self._writer = self._probed_term = 0
        deadline = self._now + PATIENCE_ELECTIONS * self._model.election_seconds
        while not self._writer:
            self._step()
            if self._now > deadline:
                raise BenchFailed(
                    f"{self._model.members} simulated members found no leader within "
                    f"{PATIENCE_ELECTIONS} election timeouts of {self._model.election_seconds:g} "
                    "s; raise --election-timeout, or lower --latency"
                )

    def _after(self, seconds: float, member: int, action: Callable[[], object]) -> None:
        heapq.heappush(self._events, (self._now + seconds, next(self._order), member, action))

    def _step(self) -> None:
        self._now, _, member, action = heapq.heappop(self._events)
        if node := self._nodes.get(member):
            action()
            self._carry_out(member, node)

    def _tick(self, member: int) -> None:
        self._nodes[member].tick()
        self._after(self._tick_seconds, member, partial(self._tick, member))

    def _propose(self, member: int, data: bytes) -> None:
        if self._nodes[member].role is Role.LEADER:
            self._nodes[member].propose(data)

    def _carry_out(self, member: int, node: RaftNode) -> None:
        # A new leader announces itself to the client, which sends its waiting write at once.
        if node.role is Role.LEADER and node.term > self._probed_term:
            self._probed_term = node.term
            self._after(2 * self._model.hop_seconds, member, partial(self._propose, member, PROBE))
        while member not in self._syncing and node.has_effects():
            effects = node.take_effects()
            self._send(effects.messages_before_sync)
            for entry in effects.committed:
                node.applied_to(entry.index)
                if entry.data == PROBE and entry.term == node.term and node.role is Role.LEADER:
                    self._writer = member
            if effects.must_sync:
                self._syncing.add(member)
                finish = partial(self._persist, member, effects)
                self._after(self._model.sync_seconds, member, finish)
            else:
                self._persist(member, effects)

    def _persist(self, member: int, effects: Effects) -> None:
        self._syncing.discard(member)
        self._send(effects.messages_after_sync)
        self._nodes[member].persisted(effects)

    def _send(self, messages: list[Message]) -> None:
        for message in messages:
            if node := self._nodes.get(message.to):
                seconds = self._transit(message.sender, message.to)
                self._after(seconds, message.to, partial(node.step, message))

    def _transit(self, source: int, target: int) -> float:
        """Return the time that a message takes. As in TCP, it overtakes no earlier message."""
        model = self._model
        arrival = self._now + model.hop_seconds + model.latency + model.jitter * self._rng.random()
        arrival = max(arrival, self._arrivals.get((source, target), 0.0) + 1e-9)
        self._arrivals[source, target] = arrival
        return arrival - self._now
