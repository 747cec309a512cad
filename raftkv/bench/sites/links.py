"""Delays the connections between sites, with relays on this machine."""

from __future__ import annotations

import contextlib
import functools
from typing import Final

import attrs
import trio

from netsim.relay import Relay
from raftkv.base.host import parse_address
from raftkv.bench.processes import Running
from raftkv.bench.sites.placement import Member, Placement
from raftkv.bench.stores.links import NO_WIRES, Wires
from raftkv.bench.stores.sockets import owners, ports_of

RELAY_SECONDS: Final = 0.0002
"""The delay that a relay adds by itself. A link with a shorter delay gets no relay."""


@attrs.define
class SiteLinks:
    """Opens relayed addresses. `wires` is an extra latency between any two members."""

    placement: Placement
    relay: Relay
    delays: contextlib.ExitStack
    wires: Wires = NO_WIRES
    count: int = 0
    running: Running | None = None
    """The voters, once they have started."""

    async def to(self, address: str, source: str, target: str) -> str:
        """Return the address for a client in the site `source`, to `address` in `target`."""
        return await self._route(address, self.placement.round_trips.between(source, target) / 2, 0)

    async def between(self, address: str, source: Member, target: Member, trips: int = 1) -> str:
        """Return the address at which one member reaches another."""
        one_way = trips * self._one_way(source, target)
        return await self._route(address, one_way, trips * self.wires.jitter_ms / 1000)

    async def shared(self, address: str, target: Member) -> str:
        """Return one address at which all voters reach `target`, each with its own delay.

        etcd needs this, because the address of a member is part of the replicated membership.
        """
        delayed = [
            self._delay(
                f"from-{source.name}",
                f"to-{target.name}",
                self._one_way(source, target),
                self.wires.jitter_ms / 1000,
            )
            for source in self.placement.voters
            if source != target
        ]
        if not any(delayed):
            return address
        identify = functools.partial(self._source_of, target)
        route = await self.relay.shared_route(identify, f"to-{target.name}", parse_address(address))
        return f"{route.host}:{route.port}"

    async def _source_of(self, target: Member, stream: trio.abc.Stream) -> str:
        """Name the voter that has connected. Raises OSError, so that no link lacks its delay."""
        assert isinstance(stream, trio.SocketStream)
        voters, running = self.placement.voters, self.running
        # All members keep dialling a dead member, and a lookup takes milliseconds.
        if running is None or voters.index(target) not in running.alive:
            raise ConnectionRefusedError(f"{target.name} is not running")
        ports = ports_of(stream)
        found = await trio.to_thread.run_sync(owners, [each.pid for each in running.processes])
        if (source := found.get(ports)) is None:
            raise ConnectionRefusedError("the connection is not from a member")
        return f"from-{voters[source].name}"

    def _one_way(self, source: Member, target: Member) -> float:
        round_trip = self.placement.round_trips.between(source.site, target.site)
        return round_trip / 2 + self.wires.latency_ms / 1000

    async def _route(self, address: str, one_way: float, jitter: float) -> str:
        self.count += 1
        ends = f"from-{self.count}", f"to-{self.count}"
        if not self._delay(*ends, one_way, jitter):
            return address
        route = await self.relay.route(*ends, parse_address(address))
        return f"{route.host}:{route.port}"

    def _delay(self, near: str, far: str, one_way: float, jitter: float) -> bool:
        """Delay a link in both directions. Returns whether it needs a relay."""
        added = max(one_way - RELAY_SECONDS, 0)
        self.delays.enter_context(self.relay.delay(near, far, added, jitter))
        self.delays.enter_context(self.relay.delay(far, near, added, jitter))
        return bool(added or jitter)
