"""Measures how much a follower that catches up slows down the other members.

Three members serve a steady load. A follower is killed, and many keys are written at full speed
while the steady load pauses. Then the steady load continues, and the follower is restarted. It has
caught up when it has applied what the leader had committed a moment before. The results are the
latencies of the steady load in each phase; `ratio` is p99 during the catch-up divided by p99
before.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import sys
import time
from collections.abc import Iterator, Sequence
from typing import Any

import attrs
import trio

from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.cli.progress import Progress, open_progress
from raftkv.base.linux.host import OsHost
from raftkv.bench.cells import POSITIVE, run_queue
from raftkv.bench.children import Child, open_child
from raftkv.bench.command import Outputs, add_output, conclude
from raftkv.bench.latency import percentile
from raftkv.bench.processes import BenchFailed, Running
from raftkv.bench.report.columns import table
from raftkv.bench.stores.filling import fill
from raftkv.bench.stores.table import leader_of, open_store
from raftkv.client import KvClient, open_client
from raftkv.client.selection import UNREACHABLE

LOOK_AGAIN_SECONDS = 0.02
PATIENCE_SECONDS = 120.0
SETTLE_SECONDS = 0.3
"""Wait until the last steady puts are answered before the fast writes begin."""
FILL_SECONDS, CATCH_UP_SECONDS = 6.0, 4.0
"""Estimated durations, for the progress bar."""
PHASES = ("before", "away", "catching up", "after")
COLUMNS = {"PHASE": "phase", "PUTS": "puts", "P50 MS": "p50_ms", "P99 MS": "p99_ms"}


@attrs.frozen
class CatchupScenario:
    """The settings of the catch-up benchmark.

    `rate`: puts per second of the steady load, by `clients` clients. `writes`: puts while the
    follower is down, `in_flight` at a time. `seconds`: duration of each phase except the catch-up.
    `runs`: repetitions with fresh members."""

    members: int = attrs.field(default=3, validator=attrs.validators.ge(3))
    writes: int = attrs.field(default=100_000, validator=POSITIVE)
    rate: float = attrs.field(default=1000.0, validator=POSITIVE)
    clients: int = attrs.field(default=16, validator=POSITIVE)
    value_bytes: int = attrs.field(default=256, validator=POSITIVE)
    seconds: float = attrs.field(default=5.0, validator=POSITIVE)
    runs: int = attrs.field(default=1, validator=POSITIVE)
    in_flight: int = attrs.field(default=256, validator=POSITIVE)
    directory: str | None = None

    @property
    def planned_seconds(self) -> float:
        return self.runs * (3 * self.seconds + FILL_SECONDS + CATCH_UP_SECONDS)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--members", type=int, default=3, help="cluster size (default: %(default)s)")
    add("--writes", type=int, default=100_000, help="writes the follower misses (default: 100000)")
    add("--rate", type=float, default=1000.0, help="steady puts per second (default: 1000)")
    add("--clients", type=int, default=16, help="clients of the steady load (default: %(default)s)")
    add("--value-bytes", type=int, default=256, help="size of each value (default: 256)")
    add(
        "--seconds", type=time_argument, default=5.0, help="length of each other phase (default: 5)"
    )
    add("--runs", type=int, default=1, metavar="N", help="runs, each on new members (default: 1)")
    add(
        "--in-flight",
        type=int,
        default=256,
        help="how many of the missed writes are sent at once (default: 256); with fewer there are "
        "more log entries, and the follower needs a snapshot",
    )
    add_output(parser)


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    try:
        absence = CatchupScenario(
            arguments.members,
            arguments.writes,
            arguments.rate,
            arguments.clients,
            arguments.value_bytes,
            arguments.seconds,
            arguments.runs,
            arguments.in_flight,
            arguments.dir,
        )
    except ValueError as error:
        sys.stderr.write(f"bench catchup: {error}\n")
        return 2
    return conclude(
        "catchup", functools.partial(measure, absence), show, arguments.output, outputs=Outputs()
    )


@attrs.frozen
class _Run:
    """Latencies of the steady puts of one run by phase, in seconds, and the catch-up."""

    phases: dict[str, list[float]]
    catch_up_seconds: float
    by_snapshot: bool


async def measure(absence: CatchupScenario) -> dict[str, Any]:
    """Run the benchmark. Latencies are pooled over all runs. Raises BenchFailed."""
    queue = run_queue()
    async with open_progress(absence.planned_seconds) as progress:
        runs = [await _run(absence, progress) for _ in range(absence.runs)]
    phases = {
        phase: sorted(latency for each in runs for latency in each.phases[phase])
        for phase in PHASES
    }
    if not phases["before"] or not phases["catching up"]:
        raise BenchFailed(
            "no put was due before the follower went, or while it caught up: "
            "measure longer, or more with --rate and --writes"
        )
    results = [{"phase": phase, **_figures(found)} for phase, found in phases.items()]
    p99 = {each["phase"]: each["p99_ms"] for each in results}
    return {
        "members": absence.members,
        "writes": absence.writes,
        "rate": absence.rate,
        "clients": absence.clients,
        "catch_up_seconds": [round(each.catch_up_seconds, 2) for each in runs],
        "by_snapshot": [each.by_snapshot for each in runs],
        "ratio": round(p99["catching up"] / max(p99["before"], 0.001), 2),
        "run_queue": queue,
        "results": results,
    }


def _figures(ordered: Sequence[float]) -> dict[str, Any]:
    return {
        "puts": len(ordered),
        "p50_ms": round(percentile(ordered, 0.5) * 1000, 3),
        "p99_ms": round(percentile(ordered, 0.99) * 1000, 3),
    }


async def _run(absence: CatchupScenario, progress: Progress) -> _Run:
    async with contextlib.AsyncExitStack() as stack:
        store = open_store("raftkv", absence.members, parent=absence.directory)
        running = await stack.enter_async_context(store)
        leader = await leader_of(running)
        arguments = ["--endpoint", running.endpoints[leader], "--rate", str(absence.rate)]
        arguments += ["--clients", str(absence.clients)]
        arguments += ["--value-bytes", str(absence.value_bytes)]
        child = await stack.enter_async_context(open_child("raftkv.bench.load.steady", arguments))
        return await _phases(absence, progress, running, leader, child)


async def _phases(
    absence: CatchupScenario, progress: Progress, running: Running, leader: int, child: Child
) -> _Run:
    follower = (leader + 1) % absence.members
    times = Times()
    await child.said()  # it is ready
    await _go(child)
    with progress.step("all members there", absence.seconds), times.phase("before"):
        await trio.sleep(absence.seconds)
    await child.send("pause")
    await trio.sleep(SETTLE_SECONDS)
    had = await _log_end(running, leader)
    running.kill(follower)
    with progress.step("a follower is away", FILL_SECONDS), trio.fail_after(PATIENCE_SECONDS):
        await fill(running, absence.writes, absence.value_bytes, absence.in_flight)
    await _go(child)
    with progress.step("a follower is away", absence.seconds), times.phase("away"):
        await trio.sleep(absence.seconds)
    host = OsHost()
    async with open_client(running.addresses, host.net, rng=host.rng) as kv:
        with progress.step("it catches up", CATCH_UP_SECONDS), times.phase("catching up"):
            running.start_again(follower)
            with trio.fail_after(PATIENCE_SECONDS):
                status = await _caught_up(kv, running, leader, follower)
    with progress.step("it is back", absence.seconds), times.phase("after"):
        await trio.sleep(absence.seconds)
    await child.send("stop")
    puts: list[tuple[float, float]] = (await child.said())["puts"]
    begin, end = times.of["catching up"]
    return _Run(times.sorted(puts), end - begin, status["raft_first_index"] > had + 1)


async def _go(child: Child) -> None:
    await child.send("go")
    await child.said()


class Times:
    """Begin and end of each phase."""

    def __init__(self) -> None:
        self.of: dict[str, tuple[float, float]] = {}

    @contextlib.contextmanager
    def phase(self, name: str) -> Iterator[None]:
        begin = time.monotonic()
        yield
        self.of[name] = begin, time.monotonic()

    def sorted(self, puts: Sequence[tuple[float, float]]) -> dict[str, list[float]]:
        """Assign puts, given as (due time, latency), to phases by their due time."""
        return {
            name: [latency for due, latency in puts if begin <= due < end]
            for name, (begin, end) in self.of.items()
        }


async def _log_end(running: Running, leader: int) -> int:
    host = OsHost()
    async with open_client(running.addresses, host.net, rng=host.rng) as kv:
        return int((await kv.status(running.addresses[leader]))["raft_commit"])


async def _caught_up(kv: KvClient, running: Running, leader: int, follower: int) -> dict[str, Any]:
    """Wait until the follower has applied what the leader has committed. Returns its status."""
    while True:
        committed = (await kv.status(running.addresses[leader]))["raft_commit"]
        with contextlib.suppress(*UNREACHABLE):
            status = await kv.status(running.addresses[follower])
            if status["raft_applied"] >= committed:
                return status
        await trio.sleep(LOOK_AGAIN_SECONDS)


def show(results: dict[str, Any]) -> str:
    seconds = ", ".join(f"{each} s" for each in results["catch_up_seconds"])
    how = "by a snapshot" if any(results["by_snapshot"]) else "from the log"
    return (
        table(COLUMNS, results["results"])
        + f"{results['writes']:,} writes caught up {how} in {seconds}; "
        + f"p99 while catching up / before: {results['ratio']}\n"
    )
