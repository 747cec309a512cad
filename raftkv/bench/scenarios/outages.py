"""Runs `raftkv bench failover --faults`: the client outage for each fault and each store."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import AsyncIterator
from statistics import fmean, median
from typing import Any, Final

from raftkv.base.cli.progress import open_progress
from raftkv.bench.cells import run_queue
from raftkv.bench.command import conclude, table
from raftkv.bench.processes import Running
from raftkv.bench.stores.clients import open_cluster_client
from raftkv.bench.stores.etcd import find_etcd
from raftkv.bench.stores.failovers import Failovers, Fault, frozen, killed
from raftkv.bench.stores.links import NO_WIRES
from raftkv.bench.stores.partitions import PartitionableLinks
from raftkv.bench.stores.table import open_store, timeout_options

FAULTS: Final = ("kill", "freeze", "partition")
COLUMNS: Final = {
    "FAULT": "fault",
    "STORE": "store",
    "MEDIAN MS": "median_ms",
    "MEAN MS": "mean_ms",
    "MIN MS": "min_ms",
    "MAX MS": "max_ms",
    "WRITES": "acknowledged",
    "LOST": "lost",
    "DUPLICATED": "duplicated",
}


def run(given: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    stores = ("raftkv", "raftkv-grpc", "etcd") if given.compare else ("raftkv",)
    cases = [(fault, store) for fault in given.faults or ["kill"] for store in stores]
    election = given.election_timeout or 1.0
    results: dict[str, Any] = {
        "members": given.members,
        "kills": given.kills,
        "election_seconds": election,
        "run_queue": run_queue(),
        "results": [],
    }

    async def measure() -> dict[str, Any]:
        if given.compare:
            find_etcd()
        case_seconds = 2 + given.kills * (1 + 1.3 * election)
        async with open_progress(len(cases) * case_seconds) as progress:
            for fault, store in cases:
                with progress.step(f"{store}: {fault}", case_seconds):
                    results["results"].append(await _measure(fault, store, election, given))
        return results

    return conclude("failover", measure, _show, given.output, exit_code, lambda: results)


def exit_code(results: dict[str, Any]) -> int:
    """Return 1 if any row of the results has lost or duplicated a write, and otherwise 0."""
    return int(any(row["lost"] or row.get("duplicated") for row in results["results"]))


async def _measure(
    fault: str, store: str, election: float, given: argparse.Namespace
) -> dict[str, Any]:
    links = PartitionableLinks()

    @contextlib.asynccontextmanager
    async def partitioned(running: Running, member: int) -> AsyncIterator[None]:
        with links.isolate(member, running.processes[member].pid):
            yield

    faults: dict[str, Fault] = {"kill": killed, "freeze": frozen, "partition": partitioned}
    # A relay would accept connections for a dead member, so only partitions use relays.
    wires = links if fault == "partition" else NO_WIRES
    options = timeout_options(store, election)
    async with (
        open_store(store, given.members, parent=given.dir, options=options, wires=wires) as running,
        open_cluster_client(running) as client,
    ):
        failovers = Failovers(running, client, election)
        gaps = [round(1000 * await failovers.outage(faults[fault])) for _ in range(given.kills)]
        return {
            "fault": fault,
            "store": store,
            "median_ms": round(median(gaps)),
            "mean_ms": round(fmean(gaps)),
            "min_ms": min(gaps),
            "max_ms": max(gaps),
            "gaps_ms": gaps,
            "acknowledged": len(failovers.acknowledged),
            **(await failovers.audit())._asdict(),
        }


def _show(results: dict[str, Any]) -> str:
    head = (
        f"# Client outage with {results['members']} members, election timeout "
        f"{results['election_seconds']:g} s, failovers per row: {results['kills']}\n"
    )
    if any(row["store"] == "etcd" for row in results["results"]):
        head += f"# etcd {results['machine']['etcd']}; raftkv-grpc is raftkv through etcd's API\n"
    return head + table(COLUMNS, results["results"])
