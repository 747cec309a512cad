"""Runs the members of a placement as processes, with relays that delay each link."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from netsim.relay import Relay, open_relay
from raftkv.base.host import parse_address
from raftkv.base.linux.host import TcpNet
from raftkv.base.linux.timer import sleep_until
from raftkv.base.serve_command import serve_command
from raftkv.bench.disk import data_parent
from raftkv.bench.processes import START_SECONDS, Running, free_ports, open_processes
from raftkv.bench.sites.placement import Member, Placement
from raftkv.client import KvClient, connect
from raftkv.client.router import UNREACHABLE
from raftkv.errors import InvalidRequest, UnhealthyCluster

__all__ = ["Placed", "make_leader", "open_placed"]

RELAY_SECONDS: Final = 0.0002
"""The delay that a relay adds by itself. A link with a shorter delay gets no relay."""
LOOK_AGAIN_SECONDS: Final = 0.05


@attrs.frozen
class Placed:
    """Running members. `running` has the voters."""

    placement: Placement
    running: Running
    _links: _Links

    async def address_for(self, client_site: str, member: Member) -> str:
        """Return the address at which a client in this site reaches a member."""
        endpoint = self.running.endpoints[self.placement.id_of(member) - 1]
        return await self._links.to(endpoint, client_site, member.site)

    async def lead(self, member: Member) -> None:
        """Move leadership to a member. Raises trio.TooSlowError."""
        async with connect(*self.running.endpoints) as kv:
            await make_leader(kv, self.placement.id_of(member))


@attrs.define
class _Links:
    placement: Placement
    relay: Relay
    delays: contextlib.ExitStack
    count: int = 0

    async def to(self, address: str, source: str, target: str, trips: int = 1) -> str:
        """An address that relays to `address`, with the delay between two sites either way."""
        one_way = trips * self.placement.round_trips.between(source, target) / 2 - RELAY_SECONDS
        if one_way <= 0:
            return address
        self.count += 1
        ends = f"from-{self.count}", f"to-{self.count}"
        route = await self.relay.route(*ends, parse_address(address))
        self.delays.enter_context(self.relay.delay(ends[0], ends[1], one_way))
        self.delays.enter_context(self.relay.delay(ends[1], ends[0], one_way))
        return f"{route.host}:{route.port}"


@contextlib.asynccontextmanager
async def open_placed(
    placement: Placement, leader: Member, *, parent: str | None = None, options: Sequence[str] = ()
) -> AsyncIterator[Placed]:
    """Run fresh members, whose directory below `parent` is deleted at the end."""
    ports = free_ports(2 * len(placement.members))
    listens = dict(zip(placement.members, (f"127.0.0.1:{p}" for p in ports[::2]), strict=True))
    endpoints = dict(zip(placement.members, (f"127.0.0.1:{p}" for p in ports[1::2]), strict=True))
    net: Any = TcpNet()  # The relay has its own type for addresses.
    async with contextlib.AsyncExitStack() as stack:
        directory = Path(tempfile.mkdtemp(prefix="raftkv-bench-", dir=data_parent(parent)))
        stack.callback(shutil.rmtree, directory, ignore_errors=True)
        relay = await stack.enter_async_context(open_relay(1, net, sleep_until))
        links = _Links(placement, relay, stack.enter_context(contextlib.ExitStack()))

        def serve(member: Member, *flags: str, **addresses: Any) -> list[str]:
            name = f"m{placement.id_of(member)}"
            return serve_command(
                directory / name,
                *(*flags, *options, "--slow-sync", f"{member.slow_seconds:f}s"),
                name=name,
                peer_listen=listens[member],
                client_listen=endpoints[member],
                **addresses,
            )

        commands = []
        for voter in placement.voters:
            peers = {
                f"m{number}": await links.to(listens[peer], voter.site, peer.site)
                if peer != voter
                else listens[peer]
                for number, peer in enumerate(placement.voters, 1)
            }
            campaign = ["--campaign"] if voter == leader else []
            commands.append(serve(voter, *campaign, peers=peers))
        voters = [endpoints[voter] for voter in placement.voters]
        running = await stack.enter_async_context(
            open_processes("raftkv", voters, commands, directory)
        )
        placed = Placed(placement, running, links)
        await placed.lead(leader)
        for learner in placement.members[len(voters) :]:
            # A learner reaches the voters directly, so the way to it gets the whole round trip.
            address = await links.to(listens[learner], leader.site, learner.site, trips=2)
            await _add_learner(voters, placement.id_of(learner), address)
            command = serve(learner, join=voters, peer_advertise=address)
            (logs := directory / f"logs-{placement.id_of(learner)}").mkdir()
            await stack.enter_async_context(
                open_processes("raftkv", [endpoints[learner]], [command], logs)
            )
        yield placed


async def _add_learner(voters: Sequence[str], member: int, address: str) -> None:
    with trio.fail_after(START_SECONDS):
        async with connect(*voters) as kv:
            while True:
                with contextlib.suppress(UnhealthyCluster):
                    return await kv.member_add(member, f"m{member}", address, learner=True)
                await trio.sleep(LOOK_AGAIN_SECONDS)


async def make_leader(kv: KvClient, member: int) -> None:
    """Move leadership until this voter leads. Raises trio.TooSlowError."""
    with trio.fail_after(START_SECONDS + 60):
        while True:
            with contextlib.suppress(InvalidRequest, *UNREACHABLE):
                if (await kv.status(kv.endpoints[member - 1]))["role"] == "leader":
                    return
                await kv.move_leader(member)
            await trio.sleep(LOOK_AGAIN_SECONDS)
