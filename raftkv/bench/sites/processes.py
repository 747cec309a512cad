"""Runs the members of a placement as processes, with relays that delay each link."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from netsim.relay import open_relay
from raftkv.base.linux.host import TcpNet
from raftkv.base.linux.timer import sleep_until
from raftkv.base.serve_command import serve_command
from raftkv.bench.disk import data_parent
from raftkv.bench.processes import START_SECONDS, CpuSets, Running, free_ports, open_processes
from raftkv.bench.sites.links import SiteLinks
from raftkv.bench.sites.placement import Member, Placement
from raftkv.bench.stores import etcd
from raftkv.bench.stores.leadership import lead
from raftkv.bench.stores.links import NO_WIRES, Wires
from raftkv.client import connect
from raftkv.errors import UnhealthyCluster

LOOK_AGAIN_SECONDS: Final = 0.05


@attrs.frozen
class Placed:
    """Running members. `running` has the voters."""

    placement: Placement
    running: Running
    _links: SiteLinks

    async def address_for(self, client_site: str, member: Member) -> str:
        """Return the address at which a client in this site reaches a member."""
        endpoint = self.running.endpoints[self.placement.id_of(member) - 1]
        return await self._links.to(endpoint, client_site, member.site)

    async def lead(self, member: Member) -> None:
        """Move leadership to a member. Raises trio.TooSlowError."""
        await lead(self.running, self.placement.id_of(member) - 1)


@contextlib.asynccontextmanager
async def open_placed(
    placement: Placement,
    leader: Member,
    *,
    parent: str | None = None,
    options: Sequence[str] = (),
    store: str = "raftkv",
    wires: Wires = NO_WIRES,
    client_site: str = "",
    shares_addresses: bool = False,
    cpus: CpuSets = (),
) -> AsyncIterator[Placed]:
    """Run fresh members, whose directory below `parent` is deleted at the end.

    With `client_site`, `running.routes` has the addresses for that site. `shares_addresses` gives
    raftkv the same relays as etcd, which also lie between the members of one site.
    """
    ports = free_ports(2 * len(placement.members))
    listens = dict(zip(placement.members, (f"127.0.0.1:{p}" for p in ports[::2]), strict=True))
    endpoints = dict(zip(placement.members, (f"127.0.0.1:{p}" for p in ports[1::2]), strict=True))
    net: Any = TcpNet()  # The relay has its own type for addresses.
    async with contextlib.AsyncExitStack() as stack:
        directory = Path(tempfile.mkdtemp(prefix="raftkv-bench-", dir=data_parent(parent)))
        stack.callback(shutil.rmtree, directory, ignore_errors=True)
        relay = await stack.enter_async_context(open_relay(1, net, sleep_until))
        links = SiteLinks(placement, relay, stack.enter_context(contextlib.ExitStack()), wires)
        routes = {
            voter: await links.to(endpoints[voter], client_site, voter.site)
            for voter in (placement.voters if client_site else ())
        }

        def serve(member: Member, *flags: str, **addresses: Any) -> list[str]:
            name, client = f"m{placement.id_of(member)}", endpoints[member]
            if store == "etcd":
                peers = addresses["peers"]
                own = etcd.flags(name, directory / name, client, peers, listens[member])
                return [etcd.find_etcd(), *own, *options]
            is_grpc = store == "raftkv-grpc"
            return serve_command(
                directory / name,
                *([f"--listen-client-urls=http://{client}"] if is_grpc else []),
                *(*flags, *options, "--slow-sync", f"{member.slow_seconds:f}s"),
                name=name,
                peer_listen=listens[member],
                client_listen="" if is_grpc else client,
                # A client that follows a hint to the leader must not bypass the relay.
                advertise=routes.get(member, ""),
                **addresses,
            )

        peers = await _peers(links, listens, shares_addresses or store == "etcd")
        commands = [
            serve(voter, *(["--campaign"] if voter == leader else []), peers=peers[voter])
            for voter in placement.voters
        ]
        voters = [endpoints[voter] for voter in placement.voters]
        running = links.running = await stack.enter_async_context(
            open_processes(store, voters, commands, directory, cpus=cpus)
        )
        running.routes = list(routes.values())
        placed = Placed(placement, running, links)
        await placed.lead(leader)
        for learner in placement.members[len(voters) :]:
            # A learner reaches the voters directly, so the way to it gets the whole round trip.
            address = await links.between(listens[learner], leader, learner, trips=2)
            await _add_learner(voters, placement.id_of(learner), address)
            command = serve(learner, join=voters, peer_advertise=address)
            (logs := directory / f"logs-{placement.id_of(learner)}").mkdir()
            await stack.enter_async_context(
                open_processes("raftkv", [endpoints[learner]], [command], logs)
            )
        yield placed


async def _peers(
    links: SiteLinks, listens: Mapping[Member, str], is_shared: bool
) -> dict[Member, dict[str, str]]:
    """For each voter, return the addresses at which it reaches all voters, by name."""
    voters = links.placement.voters
    names = {voter: f"m{number}" for number, voter in enumerate(voters, 1)}
    if is_shared:
        shared = {names[voter]: await links.shared(listens[voter], voter) for voter in voters}
        return dict.fromkeys(voters, shared)
    found: dict[Member, dict[str, str]] = {}
    for voter in voters:
        found[voter] = {names[peer]: listens[peer] for peer in voters}
        for peer in voters:
            if peer != voter:
                found[voter][names[peer]] = await links.between(listens[peer], voter, peer)
    return found


async def _add_learner(voters: Sequence[str], member: int, address: str) -> None:
    with trio.fail_after(START_SECONDS):
        async with connect(*voters) as kv:
            while True:
                with contextlib.suppress(UnhealthyCluster):
                    return await kv.member_add(member, f"m{member}", address, learner=True)
                await trio.sleep(LOOK_AGAIN_SECONDS)
