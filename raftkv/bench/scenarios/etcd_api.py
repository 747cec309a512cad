"""Compare raftkv's etcd API with etcd, under the same gRPC load spread over all members.

examples:
  raftkv bench etcd-api --seconds 3 --rounds 5
  raftkv bench etcd-api --sustained

Each round starts fresh members of both stores in turn, and measures their memory after 156,000 puts
to 10,000 keys. It then measures puts with many clients, linearizable gets, ranges, transactions,
lease keep-alives, the puts of a single client at each member, and watches. Rows show the median of
the rounds and their range.

The exit code is 1 if a TARGET is missed. These are the developers' goals, which raftkv does not
reach on every machine, so an exit code of 1 with a table does not mean that the run failed.

With --sustained, a round is instead one minute of puts, during which both stores compact their
history and take snapshots. It reports throughput, p99 and worst latency, and peak memory.
"""

from __future__ import annotations

import argparse
import functools
import math
from collections import defaultdict
from statistics import median
from typing import Any, Final, NamedTuple

import attrs

from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.cli.progress import Progress, open_progress
from raftkv.base.version import VERSION
from raftkv.bench.cells import LoadOptions, figures, load
from raftkv.bench.children import open_child
from raftkv.bench.command import Outputs, add_output, conclude
from raftkv.bench.latency import merged, quantiles_ms
from raftkv.bench.load.closed_loop import WARM_UP_SECONDS
from raftkv.bench.load.protocols import RANGE_KEYS, TXN_PUTS
from raftkv.bench.processes import Running
from raftkv.bench.report import caveats, trust
from raftkv.bench.report.columns import table
from raftkv.bench.report.spread import difference, ratio_of
from raftkv.bench.scenarios import sustained
from raftkv.bench.stores.etcd import find_etcd
from raftkv.bench.stores.filling import exchange, fill
from raftkv.bench.stores.table import open_store
from raftkv.bench.testbed import inspect_testbed

OURS, THEIRS = "raftkv-grpc", "etcd"
MEMBERS: Final = 3
KEYS: Final = 10_000
MEMORY_PUTS: Final = 156_000
FILL_SECONDS: Final = 20.0
LOAD_SECONDS: Final = 4.0


class Target(NamedTuple):
    """The ratio of our figure to etcd's is at least `least`, or at most `most`."""

    least: float = 0.0
    most: float = float("inf")


LOADS: Final = {
    "puts/s, 64 clients": ("put", 64),
    "puts/s, 256 clients": ("put", 256),
    "linearizable gets/s, 64 clients": ("get", 64),
    f"ranges/s of {RANGE_KEYS:,} keys, 8 clients": ("range", 8),
    f"transactions/s of {TXN_PUTS} puts, 64 clients": ("txn", 64),
    "lease keep-alives/s, 64 clients": ("keep_alive", 64),
}
"""Ranges come before transactions, which add keys to the range."""
WATCH_EVENTS: Final = "watch events/s, 1,000 watches"
WATCH_DELAY: Final = "p99 watch delay in ms, 100 watches at 100 puts/s"
WATCH_STREAMS, WATCH_PUTS_PER_SECOND = 10, 100
LATENCY: Final = "median put of one client, ms"
AT_LEADER: Final = "p50 put latency in ms, 1 client at the leader"
AT_FOLLOWER: Final = "p50 put latency in ms, 1 client at a follower"
SNAPSHOTS: Final = "snapshots of a member per round"
MEMORY: Final = f"MB of a member after {MEMORY_PUTS:,} puts"
TARGETS: Final = dict.fromkeys((*LOADS, WATCH_EVENTS, WATCH_DELAY), Target()) | {
    "puts/s, 64 clients": Target(least=1.5),
    "puts/s, 256 clients": Target(least=2.0),
    "linearizable gets/s, 64 clients": Target(least=1.5),
    LATENCY: Target(most=1.0),
    MEMORY: Target(most=1.5),
    AT_LEADER: Target(),
    AT_FOLLOWER: Target(),
}
COLUMNS: Final = {
    "MEASUREMENT": "what",
    "ETCD": "etcd",
    "RAFTKV": "raftkv",
    "RATIO": "ratio",
    "CHANGE": "change",
    "TARGET": "target",
    "MET": "met",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--sustained", action="store_true", help="run one long load with compaction and snapshots")
    add(
        "--seconds",
        type=time_argument,
        default=LOAD_SECONDS,
        help="measured time per load (default: 4; sustained: 60)",
    )
    add("--rounds", type=int, default=3, metavar="N", help="default: %(default)s")
    add_output(parser)
    parser.set_defaults(refuse=parser.error)


def run(arguments: argparse.Namespace) -> int:
    is_sustained = getattr(arguments, "sustained", False)
    seconds = arguments.seconds
    if is_sustained and seconds is LOAD_SECONDS:  # A parsed 4 is another object than the default.
        seconds = sustained.SECONDS
    if not (0 < seconds < 3600 and arguments.rounds > 0):
        arguments.refuse("--seconds and --rounds must be above zero")
    return conclude(
        "etcd-api",
        functools.partial(
            _measure_sustained if is_sustained else measure,
            seconds,
            arguments.rounds,
            arguments.dir,
        ),
        show,
        arguments.output,
        lambda found: int(not all(row["met"] for row in found["results"])),
        outputs=Outputs(warnings=_warnings),
    )


async def measure(seconds: float, rounds: int, directory: str | None = None) -> dict[str, Any]:
    """Measure both stores, and return a row for each target. Raises BenchFailed."""
    find_etcd()
    testbed = await inspect_testbed(directory, (), MEMBERS)
    values: dict[tuple[str, str], list[float]] = defaultdict(list)
    busy: dict[str, None] = {}
    each_round = (len(LOADS) + MEMBERS) * (seconds + WARM_UP_SECONDS) + 2 * seconds
    async with open_progress(2 * rounds * (FILL_SECONDS + each_round)) as progress:
        for _ in range(rounds):
            for store in (THEIRS, OURS):
                async with open_store(store, MEMBERS, parent=directory) as running:
                    values[MEMORY, store].append(await _memory_mb(running, progress))
                    found = await _one_round(running, seconds, progress)
                    for what, value in found.values.items():
                        values[what, store].append(value)
                    busy |= {f"{store} ({what})": None for what in found.generator_limited}
    rows = [_row(what, values[what, THEIRS], values[what, OURS]) for what in TARGETS]
    return {"protocol": "etcd", "results": rows, "generator_limited": [*busy], **testbed.results()}


async def _measure_sustained(seconds: float, rounds: int, directory: str | None) -> dict[str, Any]:
    find_etcd()
    testbed = await inspect_testbed(directory, (), MEMBERS)
    flags = {store: sustained.store_options(store, seconds) for store in (THEIRS, OURS)}
    options = LoadOptions(seconds=seconds, keys=KEYS, everywhere=True)
    found: dict[str, list[sustained.Sustained]] = {THEIRS: [], OURS: []}
    async with open_progress(2 * rounds * (seconds + WARM_UP_SECONDS)) as progress:
        for _ in range(rounds):
            for store, results in found.items():
                members = open_store(store, MEMBERS, parent=directory, options=flags[store])
                async with members as running:
                    with progress.step(f"{store}: sustained puts", seconds + WARM_UP_SECONDS):
                        results.append(await sustained.sustain(running, options))
    return {
        "results": [
            _row(what, *([each.figures[what] for each in found[s]] for s in (THEIRS, OURS)))
            for what in found[OURS][0].figures
        ],
        "protocol": "etcd",
        "sustained_seconds": seconds,
        "store_flags": flags,
        "snapshots": {store: [each.snapshots for each in found[store]] for store in found},
        "loads": {store: figures([each.cell for each in found[store]]) for store in found},
        **testbed.results(),
    }


async def _memory_mb(running: Running, progress: Progress) -> float:
    with progress.step(f"{running.store}: filling", FILL_SECONDS):
        for done in range(0, MEMORY_PUTS, KEYS):
            await fill(running, min(KEYS, MEMORY_PUTS - done), LoadOptions().value_bytes)
    return max(running.memory_bytes()) / 1e6


@attrs.define
class _Round:
    """One store's figures, and the names of those that the load generator may have limited."""

    values: dict[str, float] = attrs.field(factory=dict)
    generator_limited: list[str] = attrs.field(factory=list)

    def add(self, what: str, value: float, busy_share: float = 0.0) -> None:
        self.values[what] = value
        if busy_share > caveats.BUSY_SHARE_MAX:
            self.generator_limited.append(what)


async def _one_round(running: Running, seconds: float, progress: Progress) -> _Round:
    found = _Round()
    options = LoadOptions(seconds=seconds, keys=KEYS, everywhere=True)
    await exchange(running, [("grant", b"", b"")])
    for what, (op, clients) in LOADS.items():
        with progress.step(f"{running.store}: {what}", seconds + WARM_UP_SECONDS):
            cell = await load(running, clients, attrs.evolve(options, op=op))
        found.add(what, figures([cell])["per_second"], cell.load_busy_share)
    with progress.step(f"{running.store}: one client", MEMBERS * (seconds + WARM_UP_SECONDS)):
        cells = [await load(running, 1, attrs.evolve(options, skip=n)) for n in range(MEMBERS)]
    for what, group in {LATENCY: cells, AT_LEADER: cells[:1], AT_FOLLOWER: cells[1:]}.items():
        found.add(what, quantiles_ms(merged(cell.histogram_us for cell in group))["p50_ms"])
    with progress.step(f"{running.store}: watches", 2 * seconds):
        flood = await _watch(running, 1_000, seconds, 0)
        paced = await _watch(running, 100, seconds, WATCH_PUTS_PER_SECOND)
    found.add(WATCH_EVENTS, round(flood["events_per_second"]), flood["busy_share"])
    found.add(WATCH_DELAY, quantiles_ms(paced["histogram_us"])["p99_ms"], paced["busy_share"])
    return found


async def _watch(running: Running, watches: int, seconds: float, rate: int) -> dict[str, Any]:
    """Run a watch load. Its number of puts is fixed, or a slow store's backlog would not end."""
    arguments = [*running.endpoints, "--streams", str(WATCH_STREAMS), "--rate", str(rate)]
    arguments += ["--per-stream", str(watches // WATCH_STREAMS)]
    arguments += ["--puts", str(math.ceil(WATCH_PUTS_PER_SECOND * seconds))]
    async with open_child("raftkv.bench.load.etcd_watches", arguments) as child:
        return await child.said()


def _row(what: str, theirs: list[float], ours: list[float]) -> dict[str, Any]:
    ratio = ratio_of(ours, theirs) or 0.0
    target = TARGETS.get(what, Target())
    bound = f">= {target.least}" if target.least else f"<= {target.most}"
    return {
        "what": what,
        "etcd_by_round": theirs,
        "raftkv_by_round": ours,
        "ratio": round(ratio, 2),
        "change": difference(ours, theirs),
        "target": "" if target == Target() else bound,
        "met": target.least <= ratio <= target.most,
    }


def _warnings(results: dict[str, Any]) -> list[str]:
    found = caveats.warnings(results, results.get("loads", {}))
    if not trust.is_busy(results):
        found += caveats.about_busy_generator(results.get("generator_limited", ()))
    return found


def show(results: dict[str, Any]) -> str:
    rows = [
        row
        | {store: _with_range(row[f"{store}_by_round"]) for store in ("etcd", "raftkv")}
        | {"met": ("yes" if row["met"] else "NO") if row["target"] else ""}
        for row in results["results"]
    ]
    head = (
        f"# {MEMBERS} members; raftkv {VERSION} and etcd "
        f"{results['machine']['etcd']}, both over etcd's gRPC API\n"
    )
    columns = COLUMNS
    loads = results.get("loads", {})
    notes = caveats.measured(results, loads)
    if "sustained_seconds" in results:
        columns = {k: field for k, field in COLUMNS.items() if field not in ("target", "met")}
        notes.append(f"A round lasts {results['sustained_seconds']:g} s.")
        notes += [
            f"{store} ran with {' '.join(flags)}."
            for store, flags in results["store_flags"].items()
        ]
        taken = {"etcd": snapshots_of(results, THEIRS), "raftkv": snapshots_of(results, OURS)}
        rows.append({"what": SNAPSHOTS, **taken, "ratio": "", "change": ""})
    warnings = caveats.warning_paragraphs(_warnings(results))
    head += caveats.paragraph(" ".join(notes), "# ")
    return "\n".join([head + table(columns, rows), *warnings])


def snapshots_of(results: dict[str, Any], store: str) -> str:
    """How many snapshots a store took in each sustained round. It is no measure of speed."""
    return _with_range(results["snapshots"][store], ".0f")


def _with_range(values: list[float], form: str = "") -> str:
    form = form or (",.0f" if min(values) >= 20 else ".2f")
    spread = f" ({min(values):{form}} to {max(values):{form}})" if len(values) > 1 else ""
    return f"{median(values):{form}}{spread}"
