"""Observes a store through etcd's API while it does something else: latency, leader and memory."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from raftkv.base.grpc.channel import Channel
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.status import GrpcError
from raftkv.bench.processes import Running, resident_bytes

PUT: Final = Method("/etcdserverpb.KV/Put", MESSAGES["PutResponse"])
STATUS: Final = Method("/etcdserverpb.Maintenance/Status", MESSAGES["StatusResponse"])
WRITERS: Final = 4
PAUSE_SECONDS: Final = 0.005
LOOK_SECONDS: Final = 0.02
AFTER_SECONDS: Final = 2.0
"""The observation goes on for so long, since followers and the freeing of memory come later."""
VALUE: Final = bytes(256)


@attrs.define
class Observed:
    """The worst latency and member memory during an operation, and the Raft terms seen."""

    seconds: float = 0.0
    worst_put_seconds: float = 0.0
    worst_status_seconds: float = 0.0
    peak_bytes: int = 0
    terms: set[int] = attrs.field(factory=set)


async def status_of(channel: Channel) -> Any:
    """Request a member's status. Raises GrpcError."""
    return await channel.unary(STATUS, MESSAGES["StatusRequest"]())


async def observe(
    running: Running, leader: Channel, operation: Callable[[], Awaitable[None]]
) -> Observed:
    """Carry out an operation under a steady load. A request that fails is timed until it works."""
    seen = Observed()
    over = trio.Event()

    async def timed(request: Callable[[], Awaitable[Any]]) -> tuple[Any, float]:
        began = time.monotonic()
        while True:
            with contextlib.suppress(GrpcError):
                return await request(), time.monotonic() - began
            running.check()
            await trio.sleep(PAUSE_SECONDS)

    async def write(number: int) -> None:
        put = MESSAGES["PutRequest"](key=b"steady/%d" % number, value=VALUE)
        while not over.is_set():
            _, seconds = await timed(lambda: leader.unary(PUT, put))
            seen.worst_put_seconds = max(seen.worst_put_seconds, seconds)
            await trio.sleep(PAUSE_SECONDS)

    async def ask_status() -> None:
        while not over.is_set():
            status, seconds = await timed(lambda: status_of(leader))
            seen.worst_status_seconds = max(seen.worst_status_seconds, seconds)
            seen.terms.add(status.raftTerm)
            await trio.sleep(LOOK_SECONDS)

    async def watch_memory() -> None:
        while not over.is_set():
            sizes = [family_bytes(process.pid) for process in running.processes]
            seen.peak_bytes = max(seen.peak_bytes, *sizes)
            await trio.sleep(LOOK_SECONDS)

    seen.terms.add((await timed(lambda: status_of(leader)))[0].raftTerm)
    async with trio.open_nursery() as nursery:
        for number in range(WRITERS):
            nursery.start_soon(write, number)
        nursery.start_soon(ask_status)
        nursery.start_soon(watch_memory)
        began = time.monotonic()
        await operation()
        seen.seconds = time.monotonic() - began
        await trio.sleep(AFTER_SECONDS)
        over.set()
    return seen


def family_bytes(pid: int) -> int:
    """The resident memory of a process and its children.

    A child that has not started its program yet shares the memory of its parent, and is left out.
    """
    size = resident_bytes(pid)
    with contextlib.suppress(OSError):
        own = Path(f"/proc/{pid}/cmdline").read_bytes()
        for listing in Path(f"/proc/{pid}/task").glob("*/children"):
            for child in map(int, listing.read_text().split()):
                if Path(f"/proc/{child}/cmdline").read_bytes() != own:
                    size += resident_bytes(child)
    return size
