"""Runs raftkv members for a measurement: `raftkv serve` on free loopback ports."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import trio

from raftkv.base.linux.host import OsHost
from raftkv.base.serve_command import PROGRAM, serve_command
from raftkv.bench.processes import (
    CpuSets,
    Running,
    free_ports,
    open_processes,
)
from raftkv.bench.stores.links import NO_WIRES, Links
from raftkv.client import Address, KvClient, open_client
from raftkv.client.selection import UNREACHABLE
from raftkv.errors import AuthError
from raftkv.wire.protocol import VERSION

LOOK_AGAIN_SECONDS = 0.005
ANSWER_SECONDS = 3.0
PAGE_KEYS = 10_000


@contextlib.asynccontextmanager
async def open_members(
    size: int,
    directory: Path,
    *,
    options: Sequence[str] = (),
    wires: Links = NO_WIRES,
    cpus: CpuSets = (),
    grpc: bool = False,
    program: Sequence[str] = PROGRAM,
) -> AsyncIterator[Running]:
    """Run `size` members with data below `directory`. m1 campaigns at once.

    With `grpc`, their endpoints serve etcd's API as well.
    """
    ports = free_ports(2 * size)
    names = [f"m{number}" for number in range(1, size + 1)]
    listens = [f"127.0.0.1:{port}" for port in ports[:size]]
    endpoints = [f"127.0.0.1:{port}" for port in ports[size:]]
    async with wires.open(listens) as seen:
        peers = dict(zip(names, seen, strict=True))
        commands = [
            serve_command(
                directory / name,
                *(["--listen-client-urls", f"http://{endpoint}"] if grpc else []),
                *options,
                program=program,
                name=name,
                client_listen="" if grpc else endpoint,
                peers=peers if size > 1 else None,
                peer_listen=listen if size > 1 else "",
            )
            for name, listen, endpoint in zip(names, listens, endpoints, strict=True)
        ]
        async with open_processes(
            "raftkv-grpc" if grpc else "raftkv",
            endpoints,
            commands,
            directory,
            ["--campaign"],
            cpus,
        ) as running:
            yield running


async def leader_of(running: Running) -> int:
    """Wait for a leader. Returns its number (from 0)."""
    host = OsHost()
    tls = running.tls.load("raftkv") if running.tls else None
    async with open_client(running.addresses, host.net, tls=tls, rng=host.rng) as kv:
        while True:
            running.check()
            for number, address in enumerate(running.addresses):
                with trio.move_on_after(ANSWER_SECONDS), contextlib.suppress(*UNREACHABLE):
                    if await _leads(kv, address):
                        return number
            await trio.sleep(LOOK_AGAIN_SECONDS)


async def _leads(kv: KvClient, address: Address) -> bool:
    try:
        return bool((await kv.status(address))["role"] == "leader")
    except AuthError:  # These two requests need no user.
        _, member, *_ = await kv.ask_member(address, ("hello", VERSION))
        return any(row[0] == member for row in await kv.ask_member(address, ("leader",)))


async def read_all(running: Running, prefix: bytes) -> dict[bytes, bytes]:
    """All keys and values with a prefix, by a linearizable read."""
    host = OsHost()
    found: dict[bytes, bytes] = {}
    end = prefix[:-1] + bytes((prefix[-1] + 1,))
    async with open_client(running.addresses, host.net, tls=running.contexts(), rng=host.rng) as kv:
        page = await kv.range(prefix, end, limit=PAGE_KEYS)
        while True:
            found |= {each.key: each.value for each in page.kvs}
            if not page.more:
                return found
            page = await kv.range(page.kvs[-1].key + b"\0", end, limit=PAGE_KEYS)
