"""Describes a run of the quorum benchmark: its clusters, stores, protocols and loads."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from typing import Final

import attrs

from raftkv.bench.cells import POSITIVE, LoadOptions
from raftkv.bench.hosts.ssh import Host
from raftkv.bench.load.closed_loop import WARM_UP_SECONDS
from raftkv.bench.processes import TlsFiles
from raftkv.bench.sites.placement import Placement
from raftkv.bench.sites.prediction import Prediction
from raftkv.bench.stores.links import NO_WIRES, Wires

START_SECONDS: Final = 2.0
"""Estimated time to start and stop members, for the progress bar."""


@attrs.frozen
class Remote:
    """A cluster that runs already."""

    endpoints: Sequence[str]
    protocol: str = "auto"
    tls: TlsFiles | None = None
    user: str | None = None
    password: str = attrs.field(default="", repr=False)
    targets_leader: bool = False
    """Whether a load through etcd's API goes only to the leader, instead of to all endpoints."""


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
    protocol: str = "auto"
    """How clients talk to raftkv: raftkv, etcd, or auto, which is etcd's API in a comparison."""
    election_seconds: float = 1.0

    def __attrs_post_init__(self) -> None:
        kills, compares = self.load.kill_leader, "etcd" in self.stores
        mixed = self.rates or any(self.reads) or self.load.op != "put" or self.load.watchers
        local = compares or kills or self.placements or self.wires != NO_WIRES or not self.fsync
        members = [member for each in self.placements for member in each.members]
        for wrong, why in (
            (
                kills and min(self.sizes) < 3,
                "--kill-leader needs --sizes of 3 or more: smaller clusters do not survive it",
            ),
            (kills and compares, "--kill-leader works with raftkv only; compare with --failures"),
            (
                kills and self.load.everywhere,
                "--kill-leader follows the leader; use --failures with --target all",
            ),
            (
                kills and (mixed or self.placements),
                "--kill-leader works with plain puts only, and without --sites",
            ),
            (not self.fsync and compares, "--no-fsync works with raftkv only, not with --compare"),
            (
                compares and any(m.slow_seconds or not m.voter for m in members),
                "--slow-disk and --learners work with raftkv only, not with --compare",
            ),
            (
                self.remote and local,
                "--endpoints only adds load: leave out the flags about members and links",
            ),
            (
                self.hosts and (self.placements or self.remote or self.wires != NO_WIRES),
                "--hosts cannot be combined with --sites, --latency or --endpoints, since the "
                "hosts have a real network",
            ),
            (
                0 < len(self.hosts) < max(self.sizes, default=0),
                f"--sizes: each member needs a host, but --hosts lists only {len(self.hosts)}",
            ),
        ):
            if wrong:
                raise ValueError(why)

    @property
    def clusters(self) -> Sequence[int | Placement | Remote]:
        return [self.remote] if self.remote else self.placements or self.sizes

    @property
    def uses_grpc(self) -> bool:
        """Whether raftkv gets its load through etcd's API."""
        if self.protocol == "auto":
            return "etcd" in self.stores or self.load.everywhere
        return self.protocol == "etcd"

    @property
    def extra_round_trip_ms(self) -> float:
        """The mean time that `wires` adds to a round trip between two members."""
        return 2 * self.wires.latency_ms + self.wires.jitter_ms

    def prediction(self, placement: Placement) -> Prediction:
        leader = placement.leader_in(self.leader_site or placement.voters[0].site)
        client_site = self.client_site or leader.site
        return Prediction(
            placement, leader, client_site, self.election_seconds, self.extra_round_trip_ms
        )

    @property
    def setups(self) -> list[Setup]:
        loads = [(0, rate) for rate in sorted(self.rates)] or [(n, 0) for n in self.clients]
        return [
            Setup(
                cluster,
                store,
                clients,
                attrs.evolve(self.load, rate=rate, reads=reads, value_bytes=size),
            )
            for cluster, size, reads, (clients, rate), store in itertools.product(
                self.clusters,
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
