"""Measures every cell of the quorum benchmark, each on fresh members, in alternating rounds.

A round measures each cell once, so that a change in the machine's speed affects all alike.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import attrs
import trio

from raftkv.base.cli.progress import open_progress
from raftkv.bench.cells import Cell, figures, load
from raftkv.bench.report.comparison import add_differences, add_ratios
from raftkv.bench.report.sizes import SATURATED, summary, undecided
from raftkv.bench.scenarios.launcher import Launcher, spread_evenly
from raftkv.bench.scenarios.setups import Grid, Remote, Setup
from raftkv.bench.sites.placement import Placement
from raftkv.bench.stores.filling import fill

READ_KEYS: Final = 10_000


class Measurement:
    """The rounds that have been measured, which stay available if `run` fails or is interrupted."""

    def __init__(self, grid: Grid) -> None:
        self._grid = grid
        self._cells: list[tuple[Setup, list[Cell]]] = [(setup, []) for setup in grid.setups]
        self._launcher = Launcher(grid)

    async def run(self) -> dict[str, Any]:
        """Measure all rounds, and return the results. Raises BenchFailed, OSError."""
        grid = self._grid
        await self._launcher.inspect()
        async with open_progress(grid.seconds) as progress:
            for number in range(1, grid.rounds + 1):
                for setup, cells in self._cells:
                    cluster = "" if grid.remote else f" {setup.store} {setup.cluster},"
                    load_ = f"{setup.load.rate}/s" if grid.rates else f"{setup.clients} clients"
                    with progress.step(f"round {number}:{cluster} {load_}", grid.cell_seconds):
                        if cells or not self._is_beyond_saturation(setup):
                            cells.append(await self._cell(setup))
        if grid.extra_seconds and self._undecided():
            await self._decide()
        return self.results()

    async def _decide(self) -> None:
        """Repeat the undecided cells in rounds, for as long as a whole round fits into the time."""
        grid = self._grid
        deadline = trio.current_time() + grid.extra_seconds
        async with open_progress(grid.extra_seconds) as progress:
            while wanted := self._undecided():
                if trio.current_time() + len(wanted) * grid.cell_seconds > deadline:
                    return
                for setup, cells in wanted:
                    label = f"undecided, round {len(cells) + 1}: {setup.store} {setup.cluster}"
                    with progress.step(label, grid.cell_seconds):
                        cells.append(await self._cell(setup))

    def _undecided(self) -> list[tuple[Setup, list[Cell]]]:
        rows = self.results()["results"]
        measured = [each for each in self._cells if each[1]]
        wanted = undecided(rows)
        return [each for each, row in zip(measured, rows, strict=True) if row in wanted]

    def _is_beyond_saturation(self, setup: Setup) -> bool:
        return any(
            cells
            and other.load.rate < setup.load.rate
            and cells[0].requests < SATURATED * other.load.rate * other.load.seconds
            and attrs.evolve(other, load=attrs.evolve(other.load, rate=setup.load.rate)) == setup
            for other, cells in self._cells
        )

    async def _cell(self, setup: Setup) -> Cell:
        options = setup.load
        async with self._launcher.open(setup.store, setup.cluster) as running:
            if options.reads:
                options = attrs.evolve(options, keys=min(options.keys, READ_KEYS))
                await fill(running, options.keys, options.value_bytes)
            if isinstance(setup.cluster, Remote) and not setup.cluster.targets_leader:
                options = attrs.evolve(options, everywhere=True)
            return await load(running, setup.clients, spread_evenly(options, running))

    def results(self) -> dict[str, Any]:
        rows = [self._row(setup, cells) for setup, cells in self._cells if cells]
        add_ratios(rows)
        add_differences(rows)
        return self._launcher.conditions() | {"results": rows, "sizes": summary(rows)}

    def _row(self, setup: Setup, cells: Sequence[Cell]) -> dict[str, Any]:
        row = figures(cells) | self._launcher.labels(setup.store, setup.cluster)
        if isinstance(setup.cluster, Placement) and self._grid.fsync and not setup.load.reads:
            row["predicted_ms"] = self._grid.prediction(setup.cluster).write_ms()
        return row


async def measure(grid: Grid) -> dict[str, Any]:
    """Measure every cell of the grid, and return the results. Raises BenchFailed, OSError."""
    return await Measurement(grid).run()
