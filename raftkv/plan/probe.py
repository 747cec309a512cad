"""Times requests of one client, in the same way on real and simulated members."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from statistics import median

import trio

from raftkv.bench.sites.formulas import Latency
from raftkv.client import KvClient

WARM_UP = 2
"""The first requests also connect, and open a session."""


async def probe(kv: KvClient, count: int, seconds: float) -> Latency:
    """Measure the median of `count` puts and gets, or of at least three if time runs out."""

    async def timed(request: Callable[[], Awaitable[object]]) -> float:
        times: list[float] = []
        while len(times) < WARM_UP + 3 or (len(times) < WARM_UP + count and sum(times) < seconds):
            began = trio.current_time()
            await request()
            times.append(trio.current_time() - began)
        return median(times[WARM_UP:])

    return Latency(await timed(lambda: kv.put(b"k", bytes(256))), await timed(lambda: kv.get(b"k")))
