"""Runs a cluster of etcd for comparison: Debian's etcd-server on free loopback ports.

Owns the processes. Finds the leader by etcd's JSON gateway.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import urllib.error
import urllib.request
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any

import trio

from raftkv.base.etcd_program import member_flags
from raftkv.bench.processes import BenchFailed, CpuSets, Running, free_ports, open_processes
from raftkv.bench.stores.links import NO_WIRES, Links

__all__ = ["find_etcd", "leader_of", "open_etcd", "version"]

LOOK_AGAIN_SECONDS = 0.005
ANSWER_SECONDS = 5.0
START_SECONDS = 30.0


def find_etcd() -> str:
    """The path of etcd: $ETCD, or `etcd` in the PATH. Raises BenchFailed."""
    path = os.environ.get("ETCD") or shutil.which("etcd")
    if path is None:
        raise BenchFailed(
            "etcd is not installed: apt install etcd-server, or set $ETCD to its path"
        )
    return path


def version() -> str:
    """The version of etcd, such as `3.4.23`."""
    printed = subprocess.run([find_etcd(), "--version"], capture_output=True, text=True, check=True)
    return printed.stdout.partition("etcd Version:")[2].split()[0]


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
        peers = {f"m{number}": f"http://{where}" for number, where in enumerate(seen, 1)}
        more = [f"--quota-backend-bytes={8 << 30}", "--log-level=error", *options]
        commands = []
        for name, client, peer in zip(peers, endpoints, listens, strict=True):
            own = member_flags(name, directory / name, f"http://{client}", peers, f"http://{peer}")
            commands.append([program, *own, *more])
        async with open_processes("etcd", endpoints, commands, directory, cpus=cpus) as running:
            with trio.fail_after(START_SECONDS):
                await leader_of(running)
            yield running


async def leader_of(running: Running) -> int:
    """Wait for a leader. Returns its number (from 0)."""
    while True:
        running.check()
        for number, endpoint in enumerate(running.endpoints):
            with contextlib.suppress(OSError, ValueError):
                status = await trio.to_thread.run_sync(_status, endpoint)
                if status.get("leader", "0") == status["header"]["member_id"]:
                    return number
        await trio.sleep(LOOK_AGAIN_SECONDS)


def _status(endpoint: str) -> dict[str, Any]:
    request = urllib.request.Request(f"http://{endpoint}/v3/maintenance/status", data=b"{}")
    with urllib.request.urlopen(request, timeout=ANSWER_SECONDS) as answer:
        status: dict[str, Any] = json.load(answer)
    return status
