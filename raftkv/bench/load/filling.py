"""Fills a store with keys before a measurement, as fast as possible."""

from __future__ import annotations

import trio

from raftkv.base.linux.host import OsHost
from raftkv.bench.load.closed_loop import CHUNK_BYTES
from raftkv.bench.load.protocols import DIALECTS, Refused
from raftkv.bench.load.sources import key_of, values
from raftkv.bench.processes import BenchFailed, Running
from raftkv.bench.stores.table import leader_of

__all__ = ["fill"]

IN_FLIGHT = 256


async def fill(running: Running, keys: int, value_bytes: int, in_flight: int = IN_FLIGHT) -> None:
    """Put the keys `key_of(0)` to `key_of(keys - 1)` with random values. Raises BenchFailed."""
    address = running.addresses[await leader_of(running)]
    stream = await OsHost().net.open_stream(address)
    async with stream:
        try:
            await _fill(stream, running.store, keys, value_bytes, in_flight)
        except (Refused, trio.BrokenResourceError) as error:
            raise BenchFailed(f"could not fill {running.store}: {error}") from error


async def _fill(
    stream: trio.abc.Stream, store: str, keys: int, value_bytes: int, in_flight: int
) -> None:
    content = values(value_bytes, seed=keys)
    rest = (("put", key_of(number), content[number % len(content)]) for number in range(keys))
    dialect = DIALECTS[store]()
    await stream.send_all(dialect.begin())
    free, back, answered = list(range(in_flight)), b"", 0
    while answered < keys:
        asking = list(zip(free, rest, strict=False))
        if asking or back:
            await stream.send_all(back + (dialect.ask(asking) if asking else b""))
        data = await stream.receive_some(CHUNK_BYTES)
        if not data:
            raise Refused("the server closed the connection")
        free, back = dialect.take(bytes(data))
        answered += len(free)
