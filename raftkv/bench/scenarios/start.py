"""Measures how fast a member starts with existing data, and its memory.

For each number of keys, fresh members are filled, killed, and restarted with their logs and
snapshots. The time is measured from the start of the processes until a client has read the last
key, which requires a leader and all earlier entries. CPU time is that of one member until
then, which depends less on other work. Memory is the resident size of the largest member: after
filling and some idle time, and again after the restart.
"""

from __future__ import annotations

import argparse
import functools
import statistics
import sys
import time
from typing import Any

import attrs
import trio

from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.cli.progress import Progress, open_progress
from raftkv.base.linux.host import OsHost
from raftkv.bench.cells import POSITIVE, run_queue
from raftkv.bench.command import Outputs, add_output, conclude, numbers
from raftkv.bench.load.sources import key_of
from raftkv.bench.processes import BenchFailed, Running
from raftkv.bench.report.columns import table
from raftkv.bench.stores.filling import fill
from raftkv.bench.stores.table import open_store
from raftkv.client import open_client

PATIENCE_SECONDS = 120.0
FILL_PER_SECOND = 25_000
"""Keys per second, for the progress bar."""
COLUMNS = {
    "MEMBERS": "members",
    "KEYS": "keys",
    "START S": "start_seconds",
    "START CPU S": "start_cpu_seconds",
    "MEMORY MB": "memory_mb",
    "RESTARTED MB": "memory_again_mb",
}


@attrs.frozen
class Starts:
    """The startup benchmark's settings: the key counts, and the restarts (`runs`) for each."""

    keys: list[int]
    members: int = attrs.field(default=1, validator=POSITIVE)
    value_bytes: int = attrs.field(default=256, validator=POSITIVE)
    runs: int = attrs.field(default=3, validator=POSITIVE)
    idle: float = 2.0
    directory: str | None = None

    def planned_seconds(self, keys: int) -> float:
        return 2 + keys / FILL_PER_SECOND + self.runs * (1.5 + self.idle)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--keys", default="0,100000", metavar="N,...", help="default: %(default)s")
    add("--members", type=int, default=1, help="cluster size (default: %(default)s)")
    add("--value-bytes", type=int, default=256, help="size of each value (default: 256)")
    add("--runs", type=int, default=3, metavar="N", help="restarts per number of keys (default: 3)")
    add(
        "--idle",
        type=time_argument,
        default=2.0,
        metavar="SECONDS",
        help="wait before measuring memory",
    )
    add_output(parser)


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    try:
        starts = Starts(
            numbers(arguments.keys, least=0),
            arguments.members,
            arguments.value_bytes,
            arguments.runs,
            arguments.idle,
            arguments.dir,
        )
    except ValueError as error:
        sys.stderr.write(f"bench start: {error}\n")
        return 2
    return conclude(
        "start", functools.partial(measure, starts), show, arguments.output, outputs=Outputs()
    )


async def measure(starts: Starts) -> dict[str, Any]:
    """Run the benchmark. Raises BenchFailed, also if a key is missing after a restart."""
    async with open_progress(sum(map(starts.planned_seconds, starts.keys))) as progress:
        return {"results": [await _measure(starts, keys, progress) for keys in starts.keys]}


async def _measure(starts: Starts, keys: int, progress: Progress) -> dict[str, Any]:
    queue = run_queue()
    seconds, processor, again = [], [], []
    async with open_store("raftkv", starts.members, parent=starts.directory) as running:
        with progress.step(f"{keys} keys: filling", 2 + keys / FILL_PER_SECOND):
            await fill(running, keys, starts.value_bytes)
            await trio.sleep(starts.idle)
        memory = max(running.memory_bytes())
        for _ in range(starts.runs):
            with progress.step(f"{keys} keys: starting", 1.5 + starts.idle):
                seconds.append(await _start_again(running, keys, starts.value_bytes))
                processor.append(max(running.cpu_seconds()))
                await trio.sleep(starts.idle)
            again.append(max(running.memory_bytes()))
    return {
        "members": starts.members,
        "keys": keys,
        "value_bytes": starts.value_bytes,
        "start_seconds": round(statistics.median(seconds), 2),
        "start_cpu_seconds": round(statistics.median(processor), 2),
        "start_seconds_by_run": [round(each, 2) for each in seconds],
        "memory_mb": round(memory / 1e6, 1),
        "memory_again_mb": round(max(again) / 1e6, 1),
        "run_queue": queue,
    }


async def _start_again(running: Running, keys: int, value_bytes: int) -> float:
    """Kill and restart all members. Returns the seconds until the last key could be read."""
    members = range(len(running.processes))
    for number in members:
        running.kill(number)
    host = OsHost()
    for number in members:
        running.processes[number].wait()
    begin = time.monotonic()
    for number in members:
        running.start_again(number)
    async with open_client(running.addresses, host.net, rng=host.rng) as kv:
        with trio.fail_after(PATIENCE_SECONDS):
            last = await kv.get(key_of(max(keys - 1, 0)))
        seconds = time.monotonic() - begin
        count = (await kv.range(key_of(0), key_of(keys), count_only=True)).count if keys else 0
    if (last is None) != (not keys) or count != keys:
        raise BenchFailed(f"only {count} of {keys} keys are there after a start")
    if last is not None and len(last.value) != value_bytes:
        raise BenchFailed("the last key has another value after a start")
    return seconds


def show(results: dict[str, Any]) -> str:
    return table(COLUMNS, results["results"])
