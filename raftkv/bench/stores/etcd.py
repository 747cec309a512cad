"""Runs a cluster of etcd for comparison: Debian's etcd-server on free loopback ports.

Owns the processes. Finds and moves the leader through etcd's gRPC API.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path

import trio

from raftkv.base.etcd_program import member_flags
from raftkv.base.grpc.channel import Channel
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.status import GrpcError
from raftkv.bench.load.observing import status_of
from raftkv.bench.processes import BenchFailed, CpuSets, Running, free_ports, open_processes
from raftkv.bench.stores.clients import open_channels
from raftkv.bench.stores.links import NO_WIRES, Links

LOOK_AGAIN_SECONDS = 0.005
ANSWER_SECONDS = 5.0
START_SECONDS = 30.0
MOVE_LEADER = Method("/etcdserverpb.Maintenance/MoveLeader", MESSAGES["MoveLeaderResponse"])


def find_etcd() -> str:
    """The path of etcd: $ETCD, or `etcd` in the PATH. Raises BenchFailed."""
    path = os.environ.get("ETCD") or shutil.which("etcd")
    if path is None:
        raise BenchFailed(
            "etcd is not installed: apt install etcd-server, or set $ETCD to its path"
        )
    return path


def version(program: str = "") -> str:
    """The version of etcd, such as `3.4.23`. Raises BenchFailed."""
    program = program or find_etcd()
    try:
        printed = subprocess.run(
            [program, "--version"], capture_output=True, text=True, check=False
        )
    except OSError:
        raise BenchFailed(f"cannot run {program}") from None
    if not (words := printed.stdout.partition("etcd Version:")[2].split()):
        raise BenchFailed(f"{program} is not etcd: its --version names no etcd version")
    return words[0]


@contextlib.asynccontextmanager
async def open_etcd(
    size: int,
    directory: Path,
    *,
    options: Sequence[str] = (),
    wires: Links = NO_WIRES,
    cpus: CpuSets = (),
) -> AsyncIterator[Running]:
    """Run `size` members with data below `directory`, fsync and default settings."""
    program = find_etcd()
    ports = free_ports(2 * size)
    listens = [f"127.0.0.1:{port}" for port in ports[:size]]
    endpoints = [f"127.0.0.1:{port}" for port in ports[size:]]
    async with wires.open(listens) as seen:
        peers = {f"m{number}": where for number, where in enumerate(seen, 1)}
        commands = [
            [program, *flags(name, directory / name, client, peers, peer), *options]
            for name, client, peer in zip(peers, endpoints, listens, strict=True)
        ]
        async with open_processes("etcd", endpoints, commands, directory, cpus=cpus) as running:
            with trio.fail_after(START_SECONDS):
                await leader_of(running)
            yield running


def flags(
    name: str,
    data: Path,
    client: str,
    peers: Mapping[str, str],
    peer_listen: str,
    scheme: str = "http",
) -> list[str]:
    """Return the flags of one member. All addresses are `HOST:PORT`."""
    urls = {peer: f"{scheme}://{address}" for peer, address in peers.items()}
    own = member_flags(name, data, f"{scheme}://{client}", urls, f"{scheme}://{peer_listen}")
    return [*own, f"--quota-backend-bytes={8 << 30}", "--log-level=error"]


async def leader_of(running: Running) -> int:
    """Wait for a leader. Returns its number (from 0)."""
    async with _open_channels(running) as channels:
        return await _leader_among(running, channels)


async def move_leader(running: Running, member: int) -> None:
    """Move leadership until this member (from 0) leads."""
    async with _open_channels(running) as channels:
        while (leader := await _leader_among(running, channels)) != member:
            with trio.move_on_after(ANSWER_SECONDS), contextlib.suppress(GrpcError):
                target = (await status_of(channels[member])).header.member_id
                request = MESSAGES["MoveLeaderRequest"](targetID=target)
                await channels[leader].unary(MOVE_LEADER, request)
            await trio.sleep(LOOK_AGAIN_SECONDS)


def _open_channels(running: Running) -> contextlib.AbstractAsyncContextManager[list[Channel]]:
    return open_channels(running.addresses, running.contexts())


async def _leader_among(running: Running, channels: Sequence[Channel]) -> int:
    while True:
        running.check()
        for number in running.alive:
            with trio.move_on_after(ANSWER_SECONDS), contextlib.suppress(GrpcError):
                status = await status_of(channels[number])
                if status.leader == status.header.member_id:
                    return number
        await trio.sleep(LOOK_AGAIN_SECONDS)
