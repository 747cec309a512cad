"""Answers DNS queries over UDP and TCP, from the zone or through the forwarder.

Responses from the zone need no await, so UDP queries for it are answered in order. When the server
is overloaded, external queries get SERVFAIL, and new TCP connections are closed.
"""

from __future__ import annotations

import logging
import random
import socket
import struct
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

import trio

from k8slite.dns import packets
from k8slite.dns.forward import Forwarder
from k8slite.dns.metrics import Query
from k8slite.dns.zone import HOST_NAME, Answer, Zone

log = logging.getLogger(__name__)

FORWARDS_MAX: Final = 1000
"""Concurrent forwarded queries. Beyond that, UDP clients get SERVFAIL, and TCP clients wait."""
CONNECTIONS_MAX: Final = 100
"""Further TCP connections are closed."""
IDLE_SECONDS: Final = 10.0
BACKLOG: Final = 128
QUESTION_BYTES_MAX: Final = 65535
RECEIVE_BUFFER_BYTES: Final = 1 << 20
REMEMBERED_MAX: Final = 1000


def bind(ip: str, port: int) -> tuple[trio.socket.SocketType, trio.socket.SocketType]:
    """UDP and TCP sockets for one address; port 0: any free port. Raises OSError."""
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    datagrams = socket.socket(family, socket.SOCK_DGRAM)
    connections = socket.socket(family, socket.SOCK_STREAM)
    try:
        connections.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        connections.bind((ip, port))
        datagrams.bind((ip, connections.getsockname()[1]))
        datagrams.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
        connections.listen(BACKLOG)
    except OSError as error:
        datagrams.close()
        connections.close()
        raise OSError(error.errno, f"can't serve DNS at {ip} port {port}: {error}") from error
    return (
        trio.socket.from_stdlib_socket(datagrams),
        trio.socket.from_stdlib_socket(connections),
    )


Peer = tuple[object, ...]
OnResolved = Callable[[Sequence[str], Sequence[str]], None]
"""Gets the names and addresses of an answer that leads out of the cluster, before it is sent."""


class _Remembered(NamedTuple):
    """An encoded response without its ID. It is valid while the zone gives the same answer."""

    name: str
    type: str
    answer: Answer
    response: bytes


class DnsServer:
    """Answers DNS queries from the cluster's zone, and forwards all others.

    `ttl` is the TTL of the zone's records in seconds.
    """

    def __init__(
        self,
        zone: Zone,
        forwarder: Forwarder,
        rng: random.Random,
        ttl: int,
        on_resolved: OnResolved | None = None,
    ) -> None:
        self._on_resolved = on_resolved
        self._zone = zone
        self._forwarder = forwarder
        self._rng = rng
        self._ttl = ttl
        self._room = trio.CapacityLimiter(FORWARDS_MAX)
        self._connections = 0
        self._remembered: dict[bytes, _Remembered] = {}
        self.metrics = forwarder.metrics
        self.answered = 0
        self.forwarded = 0

    async def serve_datagrams(self, sock: trio.socket.SocketType) -> None:
        """Answer UDP queries. Runs until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                try:
                    data, peer = await sock.recvfrom(QUESTION_BYTES_MAX)
                except ConnectionError:  # the client closed its socket before the response arrived
                    continue
                known = self._remembered.get(data[2:])
                if known and self._zone.lookup(known.name, known.type) == known.answer:
                    self.answered += 1
                    is_ipv6 = sock.family == socket.AF_INET6
                    query = Query(trio.current_time(), "udp", is_ipv6, known.type)
                    await self._reply(sock, peer, query, data[:2] + known.response)
                    continue
                question, query = _parse(data, sock)
                if question is None:
                    continue
                reply = partial(self._reply, sock, peer, query)
                if isinstance(question, bytes):
                    await reply(question)
                    continue
                answer = self._zone.lookup(question.name, question.type)
                if answer is not None and not answer.outside:
                    await reply(self._respond_and_remember(data, question, answer))
                elif self._room.available_tokens < 1:
                    await reply(packets.fails(question))
                else:
                    nursery.start_soon(self._ask_for, reply, question, answer, data)

    def _respond_and_remember(
        self, data: bytes, question: packets.Question, answer: Answer
    ) -> bytes:
        """Many clients look a name up for each request, and dnspython needs a millisecond."""
        response = self._respond(question, answer)
        is_shuffled = len(answer.records) > 1 or len(answer.additional) > 1
        if not is_shuffled and len(data) <= packets.UDP_BYTES:
            if len(self._remembered) >= REMEMBERED_MAX:
                self._remembered.clear()
            known = _Remembered(question.name, question.type, answer, response[2:])
            self._remembered[data[2:]] = known
        return response

    async def _ask_for(
        self,
        reply: Callable[[bytes], Awaitable[None]],
        question: packets.Question,
        answer: Answer | None,
        data: bytes,
    ) -> None:
        await reply(await self._outside(question, answer, data, tcp=False))

    async def _reply(
        self, sock: trio.socket.SocketType, peer: Peer, query: Query, response: bytes
    ) -> None:
        self.metrics.answered(query, response)
        try:
            await sock.sendto(response, peer)
        except OSError as error:  # no route to the client
            log.debug("peer=%s error=%s", peer, error)

    async def serve_connections(self, sock: trio.socket.SocketType) -> None:
        """Accept and serve TCP connections. Runs until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                try:
                    connection, _ = await sock.accept()
                except OSError as error:  # no descriptors left, or reset by the client
                    log.warning("accept failed error=%s", error)
                    await trio.sleep(0.1)
                    continue
                if self._connections >= CONNECTIONS_MAX:
                    connection.close()
                    continue
                self._connections += 1
                nursery.start_soon(self._serve, trio.SocketStream(connection))

    async def _serve(self, stream: trio.SocketStream) -> None:
        """Serve a connection, one query at a time."""
        try:
            async with stream:
                buffer = bytearray()
                while True:
                    with trio.move_on_after(IDLE_SECONDS) as patience:
                        data = await _frame(stream, buffer)
                    if patience.cancelled_caught or data is None:
                        return
                    question, query = _parse(data, stream.socket)
                    if question is None:
                        return
                    answer = await self._answer(question, data)
                    self.metrics.answered(query, answer)
                    with trio.move_on_after(IDLE_SECONDS) as patience:
                        await stream.send_all(struct.pack(">H", len(answer)) + answer)
                    if patience.cancelled_caught:
                        return
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            pass
        finally:
            self._connections -= 1

    async def _answer(self, question: packets.Question | bytes, data: bytes) -> bytes:
        if isinstance(question, bytes):
            return question
        answer = self._zone.lookup(question.name, question.type)
        if answer is not None and not answer.outside:
            return self._respond(question, answer)
        return await self._outside(question, answer, data, tcp=True)

    def _respond(
        self, question: packets.Question, answer: Answer, outside: bytes | None = None
    ) -> bytes:
        self.answered += 1
        authority = self._zone.authority(1, self._ttl)
        response = packets.respond(question, answer, authority, self._ttl, self._rng, outside)
        if any(record.name == HOST_NAME for record in answer.records):
            self._tell_resolved(response)
        return response

    def _tell_resolved(self, response: bytes | None) -> None:
        if response and self._on_resolved is not None:
            names, addresses = packets.names_and_addresses(response)
            if addresses:
                self._on_resolved(names, addresses)

    async def _outside(
        self, question: packets.Question, answer: Answer | None, data: bytes, *, tcp: bool
    ) -> bytes:
        """Return the external response to the query, or for the end of a CNAME chain."""
        self.forwarded += 1
        async with self._room:
            if answer is None:
                found = await self._forwarder.ask(data, tcp=tcp)
                self._tell_resolved(found)
                return packets.fit(question, found) if found else packets.fails(question)
            query = packets.ask(answer.outside, question.type)
            found = await self._forwarder.ask(query, tcp=tcp)
            self._tell_resolved(found)
        return self._respond(question, answer, found) if found else packets.fails(question)


def _parse(
    data: bytes, sock: trio.socket.SocketType
) -> tuple[packets.Question | bytes | None, Query]:
    """Parse a packet that arrived on a socket, and describe it for the metrics."""
    now = trio.current_time()
    udp = sock.type == socket.SOCK_DGRAM
    question = packets.parse(data, udp=udp)
    kind = question.type if isinstance(question, packets.Question) else ""
    return question, Query(now, "udp" if udp else "tcp", sock.family == socket.AF_INET6, kind)


async def _frame(stream: trio.SocketStream, buffer: bytearray) -> bytes | None:
    """Return the next packet from a TCP connection, or None at its end."""
    while True:
        if len(buffer) >= 2:
            length = int.from_bytes(buffer[:2], "big")
            if len(buffer) >= length + 2:
                data = bytes(buffer[2 : length + 2])
                del buffer[: length + 2]
                return data
        chunk = await stream.receive_some(4096)
        if not chunk:
            return None
        buffer += chunk
