"""Runs `raftkv bench etcd-api --sustained`: a long load with compaction and snapshots."""

from __future__ import annotations

from collections import defaultdict
from typing import Final, NamedTuple

import trio

from raftkv.base.grpc.channel import open_channel, tcp
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.status import GrpcError
from raftkv.base.linux.host import TcpNet
from raftkv.base.nursery import open_background
from raftkv.bench.cells import Cell, LoadOptions, load
from raftkv.bench.latency import quantiles_ms, worst_ms
from raftkv.bench.load.observing import family_bytes
from raftkv.bench.processes import START_SECONDS, BenchFailed, Running
from raftkv.bench.stores.clients import RANGE
from raftkv.errors import Compacted

SECONDS: Final = 60.0
CLIENTS: Final = 256
TRIAL_SNAPSHOT_ENTRIES: Final = {"etcd": 10_000, "raftkv-grpc": 200}
"""The entries between snapshots in a trial of nearly a minute. Shorter trials scale them down.

etcd logs an entry for each put, but raftkv logs one for each batch of dozens of puts."""
RETENTION_SECONDS: Final = 10
LOOK_SECONDS: Final = 0.1
THROUGHPUT: Final = f"sustained puts/s, {CLIENTS} clients"
P99, WORST, MEMORY = "p99 put latency, ms", "worst put latency, ms", "peak MB of a member"


class Sustained(NamedTuple):
    cell: Cell
    figures: dict[str, float]
    snapshots: int
    """The number of snapshots that the first member wrote."""


def store_options(store: str, seconds: float) -> list[str]:
    """Return a store's flags. A shorter trial compacts and takes snapshots more often.

    A full round keeps the default snapshot settings, because they decide most of the memory use.
    """
    share = min(seconds / SECONDS, 1.0)
    flags = [
        "--auto-compaction-mode=periodic",
        f"--auto-compaction-retention={max(round(share * RETENTION_SECONDS), 1)}s",
    ]
    if share < 1:
        flags.append(f"--snapshot-count={max(round(share * TRIAL_SNAPSHOT_ENTRIES[store]), 10)}")
    return flags


async def sustain(running: Running, options: LoadOptions) -> Sustained:
    """Run the load. Raises BenchFailed, also if the store got away without its maintenance."""
    peaks: dict[int, int] = defaultdict(int)
    snapshots: set[str] = set()

    async def watch() -> None:
        while True:
            for number, process in enumerate(running.processes):
                peaks[number] = max(peaks[number], family_bytes(process.pid))
            snapshots.update(each.name for each in running.directory.glob("m1/**/*.snap"))
            await trio.sleep(LOOK_SECONDS)

    async with open_background() as nursery:
        nursery.start_soon(watch)
        cell = await load(running, CLIENTS, options)
    if not (snapshots and await _has_compacted(running)):
        missing = "compact its history" if snapshots else "take a snapshot"
        raise BenchFailed(f"{running.store} did not {missing} during the load; raise --seconds")
    figures = {
        THROUGHPUT: round(cell.requests / options.seconds, 1),
        P99: quantiles_ms(cell.histogram_us)["p99_ms"],
        WORST: worst_ms(cell.histogram_us),
        MEMORY: round(max(peaks.values()) / 1e6, 1),
    }
    return Sustained(cell, figures, len(snapshots))


async def _has_compacted(running: Running) -> bool:
    with trio.fail_after(START_SECONDS):
        async with open_channel(tcp(TcpNet(), running.addresses[0])) as channel:
            try:
                await channel.unary(RANGE, MESSAGES["RangeRequest"](key=b"any", revision=1))
            except GrpcError as error:
                return Compacted.text in error.message
    return False
