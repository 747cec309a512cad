"""Starts the clusters of the quorum benchmark, and records the conditions in which they ran.

Every combination of size or placement, latency, hosts, store and protocol is started here, with or
without `--failures`.
"""

from __future__ import annotations

import contextlib
import itertools
import math
from collections import Counter, defaultdict
from collections.abc import AsyncIterator
from typing import Any, Final

import attrs

from raftkv.bench.cells import LoadOptions
from raftkv.bench.disturbance import Sample, disturbance_during
from raftkv.bench.hosts.cluster import open_on_hosts
from raftkv.bench.processes import CpuSets, Running
from raftkv.bench.scenarios.setups import Grid, Remote
from raftkv.bench.sites.placement import Placement
from raftkv.bench.sites.processes import open_placed
from raftkv.bench.stores.remote import open_remote
from raftkv.bench.stores.table import open_store, timeout_options
from raftkv.bench.testbed import Testbed, inspect_testbed

JSON_VERSION: Final = 2
"""Version 2 names protocols and releases, and has null for a percentile with too few samples."""


class Launcher:
    """Starts the clusters of a grid. `cpus` pins the members that run on this machine."""

    def __init__(self, grid: Grid, cpus: CpuSets = ()) -> None:
        self._grid = grid
        self._cpus = cpus
        self._host_samples: dict[str, list[tuple[Sample, Sample]]] = defaultdict(list)
        self.testbed = Testbed()

    async def inspect(self) -> None:
        """Inspect the disks and hosts, before any measurement. Raises BenchFailed, OSError."""
        grid = self._grid
        if not grid.remote:
            size = max(grid.sizes, default=0)
            options = timeout_options("raftkv", grid.election_seconds)
            self.testbed = await inspect_testbed(
                grid.directory, grid.hosts, size, options, needs_etcd="etcd" in grid.stores
            )

    @contextlib.asynccontextmanager
    async def open(self, store: str, cluster: int | Placement | Remote) -> AsyncIterator[Running]:
        """Run fresh members, or connect to a remote cluster. Raises BenchFailed, OSError."""
        grid = self._grid
        store = "raftkv-grpc" if store == "raftkv" and grid.uses_grpc else store
        options = timeout_options(store, grid.election_seconds)
        options += [] if grid.fsync else ["--unsafe-no-fsync"]
        local: dict[str, Any] = {
            "parent": grid.directory,
            "options": options,
            "wires": grid.wires,
            "cpus": self._cpus,
        }
        if isinstance(cluster, Remote):
            async with open_remote(
                cluster.endpoints, cluster.protocol, cluster.tls, cluster.user, cluster.password
            ) as running:
                yield running
        elif isinstance(cluster, Placement):
            plan = grid.prediction(cluster)
            async with open_placed(
                cluster,
                plan.leader,
                store=store,
                client_site=plan.client_site,
                shares_addresses="etcd" in grid.stores,
                **local,
            ) as placed:
                yield placed.running
        elif grid.hosts:
            async with open_on_hosts(grid.hosts[:cluster], options, store) as members:
                before = await members.samples()
                yield members
                for host, after in (await members.samples()).items():
                    self._host_samples[host].append((before[host], after))
        else:
            async with open_store(store, cluster, **local) as running:
                yield running

    def labels(self, store: str, cluster: int | Placement | Remote) -> dict[str, Any]:
        """Return the fields that tell the rows of this store and cluster from the others."""
        if isinstance(cluster, Remote):
            return {}
        if isinstance(cluster, int):
            return {"store": store}
        plan = self._grid.prediction(cluster)
        return {
            "store": store,
            "placement": str(cluster),
            "leader_site": plan.leader.site,
            "client_site": plan.client_site,
        }

    def conditions(self) -> dict[str, Any]:
        """Return the fields of the results that apply to all rows."""
        grid = self._grid
        between_sites = [
            1000 * each.round_trips.between(one, other)
            for each in grid.placements
            for one in each.sites
            for other in each.sites
            if one != other
        ]
        longest = max(between_sites, default=0.0) + grid.extra_round_trip_ms
        found = {
            "version": JSON_VERSION,
            "fsync": grid.fsync,
            "latency_ms": grid.wires.latency_ms,
            "jitter_ms": grid.wires.jitter_ms,
            "emulated_round_trip_ms": round(longest, 1),
            **_site_inputs(grid),
            **self.testbed.results(),
        }
        if grid.remote:
            return found | {"endpoints": list(grid.remote.endpoints)}
        found["election_seconds"] = grid.election_seconds
        if grid.hosts:
            found["hosts"] = [host.name for host in grid.hosts]
            found["host_disturbances"] = {
                host: disturbance_during(intervals).rounded()
                for host, intervals in self._host_samples.items()
            }
        return found


def _site_inputs(grid: Grid) -> dict[str, Any]:
    """Return the round trips, slow disks and learners of all placements."""
    trips: dict[tuple[str, str], float] = {}
    slow_disks: dict[str, float] = {}
    learners: dict[str, int] = {}
    for placement in grid.placements:
        sites = {member.site for member in placement.members}
        sites.add(grid.prediction(placement).client_site)
        for one, other in itertools.combinations(sorted(sites), 2):
            trips[one, other] = round(1000 * placement.round_trips.between(one, other), 2)
        slow = (member for member in placement.members if member.slow_seconds)
        slow_disks |= {member.name: round(1000 * member.slow_seconds, 3) for member in slow}
        learners |= Counter(member.site for member in placement.members if not member.voter)
    return {
        "site_round_trips": [{"sites": list(pair), "ms": ms} for pair, ms in trips.items()],
        "slow_disks_ms": slow_disks,
        "learners": learners,
    }


def spread_evenly(options: LoadOptions, running: Running) -> LoadOptions:
    """Round the connections of a load for all members up, so that each member gets as many."""
    if not options.everywhere or running.store == "raftkv":
        return options
    members = len(running.alive)
    return attrs.evolve(options, connections=members * math.ceil(options.connections / members))
