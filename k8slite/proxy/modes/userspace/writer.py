"""Implements Services without root, by relays in this process.

For nodes that are processes on one machine, with loopback addresses for Services. The proxies of
all nodes listen on the same cluster IPs, and the kernel distributes the connections. Addresses
without endpoints are not bound, so clients are refused at once. Ports below 1024 may not be
available to non-root users: they are reported and retried at the next sync.

Endpoints see the proxy's address instead of the client's.
"""

from __future__ import annotations

import socket
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Final, NamedTuple

import trio

from k8slite.proxy.modes.userspace.relay import MakeSocket, TcpRelay, UdpRelay, bind
from k8slite.proxy.table import Endpoint, Table, family_of
from raftkv.base.host import Net
from raftkv.base.nursery import open_background

LOOPBACK: Final = "127."
PRIVILEGED_OFFSET: Final = 10_000
"""Added to privileged ports of load balancers and external IPs; k3s does the same."""
KINDS: Final = {"TCP": socket.SOCK_STREAM, "UDP": socket.SOCK_DGRAM}


class Front(NamedTuple):
    """An address to relay."""

    protocol: str
    ip: str
    port: int

    def __str__(self) -> str:
        return f"{Endpoint(self.ip, self.port)}/{self.protocol}"


class _Wanted(NamedTuple):
    """The desired configuration of one relay. Empty `ranges` allow all sources."""

    key: str
    endpoints: tuple[Endpoint, ...]
    affinity_seconds: int
    ranges: tuple[str, ...]
    lasting: tuple[Endpoint, ...]


def _has_high_port(front: Front, wanted: dict[Front, _Wanted]) -> bool:
    """Return whether the Service also offers this port's endpoints on an unprivileged port.

    Cluster DNS adds port 10053 because a non-root user cannot bind 53, so that failure is expected.
    """
    high = wanted.get(front._replace(port=front.port + PRIVILEGED_OFFSET))
    return high is not None and high.endpoints == wanted[front].endpoints


class UserspaceWriter:
    """Implements Services with in-process relays. Created by `open_userspace_writer`."""

    def __init__(
        self,
        node_addresses: Sequence[str],
        net: Net,
        nursery: trio.Nursery,
        *,
        cluster_ips: bool = True,
        make_socket: MakeSocket = socket.socket,
    ) -> None:
        self._node_addresses = tuple(node_addresses)
        self._net = net
        self._nursery = nursery
        self._cluster_ips = cluster_ips
        self._make_socket = make_socket
        self._relays: dict[Front, TcpRelay | UdpRelay] = {}
        self._retries = True

    def set_retrying(self, retries: bool) -> None:
        """Turn the retries of failed TCP connections on or off, from the next `sync` on."""
        self._retries = retries

    @property
    def fronts(self) -> list[str]:
        """The relayed addresses, for status pages."""
        return sorted(map(str, self._relays))

    async def sync(self, table: Table) -> list[str]:
        """Open, update and close relays to match the table."""
        wanted, problems = self._wanted(table)
        for front in [front for front in self._relays if front not in wanted]:
            self._relays.pop(front).close()
        for front, want in wanted.items():
            relay = self._relays.get(front)
            if relay is None:
                try:
                    relay = self._open(front)
                except OSError as error:
                    if not (isinstance(error, PermissionError) and _has_high_port(front, wanted)):
                        problems.append(f"{want.key} can't be served at {front}: {error}")
                    continue
                self._relays[front] = relay
            relay.balancer.set(*want[1:])
            if isinstance(relay, TcpRelay):
                relay.retries = self._retries
        await trio.lowlevel.checkpoint()
        return problems

    def _wanted(self, table: Table) -> tuple[dict[Front, _Wanted], list[str]]:
        wanted: dict[Front, _Wanted] = {}
        problems: list[str] = []
        for entry in table.values():
            if entry.protocol not in KINDS:
                problems.append(f"{entry.key}: {entry.protocol} is not relayed")
                continue
            fronts: list[tuple[str, int, tuple[Endpoint, ...]]] = []
            if self._cluster_ips:
                fronts.append((entry.cluster_ip, entry.port, entry.cluster_endpoints))
            if entry.node_port:
                for address in self._node_addresses:
                    if family_of(address) == entry.family:
                        fronts.append((address, entry.node_port, entry.external_endpoints))
            for ip in entry.external_ips:
                # Other addresses belong to the machine, so only loopback addresses can be used.
                if ip.startswith(LOOPBACK):
                    fronts.append((ip, entry.port, entry.external_endpoints))
            for ip, port, endpoints in fronts:
                front = Front(entry.protocol, ip, port)
                if endpoints and front not in wanted:
                    ranges = entry.source_ranges if ip in entry.balancer_ips else ()
                    lasting = entry.lasting_endpoints if entry.protocol == "UDP" else ()
                    wanted[front] = _Wanted(
                        entry.key, endpoints, entry.affinity_seconds, ranges, lasting
                    )
        return wanted, problems

    def _open(self, front: Front) -> TcpRelay | UdpRelay:
        sock = self._bind(front)
        relay: TcpRelay | UdpRelay
        if front.protocol == "TCP":
            relay = TcpRelay(sock, self._net.open_stream)
        else:
            relay = UdpRelay(sock)
        self._nursery.start_soon(relay.run, self._nursery, name=f"relay {front}")
        return relay

    def _bind(self, front: Front) -> trio.socket.SocketType:
        kind, port = KINDS[front.protocol], front.port
        try:
            return bind(kind, front.ip, port, self._make_socket)
        except PermissionError:
            if self._cluster_ips:
                raise
            return bind(kind, front.ip, port + PRIVILEGED_OFFSET, self._make_socket)

    async def check(self) -> None:
        """Do nothing, because other programs cannot remove this process's sockets."""
        await trio.lowlevel.checkpoint()

    async def cleanup(self) -> None:
        """Stop listening. Existing connections end with the writer."""
        for relay in self._relays.values():
            relay.close()
        self._relays.clear()
        await trio.lowlevel.checkpoint()


@asynccontextmanager
async def open_userspace_writer(
    node_addresses: Sequence[str],
    net: Net,
    *,
    cluster_ips: bool = True,
    make_socket: MakeSocket = socket.socket,
) -> AsyncIterator[UserspaceWriter]:
    """Open a writer whose relays stop on exit. Node ports listen on `node_addresses`.

    Without `cluster_ips` it only serves external clients. `make_socket` creates the listening
    sockets, possibly in another network.
    """
    async with open_background() as nursery:
        yield UserspaceWriter(
            node_addresses, net, nursery, cluster_ips=cluster_ips, make_socket=make_socket
        )
