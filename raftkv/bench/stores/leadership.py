"""Moves the leadership of raftkv or etcd to a chosen member."""

from __future__ import annotations

import contextlib
from typing import Final

import trio

from raftkv.bench.processes import START_SECONDS, Running
from raftkv.bench.stores import etcd
from raftkv.client import KvClient, connect
from raftkv.client.selection import UNREACHABLE
from raftkv.errors import InvalidRequest

LOOK_AGAIN_SECONDS: Final = 0.05
TIMEOUT_SECONDS: Final = START_SECONDS + 60


async def lead(running: Running, member: int) -> None:
    """Move leadership to a member (from 0). Raises trio.TooSlowError."""
    if running.store == "etcd":
        with trio.fail_after(TIMEOUT_SECONDS):
            await etcd.move_leader(running, member)
        return
    tls = running.tls.load("raftkv") if running.tls else None
    async with connect(*running.addresses, tls=tls) as kv:
        await make_leader(kv, member + 1)


async def make_leader(kv: KvClient, member: int) -> None:
    """Move leadership until this voter leads. Raises trio.TooSlowError."""
    with trio.fail_after(TIMEOUT_SECONDS):
        while True:
            with contextlib.suppress(InvalidRequest, *UNREACHABLE):
                if (await kv.status(kv.endpoints[member - 1]))["role"] == "leader":
                    return
                await kv.move_leader(member)
            await trio.sleep(LOOK_AGAIN_SECONDS)
