"""Compares our load generator with etcd's own, to check that the comparison of the stores is fair.

`etcdctl check perf --load=xl` puts 1 KiB values at new 276-byte keys over 1,000 connections with
one client each, for a minute, limited to 15,000 per second. Our load does the same without that
limit, on etcd and on raftkv. The larger of etcd's two results counts.

Then raftkv is measured with the load of the store's targets (256-byte values, 64 and 256 clients),
and compared with the result of etcd's own tool. These two loads differ.
"""

from __future__ import annotations

import argparse
import functools
import os
import re
import shutil
import subprocess
import sys
from typing import Any

import attrs
import trio

from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.cli.progress import open_progress
from raftkv.bench.cells import POSITIVE, LoadOptions, figures, load
from raftkv.bench.command import Outputs, add_output, conclude
from raftkv.bench.processes import BenchFailed, Running
from raftkv.bench.report.columns import table
from raftkv.bench.stores.table import leader_of, open_store

CLIENTS = 1000
PROMISED = (64, 256)
KEYS = 10_000_000
KEY_BYTES, VALUE_BYTES = 276, 1024
MINUTE = 60.0
PATIENCE = ("--dial-timeout=20s", "--command-timeout=60s")
COLUMNS = {
    "STORE": "store",
    "LOAD": "load",
    "MEMBERS": "members",
    "CLIENTS": "clients",
    "BYTES": "value_bytes",
    "PUT/S": "per_second",
    "RATIO": "ratio",
}


@attrs.frozen
class Check:
    members: int = attrs.field(default=3, validator=POSITIVE)
    seconds: float = attrs.field(default=10.0, validator=POSITIVE)
    directory: str | None = None


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--members", type=int, default=3, help="cluster size (default: %(default)s)")
    add(
        "--seconds",
        type=time_argument,
        default=10.0,
        help="length of our load per store (default: 10)",
    )
    add_output(parser)


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    try:
        check = Check(arguments.members, arguments.seconds, arguments.dir)
    except ValueError as error:
        sys.stderr.write(f"bench check_perf: {error}\n")
        return 2
    return conclude(
        "check_perf", functools.partial(measure, check), show, arguments.output, outputs=Outputs()
    )


async def measure(check: Check) -> dict[str, Any]:
    options = LoadOptions(
        seconds=check.seconds,
        connections=CLIENTS,
        value_bytes=VALUE_BYTES,
        key_bytes=KEY_BYTES,
        keys=KEYS,
    )
    rows: list[dict[str, Any]] = []
    promised: list[dict[str, Any]] = []
    async with open_progress(MINUTE + (2 + len(PROMISED)) * check.seconds + 20) as progress:
        for store in ("raftkv", "etcd"):
            with progress.step(f"{store}, our load", check.seconds + 3):
                async with open_store(store, check.members, parent=check.directory) as running:
                    cell = await load(running, CLIENTS, options)
            rows.append({**figures([cell]), "load": "ours"})
        for clients in PROMISED:
            with progress.step(f"raftkv, {clients} clients", check.seconds + 3):
                async with open_store("raftkv", check.members, parent=check.directory) as running:
                    cell = await load(running, clients, LoadOptions(seconds=check.seconds))
            promised.append({**figures([cell]), "load": "ours"})
        with progress.step("etcd, etcdctl check perf", MINUTE + 4):
            async with open_store("etcd", check.members, parent=check.directory) as running:
                rate = await _etcdctl(running)
            rows.append(
                {
                    "store": "etcd",
                    "members": check.members,
                    "clients": CLIENTS,
                    "value_bytes": VALUE_BYTES,
                    "load": "etcdctl check perf",
                    "per_second": rate,
                }
            )
    best = max(row["per_second"] for row in rows if row["store"] == "etcd")
    rows[0]["ratio"] = round(rows[0]["per_second"] / best, 2)
    for row in promised:
        row["ratio"] = round(row["per_second"] / rate, 2)
    return {"results": rows + promised}


async def _etcdctl(running: Running) -> float:
    """The writes per second that etcdctl reports. Raises BenchFailed."""
    program = shutil.which("etcdctl")
    if program is None:
        raise BenchFailed("etcdctl is not installed: apt install etcd-client")
    endpoint = running.endpoints[await leader_of(running)]
    ended = await trio.run_process(
        [program, *PATIENCE, "--endpoints", endpoint, "check", "perf", "--load=xl"],
        capture_stdout=True,
        stderr=subprocess.STDOUT,
        check=False,  # it fails if it finds the result too low
        env={**os.environ, "ETCDCTL_API": "3"},
    )
    return throughput(ended.stdout.decode(errors="replace"))


def throughput(said: str) -> float:
    """Parse the output of `etcdctl check perf`, passed or failed. Raises BenchFailed."""
    found = re.search(r"Throughput (?:is|too low:) (\d+) writes/s", said)
    if found is None or "ERROR(" in said:
        raise BenchFailed(f"etcdctl check perf: {said.splitlines()[-1] if said else 'no output'}")
    return float(found[1])


def show(results: dict[str, Any]) -> str:
    return table(COLUMNS, results["results"])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    add_arguments(parser)
    return run(parser.parse_args())


if __name__ == "__main__":
    sys.exit(main())
