"""Measure the throughput of linearizable reads, with real members on this machine.

Every get returns the newest state, so a majority must confirm that the leader still leads. With two
stores, measurements alternate. All gets go to the leader; `--everywhere` distributes etcd's over
all its members, which costs more CPU time but may be faster with many CPUs.
"""

from __future__ import annotations

import argparse
import functools
import sys
from typing import Any

import attrs

from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.cli.progress import Progress, open_progress
from raftkv.bench.cells import POSITIVE, Cell, LoadOptions, figures, load
from raftkv.bench.command import Outputs, add_output, conclude, numbers
from raftkv.bench.load.closed_loop import WARM_UP_SECONDS
from raftkv.bench.report import labels, raw
from raftkv.bench.report.caveats import paragraph
from raftkv.bench.report.columns import table
from raftkv.bench.report.comparison import add_ratios
from raftkv.bench.stores.filling import fill
from raftkv.bench.stores.table import open_store

FILL_SECONDS = 4.0
COLUMNS = {
    "STORE": "store",
    "MEMBERS": "members",
    "CLIENTS": "clients",
    "GET/S": "per_second",
    "P50 MS": "p50_ms",
    "P90 MS": "p90_ms",
    "P99 MS": "p99_ms",
    "CPU US/GET": "cpu_us",
}


@attrs.frozen
class Reads:
    """The settings. Each size is measured with each number of clients, on the same members."""

    sizes: list[int]
    clients: list[int]
    load: LoadOptions
    stores: tuple[str, ...] = ("raftkv",)
    rounds: int = attrs.field(default=1, validator=POSITIVE)
    directory: str | None = None
    protocol: str = "auto"
    """How clients talk to raftkv: raftkv, etcd, or auto, which is etcd's API in a comparison."""

    @property
    def uses_grpc(self) -> bool:
        return self.protocol == "etcd" or (self.protocol == "auto" and "etcd" in self.stores)

    @property
    def seconds(self) -> float:
        loads = len(self.clients) * (self.load.seconds + WARM_UP_SECONDS)
        return len(self.sizes) * len(self.stores) * self.rounds * (FILL_SECONDS + loads)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--members", default="3", metavar="N,...", help="cluster sizes (default: %(default)s)")
    add("--clients", default="64", metavar="N,...", help="gets in flight (default: %(default)s)")
    add(
        "--seconds",
        type=time_argument,
        default=5.0,
        help="duration of each measurement (default: 5)",
    )
    add("--connections", type=int, default=8, help="number of client connections (default: 8)")
    add("--keys", type=int, default=10_000, help="number of existing keys (default: 10000)")
    add("--value-bytes", type=int, default=256, help="size of each value (default: 256)")
    add(
        "--everywhere",
        action="store_true",
        help="over etcd's API, read from all members, not only the leader",
    )
    add(
        "--compare",
        choices=("etcd",),
        default=None,
        help="compare with this store, in alternating runs",
    )
    add(
        "--protocol",
        choices=("auto", "raftkv", "etcd"),
        default="auto",
        help="how clients talk to raftkv (default: etcd's API with --compare, or else its own)",
    )
    add(
        "--rounds",
        type=int,
        default=1,
        metavar="N",
        help="repeat each measurement N times (default: 1)",
    )
    add_output(parser, csv=True)


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    try:
        reads = Reads(
            numbers(arguments.members),
            numbers(arguments.clients),
            LoadOptions(
                op="get",
                seconds=arguments.seconds,
                connections=arguments.connections,
                keys=arguments.keys,
                value_bytes=arguments.value_bytes,
                everywhere=arguments.everywhere,
            ),
            ("raftkv", arguments.compare) if arguments.compare else ("raftkv",),
            arguments.rounds,
            arguments.dir,
            getattr(arguments, "protocol", "auto"),
        )
    except ValueError as error:
        sys.stderr.write(f"bench gets: {error}\n")
        return 2
    outputs = Outputs(planned_seconds=reads.seconds, rows=raw.loads)
    return conclude(
        "gets", functools.partial(measure, reads), show, arguments.output, outputs=outputs
    )


async def measure(reads: Reads) -> dict[str, Any]:
    results: list[dict[str, Any]] = []
    async with open_progress(reads.seconds) as progress:
        for size in reads.sizes:
            cells: dict[tuple[int, str], list[Cell]] = {
                (clients, store): [] for clients in reads.clients for store in reads.stores
            }
            for _ in range(reads.rounds):
                for store in reads.stores:
                    await _one_store(reads, store, size, cells, progress)
            results += [figures(each) | {"store": store} for (_, store), each in cells.items()]
    add_ratios(results)
    return {"results": results}


async def _one_store(
    reads: Reads,
    store: str,
    size: int,
    cells: dict[tuple[int, str], list[Cell]],
    progress: Progress,
) -> None:
    served = "raftkv-grpc" if store == "raftkv" and reads.uses_grpc else store
    async with open_store(served, size, parent=reads.directory) as running:
        with progress.step(f"{store}, {size} members: filling", FILL_SECONDS):
            await fill(running, reads.load.keys, reads.load.value_bytes)
        for clients in reads.clients:
            what = f"{store}, {size} members, {clients} clients"
            with progress.step(what, reads.load.seconds + WARM_UP_SECONDS):
                cells[clients, store].append(await load(running, clients, reads.load))


def show(results: dict[str, Any]) -> str:
    ratio = {"RATIO": "ratio"} if any("ratio" in each for each in results["results"]) else {}
    return paragraph(labels.stores(results), "# ") + table(COLUMNS | ratio, results["results"])
