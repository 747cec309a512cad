"""Opens streams to other members, and verifies their identity."""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable

import attrs
import trio

from raftkv.base.host import Net
from raftkv.base.starvation import stretched
from raftkv.base.streams import secured
from raftkv.errors import ProtocolError, WrongCluster
from raftkv.server.encryption import Encryption
from raftkv.server.incarnations import Incarnations
from raftkv.server.peer import Greeting, Peer, Self, TlsInstead, greeting, receive_greeting

log = logging.getLogger(__name__)


@attrs.define
class Dialer:
    """Connects to peers that support `version_min`, and calls `refused` with each refusal."""

    me: Self
    net: Net
    encryption: Encryption
    incarnations: Incarnations
    connect_seconds: float
    refused: Callable[[Peer, Greeting], None]
    version_min: int = 1

    async def open(self, peer: Peer, purpose: str) -> trio.abc.Stream:
        """Open a stream and exchange hellos with the peer.

        Raises OSError, trio.BrokenResourceError, trio.TooSlowError, WrongCluster, ProtocolError.
        """
        with trio.fail_after(stretched(self.connect_seconds)):
            stream = await self._connect(peer)
            try:
                hello = self.me.hello(peer.id, purpose)
                await stream.send_all(greeting(hello, self.me.store()))
                await self._check(peer, await receive_greeting(stream))
            except BaseException:
                await trio.aclose_forcefully(stream)
                raise
        return stream

    def choose_next_way(self, peer: Peer) -> None:
        """Choose how to reconnect: try each known address with TLS, and then
        without if that is allowed."""
        peer.wants_plain = self.encryption.is_mixed and not (peer.connected or peer.wants_plain)
        if not (peer.connected or peer.wants_plain):
            peer.try_next_address()

    async def _connect(self, peer: Peer) -> trio.abc.Stream:
        """A stream that the peer has offered, or else a new one."""
        if (offered := peer.take_offer()) is not None:
            return offered
        address = peer.alternative or peer.address
        context = self.encryption.connecting(wants_plain=peer.wants_plain)
        return secured(await self.net.open_stream(address), context, address.host)

    async def _check(self, peer: Peer, answer: Greeting) -> None:
        match answer.message:
            case ["removed" | "refused", reason, *_]:
                self.refused(peer, answer)
                raise WrongCluster(f"{WrongCluster.text}: {reason}")
            case ["ok", int(incarnation)]:
                pass
            case _:
                raise ProtocolError("a hello is answered with ok or refused")
        theirs = answer.store
        if theirs is not None and self.me.store().is_other_store(theirs):
            raise WrongCluster(f"{WrongCluster.text}: another store answers at its address")
        await self.incarnations.check(peer.id, incarnation)
        await self.incarnations.learn(theirs)
        peer.version, peer.takes_requests = answer.version, theirs is not None
        if answer.version < self.version_min:
            raise WrongCluster("its raftkv is too old for this store: upgrade it")


def log_failure(peer: Peer, error: Exception) -> None:
    """Log a failed attempt. One of TLS gets a warning once, since no further attempt mends it."""
    is_of_tls = isinstance(error, TlsInstead) or isinstance(error.__cause__, ssl.SSLError)
    if is_of_tls and str(error) != peer.tls_problem:
        peer.tls_problem = str(error)
        log.warning("no TLS with peer=%d: %s; compare peer URLs and certificates", peer.id, error)
    log.debug("no stream to peer=%d error=%r", peer.id, error)
