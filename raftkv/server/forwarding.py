"""A member's side of `raftkv.client.forwarding`: opens streams for requests to any member."""

from __future__ import annotations

import errno

import attrs
import trio

from raftkv.base.host import Net, Tls
from raftkv.base.identity import StoreIdentity
from raftkv.base.pipe import open_pipe
from raftkv.base.streams import secured
from raftkv.server.access import Access
from raftkv.server.connections import Sessions
from raftkv.server.identities import Identities
from raftkv.server.peers import Peers


@attrs.frozen
class Forwarding:
    """Opens streams for forwarded requests. `tls` is for the client ports of 1.1 and older."""

    peers: Peers
    sessions: Sessions
    identities: Identities
    access: Access
    net: Net
    tls: Tls | None

    @property
    def id(self) -> int:
        return self.peers.me.id

    def own_token(self) -> str:
        return self.access.own_token()

    def open_local(self) -> trio.abc.Stream:
        """A stream to this member. Raises OSError."""
        ours, theirs = open_pipe()
        self.sessions.attach(theirs)
        return ours

    async def open_requests(self, member: int) -> trio.abc.Stream:
        """A stream in the protocol of clients. Raises OSError, and errors of streams."""
        if member == self.id:
            return self.open_local()
        peer = self.peers.peers.get(member)
        if peer is None or not peer.version:
            raise OSError(errno.EHOSTUNREACH, "this member has not heard from it")
        if peer.takes_requests:
            return await self.peers.open_requests(peer)
        address = peer.client_address
        if address is None:
            raise OSError(errno.EHOSTUNREACH, "its address for clients is not known")
        context = self.tls.client if self.tls else None
        return secured(await self.net.open_stream(address), context, address.host)

    def is_member(self, member: int, cluster: str, identity: StoreIdentity | None) -> bool:
        """Whether a peer with this cluster name and identity is that member of our store."""
        ours = self.identities.own()
        if identity is None:  # Of release 1.0 nothing more can be known.
            peer = self.peers.peers.get(member)
            return cluster == ours.cluster and peer is not None and peer.version == 1
        known = ours.incarnations.get(member)
        return known is not None and identity.incarnations.get(member) == known
