"""Runs `raftkv bench --failures`: measures each cluster when healthy and when members fail.

A round starts fresh members of each cluster and store in turn, so that a change in the machine's
speed affects all alike. Extra rounds repeat only the loads whose comparison is undecided.
"""

from __future__ import annotations

import sys
from typing import Any

import trio

from raftkv.base.cli.progress import Progress, open_progress
from raftkv.bench.cells import run_queue
from raftkv.bench.cores import Pinning, divide, usable_cores
from raftkv.bench.processes import pinned_to
from raftkv.bench.report.advice import Question, advice, next_question
from raftkv.bench.report.rounds import Round, combine
from raftkv.bench.scenarios.failure_round import (
    FailureRound,
    Step,
    latency_rate,
    load_seconds,
    round_seconds,
    size_of,
)
from raftkv.bench.scenarios.launcher import Launcher
from raftkv.bench.scenarios.setups import START_SECONDS, Grid
from raftkv.bench.sites.placement import Placement

Cluster = int | Placement


class FailureMeasurement:
    """Measures all rounds. Finished rounds stay available if `run` fails or is interrupted."""

    def __init__(self, grid: Grid) -> None:
        self._grid = grid
        clusters: list[Cluster] = [*(grid.placements or grid.sizes)]
        clusters.sort(key=size_of)
        self._rounds: list[tuple[str, Cluster, list[Round]]] = [
            (store, cluster, []) for cluster in clusters for store in grid.stores
        ]
        self._run_queue = run_queue()
        self._pinning = Pinning() if grid.hosts else divide(usable_cores(), size_of(clusters[-1]))
        self._launcher = Launcher(grid, self._pinning.members)

    @property
    def seconds(self) -> float:
        """The expected duration, without extra rounds."""
        grid = self._grid
        return grid.rounds * sum(round_seconds(grid, cluster) for _, cluster, _ in self._rounds)

    async def run(self) -> dict[str, Any]:
        """Measure, and return the results. Raises BenchFailed, OSError."""
        grid = self._grid
        await self._launcher.inspect()
        with pinned_to(self._pinning.load):
            async with open_progress(self.seconds + grid.extra_seconds) as progress:
                for number in range(1, grid.rounds + 1):
                    for store, cluster, rounds in self._rounds:
                        step = _announce(progress, f"round {number}/{grid.rounds}", store, cluster)
                        rounds.append(await self._measure(store, cluster, step, None))
                await self._decide(progress)
        return self.results()

    async def _decide(self, progress: Progress) -> None:
        """Repeat the loads of undecided comparisons, while a whole round fits into the time."""
        deadline = trio.current_time() + self._grid.extra_seconds
        each_seconds = START_SECONDS + load_seconds(self._grid)
        while question := next_question(self.results()["results"]):
            wanted = [
                (cluster, rounds)
                for store, cluster, rounds in self._rounds
                if store == question.store and size_of(cluster) in question.sizes
            ]
            if trio.current_time() + len(wanted) * each_seconds > deadline:
                return
            for cluster, rounds in wanted:
                step = _announce(progress, "extra round", question.store, cluster)
                rounds.append(await self._measure(question.store, cluster, step, question))

    async def _measure(
        self, store: str, cluster: Cluster, step: Step, only: Question | None
    ) -> Round:
        grid = self._grid
        plan = grid.prediction(cluster) if isinstance(cluster, Placement) else None
        async with self._launcher.open(store, cluster) as running:
            one = FailureRound(running, grid, plan, self._launcher.testbed, step)
            return await (one.repeat_load(only) if only else one.measure())

    def results(self) -> dict[str, Any]:
        grid = self._grid
        conditions = self._launcher.conditions()
        isolation = "pinned" if self._pinning.members else "shared"
        if grid.hosts:
            isolation = "shared-hosts" if conditions["shared_machines"] else "hosts"
        # Over slow links, the CPUs are not what limits the throughput.
        with_estimate = isolation == "shared" and not conditions["emulated_round_trip_ms"]
        rows = [
            combine(rounds, with_estimate=with_estimate) | self._launcher.labels(store, cluster)
            for store, cluster, rounds in self._rounds
            if rounds
        ]
        return {
            "hosts": [],
            **conditions,
            "isolation": isolation,
            "pinning": self._pinning._asdict(),
            "rate": latency_rate(grid),
            "clients": max(grid.clients),
            "load_seconds": grid.load.seconds,
            "value_bytes": grid.load.value_bytes,
            "run_queue": self._run_queue,
            "results": rows,
            "incomplete": any(len(rounds) < grid.rounds for *_, rounds in self._rounds),
            "advice": advice(rows),
        }


def _announce(progress: Progress, label: str, store: str, cluster: Cluster) -> Step:
    """Log the start of a round if there is no progress bar, and return its `Step`."""
    label = f"{label}: {store}, {'size ' if isinstance(cluster, int) else ''}{cluster}"
    if not sys.stderr.isatty():
        sys.stderr.write(f"{label}\n")
    return lambda what, seconds: progress.step(f"{label}, {what}", seconds)
