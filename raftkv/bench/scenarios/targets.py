"""Measures all performance targets of the store and checks them: one command, one table.

    raftkv bench promises                 # about 9 minutes; nothing else should run
    raftkv bench promises --only gets,watch --seconds 3

etcd is measured in the same run, alternating with raftkv, with the same number of members and the
same load, and with fsync. Exit code 0: all targets are met; 1: one is not, or could not be
measured.
"""

from __future__ import annotations

import argparse
import functools
import sys
from collections.abc import Awaitable, Callable
from typing import Any, Final

import attrs

from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.version import VERSION
from raftkv.bench.cells import POSITIVE, LoadOptions, run_queue
from raftkv.bench.command import TOLD, Outputs, add_output, conclude
from raftkv.bench.report.columns import table
from raftkv.bench.scenarios import catchup, failover, gets, start, watch
from raftkv.bench.scenarios.grid import measure as measure_grid
from raftkv.bench.scenarios.setups import Grid

STORES = ("raftkv", "etcd")
WATCH_CONNECTIONS = 100
COLUMNS = {
    "MEASUREMENT": "promise",
    "TARGET": "bar",
    "RESULT": "measured",
    "ETCD": "etcd",
    "MET": "holds",
}


@attrs.frozen
class Effort:
    """Duration and repetitions. `idle`: seconds before the memory of a member is read."""

    seconds: float = attrs.field(default=5.0, validator=POSITIVE)
    rounds: int = attrs.field(default=3, validator=POSITIVE)
    kills: int = attrs.field(default=30, validator=POSITIVE)
    keys: int = attrs.field(default=100_000, validator=POSITIVE)
    watchers: int = attrs.field(default=1000, validator=POSITIVE)
    idle: float = 2.0
    directory: str | None = None


@attrs.frozen
class Row:
    promise: str
    bar: str
    measured: str
    holds: bool
    etcd: str = ""


async def puts(effort: Effort) -> list[Row]:
    """Writes, on three and on five members."""
    options = LoadOptions(seconds=effort.seconds)
    grid = Grid(
        [3, 5],
        [1, 64, 256],
        options,
        STORES,
        effort.rounds,
        directory=effort.directory,
        protocol="raftkv",
    )
    told = await measure_grid(grid)
    cells = {(each["store"], each["members"], each["clients"]): each for each in told["results"]}
    rows = []
    for size in (3, 5):
        for clients in (64, 256):
            ours, theirs = (cells[store, size, clients] for store in STORES)
            ratio = ours["per_second"] / theirs["per_second"]
            rows.append(
                Row(
                    f"puts, {size} members, {clients} clients",
                    ">= 3 x etcd",
                    f"{ours['per_second']:,.0f}/s ({ratio:.1f} x)",
                    ratio >= 3,
                    f"{theirs['per_second']:,.0f}/s",
                )
            )
        ours, theirs = (cells[store, size, 1]["p50_ms"] for store in STORES)
        promise = f"median of a put, {size} members, 1 client"
        rows.append(Row(promise, "< etcd", f"{ours:.2f} ms", ours < theirs, f"{theirs:.2f} ms"))
    for clients in (64, 256):
        ours, theirs = (_loss(cells, store, clients) for store in STORES)
        promise = f"puts lost from 3 to 5 members, {clients} clients"
        rows.append(Row(promise, "< etcd", f"{ours:.0%}", ours < theirs, f"{theirs:.0%}"))
    return rows


def _loss(cells: dict[tuple[str, int, int], dict[str, Any]], store: str, clients: int) -> float:
    three, five = (cells[store, size, clients]["per_second"] for size in (3, 5))
    return 1 - float(five) / float(three)


async def reads(effort: Effort) -> list[Row]:
    options = LoadOptions(op="get", seconds=effort.seconds, keys=min(effort.keys, 10_000))
    told = await gets.measure(
        gets.Reads([3], [64], options, STORES, effort.rounds, effort.directory, "raftkv")
    )
    ours, theirs = told["results"]
    ratio = ours["per_second"] / theirs["per_second"]
    return [
        Row(
            "linearizable gets, 3 members, 64 clients",
            ">= 2 x etcd",
            f"{ours['per_second']:,.0f}/s ({ratio:.1f} x)",
            ratio >= 2,
            f"{theirs['per_second']:,.0f}/s",
        )
    ]


async def watches(effort: Effort) -> list[Row]:
    crowd = watch.Crowd(
        watchers=effort.watchers,
        connections=min(WATCH_CONNECTIONS, effort.watchers),
        seconds=effort.seconds,
        directory=effort.directory,
    )
    (found,) = (await watch.measure(crowd))["results"]
    rate = found["events_per_second"]
    promise = f"events to {crowd.watchers:,} watchers on {crowd.connections} connections"
    return [Row(promise, ">= 100,000/s", f"{rate:,}/s", rate >= 100_000)]


async def starts(effort: Effort) -> list[Row]:
    keys = effort.keys
    plan = start.Starts(
        [0, keys], 1, runs=effort.rounds, idle=effort.idle, directory=effort.directory
    )
    one = await start.measure(plan)
    three = await start.measure(attrs.evolve(plan, members=3, runs=1))
    found = [*one["results"], *three["results"]]
    idle = max(each["memory_mb"] for each in found if not each["keys"])
    filled = max(max(each["memory_mb"], each["memory_again_mb"]) for each in found if each["keys"])
    seconds = one["results"][1]["start_seconds"]
    return [
        Row("memory of an idle member", "< 40 MB", f"{idle} MB", idle < 40),
        Row(f"memory with {keys:,} keys", "< 200 MB", f"{filled} MB", filled < 200),
        Row(f"start with {keys:,} keys", "< 2 s", f"{seconds} s", seconds < 2),
    ]


async def catch_up(effort: Effort) -> list[Row]:
    told = await catchup.measure(
        catchup.CatchupScenario(
            writes=effort.keys,
            seconds=effort.seconds,
            runs=effort.rounds,
            directory=effort.directory,
        )
    )
    p99 = {each["phase"]: each["p99_ms"] for each in told["results"]}
    return [
        Row(
            f"p99 while a follower catches up {effort.keys:,} writes",
            "<= 2 x before",
            f"{p99['catching up']} ms / {p99['before']} ms = {told['ratio']}",
            told["ratio"] <= 2,
        )
    ]


async def failovers(effort: Effort) -> list[Row]:
    gaps = failover.summary(await failover.measure(3, effort.kills, effort.directory))
    p90 = f"p90 {gaps['p90_ms']}, " if gaps["p90_ms"] else ""
    measured = f"{gaps['median_ms']} ms ({p90}longest {gaps['max_ms']})"
    promise = f"failover, median of {effort.kills} kills"
    return [Row(promise, "< 1 s", measured, gaps["median_ms"] < 1000)]


PARTS: Final[dict[str, Callable[[Effort], Awaitable[list[Row]]]]] = {
    "puts": puts,
    "gets": reads,
    "watch": watches,
    "start": starts,
    "catchup": catch_up,
    "failover": failovers,
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--only", default=",".join(PARTS), metavar="PART,...", help="default: %(default)s")
    add(
        "--seconds",
        type=time_argument,
        default=5.0,
        help="duration of each measurement (default: 5)",
    )
    add("--rounds", type=int, default=3, help="repeat each measurement N times (default: 3)")
    add("--kills", type=int, default=30, help="default: %(default)s")
    add_output(parser)


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    parts = arguments.only.split(",")
    try:
        if unknown := [part for part in parts if part not in PARTS]:
            raise ValueError(f"--only: unknown part {unknown[0]!r}; parts are {', '.join(PARTS)}")
        effort = Effort(
            arguments.seconds, arguments.rounds, arguments.kills, directory=arguments.dir
        )
    except ValueError as error:
        sys.stderr.write(f"bench promises: {error}\n")
        return 2
    return conclude(
        "promises",
        functools.partial(measure, effort, parts),
        show,
        arguments.output,
        verdict,
        outputs=Outputs(),
    )


async def measure(effort: Effort, parts: list[str]) -> dict[str, Any]:
    before = run_queue()
    rows = [attrs.asdict(row) for part in parts for row in await _part(part, effort)]
    return {"protocol": "raftkv", "run_queue": [before, run_queue()], "results": rows}


async def _part(part: str, effort: Effort) -> list[Row]:
    """Measure one part. A failure becomes a row that does not hold, and other parts continue."""
    try:
        return await PARTS[part](effort)
    except TOLD as error:
        return [Row(part, "", f"not measured: {str(error) or 'timed out'}", holds=False)]


def verdict(results: dict[str, Any]) -> int:
    return 0 if all(row["holds"] for row in results["results"]) else 1


def show(results: dict[str, Any]) -> str:
    machine, (before, after) = results["machine"], results["run_queue"]
    rows = [{**row, "holds": "yes" if row["holds"] else "NO"} for row in results["results"]]
    return (
        f"# {machine['cpus']} CPUs, {machine['system']}, Python {machine['python']}, "
        f"etcd {machine['etcd']}; load average {before} before, {after} after\n"
        f"# raftkv {VERSION} over its native protocol, and etcd over its gRPC API\n"
    ) + table(COLUMNS, rows)
