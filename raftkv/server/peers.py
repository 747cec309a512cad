"""Streams between members: to each peer one for messages, and others for snapshots and requests.

Owns: outgoing messages until they are sent or dropped. Messages are never repeated here, as Raft
does that itself. Assumes: `PeerHost.receive` accepts everything.

A broken outgoing stream is reopened after a pause with jitter, or at once when the peer has
connected to us. It is also replaced if the peer has been silent for long although we send to it:
after a partition, TCP may wait for minutes before it retransmits. The stalled stream may be the
peer's, which it cannot notice while it hears us. So the hello gives the reason, and the peer
replaces its stream too.

Back-pressure: an outbox holds at most `OUTBOX_MAX` messages. Beyond that, or without a connection,
messages are dropped and counted, and the core is informed by `report_unreachable`. While the inbox
is full, peers are not read.

Identity: the first message on a stream names cluster, sender, receiver, and the sender's
incarnation, a random number created together with its log. A member with a known id but another
incarnation has lost its log, and with it its votes and acknowledgements, so it is refused (see
`incarnations`). So is a member of another store (see `admission`).

TLS: while it is turned on one member at a time, a member without certificates cannot connect to one
that listens with TLS. So that one keeps a stream open on which the other can send its hello.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Protocol

import trio

from raftkv.base.host import Address, Host, Listener, Tls, parse_address
from raftkv.base.polling import Poller
from raftkv.base.postponing import is_excused
from raftkv.base.starvation import stretched
from raftkv.base.streams import GONE, secured
from raftkv.base.tls import TlsStream
from raftkv.errors import ProtocolError, SnapshotDamaged, WrongCluster
from raftkv.raft.errors import MessageError
from raftkv.raft.messages import InstallSnapshot, Message, Snapshot, from_wire, to_wire
from raftkv.server.admission import Hello, is_credible, read_hello, refusal_of
from raftkv.server.dialing import Dialer, log_failure
from raftkv.server.encryption import Encryption
from raftkv.server.incarnations import Incarnations
from raftkv.server.peer import Greeting, Offer, Peer, Self, TlsInstead, greeting, receive_greeting
from raftkv.server.transfers import SnapshotEnds, WholeSnapshots, receive_snapshot, send_snapshot
from raftkv.wire import protocol
from raftkv.wire.framing import FrameReader, encode, flatten
from raftkv.wire.protocol import LEADS, MAX_FRAME_FROM_MEMBER, MEMBER_ID, OTHER_LOG, PEER_ADDRESS

log = logging.getLogger(__name__)

OUTBOX_MAX = 4_096
BACKOFF_MIN_SECONDS = 0.02
BACKOFF_MAX_SECONDS = 1.0  # These limit the rate of attempts, not how long one may take.
CONNECT_SECONDS = 5.0  # For a peer's greeting, unless the configured `connect_seconds` is longer.
REQUEST_STREAMS_MAX = 4
"""Of one peer. It needs one, and a second while it replaces one that has stalled."""
GUESTS_MAX = 16
TOO_OLD = (
    "this raftkv is too old for the store, which was upgraded to a newer version. The member was "
    "NOT removed, whatever it says next: keep its data directory, and start it with raftkv 1.1"
)
"""Sent as the reason of a removal, since nothing else makes release 1.0 stop."""
UNANSWERED = "unanswered"
"""The purpose of a stream of messages that replaces one on which we got no answer."""
SNAPSHOT, REQUESTS, OFFER = "snapshot", "requests", "offer"
UNOPENED = (*GONE, ProtocolError, WrongCluster, trio.TooSlowError)
"""Why a stream to a peer could not be opened, or has ended."""


class PeerHost(Protocol):
    """The interface that peer streams need from the server."""

    def receive(self, messages: list[Message]) -> None: ...
    @property
    def has_room(self) -> bool: ...
    async def wait_room(self) -> None: ...
    def unreachable(self, peer: int) -> None: ...
    def gone(self, peer: int) -> None: ...
    def snapshot_sent(self, peer: int, ok: bool) -> None: ...
    async def newest_snapshot(self) -> Snapshot | None: ...
    def is_removed(self, member: int) -> bool: ...
    def members(self) -> list[Any]: ...
    def refused(self, peer: int, cause: str, reason: str) -> None: ...


class Peers:
    """Manages the streams to all other members. Start `run` and `serve`, then call `send`."""

    def __init__(
        self,
        me: Self,
        host: Host,
        tls: Tls | None,
        incarnations: Incarnations,
        owner: PeerHost,
        silence_seconds: float,
        poller: Poller,
        connect_seconds: float = CONNECT_SECONDS,
        *,
        encryption: Encryption | None = None,
        snapshots: SnapshotEnds | None = None,
        serve_requests: Callable[[trio.abc.Stream], Awaitable[None]] = trio.aclose_forcefully,
    ) -> None:
        """Start without peers. `serve_requests` serves a stream of forwarded client requests."""
        self.me = me
        self.encryption = encryption or Encryption(tls=tls)
        self._host = host
        self._dialer = Dialer(
            me, host.net, self.encryption, incarnations, connect_seconds, self._refused
        )
        self._snapshots = snapshots or WholeSnapshots(owner.newest_snapshot, owner.receive)
        self._serve_requests = serve_requests
        self._incarnations = incarnations
        self._owner = owner
        self._silence_seconds = silence_seconds
        self._poller = poller
        self._nursery: trio.Nursery | None = None
        self.peers: dict[int, Peer] = {}
        self.midway: Callable[[int, int, int], Awaitable[None]] | None = None
        """Awaited in the middle of each outgoing snapshot; see `send_snapshot`."""
        self.told_removed: str | None = None
        """Why this member must stop, if a peer has reported its removal."""

    # --- membership -----------------------------------------------------------------------------

    def update(self, addresses: dict[int, Address]) -> None:
        """Set the other members. Streams to and from all others are closed."""
        for id_, address in sorted(addresses.items()):
            peer = self.peers.get(id_)
            if peer is not None:  # A stream that works is kept, as the new address may be wrong.
                peer.address, peer.guest = address, False
            elif id_ != self.me.id:
                self._add(Peer(id_, address))
        for id_ in [id_ for id_, peer in self.peers.items() if id_ not in addresses]:
            if not self.peers[id_].guest or self._owner.is_removed(id_):
                self._end(id_)

    def require_version(self, version: int) -> None:
        """Exchange no more messages with members that do not know this version of the store."""
        self._dialer.version_min = version
        for peer in self.peers.values():
            if 0 < peer.version < version:
                peer.connected = False
                peer.disconnect()

    def _add(self, peer: Peer) -> None:
        old = self.peers.get(peer.id)
        if old is not None:
            self._end(peer.id)
            peer.name, peer.client_address = old.name, old.client_address
            peer.told_address, peer.incarnation = old.told_address, old.incarnation
        self.peers[peer.id] = peer
        if self._nursery is not None:
            self._nursery.start_soon(self._keep_connected, peer)

    def _end(self, id_: int) -> None:
        peer = self.peers.pop(id_)
        peer.life.cancel()
        peer.disconnect()

    # --- outgoing -------------------------------------------------------------------------------

    def send(self, messages: list[Message]) -> None:
        """Queue messages for their receivers, or drop them."""
        now = trio.current_time()
        spoken_to: dict[int, Peer] = {}
        for message in messages:
            peer = self.peers.get(message.to)
            if peer is None:
                continue
            if type(message) is InstallSnapshot:
                self._start_snapshot(peer, message)
            elif not peer.connected or len(peer.outbox) >= OUTBOX_MAX:
                peer.dropped += 1
                self._owner.unreachable(peer.id)
            else:
                peer.outbox.add(to_wire(message))
                peer.spoke_at = now
                if peer.unanswered_since is None:
                    peer.unanswered_since = now
                spoken_to[peer.id] = peer
        for peer in spoken_to.values():
            peer.outbox.flush()

    def check(self) -> None:
        """Keep idle streams alive, and close those whose peer ignores what we keep sending."""
        now = trio.current_time()
        limit = stretched(self._silence_seconds)
        for peer in self.peers.values():
            peer.keep_alive(now)
            since = peer.unanswered_since
            if not peer.connected or since is None or peer.sending is None:
                continue
            is_silent = now - since > limit and now - peer.spoke_at < limit / 2
            if is_silent and not is_excused(now - since):
                log.info("peer is silent peer=%d seconds=%.1f", peer.id, now - since)
                peer.silent = True
                peer.sending.cancel()

    async def run(self) -> None:
        """Keep a stream open to every peer, until cancelled."""
        async with trio.open_nursery() as nursery:
            for peer in self.peers.values():
                nursery.start_soon(self._keep_connected, peer)
            self._nursery = nursery
            await trio.sleep_forever()

    async def _keep_connected(self, peer: Peer) -> None:
        with peer.life:
            await self._connect_again_and_again(peer)

    async def _connect_again_and_again(self, peer: Peer) -> None:
        backoff = BACKOFF_MIN_SECONDS
        while True:
            with trio.CancelScope() as scope:
                peer.sending = scope
                purpose = UNANSWERED if peer.silent else "messages"
                try:
                    async with await self._dialer.open(peer, purpose) as stream:
                        backoff = BACKOFF_MIN_SECONDS
                        await self._send_all(peer, stream)
                except WrongCluster as error:
                    log.error("refused by peer=%d reason=%s", peer.id, error)
                    backoff = BACKOFF_MAX_SECONDS
                except UNOPENED as error:
                    log_failure(peer, error)
            if peer.connected:
                log.info("lost peer=%d", peer.id)
                self._owner.unreachable(peer.id)
            self._dialer.choose_next_way(peer)
            peer.connected, peer.unanswered_since = False, None
            peer.dropped += peer.outbox.clear()
            with trio.move_on_after(backoff * self._host.rng.uniform(0.5, 1.5)):
                await peer.called.wait()
            backoff = min(backoff * 2, BACKOFF_MAX_SECONDS)

    async def _send_all(self, peer: Peer, stream: trio.abc.Stream) -> None:
        peer.connected, peer.connected_at, peer.silent = True, trio.current_time(), False
        peer.has_tls = isinstance(stream, TlsStream)
        log.info("connected to peer=%d address=%s", peer.id, peer.alternative or peer.address)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_until_closed, stream, nursery.cancel_scope)
            if self.encryption.listening and not peer.has_tls:
                log.warning("peer=%d listens without TLS, so its streams have none", peer.id)
                if peer.takes_requests:
                    nursery.start_soon(self._keep_offering, peer)
            with contextlib.suppress(*GONE):
                await peer.outbox.drain(stream)
            nursery.cancel_scope.cancel()

    async def _keep_offering(self, peer: Peer) -> None:
        """Keep one stream open on which the peer can reach us without certificates."""
        assert self._nursery is not None  # `run` sets it before its tasks take a step.
        while True:
            try:
                async with contextlib.AsyncExitStack() as stack:
                    stream = await stack.enter_async_context(await self._dialer.open(peer, OFFER))
                    await stream.send_all(greeting(["ready"]))
                    self._nursery.start_soon(
                        self._serve_one, stream, await receive_greeting(stream)
                    )
                    stack.pop_all()
            except UNOPENED:
                await trio.sleep(BACKOFF_MAX_SECONDS)

    def _refused(self, peer: Peer, answer: Greeting) -> None:
        """Act on a refusal, unless it may come from a member of another store."""
        kind, reason, *cause = answer.message
        ours = self.me.store()
        if answer.store is not None:
            counts = is_credible(peer.id, answer.store, ours)
        elif kind == "removed":  # An older member does not say who it is.
            counts = not any(row[LEADS] for row in self._owner.members())
        else:
            counts = not ours.is_established
        if counts and kind == "removed":
            self.told_removed = str(reason)
        elif counts and cause:
            self._owner.refused(peer.id, str(cause[0]), str(reason))

    async def open_requests(self, peer: Peer) -> trio.abc.Stream:
        """A stream to a peer that `takes_requests`, in the protocol of clients. Raises OSError."""
        try:
            stream = await self._dialer.open(peer, REQUESTS)
        except (ProtocolError, WrongCluster) as error:
            raise OSError(errno.ECONNREFUSED, str(error)) from error
        if not peer.takes_requests:
            await trio.aclose_forcefully(stream)
            raise OSError(errno.ECONNREFUSED, "it has gone back to an older release")
        return stream

    # --- snapshots ------------------------------------------------------------------------------

    def _start_snapshot(self, peer: Peer, message: InstallSnapshot) -> None:
        """Send a snapshot on its own stream, so that it does not delay heartbeats."""
        if peer.snapshot_under_way:
            return
        if self._nursery is None:
            self._owner.snapshot_sent(peer.id, False)
            return
        peer.snapshot_under_way = True
        self._nursery.start_soon(self._send_snapshot, peer, message)

    async def _send_snapshot(self, peer: Peer, message: InstallSnapshot) -> None:
        ok = False
        try:
            async with self._snapshots.open_for(peer.id) as stored:
                if stored is not None:
                    async with await self._dialer.open(peer, SNAPSHOT) as stream:
                        ok = await send_snapshot(stream, message, stored, self.midway)
        except SnapshotDamaged as error:
            log.error("snapshot can't be sent: %s", error)
        except UNOPENED as error:
            log.warning("snapshot did not reach peer=%d error=%r", peer.id, error)
        finally:
            peer.snapshot_under_way = False
        self._owner.snapshot_sent(peer.id, ok)

    # --- incoming -------------------------------------------------------------------------------

    async def serve(self, listener: Listener) -> None:
        """Accept streams of peers, until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                try:
                    stream = await listener.accept()
                except OSError as error:
                    log.warning("accept failed error=%s", error)
                    await trio.sleep(0.1)  # Do not spin while no file descriptor is free.
                    continue
                nursery.start_soon(self._serve_one, secured(stream, self.encryption.listening))

    async def _serve_one(self, stream: trio.abc.Stream, first: Greeting | None = None) -> None:
        offer = Offer(stream)
        try:
            with trio.fail_after(max(CONNECT_SECONDS, self._dialer.connect_seconds)):
                admitted = await self._admit(stream, first)
            if admitted is not None:
                await self._serve_purpose(*admitted, offer)
        except (*GONE, trio.TooSlowError):
            pass
        except (ProtocolError, MessageError, SnapshotDamaged) as error:
            log.warning("closing a peer's stream error=%s", error)
        finally:
            if not offer.is_taken:
                await trio.aclose_forcefully(stream)

    async def _admit(
        self, stream: trio.abc.Stream, first: Greeting | None
    ) -> tuple[Peer, str] | None:
        """Answer the first message. Returns the peer and its purpose, if the stream goes on."""
        try:
            first = first or await receive_greeting(stream)
        except TlsInstead:  # From any answer, the other side learns that this one has no TLS.
            await stream.send_all(greeting(["refused", "no TLS"]))
            return None
        if first.message == [protocol.WHO_ARE_MEMBERS]:
            await stream.send_all(encode([[self.me.cluster, self.me.id, self._owner.members()]]))
            return None
        hello = read_hello(first.message)
        peer, answer = await self._judge(hello, first)
        await stream.send_all(greeting(answer, self.me.store()))
        if peer is None:
            log.error("refused a peer: %s", answer[1])
            return None
        return peer, hello.purpose

    async def _serve_purpose(self, peer: Peer, purpose: str, offer: Offer) -> None:
        stream = offer.stream
        if purpose == SNAPSHOT:
            await receive_snapshot(stream, functools.partial(self._accept_snapshot, peer))
        elif purpose == REQUESTS:
            await self._receive_requests(peer, stream)
        elif purpose == OFFER:
            with trio.fail_after(max(CONNECT_SECONDS, self._dialer.connect_seconds)):
                await receive_greeting(stream)  # The peer has read our answer, and awaits a hello.
            peer.replace_offer(offer)
            peer.called.set()
            await offer.over.wait()
        else:
            if purpose == UNANSWERED:
                self._replace_stream(peer)
            await self._receive(peer, stream)

    def _replace_stream(self, peer: Peer) -> None:
        """Close our stream to a peer that does not hear us, unless it is too new to be at fault."""
        age = trio.current_time() - peer.connected_at
        if peer.connected and peer.sending is not None and age > self._silence_seconds:
            log.info("not heard by peer=%d", peer.id)
            peer.sending.cancel()

    async def _judge(self, hello: Hello, first: Greeting) -> tuple[Peer | None, list[Any]]:
        """Check a hello. Returns the peer, or None if it is refused, and the answer.

        An unknown sender of this store is accepted as a guest, unless it is known to be removed:
        its log may be longer than ours and contain members that we do not know yet (thesis 4.1).
        """
        sender, incarnation = hello.sender, hello.incarnation
        recorded = {row[MEMBER_ID]: row[PEER_ADDRESS] for row in self._owner.members()}
        refusal = refusal_of(
            hello,
            first.store,
            self.me.store(),
            self.me.id,
            is_removed=self._owner.is_removed(sender),
            recorded_address=recorded.get(sender, ""),
        )
        if refusal is not None:
            return None, refusal
        if first.version < self._dialer.version_min:
            return None, ["removed", TOO_OLD]
        try:
            address = parse_address(hello.peer_address)
            if sender in self.peers:
                await self._incarnations.check(sender, incarnation)
            else:
                self._incarnations.observe(sender, incarnation)
                if sum(peer.guest for peer in self.peers.values()) >= GUESTS_MAX:
                    return None, ["refused", f"member {sender} is not in this cluster"]
            await self._incarnations.learn(first.store)
            peer = self.peers.get(sender)
            if peer is None or (peer.guest and peer.address != address):
                self._add(Peer(sender, address, guest=True))
                peer = self.peers[sender]
            peer.client_address = parse_address(hello.client_address)
        except WrongCluster as error:
            return None, ["refused", str(error), OTHER_LOG]
        except ValueError as error:
            return None, ["refused", str(error)]
        peer.told_address, peer.name, peer.incarnation = hello.peer_address, hello.name, incarnation
        peer.version, peer.takes_requests = first.version, first.store is not None
        peer.called.set()
        return peer, ["ok", self.me.incarnation]

    async def _receive_requests(self, peer: Peer, stream: trio.abc.Stream) -> None:
        if len(peer.serving) >= REQUEST_STREAMS_MAX:
            peer.serving[-REQUEST_STREAMS_MAX].cancel()
        with trio.CancelScope() as scope:
            peer.serving.append(scope)
            try:
                await self._serve_requests(stream)
            finally:
                peer.serving.remove(scope)

    async def _receive(self, peer: Peer, stream: trio.abc.Stream) -> None:
        reader = FrameReader(MAX_FRAME_FROM_MEMBER)
        if peer.receiving is not None:
            peer.receiving.cancel()  # only the newest stream of a sender is valid

        def take(data: bytes | bytearray) -> bool:
            messages = [from_wire(message) for message in flatten(reader.feed(data))]
            if messages or reader.pending:  # A keepalive does not show that the peer hears us.
                self._arrived(peer, messages)
            return self._owner.has_room

        with trio.CancelScope() as scope:
            peer.receiving = scope
            try:
                while await self._poller.feed(stream, take):
                    await self._owner.wait_room()
            finally:
                if peer.receiving is scope:
                    peer.receiving = None
                    self._owner.gone(peer.id)
                    if peer.guest and self.peers.get(peer.id) is peer:
                        self._end(peer.id)

    async def _accept_snapshot(
        self, peer: Peer, message: InstallSnapshot, data: AsyncIterator[bytes]
    ) -> None:
        self._heard(peer, [message])
        await self._snapshots.accept(message, data)

    def _arrived(self, peer: Peer, messages: list[Message]) -> None:
        self._heard(peer, messages)
        self._owner.receive(messages)

    def _heard(self, peer: Peer, messages: list[Message]) -> None:
        me, sender = self.me.id, peer.id
        for message in messages:
            if message.sender != sender or message.to != me:
                raise ProtocolError(f"member {sender} sent a message of {message.sender}")
        peer.heard_at, peer.unanswered_since = trio.current_time(), None


async def _until_closed(stream: trio.abc.Stream, scope: trio.CancelScope) -> None:
    """Cancel `scope` when the peer closes a stream on which only we send."""
    try:
        while await stream.receive_some(4096):
            pass
    except GONE:
        pass
    scope.cancel()
