"""`open_front`: the listeners for etcd clients, next to the member's own listener.

A connection may speak gRPC, HTTP/1.1 or raftkv's own protocol; its first bytes tell which.

Owns: the connections, and one client of the store that they share. Without `--etcd-listen`, none of
this is imported.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import AsyncIterator, Sequence
from typing import Final

import trio

from raftkv.base.grpc.service import Method
from raftkv.base.host import Address, Host, Listener, Tls
from raftkv.base.http import server as http
from raftkv.base.nursery import open_background
from raftkv.base.polling import Poller
from raftkv.base.renewal import offer_protocols
from raftkv.base.streams import GONE, Flusher, secured
from raftkv.client.connection import Shared
from raftkv.client.forwarding import open_forwarder
from raftkv.etcd.auth import auth_methods
from raftkv.etcd.batches import with_batches
from raftkv.etcd.cluster import cluster_methods
from raftkv.etcd.concurrency import concurrency_methods
from raftkv.etcd.connection import GrpcConnection
from raftkv.etcd.gateway import Gateway
from raftkv.etcd.health import health_methods
from raftkv.etcd.kv import kv_methods
from raftkv.etcd.lease import lease_methods
from raftkv.etcd.maintenance import maintenance_methods
from raftkv.etcd.member import LocalMember, Member, MemberNet
from raftkv.etcd.monitoring import Monitoring
from raftkv.etcd.watch import watch_methods

log = logging.getLogger(__name__)

CONNECTIONS_MAX: Final = 4_096
"""Further connections are closed, so that clients cannot use up memory and file descriptors."""
ACCEPT_PAUSE_SECONDS: Final = 0.1
"""Pause after a failed accept, so that the loop does not spin while file descriptors run out."""
GREETING_SECONDS: Final = 10.0
"""Time limit for a client's first bytes. It allows for a TLS handshake at 2 s per round trip."""
HTTP_LIMITS: Final = http.Limits(request_bytes=4 * 1024 * 1024)
"""The gateway's limits, with room for the largest request in base64."""


@contextlib.asynccontextmanager
async def open_front(
    local: LocalMember,
    address: Address,
    host: Host,
    *,
    tls: Tls | None,
    peers_secure: bool,
    cluster: str,
    election_seconds: float,
    further_addresses: Sequence[Address] = (),
    metrics_addresses: Sequence[tuple[Address, bool]] = (),
    gateway: bool = True,
    listener: Listener | None = None,
    on_demand: bool = False,
) -> AsyncIterator[Address]:
    """Serve etcd's v3 API for a running member during the block. Yields the actual address.

    `tls`: as for the member's own clients. `peers_secure`: whether members use TLS among
    themselves. `metrics_addresses`: where only health and metrics are served, each with whether
    it has TLS. `listener`: one that already listens at `address`; it is closed with the others.
    `on_demand`: the member may have run for long, and may since have lost its quorum. If it has
    had a leader, it then answers local calls all the same.
    Raises OSError if the address is in use or not available.
    """
    if tls is not None:
        # Only gRPC is served on HTTP/2. Its clients offer nothing else; others get HTTP/1.1.
        offer_protocols(tls.server, ["http/1.1", "h2"])
    if metrics_addresses:
        local.metrics.measure_requests()
    net = MemberNet(local, host.net, tls)
    listeners = [listener or await host.net.listen(address)]
    try:
        for each in (*further_addresses, *(each for each, _ in metrics_addresses)):
            listeners.append(await host.net.listen(each))
        async with (
            _open_shared(local.flusher) as shared,
            open_forwarder(local.forwarding, host.rng) as client,
            trio.open_nursery() as nursery,
        ):
            client.shared = shared
            member = Member(local, client, net, host.rng, cluster, election_seconds)
            had_leader = on_demand and local.status()["leader_changes"] > 0
            nursery.start_soon(member.recall_revision, not had_leader)
            nursery.start_soon(member.submitted.run)
            nursery.start_soon(member.leader_streams.run)
            methods = {
                **kv_methods(member),
                **watch_methods(member),
                **lease_methods(member),
                **cluster_methods(member, tls is not None, peers_secure),
                **maintenance_methods(member),
                **concurrency_methods(member),
                **auth_methods(member),
            }
            services = frozenset(path.split("/")[1] for path in methods)
            methods |= health_methods(member, services)
            front = Front(member, methods, tls, nursery, gateway, shared)
            count = 1 + len(further_addresses)
            for listener in listeners[:count]:
                nursery.start_soon(front.serve, listener)
                log.info("serves etcd's API at %s", listener.address)
            for listener, (_, secure) in zip(listeners[count:], metrics_addresses, strict=True):
                context = tls.server if tls and secure else None
                nursery.start_soon(http.serve, listener, front.answer_probe, context)
                log.info("serves health and metrics at %s", listener.address)
            yield listeners[0].address
            nursery.cancel_scope.cancel()
    finally:
        with trio.CancelScope(shield=True):
            for listener in listeners:
                await listener.aclose()


@contextlib.asynccontextmanager
async def _open_shared(flusher: Flusher) -> AsyncIterator[Shared]:
    """Provide the flusher and the poller that all client connections share.

    With the member's flusher, a result is sent to its client in the turn in which it is made.
    The poller is another one, so that clients do not delay the messages of peers.
    """
    poller = Poller(flusher)
    async with open_background() as nursery:
        nursery.start_soon(poller.run)
        yield poller, flusher


class Front:
    """Accepts connections and serves them. The gateway's streams run in the nursery."""

    def __init__(
        self,
        member: Member,
        methods: dict[str, Method],
        tls: Tls | None,
        nursery: trio.Nursery,
        gateway: bool,
        shared: Shared,
    ) -> None:
        self._local = member.local
        self._methods = with_batches(member, methods)
        self._context = tls.server if tls else None
        self._monitoring = Monitoring(member)
        self._gateway = Gateway(methods if gateway else {}, nursery)
        self._poller, self._flusher = shared
        self._count = 0

    async def serve(self, listener: Listener) -> None:
        async with trio.open_nursery() as nursery:
            while True:
                try:
                    stream = await listener.accept()
                except OSError as error:  # out of file descriptors, or the client has disconnected
                    log.warning("accept failed error=%s", error)
                    await trio.sleep(ACCEPT_PAUSE_SECONDS)
                    continue
                if self._count >= CONNECTIONS_MAX:
                    log.warning("connection refused connections=%d", self._count)
                    await trio.aclose_forcefully(stream)
                    continue
                nursery.start_soon(self._serve_one, stream)

    async def _serve_one(self, stream: trio.abc.Stream) -> None:
        self._count += 1
        stream = secured(stream, self._context)
        handed_over = False
        try:
            first = await _first_bytes(stream)
            if first.startswith(b"PRI"):
                await GrpcConnection(stream, self._methods, self._poller, self._flusher).run(first)
            elif first.startswith(b"\0"):  # the length of a frame
                self._local.attach(stream, first)
                handed_over = True
            elif first:
                await http.serve_stream(stream, self._answer_http, HTTP_LIMITS, first)
        except GONE as error:
            log.debug("connection ended: %r", error)
        finally:
            self._count -= 1
            if not handed_over:
                await trio.aclose_forcefully(stream)

    async def answer_probe(self, request: http.Request) -> http.Answer:
        """Answer on a port that is open to everybody, and so must not reach the keys."""
        return await self._monitoring.answer(request) or http.Answer(404, b"404 page not found\n")

    async def _answer_http(self, request: http.Request) -> http.Answer | http.Later:
        return await self._monitoring.answer(request) or self._gateway.answer(request)


async def _first_bytes(stream: trio.abc.Stream) -> bytes:
    """Read enough bytes to detect the protocol, or b"" if the client leaves or stays silent."""
    first = b""
    with trio.move_on_after(GREETING_SECONDS):
        while data := await stream.receive_some(1024):
            first += data
            if len(first) >= 3:
                return first
    return b""
