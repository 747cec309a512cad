"""Fills a store with keys before a measurement, as fast as possible."""

from __future__ import annotations

from collections.abc import Iterable

import trio

from raftkv.base.linux.host import OsHost
from raftkv.base.streams import GONE, secured
from raftkv.bench.load.protocols import DIALECTS, Dialect, Refused, Request
from raftkv.bench.load.sockets import CHUNK_BYTES
from raftkv.bench.load.sources import key_of, values
from raftkv.bench.processes import BenchFailed, Running
from raftkv.bench.stores.table import leader_of
from raftkv.errors import PermissionDenied, UserEmpty

IN_FLIGHT = 256


async def fill(running: Running, keys: int, value_bytes: int, in_flight: int = IN_FLIGHT) -> None:
    """Put the keys `key_of(0)` to `key_of(keys - 1)` with random values. Raises BenchFailed."""
    content = values(value_bytes, seed=keys)
    prefix = running.prefix.encode()
    puts = (("put", prefix + key_of(n), content[n % len(content)]) for n in range(keys))
    await exchange(running, puts, in_flight)


async def exchange(running: Running, requests: Iterable[Request], in_flight: int = 1) -> None:
    """Send requests to the leader, and wait for all responses. Raises BenchFailed."""
    address = running.addresses[await leader_of(running)]
    tls = running.contexts()
    try:
        plain = await OsHost().net.open_stream(address)
        async with secured(plain, tls and tls.client, address.host) as stream:
            await _exchange(stream, DIALECTS[running.store](running.token), requests, in_flight)
    except (Refused, *GONE) as error:
        hint = ""
        if UserEmpty.text in str(error):
            hint = "; it has users, so give --user"
        elif PermissionDenied.text in str(error):
            hint = "; the user must be allowed to read and write the prefix raftkv-bench-"
        elif not (
            tls or running.processes or "refused" in str(error) or "etcdserver" in str(error)
        ):
            hint = "; if it serves TLS, give --tls-ca"
        raise BenchFailed(f"{running.store} at {address} rejected writes: {error}{hint}") from error


async def _exchange(
    stream: trio.abc.Stream, dialect: Dialect, requests: Iterable[Request], in_flight: int
) -> None:
    rest = iter(requests)
    free = list(range(in_flight))
    back = dialect.begin()
    waiting = 0
    while True:
        asking = list(zip(free, rest, strict=False))
        waiting += len(asking)
        if not waiting:
            return
        if asking or back:
            await stream.send_all(back + (dialect.ask(asking) if asking else b""))
        data = await stream.receive_some(CHUNK_BYTES)
        if not data:
            raise Refused("the server closed the connection")
        free, back = dialect.take(bytes(data))
        waiting -= len(free)
