"""Measure how long clients cannot write after the leader fails.

By default, this kills the leader of an idle cluster with SIGKILL, and times the next put. The
member is then restarted, and catches up before the next kill.

With any flag of the sweep, the leader fails while clients are writing, and every acknowledged write
is read back at the end. The exit code is 1 if a write was lost. --svg plots the cumulative
distribution of the outage for each fault, size and election timeout.

examples:
  raftkv bench failover --kills 30
  raftkv bench failover --faults kill,freeze,partition --compare etcd --kills 10
  raftkv bench failover --simulate --sizes 3,5 --election-timeout 200ms,500ms,1s --svg failover.svg
  raftkv bench failover --simulate --faults kill --check 10
"""

from __future__ import annotations

import argparse
import contextlib
import sys
from collections.abc import Iterator
from typing import Any

import trio

from raftkv.base.cli.progress import open_progress
from raftkv.base.host import parse_address
from raftkv.base.linux.host import OsHost
from raftkv.base.own_files import ForeignFile
from raftkv.base.version import VERSION
from raftkv.bench.cells import run_queue
from raftkv.bench.command import (
    Explicit,
    Outputs,
    add_output,
    check_output_files,
    conclude,
    election_timeout,
    names_among,
    numbers,
)
from raftkv.bench.latency import percentile, samples_needed
from raftkv.bench.processes import BenchFailed, Running
from raftkv.bench.report import outage_plot, raw
from raftkv.bench.report import outages as report
from raftkv.bench.scenarios import outages
from raftkv.bench.sites.flags import MEMBERS_MAX
from raftkv.bench.stores import etcd
from raftkv.bench.stores.links import PRESETS, parse_latency
from raftkv.bench.stores.table import open_store
from raftkv.client import KvClient, open_client
from raftkv.client.selection import UNREACHABLE
from raftkv.errors import NotApplied, UnknownOutcome

PATIENCE_SECONDS = 60.0
KILL_SECONDS = 2.5
"""Estimated duration of a kill and the catch-up, for the progress bar."""
PLOT_WIDTH = 50
TRIALS, CHECKS_MIN = 1000, 6
SWEEP_FLAGS = ("sizes", "faults", "compare", "election_timeout", "latency", "svg", "simulate")


async def measure(size: int, kills: int, directory: str | None = None) -> list[float]:
    """Seconds without a leader after each kill. Raises BenchFailed, trio.TooSlowError."""
    gaps: list[float] = []
    host = OsHost()
    async with contextlib.AsyncExitStack() as stack:
        progress = await stack.enter_async_context(open_progress(2 + kills * KILL_SECONDS))
        running = await stack.enter_async_context(open_store("raftkv", size, parent=directory))
        kv = await stack.enter_async_context(open_client(running.addresses, host.net, rng=host.rng))
        await _put(kv)
        for number in range(1, kills + 1):
            with progress.step(f"kill {number} of {kills}", KILL_SECONDS):
                with trio.fail_after(PATIENCE_SECONDS):
                    gaps.append(await _kill_leader(kv, running))
                    await _caught_up(kv, running)
    return gaps


async def _put(kv: KvClient) -> None:
    """Repeat a put until it is acknowledged."""
    while True:
        try:
            await kv.put(b"bench/failover", b"x" * 256)
            return
        except UnknownOutcome:
            continue
        except NotApplied:
            await trio.sleep(0.005)


async def _kill_leader(kv: KvClient, running: Running) -> float:
    names = [f"m{number}" for number in range(1, len(running.endpoints) + 1)]
    leader = next(member["name"] for member in await kv.members() if member["leader"])
    number = names.index(leader)
    running.kill(number)
    killed_at = trio.current_time()
    await _put(kv)
    gap = trio.current_time() - killed_at
    running.start_again(number)
    return gap


async def _caught_up(kv: KvClient, running: Running) -> None:
    revision = await kv.current_revision()
    for endpoint in running.endpoints:
        while True:
            with contextlib.suppress(*UNREACHABLE):
                status = await kv.status(parse_address(endpoint))
                if status["revision"] >= revision and status["leader"]:
                    break
            await trio.sleep(0.05)
    await trio.sleep(0.5)


def summary(gaps: list[float]) -> dict[str, Any]:
    """Summarize gaps in seconds. The p90 is None if there are too few."""
    ordered = sorted(gaps)
    p90 = round(percentile(ordered, 0.9) * 1000, 1)
    return {
        "kills": len(ordered),
        "median_ms": round(percentile(ordered, 0.5) * 1000, 1),
        "p90_ms": p90 if len(ordered) >= samples_needed(90) else None,
        "max_ms": round(ordered[-1] * 1000, 1),
        "gaps_ms": [round(gap * 1000, 1) for gap in gaps],
    }


def plot(gaps: list[float]) -> str:
    """A histogram of the gaps, in steps of 0.1 s."""
    counts: dict[int, int] = {}
    for gap in gaps:
        counts[int(gap * 10)] = counts.get(int(gap * 10), 0) + 1
    most = max(counts.values())
    lines = []
    for tenth in range(max(counts) + 1):
        count = counts.get(tenth, 0)
        bar = "#" * round(count / most * PLOT_WIDTH)
        lines.append(f"{tenth / 10:4.1f} to {tenth / 10 + 0.1:3.1f} s  {count:3}  {bar}".rstrip())
    return "\n".join(lines) + "\n"


def show(results: dict[str, Any]) -> str:
    p90 = f"p90 {results['p90_ms']} ms, " if results["p90_ms"] else ""
    return (
        f"# raftkv {VERSION} over its native protocol\n"
        + plot([gap / 1000 for gap in results["gaps_ms"]])
        + f"{results['kills']} kills of {results['members']} members' leaders: median "
        + f"{results['median_ms']} ms, {p90}longest {results['max_ms']} ms\n"
    )


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--members", type=int, default=3, help="cluster size (default: %(default)s)")
    add(
        "--kills",
        "--trials",
        type=int,
        default=30,
        action=Explicit,
        metavar="N",
        help=f"failovers per line (default: %(default)s; with --simulate {TRIALS})",
    )
    parser.set_defaults(has_fixed_kills=False)
    add = parser.add_argument_group("sweep").add_argument
    add("--sizes", metavar="N,...", help="several cluster sizes, instead of --members")
    add(
        "--faults",
        type=names_among(outages.FAULTS),
        metavar="FAULT,...",
        help="how the leader fails: kill, freeze (SIGSTOP), or partition from the other members "
        "(default: kill; with --simulate kill,freeze)",
    )
    add("--compare", choices=("etcd",), help="also measure etcd, and raftkv through etcd's API")
    add(
        "--election-timeout",
        type=lambda text: [election_timeout(each) for each in text.split(",")],
        metavar="TIME,...",
        help="election timeouts of all stores, each with a tenth as heartbeat (default: 1s)",
    )
    add(
        "--latency",
        metavar="PRESET|MS[:JITTER]",
        help=f"one-way latency between members: {', '.join(PRESETS)} or milliseconds (default: 0)",
    )
    add("--svg", metavar="FILE", help="plot the cumulative distribution of the outage")
    add = parser.add_argument_group("simulation").add_argument
    add("--simulate", action="store_true", help="run raftkv's Raft core on a simulated network")
    add("--seed", type=int, metavar="N", help="seed of the simulation (default: 1)")
    add(
        "--check",
        type=int,
        metavar="N",
        help=f"also run N real failovers per line, at least {CHECKS_MIN}, and compare the medians",
    )
    add_output(parser, csv=True)


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    parser = argparse.ArgumentParser()
    add_arguments(parser)
    parser.parse_args([], arguments)  # A caller's own namespace may lack the newer flags.
    try:
        check_output_files(arguments.dir, arguments.svg)
        sweep = _sweep(arguments)
        if arguments.compare:
            etcd.version()
    except (ValueError, ForeignFile, BenchFailed) as error:
        sys.stderr.write(f"bench failover: {error}\n")
        return 1 if isinstance(error, BenchFailed) else 2
    if not any(getattr(arguments, flag) for flag in SWEEP_FLAGS):
        return _run_idle(arguments, sweep.kills)
    measurement = outages.SweepMeasurement(sweep)
    outputs = Outputs(
        planned_seconds=sweep.seconds if sweep.kills else None,
        warnings=report.warnings,
        rows=raw.failovers,
        files=[(arguments.svg, outage_plot.draw)],
    )
    run, so_far, output = measurement.run, measurement.results, arguments.output
    return conclude("failover", run, report.show, output, outages.exit_code, so_far, outputs)


def _sweep(given: argparse.Namespace) -> outages.Sweep:
    """Return the settings that the command line asks for. Raises ValueError."""
    sizes = [given.members] if given.sizes is None else numbers(given.sizes)
    count = TRIALS if given.simulate and not given.has_fixed_kills else given.kills
    for is_wrong, why in (
        (given.members < 3 or count < 1, "--members must be at least 3, and --kills at least 1"),
        (min(sizes) < 3, "--sizes must be at least 3: smaller clusters cannot replace a leader"),
        (given.sizes and max(sizes) > MEMBERS_MAX, f"--sizes: at most {MEMBERS_MAX} members"),
        (given.simulate and given.compare, "--simulate cannot run etcd; leave out one of the two"),
        (
            not given.simulate and (given.seed is not None or given.check is not None),
            "--seed and --check need --simulate",
        ),
        (
            given.check is not None and given.check < CHECKS_MIN,
            f"--check needs at least {CHECKS_MIN} failovers for an interval of the median",
        ),
    ):
        if is_wrong:
            raise ValueError(why)
    timeouts = given.election_timeout or 1.0
    return outages.Sweep(
        faults=given.faults or (["kill", "freeze"] if given.simulate else ["kill"]),
        sizes=sizes,
        timeouts=timeouts if isinstance(timeouts, list) else [timeouts],
        stores=("raftkv", "raftkv-grpc", "etcd") if given.compare else ("raftkv",),
        kills=(given.check or 0) if given.simulate else count,
        trials=count if given.simulate else 0,
        seed=1 if given.seed is None else given.seed,
        wires=parse_latency("0" if given.latency is None else given.latency),
        directory=given.dir,
    )


def _run_idle(given: argparse.Namespace, kills: int) -> int:
    async def measured() -> dict[str, Any]:
        queue = run_queue()
        gaps = await measure(given.members, kills, given.dir)
        found = {"members": given.members, **summary(gaps), "run_queue": queue}
        return {"version": outages.JSON_VERSION, "protocol": "raftkv", **found}

    def rows(results: dict[str, Any]) -> Iterator[dict[str, Any]]:
        line = outages.Line("kill", given.members, 1.0)._asdict()
        row = results | line | {"store": "raftkv", "version": VERSION, "simulated": False}
        return raw.failovers(results | {"results": [row]})

    outputs = Outputs(planned_seconds=kills * KILL_SECONDS, rows=rows)
    return conclude("failover", measured, show, given.output, outputs=outputs)
