"""A cluster of raftkv or etcd that runs already. The load keeps to a prefix, which is removed."""

from __future__ import annotations

import contextlib
import secrets
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Final

import trio

from raftkv.base.host import parse_address
from raftkv.bench.processes import BenchFailed, Running, TlsFiles
from raftkv.bench.stores.filling import exchange
from raftkv.client import connect
from raftkv.client.router import UNREACHABLE

__all__ = ["endpoints_of", "open_remote"]

GREETING_SECONDS: Final = 3.0
CLEANING_SECONDS: Final = 30.0


def endpoints_of(text: str) -> list[str]:
    """`HOST:PORT` for each address or URL. Raises ValueError."""
    parts = (part.strip().rpartition("://")[2].rstrip("/") for part in text.strip(", ").split(","))
    return [str(parse_address(part)) for part in parts]


@contextlib.asynccontextmanager
async def open_remote(
    endpoints: Sequence[str], protocol: str, tls: TlsFiles | None
) -> AsyncIterator[Running]:
    """Use a running cluster during the block, and then delete the load's keys. `protocol`: raftkv,
    etcd, or auto. Raises BenchFailed."""
    running = Running("etcd", list(endpoints), [], [], Path(), tls=tls)
    running.prefix = f"raftkv-bench-{secrets.token_hex(4)}/"
    if protocol != "etcd" and await _speaks_raftkv(running):
        running.store = "raftkv"
    elif protocol == "raftkv":
        raise BenchFailed(f"no member of raftkv answers at {', '.join(endpoints)}")
    await _clean(running, 2 * GREETING_SECONDS)  # It shows that writes work.
    try:
        yield running
    finally:
        with trio.CancelScope(shield=True):
            try:
                await _clean(running, CLEANING_SECONDS)
            except BenchFailed as error:
                sys.stderr.write(f"warning: delete the keys below {running.prefix}: {error}\n")


async def _speaks_raftkv(running: Running) -> bool:
    async with connect(*running.endpoints, tls=running.contexts()) as kv:
        for address in running.addresses:
            with trio.move_on_after(GREETING_SECONDS), contextlib.suppress(*UNREACHABLE):
                await kv.status(address)
                return True
    return False


async def _clean(running: Running, seconds: float) -> None:
    with trio.move_on_after(seconds):
        return await exchange(running, [("clear", running.prefix.encode(), b"")])
    raise BenchFailed(
        f"no leader answers at {', '.join(running.endpoints)}; with --endpoints of raftkv, name "
        "all members, and for TLS give --tls-ca, --tls-cert and --tls-key"
    )
