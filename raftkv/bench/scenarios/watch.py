"""Measure watch throughput, with one writer and many watchers of one prefix.

The writer waits for each put before it makes the next one. An event is one put as received by one
watcher. Separate receiver processes check that each watcher gets every event once and in order.
The rate is the number of all events, divided by the time from the first put until the last watcher
has received the last event.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import sys
import time
from collections.abc import AsyncIterator
from typing import Any

import attrs
import trio

from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.cli.progress import Progress, open_progress
from raftkv.base.linux.host import OsHost
from raftkv.bench.cells import run_queue
from raftkv.bench.children import Child, open_child
from raftkv.bench.command import Outputs, add_output, conclude
from raftkv.bench.latency import merged, quantiles_ms
from raftkv.bench.processes import BenchFailed, Running
from raftkv.bench.report.columns import table
from raftkv.bench.stores.table import leader_of, open_store
from raftkv.client import open_client

PREFIX = "bench/"
KEYS = 100
START_SECONDS = 4.0
PATIENCE_SECONDS = 120.0
"""Time limit for the last events after the writer has stopped."""
COLUMNS = {
    "MEMBERS": "members",
    "WATCHERS": "watchers",
    "CONNECTIONS": "connections",
    "PUT/S": "put_per_second",
    "EVENTS/S": "events_per_second",
    "EVENTS/PUSH": "events_per_push",
    "P50 MS": "p50_ms",
    "P99 MS": "p99_ms",
    "CPU US/EVENT": "cpu_us",
    "MEMORY MB": "memory_mb",
}


@attrs.frozen
class Crowd:
    """The watch benchmark's settings.

    `rate` is in puts per second, where 0 means unlimited. With `at_leader`, all watchers connect to
    the leader instead of to every member.
    """

    members: int = 3
    watchers: int = 1000
    connections: int = 12
    receivers: int = 2
    seconds: float = 10.0
    rate: float = 0.0
    value_bytes: int = 256
    at_leader: bool = False
    directory: str | None = None


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--members", type=int, default=3, help="cluster size (default: %(default)s)")
    add("--watchers", type=int, default=1000, help="default: %(default)s")
    add("--connections", type=int, default=12, help="connections of all watchers (default: 12)")
    add("--receivers", type=int, default=2, help="receiving processes (default: %(default)s)")
    add("--seconds", type=time_argument, default=10.0, help="how long to write (default: 10)")
    add("--rate", type=float, default=0.0, help="puts per second (default: no limit)")
    add("--value-bytes", type=int, default=256, help="size of each value (default: 256)")
    add("--at-leader", action="store_true", help="watch only the leader, not all members")
    add_output(parser)


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    least = min(arguments.members, arguments.watchers, arguments.receivers, arguments.seconds)
    if least <= 0 or not arguments.receivers <= arguments.connections <= arguments.watchers:
        sys.stderr.write(
            "bench watch: all numbers must be above 0, and receivers <= connections <= watchers\n"
        )
        return 2
    crowd = Crowd(
        arguments.members,
        arguments.watchers,
        arguments.connections,
        arguments.receivers,
        arguments.seconds,
        arguments.rate,
        max(arguments.value_bytes, 20),
        arguments.at_leader,
        arguments.dir,
    )
    return conclude(
        "watch", functools.partial(measure, crowd), show, arguments.output, outputs=Outputs()
    )


async def measure(crowd: Crowd) -> dict[str, Any]:
    """Run the benchmark. Raises BenchFailed, also if an event is missing or out of order."""
    queue = run_queue()
    async with open_progress(START_SECONDS + crowd.seconds) as progress:
        async with open_store("raftkv", crowd.members, parent=crowd.directory) as running:
            result = await _watch(crowd, running, progress)
    return {"results": [{**result, "run_queue": queue}]}


async def _watch(crowd: Crowd, running: Running, progress: Progress) -> dict[str, Any]:
    leader = await leader_of(running)
    endpoints = [running.endpoints[leader]] if crowd.at_leader else running.endpoints
    async with _open_receivers(crowd, endpoints) as receivers:
        before = running.cpu_seconds()
        with progress.step(f"{crowd.watchers} watchers: writing", crowd.seconds):
            first_at, puts, revision = await _write(crowd, running)
        stopped_at = time.monotonic()
        with trio.fail_after(PATIENCE_SECONDS):
            for receiver in receivers:
                await receiver.send(str(revision))
            found = [await receiver.said() for receiver in receivers]
        spent = sum(running.cpu_seconds()) - sum(before)
    events = sum(each["events"] for each in found)
    if events != puts * crowd.watchers:
        raise BenchFailed(f"{events} events of {puts} puts for {crowd.watchers} watchers")
    last_at = max(each["last_at"] for each in found)
    counts = merged(each["histogram_us"] for each in found)
    return {
        "members": crowd.members,
        "watchers": crowd.watchers,
        "connections": crowd.connections,
        "at_leader": crowd.at_leader,
        "puts": puts,
        "put_per_second": round(puts / (stopped_at - first_at), 1),
        "events": events,
        "events_per_second": round(events / (last_at - first_at)),
        "events_per_push": round(events / sum(each["pushes"] for each in found), 1),
        **quantiles_ms(counts),
        "behind_seconds": round(max(last_at - stopped_at, 0.0), 2),
        "cpu_us": round(1e6 * spent / max(events, 1), 2),
        "memory_mb": round(max(running.memory_bytes()) / 1e6, 1),
        "value_bytes": crowd.value_bytes,
    }


async def _write(crowd: Crowd, running: Running) -> tuple[float, int, int]:
    """Write keys. Returns the time of the first put, the number of puts, and the last revision."""
    host = OsHost()
    filler = b"x" * (crowd.value_bytes - 20)
    async with open_client(running.addresses, host.net, rng=host.rng) as kv:
        await kv.current_revision()  # lets the client find the leader
        first_at = now = time.monotonic()
        puts = revision = 0
        while now < first_at + crowd.seconds:
            key = b"%s%04d" % (PREFIX.encode(), puts % KEYS)
            revision = await kv.put(key, b"%020.9f" % time.monotonic() + filler)
            puts += 1
            now = time.monotonic()
            if crowd.rate and now < first_at + puts / crowd.rate:
                await trio.sleep(first_at + puts / crowd.rate - now)
    return first_at, puts, revision


@contextlib.asynccontextmanager
async def _open_receivers(crowd: Crowd, endpoints: list[str]) -> AsyncIterator[list[Child]]:
    """Run the receivers. All watches have been created when the block is entered."""
    async with contextlib.AsyncExitStack() as stack:
        receivers = []
        for number in range(crowd.receivers):
            turned = endpoints[number % len(endpoints) :] + endpoints[: number % len(endpoints)]
            arguments = ["--prefix", PREFIX, "--endpoints", ",".join(turned)]
            arguments += ["--connections", str(_share(crowd.connections, crowd.receivers, number))]
            arguments += ["--watchers", str(_share(crowd.watchers, crowd.receivers, number))]
            child = open_child("raftkv.bench.load.watch_receiver", arguments)
            receivers.append(await stack.enter_async_context(child))
        for receiver in receivers:
            await receiver.said()
        yield receivers


def _share(all_: int, parts: int, number: int) -> int:
    return all_ // parts + (number < all_ % parts)


def show(results: dict[str, Any]) -> str:
    return table(COLUMNS, results["results"])
