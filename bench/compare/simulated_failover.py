"""Simulates failovers, and prints what clients saw as JSON: `python FILE SEED CASES ROUNDS`.

This script runs with the `raftkv` and `netsim` of either commit. It therefore imports nothing from
`bench`, and uses only what version 1.2 already had. All times are simulated.
"""

from __future__ import annotations

import contextlib
import json
import logging
import random
import sys
from collections.abc import AsyncIterator
from functools import partial
from itertools import combinations, product
from typing import Any, Final, NamedTuple

import trio

import netsim
from raftkv.base.host import Address, Listener, Net
from raftkv.client import KvClient, open_client
from raftkv.client.election import open_candidacy
from raftkv.errors import KvError
from raftkv.server import Server, ServerConfig, open_server

FIREWALL_SECONDS: Final = 30
PATIENCE_SECONDS: Final = 60
PING_SECONDS: Final = 10
LEADER_FAULTS: Final = ("kill", "freeze", "handover")
FOLLOWER_FAULTS: Final = ("", "killed", "frozen", "briefly absent")
SNAPSHOT_ENTRIES: Final = 25
LARGE_VALUE: Final = bytes(100_000)


class Case(NamedTuple):
    """A cluster whose leader m1 fails. The client is beside m2, which gets any handover."""

    fault: str
    size: int = 3
    round_trip: float = 0.0
    heartbeat: float = 0.1
    election_ticks: int = 10
    fsync: float = 0.0
    firewall: str = ""
    """Whose idle connections are forgotten: those of the "client" or of the "members"."""
    jitter: float = 0.0
    follower_fault: str = ""
    """What happens to the `followers` before the leader fails."""
    followers: tuple[int, ...] = ()
    slow_ping: bool = False
    """Whether the client's last ping before the failure is delayed."""

    def __str__(self) -> str:
        words = f"{self.fault}, {self.size} members, RTT {1000 * self.round_trip:g} ms"
        words += f", timeout {self.election_ticks} x {1000 * self.heartbeat:g} ms"
        words += f", jitter {1000 * self.jitter:g} ms" if self.jitter else ""
        names = " and ".join(f"m{number}" for number in self.followers)
        words += f", {names} {self.follower_fault}" if names else ""
        words += ", a slow ping" if self.slow_ping else ""
        words += f", fsync {1000 * self.fsync:g} ms" if self.fsync else ""
        return words + (f", firewall at the {self.firewall}" if self.firewall else "")


def draw_cases(seed: int, count: int) -> list[Case]:
    """Draw distinct cases. Every twelve pair each leader fault with each state of the followers."""
    rng = random.Random(seed)
    pairs = list(product(FOLLOWER_FAULTS, LEADER_FAULTS))
    cases: dict[Case, None] = {}
    while len(cases) < count:
        follower_fault, fault = pairs[len(cases) % len(pairs)]
        cases[_draw_case(rng, fault, follower_fault)] = None
    return list(cases)


def _draw_case(rng: random.Random, fault: str, follower_fault: str) -> Case:
    is_lasting = follower_fault in ("killed", "frozen")
    size = rng.choice((5, 7) if is_lasting else (3, 3, 5, 7))
    count = rng.randint(1, size // 2 - 1) if is_lasting else int(bool(follower_fault))
    followers = rng.sample(range(3 if fault == "handover" else 2, size + 1), count)
    heartbeat = rng.choice((0.05, 0.1, 0.1, 0.25))
    election_ticks = rng.choice((10, 10, 20, 30, 50))
    # This goes somewhat beyond the recommended tenth of the election timeout.
    delay_max = min(0.3, 0.15 * heartbeat * election_ticks)
    return Case(
        fault,
        size,
        round_trip=rng.choice((0, 1, 1)) * round(rng.uniform(0, delay_max), 3),
        heartbeat=heartbeat,
        election_ticks=election_ticks,
        fsync=rng.choice((0, 0, 1)) * round(rng.uniform(0, delay_max / 2), 3),
        firewall=rng.choice(("client", "members")) if rng.random() < 0.2 else "",
        jitter=rng.choice((0, 1)) * round(rng.uniform(0, delay_max / 4), 3),
        follower_fault=follower_fault,
        followers=tuple(sorted(followers)),
        slow_ping=rng.random() < 0.25,
    )


class Outcome(NamedTuple):
    outage_seconds: float
    split_votes: int
    errors: list[str]
    watch_outage_seconds: float
    """Until a watch that was on the old leader shows the first write after the failure."""


class _Flow(trio.abc.Stream):
    """A connection that silently drops everything once it has been idle for too long."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self._used_at = trio.current_time()

    def _is_known(self) -> bool:
        if is_known := trio.current_time() - self._used_at <= FIREWALL_SECONDS:
            self._used_at = trio.current_time()
        return is_known

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self._stream.send_all(data if self._is_known() else b"")

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        data = await self._stream.receive_some(max_bytes)
        if not self._is_known():
            await trio.sleep_forever()
        return data

    async def wait_send_all_might_not_block(self) -> None:
        await self._stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        await self._stream.aclose()


class _Firewalled:
    """A host, and its network, whose outgoing connections pass a stateful firewall."""

    def __init__(self, host: Any) -> None:
        self._host, self.net = host, self
        self._net: Net = host.net

    def __getattr__(self, name: str) -> Any:
        return getattr(self._host, name)

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        return _Flow(await self._net.open_stream(address))

    async def listen(self, address: Address) -> Listener:
        return await self._net.listen(address)


@contextlib.asynccontextmanager
async def _open_store(
    world: netsim.World, case: Case
) -> AsyncIterator[tuple[list[Server], KvClient]]:
    def host(name: str, role: str) -> Any:
        return _Firewalled(world.host(name)) if case.firewall == role else world.host(name)

    peers = {number: Address(f"m{number}", 2380) for number in range(1, case.size + 1)}
    servers = []
    for number, (name, _) in peers.items():
        config = ServerConfig(
            id=number,
            client_address=Address(name, 2379),
            peer_address=peers[number],
            peers=peers,
            campaign_at_start=number == 1,
            tick_seconds=case.heartbeat,
            election_ticks=case.election_ticks,
            snapshot_entries=SNAPSHOT_ENTRIES,
            yield_processor=lambda: None,
        )
        start = partial(open_server, config, host(name, "members"))
        servers.append(await world.host(name).enter(start))
    await trio.sleep(1)
    client = host("client", "client")
    names = [name for name, _ in peers.values()]
    with contextlib.ExitStack() as faults:
        for a, b in combinations(["client", *names], 2):
            if (a, b) != ("client", "m2"):
                faults.enter_context(world.delay(a, b, case.round_trip / 2, case.jitter))
                faults.enter_context(world.delay(b, a, case.round_trip / 2, case.jitter))
        for name in names:
            faults.enter_context(world.slow_disk(name, case.fsync))
        endpoints = [Address(name, 2379) for name in names]
        async with open_client(endpoints, client.net, rng=client.rng) as kv:
            # Watches stay with the member that answers first, which must be the one that fails.
            with world.delay("client", "m2", case.round_trip + 2 * case.jitter):
                await kv.put(b"busy", b"")
            yield servers, kv


async def fail_over(world: netsim.World, case: Case) -> Outcome:
    """Fail the leader after a compaction, under a writer, two watches and a waiting candidate."""
    errors: list[str] = []
    watch_ended_at: dict[bytes, float] = {}

    @contextlib.asynccontextmanager
    async def counted(who: str) -> AsyncIterator[None]:
        try:
            with trio.fail_after(FIREWALL_SECONDS + PATIENCE_SECONDS):
                yield
        except (KvError, trio.TooSlowError) as error:
            errors.append(f"{who}: {type(error).__name__}")

    async def watch(key: bytes) -> None:
        async with counted("watch"), kv.watch(key) as events:
            await anext(events)
        watch_ended_at[key] = trio.current_time()

    async def stand_by() -> None:
        async with counted("candidate"), open_candidacy(kv, b"job", b"", ttl=PATIENCE_SECONDS):
            pass

    async with _open_store(world, case) as (servers, kv), trio.open_nursery() as nursery:
        async with counted("follower's watch"):
            await _disturb_followers(world, kv, case)
        await kv.put(b"job/holder", b"")
        nursery.start_soon(watch, b"job/holder")
        nursery.start_soon(stand_by)
        await trio.sleep(1 + 7 * case.round_trip + (FIREWALL_SECONDS if case.firewall else 0))
        if case.slow_ping:
            await _delay_a_ping(world, kv)
        await trio.sleep(world.rng("phase").random())
        await kv.put(b"busy", b"")
        await kv.compact(await kv.put(b"busy", b""))
        nursery.start_soon(watch, b"after")
        await kv.put(b"busy", b"")
        assert servers[0].is_leader
        began = trio.current_time()
        term = servers[0].term
        async with counted("write"):
            await _inject(world, kv, case.fault)
            await kv.put(b"after", b"")
        outage = trio.current_time() - began
        await trio.sleep(1)
        async with counted("write"):
            await kv.delete(b"job/holder")
    split_votes = max(0, max(server.term for server in servers) - term - 1)
    return Outcome(outage, split_votes, errors, watch_ended_at[b"after"] - began)


async def _disturb_followers(world: netsim.World, kv: KvClient, case: Case) -> None:
    for number in case.followers:
        if case.follower_fault == "killed":
            world.crash(f"m{number}", power=False)
        elif case.follower_fault == "frozen":
            world.pause(f"m{number}")
        else:
            await _miss_a_snapshot(world, kv, f"m{number}")


async def _miss_a_snapshot(world: netsim.World, kv: KvClient, name: str) -> None:
    """Cut off a follower during writes and compactions. Raises Compacted if that ends its watch."""
    host = world.host("watcher")
    others = [other for other in world.host_names() if other not in (name, "watcher")]
    async with (
        open_client([Address(name, 2379)], host.net, rng=host.rng) as near,
        near.watch(b"missed") as events,
    ):
        with world.partition(name, others):
            world.reset_connections(name, "m1")
            await kv.put(b"missed", b"")
            for _ in range(SNAPSHOT_ENTRIES):
                await kv.compact(await kv.put(b"busy", LARGE_VALUE))
        await anext(events)


async def _delay_a_ping(world: netsim.World, kv: KvClient) -> None:
    """Slow down the leader's responses for one interval between the client's pings."""
    with world.delay("m1", "client", 0.7):
        until = trio.current_time() + PING_SECONDS
        while trio.current_time() < until:
            await kv.get(b"busy")


async def _inject(world: netsim.World, kv: KvClient, fault: str) -> None:
    if fault == "kill":
        world.crash("m1", power=False)
    elif fault == "freeze":
        world.pause("m1")
    else:
        await kv.move_leader(2)


if __name__ == "__main__":
    logging.disable(logging.CRITICAL)
    case_seed, case_count, rounds = map(int, sys.argv[1:])
    runs = {
        str(case): [netsim.run(seed, fail_over, case).result for seed in range(rounds)]
        for case in draw_cases(case_seed, case_count)
    }
    json.dump(runs, sys.stdout)
