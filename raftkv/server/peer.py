"""What members tell each other when a stream begins, and what each remembers of another."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable
from typing import Any

import attrs
import trio

from raftkv.base.host import Address, parse_address
from raftkv.base.streams import Wakeup
from raftkv.outbox import Outbox
from raftkv.wire.framing import FrameReader, encode, flatten
from raftkv.wire.protocol import (
    PEER_VERSION,
    STORE_VERSION,
)

__all__ = ["Peer", "Self", "greeting", "read_greeting"]

log = logging.getLogger(__name__)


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

    def hello(self, to: int, purpose: str) -> list[Any]:
        head = ["peer", PEER_VERSION, self.cluster, self.lineage(), self.id, to, self.incarnation]
        return [*head, purpose, str(self.client_address()), str(self.peer_address()), self.name]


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

    def try_next_address(self) -> None:
        """Go on to the next address that is known for it, after a failure to connect."""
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

    def disconnect(self) -> None:
        for scope in (self.sending, self.receiving):
            if scope is not None:
                scope.cancel()


def greeting(message: list[Any]) -> bytes:
    """The frame of a hello, or of its answer."""
    return encode([message, ["version", STORE_VERSION]])


async def read_greeting(stream: trio.abc.Stream, reader: FrameReader) -> tuple[list[Any], int]:
    """The next message on a stream, and its sender's version. Nothing may follow it yet."""
    while data := await stream.receive_some(4096):
        match flatten(reader.feed(data)):
            case [message, ["version", int(version)], *_]:
                return message, version
            case [message, *_]:
                return message, 1
    raise trio.BrokenResourceError("closed before its first message")
