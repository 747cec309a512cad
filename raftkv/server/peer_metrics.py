"""etcd's metrics of peers: connection state, send failures and round-trip time.

Round trips are probed only when metrics are scraped, so an unmonitored member does no extra work.
A probe asks for the member list on a connection of its own. Every release answers that without
waiting for its disk, so a slow disk does not look like a slow network.
"""

from __future__ import annotations

import contextlib
from typing import Final

import trio

from raftkv.base.host import Net
from raftkv.base.prometheus import Metrics, exponential_buckets
from raftkv.base.streams import GONE, secured
from raftkv.base.tls import TlsStream
from raftkv.errors import ProtocolError
from raftkv.server.peer import Peer, receive_greeting
from raftkv.server.peers import Peers
from raftkv.wire.framing import encode
from raftkv.wire.protocol import WHO_ARE_MEMBERS

ROUND_TRIP_BUCKETS: Final = exponential_buckets(0.0001, 16)
PROBE_SECONDS_MAX: Final = 10.0
"""Time limit for measuring a peer's round trip, including the TCP and TLS handshakes."""
SETTLE_SECONDS: Final = 0.05
"""Lets both sides finish their TLS handshakes, whose CPU time is not part of a round trip."""
WAIT_SECONDS_MAX: Final = 0.1
"""How long a scrape waits for its probes. A slower probe shows up in a later scrape."""


class PeerMetrics:
    def __init__(self, metrics: Metrics, peers: Peers, net: Net) -> None:
        self._peers, self._net = peers, net
        self._probes: dict[int, trio.Event] = {}
        """For each peer, the end of its latest probe."""
        self._round_trips = metrics.histogram(
            "etcd_network_peer_round_trip_time_seconds", ("To",), ROUND_TRIP_BUCKETS
        )
        known = peers.peers.values()
        local = f"{peers.me.id:x}"
        metrics.gauge(
            "etcd_network_peer_sent_failures_total",
            ("To",),
            lambda: {(f"{peer.id:x}",): peer.dropped for peer in known},
        )
        metrics.gauge(
            "etcd_network_active_peers",
            ("Local", "Remote"),
            lambda: {(local, f"{peer.id:x}"): peer.connected for peer in known},
        )

    async def probe(self, nursery: trio.Nursery) -> None:
        """Probe each connected peer in the nursery, unless a probe of it is still running."""
        for removed in self._probes.keys() - self._peers.peers.keys():
            del self._probes[removed]
            self._round_trips.remove(f"{removed:x}")
        for peer in self._peers.peers.values():
            latest = self._probes.get(peer.id)
            if peer.connected and (latest is None or latest.is_set()):
                self._probes[peer.id] = trio.Event()
                nursery.start_soon(self._probe_one, peer, self._probes[peer.id])
        with trio.move_on_after(WAIT_SECONDS_MAX):
            for ended in list(self._probes.values()):
                await ended.wait()

    async def _probe_one(self, peer: Peer, ended: trio.Event) -> None:
        series = self._round_trips.series(f"{peer.id:x}")
        address = peer.alternative or peer.address
        context = self._peers.encryption.connecting(wants_plain=not peer.has_tls)
        with trio.move_on_after(PROBE_SECONDS_MAX), contextlib.suppress(*GONE, ProtocolError):
            plain = await self._net.open_stream(address)
            async with secured(plain, context, address.host) as stream:
                if isinstance(stream, TlsStream):
                    await stream.do_handshake()
                    await trio.sleep(SETTLE_SECONDS)
                sent_at = trio.current_time()
                await stream.send_all(encode([[WHO_ARE_MEMBERS]]))
                await receive_greeting(stream)
                series.observe(trio.current_time() - sent_at)
        ended.set()
