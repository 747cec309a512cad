"""Measure how maintenance operations affect a large store, compared with etcd.

examples:
  raftkv bench large
  raftkv bench large --keys 100000 --alone

Three members of each store are filled with keys, and then serve a steady load of puts. `etcdctl`
adds a member, saves a snapshot, asks for a checksum, lists all keys, deletes them by their prefix,
and compacts. All requests go to the leader. For each of these, a row shows the time, the worst put
meanwhile, and the highest memory of a member with its children, relative to its idle memory.

STALL is the leader's slowest status response, which bounds the gap between heartbeats.
The exit code is 1 if raftkv misses a target: no election, one snapshot for the new member, a worst
put of at most 250 ms or twice etcd's, and at most 1.5 times the memory at rest.
"""

from __future__ import annotations

import argparse
import functools
from typing import Any, Final

from raftkv.base.cli.progress import open_progress
from raftkv.base.version import VERSION
from raftkv.bench.command import Outputs, add_output, conclude
from raftkv.bench.load.observing import Observed, observe
from raftkv.bench.report.columns import table
from raftkv.bench.stores.etcd import find_etcd
from raftkv.bench.stores.operating import find_etcdctl, open_operator
from raftkv.bench.stores.table import open_store

OURS, THEIRS = "raftkv-grpc", "etcd"
MEMBERS: Final = 3
OPTIONS: Final = ("--snapshot-count", "10000")
"""raftkv's default. With etcd's, a new member would get the log instead of a snapshot."""
PUT_MS_MAX: Final = 250.0
MEMORY_FACTOR_MAX: Final = 1.5
OPERATIONS: Final = {
    "join": "join",
    "snapshot save": "save",
    "hashkv": "hash",
    "list all keys": "list",
    "delete the prefix": "delete",
    "compact": "compact",
}
"""The name of each row, and its method of the operator. Only a deletion leaves much to compact."""
FILL_SECONDS_PER_KEY: Final = 4e-5
OPERATION_SECONDS_PER_KEY: Final = 1e-5
COLUMNS: Final = {
    "OPERATION": "operation",
    "STORE": "store",
    "SECONDS": "seconds",
    "WORST PUT MS": "worst_put_ms",
    "STALL MS": "stall_ms",
    "ELECTIONS": "elections",
    "SNAPSHOTS": "snapshots",
    "REST MB": "rest_mb",
    "PEAK": "peak_factor",
    "MET": "verdict",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--keys", type=int, default=1_000_000, metavar="N", help="default: %(default)s")
    add("--value-bytes", type=int, default=256, metavar="N", help="default: %(default)s")
    add("--alone", action="store_true", help="leave out etcd, and the target that depends on it")
    add_output(parser)
    parser.set_defaults(refuse=parser.error)


def run(arguments: argparse.Namespace) -> int:
    if not (0 < arguments.keys < 10**8 and 0 < arguments.value_bytes <= 65_536):
        arguments.refuse("--keys must be from 1 to 99,999,999, and --value-bytes from 1 to 65,536")
    return conclude(
        "large",
        functools.partial(_measure, arguments),
        _show,
        arguments.output,
        lambda found: int(any(row.get("met") is False for row in found["results"])),
        outputs=Outputs(),
    )


async def _measure(arguments: argparse.Namespace) -> dict[str, Any]:
    keys, stores = arguments.keys, (OURS,) if arguments.alone else (THEIRS, OURS)
    find_etcdctl()
    if THEIRS in stores:
        find_etcd()
    fill_seconds, seconds = keys * FILL_SECONDS_PER_KEY, keys * OPERATION_SECONDS_PER_KEY
    found: dict[tuple[str, str], dict[str, Any]] = {}
    async with open_progress(len(stores) * (fill_seconds + len(OPERATIONS) * seconds)) as progress:
        for store in stores:
            async with (
                open_store(store, MEMBERS, parent=arguments.dir, options=OPTIONS) as running,
                open_operator(running) as operator,
            ):
                with progress.step(f"{store}: filling", fill_seconds):
                    await operator.fill(keys, arguments.value_bytes)
                rest = max(running.memory_bytes())
                for name, method in OPERATIONS.items():
                    with progress.step(f"{store}: {name}", seconds):
                        await operator.find_leader()
                        seen = await observe(running, operator.channel, getattr(operator, method))
                    found[name, store] = _row(name, store, seen, rest)
                if store == OURS:
                    found["join", store]["snapshots"] = operator.snapshots_installed()
    for name in OPERATIONS:
        found[name, OURS]["met"] = _is_met(found[name, OURS], found.get((name, THEIRS)))
    rows = [found[name, store] for name in OPERATIONS for store in stores]
    return {"keys": keys, "value_bytes": arguments.value_bytes, "results": rows}


def _row(operation: str, store: str, seen: Observed, rest_bytes: int) -> dict[str, Any]:
    return {
        "operation": operation,
        "store": "raftkv" if store == OURS else store,
        "seconds": round(seen.seconds, 1),
        "worst_put_ms": round(1000 * seen.worst_put_seconds),
        "stall_ms": round(1000 * seen.worst_status_seconds),
        "elections": max(seen.terms) - min(seen.terms),
        "rest_mb": round(rest_bytes / 1e6),
        "peak_factor": round(seen.peak_bytes / max(rest_bytes, 1), 2),
    }


def _is_met(ours: dict[str, Any], theirs: dict[str, Any] | None) -> bool:
    is_quick = theirs is None or ours["worst_put_ms"] <= max(PUT_MS_MAX, 2 * theirs["worst_put_ms"])
    is_steady = not ours["elections"] and ours.get("snapshots", 0) <= 1
    return bool(is_quick and is_steady and ours["peak_factor"] <= MEMORY_FACTOR_MAX)


def _show(results: dict[str, Any]) -> str:
    words = {True: "yes", False: "NO", None: ""}
    rows = [row | {"verdict": words[row.get("met")]} for row in results["results"]]
    size = f"{results['keys']:,} keys of {results['value_bytes']} bytes"
    stores = f"raftkv {VERSION} and etcd {results['machine']['etcd']}, both over etcd's gRPC API"
    return f"# {MEMBERS} members, {size}; {stores}\n" + table(COLUMNS, rows)
