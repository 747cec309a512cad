"""A raftkv cluster on simulated hosts, whose Raft state is observed.

Owns the hosts m1, m2... and a record of their Raft cores. Every batch of effects is passed to the
Agreement checker; for this, methods of RaftNode are wrapped during a run.
"""

from __future__ import annotations

import random
import zlib
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, nullcontext
from typing import Any

import attrs
import trio

from k8slite.lab.checkers.store.agreement import Agreement
from netsim.hosts import SimHost
from netsim.life import CURRENT_LIFE
from netsim.world import World
from raftkv.base.host import Address, Disk
from raftkv.client import KvClient, open_client
from raftkv.errors import Corrupt, StorageFailed
from raftkv.raft.effects import Effects, Role
from raftkv.raft.log import RaftLog
from raftkv.raft.messages import NORMAL, Entry
from raftkv.raft.node import RaftNode
from raftkv.server import Server, ServerConfig, open_server
from raftkv.server.corruption import CorruptionChecker
from raftkv.server.integrity import Integrity
from raftkv.storage.replay import ANYBODY, Identity, Recovered
from raftkv.storage.wal import Wal
from raftkv.wire.framing import unpack
from tests.sim.replayed import Replayed

CLIENT_PORT = 2379
PEER_PORT = 2380


@attrs.define
class Members:
    """The members of a cluster, by host name."""

    world: World
    configs: dict[str, ServerConfig]
    running: dict[str, Server] = attrs.field(factory=dict)
    exits: tuple[type[Exception], ...] = (StorageFailed,)
    """What ends a member's process as it should."""
    lost: list[str] = attrs.field(factory=list)
    """Those whose disk is not the one they had: what they say means nothing."""
    beside: Callable[[Server, SimHost], Any] = lambda server, host: nullcontext()
    """Opens what else runs in each member's process."""

    @property
    def names(self) -> list[str]:
        return list(self.configs)

    @property
    def endpoints(self) -> list[Address]:
        return [Address(name, CLIENT_PORT) for name in self.configs]

    def start(self) -> None:
        for name in self.configs:
            self._start(name)

    def add(self, name: str, config: ServerConfig) -> None:
        """Start another member."""
        self.configs[name] = config
        self._start(name)

    def _start(self, name: str) -> None:
        host = self.world.host(name)
        # A failing disk ends the process, as it should. Any other exception is a bug and ends the
        # run.
        host.exit_on = self.exits
        host.start(self._serve, host, self.configs[name])

    async def _serve(self, host: SimHost, config: ServerConfig) -> None:
        async with open_server(config, host) as server, self.beside(server, host):
            self.running[host.name] = server
            try:
                await trio.sleep_forever()
            finally:
                if self.running.get(host.name) is server:
                    del self.running[host.name]

    def leader(self) -> str | None:
        """The host of the running leader with the newest term, if there is one."""
        leaders = [
            (server.replica.node.term, name)
            for name, server in self.running.items()
            if server.is_leader and self.world.hosts[name].alive and name not in self.lost
        ]
        return max(leaders)[1] if leaders else None

    @staticmethod
    def draw(
        world: World, rng: random.Random, count: int, *, peers_always: bool = False
    ) -> Members:
        """Draw `count` members, with random timings and snapshot intervals.

        `peers_always`: a single member listens for peers, too.
        """
        ids = range(1, count + 1)
        peers = {id_: Address(f"m{id_}", PEER_PORT) for id_ in ids}
        snapshot_entries = rng.choice((15, 40, 100, 1000))
        common: dict[str, Any] = {
            "election_ticks": rng.choice((5, 10)),
            "snapshot_entries": snapshot_entries,
            "catch_up_entries": rng.choice((0, 5, snapshot_entries)),
            "progress_seconds": rng.choice((1.0, 10.0)),
            "check_seconds": world.rng("checks").choice((1.0, 60.0)),
        }
        configs = {
            f"m{id_}": ServerConfig(
                id=id_,
                name=f"m{id_}",
                data_dir="data",
                client_address=Address(f"m{id_}", CLIENT_PORT),
                peer_address=Address(f"m{id_}", PEER_PORT),
                peers=peers if count > 1 or peers_always else {},
                tick_seconds=0.1 * rng.uniform(0.9, 1.1),
                campaign_at_start=id_ == 1,
                **common,
            )
            for id_ in ids
        }
        for name in configs:
            world.host(name).clock_rate = rng.uniform(0.9, 1.1)
        return Members(world, configs)


def replayed(log: dict[int, Entry]) -> Replayed:
    """The whole history, replayed from the log gathered by `observed`."""
    found = Replayed()
    for index in range(1, max(log) + 1):
        entry = log[index]
        if entry.kind == NORMAL and entry.data:
            for command in unpack(entry.data):
                found.apply(command)
    return found


@asynccontextmanager
async def cluster(
    world: World, size: int = 3, *, configure: Callable[[Members], None] = lambda members: None
) -> AsyncIterator[tuple[Members, KvClient]]:
    """Run `count` members and a client, with a leader elected. `configure` may change configs."""
    peers = {number: Address(f"m{number}", PEER_PORT) for number in range(1, size + 1)}
    configs = {
        f"m{number}": ServerConfig(
            id=number,
            data_dir="data",
            client_address=Address(f"m{number}", CLIENT_PORT),
            peer_address=peers[number],
            peers=peers,
            campaign_at_start=number == 1,
        )
        for number in peers
    }
    members = Members(world, configs)
    configure(members)
    members.start()
    host = world.host("client")
    async with open_client(members.endpoints, host.net, rng=host.rng) as kv:
        await kv.put(b"begin", b"")
        yield members, kv


@contextmanager
def observed(
    agreement: Agreement, reached: Counter[str], log: dict[int, Entry] | None = None
) -> Iterator[None]:
    """Pass the state of every Raft core in this process to the checker, and count events.

    Committed entries are collected in `log`.
    """
    take_effects, persisted = RaftNode.take_effects, RaftNode.persisted
    take_committed = RaftNode.take_committed
    truncate_from, open_wal = RaftLog.truncate_from, Wal.open
    compared, check_heartbeats = CorruptionChecker.applied, Integrity.check_heartbeats
    committed = {} if log is None else log

    def observing_take(node: RaftNode) -> Effects:
        effects = take_effects(node)
        member = node.status().id
        if node.role is Role.LEADER and node.term not in agreement.leaders:
            reached["elections"] += 1
        if node.role is Role.LEADER:
            agreement.saw_leader(member, node.term)
        reached["snapshots installed"] += effects.snapshot is not None
        reached["reads failed"] += len(effects.failed_reads)
        return effects

    def observing_committed(node: RaftNode) -> list[Entry]:
        entries = take_committed(node)
        member = node.status().id if entries else 0
        for entry in entries:
            digest = zlib.crc32(entry.data, entry.kind)
            agreement.saw_committed(member, entry.index, entry.term, digest)
            committed.setdefault(entry.index, entry)
        return entries

    def observing_persisted(node: RaftNode, effects: Effects) -> None:
        persisted(node, effects)
        life = CURRENT_LIFE.get()
        if effects.hard_state is not None and life is not None and life.alive:
            state = effects.hard_state
            agreement.saw_member(node.status().id, life.number, state.term, state.commit)

    def counting_truncate(raft_log: RaftLog, index: int) -> None:
        reached["log truncated"] += 1
        truncate_from(raft_log, index)

    def counting_comparison(
        comparing: CorruptionChecker, index: int, command: Any, result: list[Any]
    ) -> None:
        reached["states compared"] += command[1] > 0
        compared(comparing, index, command, result)

    async def counting_open(
        disk: Disk, identity: Identity = ANYBODY, **options: Any
    ) -> tuple[Wal, Recovered]:
        try:
            wal, recovered = await open_wal(disk, identity, **options)
        except Corrupt:
            reached["damage refused"] += 1
            raise
        reached["torn tail cut"] += recovered.tail.torn
        reached["restarted with a log"] += recovered.last_index > 1
        return wal, recovered

    # No simulated fault may get a shortened log this far, so the core's assertion must see it.
    Integrity.check_heartbeats = lambda *_: None
    CorruptionChecker.applied = counting_comparison  # type: ignore[method-assign]  # for this run
    RaftLog.truncate_from = counting_truncate  # type: ignore[method-assign]  # for this run
    Wal.open = counting_open  # type: ignore[method-assign,assignment]  # for this run
    RaftNode.take_effects = observing_take  # type: ignore[method-assign,assignment]  # for this run
    RaftNode.take_committed = observing_committed  # type: ignore[method-assign]  # for this run
    RaftNode.persisted = observing_persisted  # type: ignore[method-assign,assignment]  # for this run
    try:
        yield
    finally:
        Integrity.check_heartbeats = check_heartbeats
        CorruptionChecker.applied = compared  # type: ignore[method-assign]  # as it was
        RaftLog.truncate_from = truncate_from  # type: ignore[method-assign]  # as it was
        Wal.open = open_wal  # type: ignore[method-assign]  # as it was
        RaftNode.take_effects = take_effects  # type: ignore[method-assign]  # as it was
        RaftNode.take_committed = take_committed  # type: ignore[method-assign]  # as it was
        RaftNode.persisted = persisted  # type: ignore[method-assign]  # as it was
