"""Simulates store failovers, and prints what clients saw as JSON: `python FILE SEED...`.

This script runs with the `raftkv` and `netsim` of either commit. It therefore imports nothing from
`bench`, and uses only what version 1.2 already had. All times are simulated.
"""

from __future__ import annotations

import contextlib
import json
import logging
import sys
from collections.abc import AsyncIterator
from functools import partial
from itertools import combinations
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

    def __str__(self) -> str:
        words = f"{self.fault}, {self.size} members, RTT {1000 * self.round_trip:g} ms"
        words += f", timeout {self.heartbeat * self.election_ticks:g} s"
        words += f", fsync {1000 * self.fsync:g} ms" if self.fsync else ""
        return words + (f", firewall at the {self.firewall}" if self.firewall else "")


CASES: Final = [
    case
    for fault in ("kill", "freeze", "handover")
    for case in (
        Case(fault),
        Case(fault, size=5, round_trip=0.075),
        Case(fault, round_trip=0.15),
        Case(fault, round_trip=0.2, heartbeat=0.025, election_ticks=120),
        Case(fault, size=7, round_trip=0.3, election_ticks=30),
        Case(fault, fsync=0.1),
        Case(fault, firewall="client"),
        Case(fault, firewall="members"),
    )
]


class Outcome(NamedTuple):
    outage_seconds: float
    split_votes: int
    errors: list[str]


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
                faults.enter_context(world.delay(a, b, case.round_trip / 2))
                faults.enter_context(world.delay(b, a, case.round_trip / 2))
        for name in names:
            faults.enter_context(world.slow_disk(name, case.fsync))
        endpoints = [Address(name, 2379) for name in names]
        async with open_client(endpoints, client.net, rng=client.rng) as kv:
            # Watches stay with the member that answers first, which must be the one that fails.
            with world.delay("client", "m2", case.round_trip):
                await kv.put(b"busy", b"")
            yield servers, kv


async def fail_over(world: netsim.World, case: Case) -> Outcome:
    """Fail the leader after a compaction, under a writer, a quiet watch and a waiting candidate."""
    errors: list[str] = []

    @contextlib.asynccontextmanager
    async def counted(who: str) -> AsyncIterator[None]:
        try:
            with trio.fail_after(FIREWALL_SECONDS + PATIENCE_SECONDS):
                yield
        except (KvError, trio.TooSlowError) as error:
            errors.append(f"{who}: {type(error).__name__}")

    async def watch() -> None:
        async with counted("watch"), kv.watch(b"job/holder") as events:
            await anext(events)

    async def stand_by() -> None:
        async with counted("candidate"), open_candidacy(kv, b"job", b"", ttl=PATIENCE_SECONDS):
            pass

    async with _open_store(world, case) as (servers, kv), trio.open_nursery() as nursery:
        await kv.put(b"job/holder", b"")
        nursery.start_soon(watch)
        nursery.start_soon(stand_by)
        await trio.sleep(1 + 7 * case.round_trip + (FIREWALL_SECONDS if case.firewall else 0))
        await trio.sleep(world.rng("phase").random())
        await kv.put(b"busy", b"")
        await kv.compact(await kv.put(b"busy", b""))
        await kv.put(b"busy", b"")
        assert servers[0].is_leader
        began = trio.current_time()
        term = servers[0].term
        async with counted("write"):
            await _inject(world, kv, case.fault)
            await kv.put(b"busy", b"")
        outage = trio.current_time() - began
        await trio.sleep(1)
        async with counted("write"):
            await kv.delete(b"job/holder")
    return Outcome(outage, max(0, max(each.term for each in servers) - term - 1), errors)


async def _inject(world: netsim.World, kv: KvClient, fault: str) -> None:
    if fault == "kill":
        world.crash("m1", power=False)
    elif fault == "freeze":
        world.pause("m1")
    else:
        await kv.move_leader(2)


if __name__ == "__main__":
    logging.disable(logging.CRITICAL)
    seeds = [int(word) for word in sys.argv[1:]]
    runs = {
        str(case): [netsim.run(seed, fail_over, case).result for seed in seeds] for case in CASES
    }
    json.dump(runs, sys.stdout)
