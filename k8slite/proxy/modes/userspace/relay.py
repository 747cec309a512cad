"""Relays one address to endpoints.

A connection goes to the next endpoint in turn, or with session affinity to the client's previous
one. If an endpoint refuses, the next one is tried; if all refuse, the client is refused. Changes of
endpoints do not affect existing connections, like in kube-proxy.
"""

from __future__ import annotations

import ipaddress
import logging
import socket
import struct
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, NamedTuple

import trio

from k8slite.proxy.table import Endpoint
from raftkv.base.host import Address

log = logging.getLogger(__name__)

CHUNK_BYTES: Final = 65536
CONNECTIONS_MAX: Final = 4000
"""The limit per address. Further clients wait in the backlog."""
CLIENTS_MAX: Final = 10_000
"""The limit for session affinity. The least recently seen client is dropped."""
SESSIONS_MAX: Final = 1000
"""The limit of UDP sessions. The one idle for longest is dropped."""
SESSION_SECONDS: Final = 60.0
CONNECT_SECONDS: Final = 5.0
BACKLOG: Final = 512
RESET: Final = struct.pack("ii", 1, 0)
"""SO_LINGER with time 0: closing resets the connection, which is closest to a refusal."""
IP_PKTINFO: Final = 8
"""Python has this constant only from 3.12 on."""
PKTINFO_SPACE: Final = socket.CMSG_SPACE(20)

Ancillary = tuple[int, int, bytes]
Connect = Callable[[Address], Awaitable[trio.abc.Stream]]


MakeSocket = Callable[[int, int], socket.socket]
"""Creates a socket from family and type."""


def bind(
    kind: socket.SocketKind, ip: str, port: int, make_socket: MakeSocket = socket.socket
) -> trio.socket.SocketType:
    """Bind a socket to an address that several processes can share. Raises OSError.

    The kernel distributes connections between them.
    """
    sock = make_socket(socket.AF_INET6 if ":" in ip else socket.AF_INET, kind)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        sock.bind((ip, port))
        if kind == socket.SOCK_STREAM:
            sock.listen(BACKLOG)
        return trio.socket.from_stdlib_socket(sock)
    except BaseException:
        sock.close()
        raise


class Balancer:
    """Chooses endpoints. Pure: the time is an argument."""

    def __init__(self) -> None:
        self.endpoints: tuple[Endpoint, ...] = ()
        self.lasting: frozenset[Endpoint] = frozenset()
        """For UDP: endpoints whose existing clients may stay."""
        self.affinity_seconds = 0
        self._ranges: tuple[str, ...] = ()
        self._networks: tuple[ipaddress.IPv4Network | ipaddress.IPv6Network, ...] = ()
        self._turn = 0
        self._clients: OrderedDict[str, tuple[Endpoint, float]] = OrderedDict()

    def set(
        self,
        endpoints: Sequence[Endpoint],
        affinity_seconds: int,
        ranges: tuple[str, ...] = (),
        lasting: Sequence[Endpoint] = (),
    ) -> None:
        """Update the endpoints and settings. Empty `ranges` allow all clients."""
        if ranges != self._ranges:
            self._ranges = ranges
            self._networks = tuple(ipaddress.ip_network(each, strict=False) for each in ranges)
        self.endpoints = tuple(endpoints)
        self.lasting = frozenset(lasting)
        self.affinity_seconds = affinity_seconds
        if not affinity_seconds:
            self._clients.clear()

    def candidates(self, client: str, now: float) -> list[Endpoint]:
        """Return all endpoints, in the order in which to try them."""
        endpoints = self.endpoints
        if not endpoints or not self._admits(client):
            return []
        turn = self._turn % len(endpoints)
        self._turn = turn + 1
        order = [*endpoints[turn:], *endpoints[:turn]]
        known = self._clients.get(client)
        if known is not None and known[0] in order and now - known[1] < self.affinity_seconds:
            order.remove(known[0])
            order.insert(0, known[0])
        return order

    def _admits(self, client: str) -> bool:
        if not self._networks:
            return True
        address = ipaddress.ip_address(client)
        return any(address in network for network in self._networks)

    def served(self, client: str, endpoint: Endpoint, now: float) -> None:
        if not self.affinity_seconds:
            return
        self._clients[client] = (endpoint, now)
        self._clients.move_to_end(client)
        if len(self._clients) > CLIENTS_MAX:
            self._clients.popitem(last=False)


class TcpRelay:
    """Accepts connections and relays data. `close` only stops accepting new ones."""

    def __init__(self, sock: trio.socket.SocketType, connect: Connect) -> None:
        self.balancer = Balancer()
        self.retries = True
        """Whether a connection that fails at one endpoint is tried at the next."""
        self._sock = sock
        self._connect = connect
        self._accepting = trio.CancelScope()
        self._room = trio.Semaphore(CONNECTIONS_MAX)

    async def run(self, nursery: trio.Nursery) -> None:
        """Accept until closed. Connections run in the nursery."""
        with self._accepting, self._sock:
            while True:
                await self._room.acquire()
                try:
                    connection, peer = await self._sock.accept()
                except OSError as error:  # no descriptors left, or reset by the client
                    self._room.release()
                    log.warning("accept failed error=%s", error)
                    await trio.sleep(0.1)
                    continue
                nursery.start_soon(self._serve, trio.SocketStream(connection), peer[0])

    def close(self) -> None:
        self._accepting.cancel()

    async def _serve(self, inward: trio.SocketStream, client: str) -> None:
        try:
            async with inward:
                outward = await self._open(client)
                if outward is None:
                    inward.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
                    return
                async with outward, trio.open_nursery() as nursery:
                    nursery.start_soon(_copy, inward, outward, nursery.cancel_scope)
                    nursery.start_soon(_copy, outward, inward, nursery.cancel_scope)
        finally:
            self._room.release()

    async def _open(self, client: str) -> trio.abc.Stream | None:
        candidates = self.balancer.candidates(client, trio.current_time())
        for endpoint in candidates if self.retries else candidates[:1]:
            with trio.move_on_after(CONNECT_SECONDS):
                try:
                    stream = await self._connect(Address(endpoint.ip, endpoint.port))
                except OSError as error:
                    log.debug("endpoint=%s error=%s", endpoint, error)
                    continue
                self.balancer.served(client, endpoint, trio.current_time())
                return stream
        return None


async def _copy(source: trio.abc.Stream, target: trio.abc.Stream, both: trio.CancelScope) -> None:
    """Copy until the source ends, then forward the end. If a side breaks, end both directions."""
    try:
        while True:
            data = await source.receive_some(CHUNK_BYTES)
            if not data:
                break
            await target.send_all(data)
        if isinstance(target, trio.abc.HalfCloseableStream):
            await target.send_eof()
    except (trio.BrokenResourceError, trio.ClosedResourceError):
        both.cancel()


class _Flow(NamedTuple):
    """A UDP client, and the ancillary data that makes answers come from the address it asked."""

    client: Any
    """Its socket address, which starts with its IP address."""
    source: tuple[Ancillary, ...]


def _as_source(received: Ancillary) -> Ancillary:
    """Return the packet information of a datagram, changed for its answer.

    Routes choose the interface.
    """
    level, kind, info = received
    if level == socket.IPPROTO_IP:  # struct in_pktinfo: interface, local address, destination
        local = info[4:8] if any(info[4:8]) else info[8:12]  # unset if it arrived before the option
        return level, kind, bytes(4) + local + bytes(4)
    is_multicast = info[0] == 0xFF  # struct in6_pktinfo: destination, interface
    return level, kind, bytes(20) if is_multicast else info[:16] + bytes(4)


class UdpRelay:
    """Sends a client's datagrams to the same endpoint while both are active.

    On a wildcard address, each answer comes from the address that was asked, since connected
    clients drop any other.
    """

    def __init__(self, sock: trio.socket.SocketType) -> None:
        self.balancer = Balancer()
        self._sock = sock
        self._running = trio.CancelScope()
        self._sessions: OrderedDict[_Flow, _Session] = OrderedDict()
        if (address := sock.getsockname()[0]) == "0.0.0.0":
            sock.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
        elif address == "::":
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)

    async def run(self, nursery: trio.Nursery) -> None:
        """Relay until closed, which also ends all sessions."""
        with self._running, self._sock:
            try:
                while True:
                    try:
                        data, info, _, client = await self._sock.recvmsg(CHUNK_BYTES, PKTINFO_SPACE)
                    except OSError as error:  # an earlier response was undeliverable
                        log.debug("recvmsg error=%s", error)
                        continue
                    flow = _Flow(client, tuple(map(_as_source, info)))
                    session = self._sessions.get(flow)
                    if session is not None and session.endpoint not in self.balancer.lasting:
                        session.scope.cancel()
                        session = None
                    session = session or await self._begin(nursery, flow)
                    if session is not None:
                        self._sessions.move_to_end(flow)
                        await session.send(data)
            finally:
                for session in self._sessions.values():
                    session.scope.cancel()

    def close(self) -> None:
        self._running.cancel()

    async def _begin(self, nursery: trio.Nursery, flow: _Flow) -> _Session | None:
        now = trio.current_time()
        candidates = self.balancer.candidates(flow.client[0], now)
        if not candidates:
            return None
        endpoint = candidates[0]
        family = socket.AF_INET6 if ":" in endpoint.ip else socket.AF_INET
        upstream = trio.socket.socket(family, socket.SOCK_DGRAM)
        try:
            await upstream.connect((endpoint.ip, endpoint.port))
        except OSError as error:
            upstream.close()
            log.debug("endpoint=%s error=%s", endpoint, error)
            return None
        self.balancer.served(flow.client[0], endpoint, now)
        session = self._sessions[flow] = _Session(upstream, endpoint)
        if len(self._sessions) > SESSIONS_MAX:
            _, oldest = self._sessions.popitem(last=False)
            oldest.scope.cancel()
        nursery.start_soon(self._answers, session, flow)
        return session

    async def _answers(self, session: _Session, flow: _Flow) -> None:
        """Forward the endpoint's datagrams until the session is idle for too long."""
        with session.scope, session.upstream:
            try:
                while True:
                    data = await session.upstream.recv(CHUNK_BYTES)
                    session.touch()
                    await self._sock.sendmsg([data], flow.source, 0, flow.client)
            except OSError as error:  # refused: the next datagram starts a new session
                log.debug("session=%s error=%s", flow.client, error)
        if self._sessions.get(flow) is session:
            del self._sessions[flow]


class _Session:
    def __init__(self, upstream: trio.socket.SocketType, endpoint: Endpoint) -> None:
        self.upstream = upstream
        self.endpoint = endpoint
        self.scope = trio.CancelScope()
        self.touch()

    def touch(self) -> None:
        self.scope.deadline = trio.current_time() + SESSION_SECONDS

    async def send(self, data: bytes) -> None:
        self.touch()
        try:
            await self.upstream.send(data)
        except OSError as error:
            log.debug("send error=%s", error)
            self.scope.cancel()
