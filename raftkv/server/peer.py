"""The peer handshake messages, and the state that a member keeps for each peer."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable
from typing import Any, Final, NamedTuple

import attrs
import trio

from raftkv.base.host import Address, parse_address
from raftkv.base.identity import StoreIdentity
from raftkv.base.streams import Wakeup
from raftkv.outbox import Outbox
from raftkv.wire.framing import FrameReader, encode, flatten
from raftkv.wire.protocol import (
    PEER_VERSION,
    STORE_VERSION,
)

log = logging.getLogger(__name__)

KEEPALIVE_SECONDS: Final = 10.0
"""Idle time after which a peer stream gets an empty frame, so that firewalls keep it open."""
GREETING_BYTES_MAX: Final = 1024 * 1024
TLS_RECORDS: Final = (b"\x15\x03", b"\x16\x03")
"""How an alert and a handshake begin. No greeting is so long that its frame begins like that."""


@attrs.frozen(kw_only=True)
class Self:
    """This member's identity, sent in the first message of a stream."""

    cluster: str
    id: int
    name: str
    incarnation: int
    lineage: Callable[[], int]
    client_address: Callable[[], Address]
    peer_address: Callable[[], Address]
    identity: Callable[[], StoreIdentity] | None = None

    def store(self) -> StoreIdentity:
        """Return the store's identity. Without `identity`, it covers only this member."""
        if self.identity is not None:
            return self.identity()
        return StoreIdentity(self.cluster, self.lineage(), {self.id: self.incarnation}, False)

    def hello(self, to: int, purpose: str) -> list[Any]:
        head = ["peer", PEER_VERSION, self.cluster, self.lineage(), self.id, to, self.incarnation]
        return [*head, purpose, str(self.client_address()), str(self.peer_address()), self.name]


@attrs.define(eq=False)
class Offer:
    """A stream that a peer has opened for us to send a hello on. `over`: taken, or withdrawn."""

    stream: trio.abc.Stream
    over: trio.Event = attrs.field(factory=trio.Event)
    is_taken: bool = False


@attrs.define(eq=False)
class Peer:
    """Another member: its identity, and the state of the connection to it."""

    id: int
    address: Address
    guest: bool = False  # not in the membership that we know
    name: str = ""
    client_address: Address | None = None
    told_address: str = ""  # its peer address, as it announced it
    incarnation: int = 0  # 0: unknown until it has connected to us
    outbox: Outbox = attrs.field(factory=lambda: Outbox(manual=True))
    kept_alive_at: float = attrs.field(default=0.0, init=False)
    connected: bool = False
    connected_at: float = 0.0
    heard_at: float = 0.0
    spoke_at: float = 0.0
    unanswered_since: float | None = None  # our first message after its last one
    silent: bool = False  # we have closed our last stream for lack of an answer
    dropped: int = 0
    life: trio.CancelScope = attrs.field(factory=trio.CancelScope)
    called: Wakeup = attrs.field(factory=Wakeup)  # it has connected to us
    sending: trio.CancelScope | None = None
    receiving: trio.CancelScope | None = None
    snapshot_under_way: bool = False
    version: int = 0  # the latest version of the store that it knows; 0: it has not told
    other_addresses: tuple[str, ...] | None = (
        None  # None: `address` may be a proxy, so try no other
    )
    was_reported: bool = False  # as being somewhere else than at `address`
    alternative: Address | None = None  # where to connect, if not to `address`
    takes_requests: bool = False  # at its peer port, which releases up to 1.1 do not
    wants_plain: bool = False  # connect without TLS, if that is allowed
    has_tls: bool = False  # our last stream of messages to it
    offer: Offer | None = None
    serving: list[trio.CancelScope] = attrs.field(factory=list)  # its streams of requests
    tls_problem: str = ""  # the last one that was logged

    def try_next_address(self) -> None:
        """Switch to the peer's next known address after a failed connection attempt."""
        if self.other_addresses is None:
            if self.receiving and self.told_address != str(self.address) and not self.was_reported:
                self.was_reported = True
                log.warning(
                    "%s does not answer at %s, and announces %s; if it has moved, correct its "
                    "address in the flags, or with `raftkv member update`",
                    self.name,
                    self.address,
                    self.told_address,
                )
            return
        known = {self.address: None}
        for text in (self.told_address, *self.other_addresses):
            with contextlib.suppress(ValueError):
                known[parse_address(text)] = None
        order = list(known)
        place = order.index(self.alternative) if self.alternative in known else 0
        self.alternative = order[(place + 1) % len(order)]

    def take_offer(self) -> trio.abc.Stream | None:
        """Take the stream that the peer has offered, if any. The caller must close it."""
        offer = self.offer
        if offer is not None:
            offer.is_taken = True
        self.replace_offer(None)
        return offer.stream if offer else None

    def replace_offer(self, offer: Offer | None) -> None:
        if self.offer is not None:
            self.offer.over.set()
        self.offer = offer

    def keep_alive(self, now: float) -> None:
        """Send an empty frame on an idle stream.

        Followers talk to each other only in elections. By then a firewall may have forgotten their
        streams, or the peer's host may have rebooted without closing them.
        """
        used_at = max(self.spoke_at, self.connected_at, self.kept_alive_at)
        if self.connected and now - used_at >= KEEPALIVE_SECONDS:
            self.kept_alive_at = now
            self.outbox.keep_alive()

    def disconnect(self) -> None:
        """Close the Raft streams. Request streams stay, so it can learn of its own removal."""
        self.replace_offer(None)
        for scope in (self.sending, self.receiving):
            if scope is not None:
                scope.cancel()


class Greeting(NamedTuple):
    """A hello message or its reply, with the sender's version and store identity."""

    message: list[Any]
    version: int
    store: StoreIdentity | None


class TlsInstead(trio.BrokenResourceError):
    """The other side has begun or answered with TLS, which this side does not use."""


def greeting(message: list[Any], store: StoreIdentity | None = None) -> bytes:
    """The frame of a hello, or of its answer."""
    identity = [["store", store.to_wire()]] if store else []
    return encode([message, ["version", STORE_VERSION], *identity])


async def receive_greeting(stream: trio.abc.Stream, reader: FrameReader | None = None) -> Greeting:
    """The next message on a stream. Nothing may follow it yet."""
    reader = reader or FrameReader(GREETING_BYTES_MAX)
    while data := await stream.receive_some(4096):
        if not reader.pending and data[:2] in TLS_RECORDS:
            raise TlsInstead("the other side uses TLS")
        match flatten(reader.feed(data)):
            case [message, ["version", int(version)], ["store", store], *_]:
                return Greeting(message, version, StoreIdentity.from_wire(store))
            case [message, ["version", int(version)], *_]:
                return Greeting(message, version, None)
            case [message, *_]:
                return Greeting(message, 1, None)
    raise trio.BrokenResourceError("closed before its first message")
