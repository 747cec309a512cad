"""Runs the real members of a placement on simulated links and disks.

Processing takes no time there, so `Conditions.work_seconds` is added as in the formulas.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Sequence
from statistics import fmean
from typing import Final

import attrs
import trio

import netsim
from raftkv.base.host import Address
from raftkv.bench.sites.formulas import ELECTION_TICKS, Conditions, Latency, heartbeat
from raftkv.bench.sites.placement import Member, Placement
from raftkv.bench.stores.leadership import make_leader
from raftkv.client import KvClient, UnknownOutcome, open_client
from raftkv.plan.probe import probe
from raftkv.server import Server, ServerConfig, open_server

SEED: Final = 1
FAILOVERS: Final = 12
PATIENCE_ELECTIONS: Final = 30
NO_DELAY: Final = netsim.LinkSettings(latency=0.0, jitter=0.0)
Pair = tuple[str, str]
"""The sites of the leader and of a client."""


@attrs.frozen
class Simulated:
    """The simulated times. Some are missing if the timeouts are too short to keep a leader."""

    latencies: dict[Pair, Latency] = attrs.field(factory=dict)
    outages: list[float] = attrs.field(factory=list)

    @property
    def outage(self) -> float | None:
        return fmean(self.outages) if self.outages else None


def simulate(
    placement: Placement, conditions: Conditions, pairs: Sequence[Pair], leader: Member
) -> Simulated:
    """Time requests for each pair, and then failovers from this leader."""
    return netsim.run(SEED, _run, placement, conditions, pairs, leader, links=NO_DELAY).result


async def _run(
    world: netsim.World,
    placement: Placement,
    conditions: Conditions,
    pairs: Sequence[Pair],
    leader: Member,
) -> Simulated:
    found = Simulated()
    work = conditions.work_seconds
    with contextlib.ExitStack() as delays, contextlib.suppress(trio.TooSlowError):
        cluster = _Cluster(world, placement, conditions, [client for _, client in pairs], delays)
        await cluster.start(leader)
        for site, client in pairs:
            await cluster.lead(placement.leader_in(site))
            with trio.fail_after(cluster.patience):
                async with cluster.client(client, placement.leader_in(site)) as kv:
                    timed = await probe(kv, 9, cluster.patience)
            found.latencies[site, client] = Latency(timed.commit + work, timed.read + work)
        for _ in range(FAILOVERS if len(placement.voters) > placement.quorum else 0):
            await cluster.lead(leader)
            found.outages.append(await cluster.fail_over(leader))
    return found


class _Cluster:
    """A host for each voter, and one for the clients of each site. Learners change no time."""

    def __init__(
        self,
        world: netsim.World,
        placement: Placement,
        conditions: Conditions,
        client_sites: Sequence[str],
        delays: contextlib.ExitStack,
    ) -> None:
        self._world, self._placement, self._conditions = world, placement, conditions
        self._tick = heartbeat(placement, conditions)
        self.patience = 60 + PATIENCE_ELECTIONS * ELECTION_TICKS * self._tick
        self._hosts = {v: world.host(f"m{placement.id_of(v)}") for v in placement.voters}
        sites = dict.fromkeys([*placement.sites, *client_sites, *conditions.clients])
        self._clients = {site: world.host(f"client-{n}") for n, site in enumerate(sites)}
        self._servers: dict[Member, Server] = {}
        located = [(host, voter.site) for voter, host in self._hosts.items()]
        for host, site in [*located, *((host, site) for site, host in self._clients.items())]:
            for other, other_site in located:
                one_way = placement.round_trips.between(site, other_site) / 2
                if host is not other:
                    delays.enter_context(world.delay(host, other, one_way))
                if host in self._clients.values():
                    delays.enter_context(world.delay(other, host, one_way))

    async def start(self, leader: Member) -> None:
        id_of = self._placement.id_of
        peers = {id_of(voter): Address(host.name, 2380) for voter, host in self._hosts.items()}
        for voter, host in self._hosts.items():
            sync = self._conditions.sync_seconds + voter.slow_seconds
            host.disk_settings = netsim.DiskSettings(sync, sync)
            config = ServerConfig(
                id=id_of(voter),
                client_address=Address(host.name, 2379),
                peer_address=peers[id_of(voter)],
                peers=peers,
                tick_seconds=self._tick,
                election_ticks=ELECTION_TICKS,
                campaign_at_start=voter == leader,
                yield_processor=lambda: None,
            )
            self._servers[voter] = await host.enter(functools.partial(open_server, config, host))

    def client(
        self, site: str, *members: Member
    ) -> contextlib.AbstractAsyncContextManager[KvClient]:
        host = self._clients[site]
        addresses = [self._servers[member].client_address for member in members]
        return open_client(addresses, host.net, rng=host.rng, retry_seconds=0)

    async def lead(self, member: Member) -> None:
        """Move leadership to a member, and let all hear from it. Raises trio.TooSlowError."""
        async with self.client(member.site, *self._servers) as kv:
            await make_leader(kv, self._placement.id_of(member))
            await trio.sleep(3 * self._tick)  # until all have heard from it

    async def fail_over(self, leader: Member) -> float:
        """Cut the leader off, and time the next write of a client with default settings."""
        host = self._clients[next(iter(self._conditions.clients), leader.site)]
        addresses = [server.client_address for server in self._servers.values()]
        with trio.fail_after(self.patience):
            async with open_client(addresses, host.net, rng=host.rng) as kv:
                # This also wakes an idle leader, whose followers would time out sooner.
                await _put(kv)
                # A fault may come at any moment between two heartbeats.
                await trio.sleep(self._tick * self._world.rng("phase").random())
                began = trio.current_time()
                with self._world.isolate(self._hosts[leader]):
                    await _put(kv)
                outage = trio.current_time() - began
        await trio.sleep(2 * ELECTION_TICKS * self._tick)  # The former leader rejoins.
        return outage


async def _put(kv: KvClient) -> None:
    """Repeat a put until it is acknowledged. A long election outlasts the client's own retries."""
    while True:
        with contextlib.suppress(UnknownOutcome):
            await kv.put(b"k", b"")
            return
