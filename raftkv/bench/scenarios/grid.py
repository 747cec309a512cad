"""Measures every cell of the quorum benchmark, each on fresh members, in alternating rounds.

A round measures each cell once, so that a change in the machine's speed affects all alike.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import AsyncIterator, Sequence
from typing import Any, Final

import attrs
import trio

from raftkv.base.cli.progress import open_progress
from raftkv.bench.cells import POSITIVE, Cell, LoadOptions, figures, load
from raftkv.bench.hosts.cluster import open_on_hosts
from raftkv.bench.hosts.ssh import Host
from raftkv.bench.load.closed_loop import WARM_UP_SECONDS
from raftkv.bench.processes import Running, TlsFiles
from raftkv.bench.report.comparison import add_differences, add_ratios
from raftkv.bench.report.sizes import SATURATED, summary, undecided
from raftkv.bench.sites.placement import Placement
from raftkv.bench.sites.processes import open_placed
from raftkv.bench.stores.filling import fill
from raftkv.bench.stores.links import NO_WIRES, Wires
from raftkv.bench.stores.remote import open_remote
from raftkv.bench.stores.table import open_store
from raftkv.bench.testbed import Testbed, inspect_testbed

__all__ = ["Grid", "Measurement", "Remote", "measure"]

START_SECONDS: Final = 2.0
"""Estimated time to start and stop members, for the progress bar."""
READ_KEYS: Final = 10_000


@attrs.frozen
class Remote:
    """A cluster that runs already."""

    endpoints: Sequence[str]
    protocol: str = "auto"
    tls: TlsFiles | None = None
    user: str | None = None
    password: str = attrs.field(default="", repr=False)


@attrs.frozen
class Setup:
    """The setup of one benchmark cell. `cluster` is a size, a placement or a remote cluster."""

    cluster: int | Placement | Remote
    store: str
    clients: int
    load: LoadOptions


@attrs.frozen
class Grid:
    """All cells: each cluster with each load and each store, measured `rounds` times.

    `placements` or `remote` stand in place of `sizes`, and `rates` in place of `clients`. `reads`
    and `value_sizes` vary these fields of `load`. Empty sites are the first one, and the leader's.
    """

    sizes: Sequence[int]
    clients: Sequence[int]
    load: LoadOptions
    stores: Sequence[str] = ("raftkv",)
    rounds: int = attrs.field(default=1, validator=POSITIVE)
    directory: str | None = None
    fsync: bool = True
    wires: Wires = NO_WIRES
    rates: Sequence[int] = ()
    reads: Sequence[float] = ()
    value_sizes: Sequence[int] = ()
    placements: Sequence[Placement] = ()
    leader_site: str = ""
    client_site: str = ""
    remote: Remote | None = None
    extra_seconds: float = 0.0
    """The time for further rounds of the cells whose comparison of sizes is undecided."""
    hosts: Sequence[Host] = ()
    """The machines on which the members run, if not on this one."""

    def __attrs_post_init__(self) -> None:
        kills, compares = self.load.kill_leader, "etcd" in self.stores
        mixed = self.rates or any(self.reads) or self.load.op != "put" or self.load.watchers
        local = compares or kills or self.placements or self.wires != NO_WIRES or not self.fsync
        for wrong, why in (
            (
                kills and min(self.sizes) < 3,
                "--kill-leader needs --sizes of 3 or more: smaller clusters do not survive it",
            ),
            (kills and compares, "--kill-leader works with raftkv only, not with --compare"),
            (
                kills and (mixed or self.placements),
                "--kill-leader works with plain puts only, and without --sites",
            ),
            (not self.fsync and compares, "--no-fsync works with raftkv only, not with --compare"),
            (
                self.placements and (compares or self.wires != NO_WIRES),
                "--sites cannot be combined with --compare or --latency",
            ),
            (
                self.remote and local,
                "--endpoints only adds load: leave out the flags about members and links",
            ),
            (
                self.hosts
                and (compares or self.placements or self.remote or self.wires != NO_WIRES),
                "--hosts cannot be combined with --compare, --sites, --endpoints or --latency",
            ),
            (
                0 < len(self.hosts) < max(self.sizes, default=0),
                f"--sizes: each member needs a host, but --hosts lists only {len(self.hosts)}",
            ),
        ):
            if wrong:
                raise ValueError(why)

    @property
    def setups(self) -> list[Setup]:
        clusters: Sequence[int | Placement | Remote]
        clusters = [self.remote] if self.remote else self.placements or self.sizes
        loads = [(0, rate) for rate in sorted(self.rates)] or [(n, 0) for n in self.clients]
        return [
            Setup(
                cluster,
                store,
                clients,
                attrs.evolve(self.load, rate=rate, reads=reads, value_bytes=size),
            )
            for cluster, size, reads, (clients, rate), store in itertools.product(
                clusters,
                self.value_sizes or [self.load.value_bytes],
                self.reads or [self.load.reads],
                loads,
                self.stores,
            )
        ]

    @property
    def cell_seconds(self) -> float:
        return self.load.seconds + WARM_UP_SECONDS + START_SECONDS

    @property
    def seconds(self) -> float:
        return len(self.setups) * self.rounds * self.cell_seconds


class Measurement:
    """The rounds that have been measured, which stay available if `run` fails or is interrupted."""

    def __init__(self, grid: Grid) -> None:
        self._grid = grid
        self._cells: list[tuple[Setup, list[Cell]]] = [(setup, []) for setup in grid.setups]
        self._testbed = Testbed()

    async def run(self) -> dict[str, Any]:
        """Measure all rounds, and return the results. Raises BenchFailed, OSError."""
        grid = self._grid
        if not grid.remote:
            size = max(grid.sizes, default=0)
            self._testbed = await inspect_testbed(grid.directory, grid.hosts, size)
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
        async with self._open(setup) as running:
            if options.reads:
                options = attrs.evolve(options, keys=min(options.keys, READ_KEYS))
                await fill(running, options.keys, options.value_bytes)
            everywhere = options.everywhere or not running.processes
            return await load(running, setup.clients, attrs.evolve(options, everywhere=everywhere))

    @contextlib.asynccontextmanager
    async def _open(self, setup: Setup) -> AsyncIterator[Running]:
        grid, cluster = self._grid, setup.cluster
        options = () if grid.fsync else ("--unsafe-no-fsync",)
        if isinstance(cluster, Remote):
            async with open_remote(
                cluster.endpoints, cluster.protocol, cluster.tls, cluster.user, cluster.password
            ) as running:
                yield running
        elif isinstance(cluster, Placement):
            leader = cluster.leader_in(grid.leader_site or cluster.voters[0].site)
            async with open_placed(
                cluster, leader, parent=grid.directory, options=options
            ) as placed:
                site = grid.client_site or leader.site
                placed.running.routes = [await placed.address_for(site, v) for v in cluster.voters]
                yield placed.running
        elif grid.hosts:
            async with open_on_hosts(grid.hosts[:cluster], options) as running:
                yield running
        else:
            async with open_store(
                setup.store, cluster, parent=grid.directory, options=options, wires=grid.wires
            ) as running:
                yield running

    def results(self) -> dict[str, Any]:
        grid = self._grid
        rows = [
            figures(cells) | ({"placement": str(setup.cluster)} if grid.placements else {})
            for setup, cells in self._cells
            if cells
        ]
        add_ratios(rows)
        add_differences(rows)
        latency = {"latency_ms": grid.wires.latency_ms, "jitter_ms": grid.wires.jitter_ms}
        remote = {"endpoints": list(grid.remote.endpoints)} if grid.remote else {}
        remote |= {"hosts": [host.name for host in grid.hosts]} if grid.hosts else {}
        conditions = {"fsync": grid.fsync, **latency, **remote, **self._testbed.results()}
        return conditions | {"results": rows, "sizes": summary(rows)}


async def measure(grid: Grid) -> dict[str, Any]:
    """Measure every cell of the grid, and return the results. Raises BenchFailed, OSError."""
    return await Measurement(grid).run()
