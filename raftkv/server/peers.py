"""Streams between members: to each peer, one for messages and separate ones for snapshots.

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
`incarnations`).
"""

from __future__ import annotations

import contextlib
import logging
from typing import Any, Protocol

import trio

from raftkv.base.host import Address, Host, Listener, Tls, parse_address
from raftkv.base.polling import Poller
from raftkv.base.starvation import stretched
from raftkv.base.streams import GONE, secured
from raftkv.errors import WrongCluster
from raftkv.mvcc.members import generation_of
from raftkv.raft.errors import MessageError
from raftkv.raft.messages import (
    InstallSnapshot,
    Message,
    Snapshot,
    from_wire,
    to_wire,
)
from raftkv.server.incarnations import Incarnations
from raftkv.server.peer import Peer, Self, greeting, read_greeting
from raftkv.wire import protocol
from raftkv.wire.framing import FrameReader, ProtocolError, encode, flatten, frame_head
from raftkv.wire.protocol import MAX_FRAME_FROM_MEMBER, OTHER_LINEAGE, OTHER_LOG, PEER_VERSION

__all__ = ["PeerHost", "Peers", "Self"]

log = logging.getLogger(__name__)

SNAPSHOT_CHUNK_BYTES = 256 * 1024
OUTBOX_MAX = 4_096
BACKOFF_MIN_SECONDS = 0.02
BACKOFF_MAX_SECONDS = 1.0
CONNECT_SECONDS = 5.0
SNAPSHOT_SECONDS = 300.0
GUESTS_MAX = 16
TOO_OLD = (
    "this raftkv is too old for the store, which was upgraded to a newer version. The member was "
    "NOT removed, whatever it says next: keep its data directory, and start it with raftkv 1.1"
)
"""Sent as the reason of a removal, since nothing else makes release 1.0 stop."""
UNANSWERED = "unanswered"
"""The purpose of a stream of messages that replaces one on which we got no answer."""


class PeerHost(Protocol):
    """What the streams need from the server."""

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
    """All other members. `run` and `serve` are the tasks; `send` is what the replica calls."""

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
    ) -> None:
        self.me = me
        self._host = host
        self._tls = tls
        self._incarnations = incarnations
        self._owner = owner
        self._silence_seconds = silence_seconds
        self._connect_seconds = connect_seconds
        self._poller = poller
        self._nursery: trio.Nursery | None = None
        self._version_min = 1
        self.peers: dict[int, Peer] = {}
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
        self._version_min = version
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
        if peer.receiving is not None:
            peer.receiving.cancel()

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
        """Close connections on which the peer is silent although we keep sending."""
        now, limit = trio.current_time(), stretched(self._silence_seconds)
        for peer in self.peers.values():
            since = peer.unanswered_since
            if not peer.connected or since is None or peer.sending is None:
                continue
            if now - since > limit and now - peer.spoke_at < limit / 2:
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
                    async with await self._connect(peer, purpose) as stream:
                        backoff, peer.silent = BACKOFF_MIN_SECONDS, False
                        peer.connected, peer.connected_at = True, trio.current_time()
                        log.info(
                            "connected to peer=%d address=%s",
                            peer.id,
                            peer.alternative or peer.address,
                        )
                        await self._send_all(peer, stream)
                except (*GONE, ProtocolError, trio.TooSlowError) as error:
                    log.debug("no stream to peer=%d error=%r", peer.id, error)
                except WrongCluster as error:
                    log.error("refused by peer=%d reason=%s", peer.id, error)
                    backoff = BACKOFF_MAX_SECONDS
            if peer.connected:
                log.info("lost peer=%d", peer.id)
                self._owner.unreachable(peer.id)
            else:
                peer.try_next_address()
            peer.connected, peer.unanswered_since = False, None
            peer.dropped += peer.outbox.clear()
            with trio.move_on_after(backoff * self._host.rng.uniform(0.5, 1.5)):
                await peer.called.wait()
            backoff = min(backoff * 2, BACKOFF_MAX_SECONDS)

    async def _send_all(self, peer: Peer, stream: trio.abc.Stream) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_until_closed, stream, nursery.cancel_scope)
            with contextlib.suppress(*GONE):
                await peer.outbox.drain(stream)
            nursery.cancel_scope.cancel()

    async def _connect(self, peer: Peer, purpose: str) -> trio.abc.Stream:
        """Open a stream and exchange hellos with the peer.

        Raises OSError, trio.BrokenResourceError, trio.TooSlowError, WrongCluster, ProtocolError.
        """
        with trio.fail_after(stretched(self._connect_seconds)):
            address = peer.alternative or peer.address
            plain = await self._host.net.open_stream(address)
            context = self._tls.client if self._tls else None
            stream = secured(plain, context, address.host)
            try:
                await stream.send_all(greeting(self.me.hello(peer.id, purpose)))
                answer, version = await read_greeting(stream, FrameReader(65536))
                if answer[0] == "removed" and len(answer) > 1:
                    self.told_removed = str(answer[1])
                    raise WrongCluster(f"{WrongCluster.text}: {answer[1]}")
                if answer[0] == "refused" and len(answer) > 1:
                    if len(answer) > 2:
                        self._owner.refused(peer.id, str(answer[2]), str(answer[1]))
                    raise WrongCluster(f"{WrongCluster.text}: {answer[1]}")
                if answer[0] != "ok" or len(answer) != 2 or type(answer[1]) is not int:
                    raise ProtocolError("a hello is answered with ok or refused")
                await self._incarnations.check(peer.id, answer[1])
                peer.version = version
                if version < self._version_min:
                    raise WrongCluster("its raftkv is too old for this store: upgrade it")
            except BaseException:
                await trio.aclose_forcefully(stream)
                raise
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
            snapshot = await self._owner.newest_snapshot()
            if snapshot is not None:
                with trio.fail_after(SNAPSHOT_SECONDS):
                    ok = await self._deliver_snapshot(peer, message, snapshot)
        except (*GONE, ProtocolError, WrongCluster, trio.TooSlowError) as error:
            log.warning("snapshot did not reach peer=%d error=%r", peer.id, error)
        finally:
            peer.snapshot_under_way = False
        self._owner.snapshot_sent(peer.id, ok)

    async def _deliver_snapshot(
        self, peer: Peer, message: InstallSnapshot, snapshot: Snapshot
    ) -> bool:
        meta, data = snapshot
        log.info("sending a snapshot to peer=%d index=%d bytes=%d", peer.id, meta.index, len(data))
        head = to_wire(message._replace(snapshot=Snapshot(meta, b"")))
        async with await self._connect(peer, "snapshot") as stream:
            await stream.send_all(frame_head(head, len(data)))
            rest = memoryview(data)
            while rest:
                await stream.send_all(rest[:SNAPSHOT_CHUNK_BYTES])
                rest = rest[SNAPSHOT_CHUNK_BYTES:]
            answer, _ = await read_greeting(stream, FrameReader(65536))
        return bool(answer[0] == "received")

    # --- incoming -------------------------------------------------------------------------------

    async def serve(self, listener: Listener) -> None:
        """Accept streams of peers, until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                try:
                    stream = await listener.accept()
                except OSError as error:
                    log.warning("accept failed error=%s", error)
                    await trio.sleep(0.1)
                    continue
                nursery.start_soon(self._serve_one, stream)

    async def _serve_one(self, plain: trio.abc.Stream) -> None:
        stream = secured(plain, self._tls.server if self._tls else None)
        try:
            reader = FrameReader(MAX_FRAME_FROM_MEMBER)
            with trio.fail_after(CONNECT_SECONDS):
                hello, version = await read_greeting(stream, reader)
                if hello == [protocol.WHO_ARE_MEMBERS]:
                    answer = [self.me.cluster, self.me.id, self._owner.members()]
                    await stream.send_all(encode([answer]))
                    return
                peer, answer = await self._judge(hello, version)
                await stream.send_all(greeting(answer))
            if peer is None:
                log.error("refused a peer: %s", answer[1])
                return
            if hello[7] == UNANSWERED:
                self._replace_stream(peer)
            if hello[7] == "snapshot":
                await self._receive_snapshot(peer, stream, reader)
            else:
                await self._receive(peer, stream, reader)
        except (*GONE, trio.TooSlowError):
            pass
        except (ProtocolError, MessageError) as error:
            log.warning("closing a peer's stream error=%s", error)
        finally:
            await trio.aclose_forcefully(stream)

    def _replace_stream(self, peer: Peer) -> None:
        """Close our stream to a peer that does not hear us, unless it is too new to be at fault."""
        age = trio.current_time() - peer.connected_at
        if peer.connected and peer.sending is not None and age > self._silence_seconds:
            log.info("not heard by peer=%d", peer.id)
            peer.sending.cancel()

    async def _judge(self, hello: list[Any], version: int) -> tuple[Peer | None, list[Any]]:
        """Check a hello. Returns the peer, or None if it is refused, and the answer.

        An unknown sender is accepted as a guest, unless it is known to be removed: its log may be
        longer than ours and contain members that we do not know yet (thesis 4.1).
        """
        shape = (str, int, str, int, int, int, int, str, str, str, str)
        if tuple(map(type, hello)) != shape or hello[0] != "peer":
            raise ProtocolError("the first message on a peer's stream is its hello")
        sender, incarnation = hello[4], hello[6]
        reason = self._misdirected(hello)
        if reason:
            return None, ["refused", reason]
        theirs, ours = hello[3], self.me.lineage()
        related = theirs == ours or min(theirs, ours) < 0
        replaced = generation_of(theirs) < generation_of(ours)
        if self._owner.is_removed(sender) and (related or replaced):
            return None, ["removed", f"member {sender} was removed from the cluster"]
        if not related:
            reason = (
                f"lineage {theirs:x}, this is {ours:x}: one of the two was restored from a backup "
                "or forced a new quorum, and they are not members of the same cluster any more"
            )
            return None, ["refused", reason, OTHER_LINEAGE]
        if version < self._version_min:
            return None, ["removed", TOO_OLD]
        try:
            address = parse_address(hello[9])
            known = self.peers.get(sender)
            if known is None:
                self._incarnations.observe(sender, incarnation)
                if sum(peer.guest for peer in self.peers.values()) >= GUESTS_MAX:
                    return None, ["refused", f"member {sender} is not in this cluster"]
            else:
                await self._incarnations.check(sender, incarnation)
            peer = self.peers.get(sender)
            if peer is None or (peer.guest and peer.address != address):
                self._add(Peer(sender, address, guest=True))
                peer = self.peers[sender]
            peer.client_address = parse_address(hello[8])
        except WrongCluster as error:
            return None, ["refused", str(error), OTHER_LOG]
        except ValueError as error:
            return None, ["refused", str(error)]
        peer.told_address, peer.name, peer.incarnation = hello[9], hello[10], incarnation
        peer.version = version
        peer.called.set()
        return peer, ["ok", self.me.incarnation]

    def _misdirected(self, hello: list[Any]) -> str:
        """Why a hello is not meant for this member of this cluster; empty if it is."""
        _, version, cluster, _, _, to, *_ = hello
        me = self.me
        if version != PEER_VERSION:
            return f"protocol version {version}, this member speaks {PEER_VERSION}: upgrade all"
        if cluster != me.cluster:
            return f"cluster {cluster!r:.80}, this is a member of {me.cluster!r}"
        if to != me.id:
            return f"a message for member {to} at the address of member {me.id}"
        return ""

    async def _receive(self, peer: Peer, stream: trio.abc.Stream, reader: FrameReader) -> None:
        if peer.receiving is not None:
            peer.receiving.cancel()  # only the newest stream of a sender is valid

        def take(data: bytes | bytearray) -> bool:
            self._arrived(peer, [from_wire(message) for message in flatten(reader.feed(data))])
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

    async def _receive_snapshot(
        self, peer: Peer, stream: trio.abc.Stream, reader: FrameReader
    ) -> None:
        while data := await stream.receive_some(SNAPSHOT_CHUNK_BYTES):
            messages = flatten(reader.feed(data))
            peer.heard_at = trio.current_time()
            if messages:
                self._arrived(peer, [from_wire(message) for message in messages])
                await stream.send_all(encode([["received"]]))

    def _arrived(self, peer: Peer, messages: list[Message]) -> None:
        me, sender = self.me.id, peer.id
        for message in messages:
            if message.sender != sender or message.to != me:
                raise ProtocolError(f"member {sender} sent a message of {message.sender}")
        peer.heard_at, peer.unanswered_since = trio.current_time(), None
        self._owner.receive(messages)


async def _until_closed(stream: trio.abc.Stream, scope: trio.CancelScope) -> None:
    """Cancel `scope` when the peer closes a stream on which only we send."""
    try:
        while await stream.receive_some(4096):
            pass
    except GONE:
        pass
    scope.cancel()
