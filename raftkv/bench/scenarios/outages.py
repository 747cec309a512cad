"""Runs `raftkv bench failover` under load, for each fault, size, election timeout and store."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import AsyncIterator, Sequence
from typing import Any, Final, NamedTuple

import attrs
import trio

from raftkv.base.cli.progress import open_progress
from raftkv.base.version import VERSION
from raftkv.bench.cells import identity, run_queue, version_of
from raftkv.bench.processes import Running
from raftkv.bench.report.outages import checks, distribution
from raftkv.bench.scenarios.simulated_outages import Model, simulate
from raftkv.bench.stores.clients import open_cluster_client
from raftkv.bench.stores.failovers import Failovers, Fault, frozen, killed
from raftkv.bench.stores.links import NO_WIRES, Wires
from raftkv.bench.stores.partitions import PartitionableLinks
from raftkv.bench.stores.survey import survey
from raftkv.bench.stores.table import open_store, timeout_options

FAULTS: Final = ("kill", "freeze", "partition")
JSON_VERSION: Final = 2
"""In version 2, each row has its own size, election timeout, protocol and release."""
TRIAL_SECONDS: Final = 0.003
"""The expected time for one simulated trial, for the progress bar."""


class Line(NamedTuple):
    """The settings of one line of the plot."""

    fault: str
    members: int
    election_seconds: float

    def __str__(self) -> str:
        return f"{self.fault}, {self.members} members, timeout {self.election_seconds:g} s"


@attrs.frozen(kw_only=True)
class Sweep:
    """The settings of a run. Each line gets `kills` real failovers and `trials` simulated ones."""

    faults: Sequence[str]
    sizes: Sequence[int]
    timeouts: Sequence[float]
    stores: Sequence[str] = ("raftkv",)
    kills: int = 0
    trials: int = 0
    seed: int = 1
    wires: Wires = NO_WIRES
    directory: str | None = None

    @property
    def lines(self) -> list[Line]:
        settings = itertools.product(self.faults, self.sizes, self.timeouts)
        return list(dict.fromkeys(itertools.starmap(Line, settings)))

    def real_seconds(self, line: Line) -> float:
        """The expected duration of one store's real failovers."""
        return 2 + self.kills * (1 + 1.3 * line.election_seconds) if self.kills else 0

    @property
    def seconds(self) -> float:
        real = len(self.stores) * sum(map(self.real_seconds, self.lines))
        return real + len(self.lines) * self.trials * TRIAL_SECONDS

    def model(self, line: Line) -> Model:
        return Model(
            members=line.members,
            election_seconds=line.election_seconds,
            latency=self.wires.latency_ms / 1000,
            jitter=self.wires.jitter_ms / 1000,
        )


class SweepMeasurement:
    """Measures all lines. Finished lines stay available if `run` fails or is interrupted."""

    def __init__(self, sweep: Sweep) -> None:
        self._sweep = sweep
        self._rows: list[dict[str, Any]] = []
        self._run_queue = run_queue()

    async def run(self) -> dict[str, Any]:
        """Measure, and return the results. Raises BenchFailed, OSError."""
        sweep = self._sweep
        async with open_progress(sweep.seconds) as progress:
            for line in sweep.lines:
                if sweep.trials:
                    with progress.step(f"simulating {line}", sweep.trials * TRIAL_SECONDS):
                        self._rows.append(await self._simulate(line))
                for store in sweep.stores if sweep.kills else ():
                    with progress.step(f"{store}: {line}", sweep.real_seconds(line)):
                        self._rows.append(await self._measure(line, store))
        return self.results()

    async def _simulate(self, line: Line) -> dict[str, Any]:
        sweep = self._sweep
        gaps = []
        for seconds in simulate(sweep.model(line), line.fault, sweep.trials, sweep.seed):
            gaps.append(round(1000 * seconds))
            await trio.lowlevel.checkpoint()
        audit = dict.fromkeys(("acknowledged", "lost", "duplicated"))
        return _row(line, "raftkv", VERSION, gaps) | {"simulated": True} | audit

    async def _measure(self, line: Line, store: str) -> dict[str, Any]:
        sweep = self._sweep
        links = PartitionableLinks(sweep.wires)

        @contextlib.asynccontextmanager
        async def partitioned(running: Running, member: int) -> AsyncIterator[None]:
            with links.isolate(member, running.processes[member].pid):
                yield

        faults: dict[str, Fault] = {"kill": killed, "freeze": frozen, "partition": partitioned}
        # A relay would accept connections for a dead member, so it is used only where needed.
        wires = links if line.fault == "partition" else sweep.wires
        options = timeout_options(store, line.election_seconds)
        members = open_store(
            store, line.members, parent=sweep.directory, options=options, wires=wires
        )
        async with members as running, open_cluster_client(running) as client:
            failovers = Failovers(running, client, line.election_seconds)
            fault = faults[line.fault]
            gaps = [round(1000 * await failovers.outage(fault)) for _ in range(sweep.kills)]
            return {
                **_row(line, store, version_of(running, await survey(running)), gaps),
                "simulated": False,
                "acknowledged": len(failovers.acknowledged),
                **(await failovers.audit())._asdict(),
            }

    def results(self) -> dict[str, Any]:
        sweep = self._sweep
        found: dict[str, Any] = {
            "version": JSON_VERSION,
            "members": sweep.sizes[0],
            "kills": sweep.kills,
            "election_seconds": sweep.timeouts[0],
            "latency_ms": sweep.wires.latency_ms,
            "jitter_ms": sweep.wires.jitter_ms,
            "run_queue": self._run_queue,
            "results": self._rows,
        }
        if sweep.trials:
            model = sweep.model(sweep.lines[0])
            found["simulation"] = {
                "seed": sweep.seed,
                "sync_ms": 1000 * model.sync_seconds,
                "hop_ms": 1000 * model.hop_seconds,
                "exit_ms": 1000 * model.exit_seconds,
            }
            found["checks"] = checks(self._rows)
        return found


def _row(line: Line, store: str, version: str, gaps: Sequence[int]) -> dict[str, Any]:
    measured = {"store": store, **identity(store, version, everywhere=True)}
    return line._asdict() | measured | distribution(gaps)


def exit_code(results: dict[str, Any]) -> int:
    """Return 1 if any row of the results has lost or duplicated a write, and otherwise 0."""
    return int(any(row["lost"] or row.get("duplicated") for row in results["results"]))
