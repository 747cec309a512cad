"""The stores that can be measured, with a common interface."""

from __future__ import annotations

import contextlib
import functools
import shutil
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path

from raftkv.bench.disk import data_parent
from raftkv.bench.processes import CpuSets, Running
from raftkv.bench.stores import etcd, members
from raftkv.bench.stores.links import NO_WIRES, Links

STORES: dict[
    str,
    tuple[Callable[..., AbstractAsyncContextManager[Running]], Callable[[Running], Awaitable[int]]],
] = {
    "raftkv": (members.open_members, members.leader_of),
    "raftkv-grpc": (functools.partial(members.open_members, grpc=True), members.leader_of),
    "etcd": (etcd.open_etcd, etcd.leader_of),
}


@contextlib.asynccontextmanager
async def open_store(
    store: str,
    size: int,
    *,
    parent: str | None = None,
    options: Sequence[str] = (),
    wires: Links = NO_WIRES,
    cpus: CpuSets = (),
) -> AsyncIterator[Running]:
    """Run fresh members in a temporary directory below `parent`, which is deleted at the end."""
    open_members, _ = STORES[store]
    directory = tempfile.mkdtemp(prefix=f"{store}-bench-", dir=data_parent(parent))
    try:
        async with open_members(
            size, Path(directory), options=options, wires=wires, cpus=cpus
        ) as running:
            yield running
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def timeout_options(store: str, election_seconds: float) -> list[str]:
    """Return the flags that give a store this election timeout, and a tenth of it as heartbeat."""
    heartbeat_ms = round(100 * election_seconds)
    if store == "etcd":
        return [f"--heartbeat-interval={heartbeat_ms}", f"--election-timeout={10 * heartbeat_ms}"]
    return [f"--tick={heartbeat_ms}ms", "--election-ticks=10"]


async def leader_of(running: Running) -> int:
    """Wait for a leader. Returns its number (from 0)."""
    if running.store == "etcd" and not running.is_ours:
        return 0  # Any member of etcd passes requests on.
    _, leader_of = STORES[running.store]
    running.check()
    return await leader_of(running)
