"""Wraps a component's network to inject faults between it and its peers.

Each component opens connections from an address of its own, so both ends know whose packets they
get. A partition is a filter on the component's own sockets: the kernel drops what comes from that
peer, as if the cable were cut. That changes no rule of the machine, costs nothing while there are
no faults, and ends with the process (`socket_filter.py`).

Filters cannot delay packets, so delays and limits of bandwidth are a relay (`shaping.py`) in the
process that opens the connection. So are partitions and losses where the kernel allows no filters
(`can_filter`). Connections that exist when such a fault begins stay open: the relay is spliced in.
"""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
import socket
import stat
import struct
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final

import trio

from k8slite.cluster.components.context import Context, InheritingNet
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.settings.spec import CONTROL_ROLES
from k8slite.cluster.settings.up_options import CONTROL_PLANES_MAX
from k8slite.lab.injection.processes import addresses
from k8slite.lab.injection.processes.addresses import Pattern
from k8slite.lab.injection.processes.shaping import Shaper, relay, splice
from k8slite.lab.injection.processes.socket_filter import (
    ALL,
    JUMP_AT_LEAST,
    JUMP_EQUAL,
    LOAD_HALF,
    LOAD_WORD,
    RANDOM,
    RETURN,
    SharedFilter,
)
from raftkv.base.host import Address, Listener
from raftkv.base.linux.syscalls import libc

UNKNOWN_PEER: Final = "?"
"""In counters, the peer of a socket that is listening or connecting."""
SO_MEMINFO: Final = 55
MEMINFO: Final = struct.Struct("=32xI")
"""The ninth number of SO_MEMINFO counts the packets that were dropped at a socket."""
IP_BIND_ADDRESS_NO_PORT: Final = 24
NETWORK_HEADER: Final = 0x100000000 - 0x100000
SOURCE_ADDRESS: Final = NETWORK_HEADER + 12
SOURCE_PORT: Final = NETWORK_HEADER + 20
"""Offsets after an IPv4 header without options."""


def program(losses: Mapping[Pattern, float]) -> bytes:
    """Build a classic BPF filter that drops these shares of the packets from each source."""
    code = []
    for pattern, loss in losses.items():
        tests = [(SOURCE_ADDRESS, LOAD_WORD, int.from_bytes(socket.inet_aton(pattern.address)))]
        if pattern.port:
            tests.append((SOURCE_PORT, LOAD_HALF, pattern.port))
        by_chance = [(LOAD_WORD, 0, 0, RANDOM), (JUMP_AT_LEAST, 1, 0, int(loss * ALL))]
        rest = [*(by_chance if loss < 1 else ()), (RETURN, 0, 0, 0)]
        for place, load, value in reversed(tests):
            rest = [(load, 0, 0, place), (JUMP_EQUAL, 0, len(rest), value), *rest]
        code += rest
    return b"".join(struct.pack("=HBBI", *each) for each in [*code, (RETURN, 0, 0, ALL)])


@functools.cache
def can_filter() -> bool:
    """Whether this process may attach eBPF filters to TCP sockets, which usually requires root."""
    try:
        with socket.socket() as sock, contextlib.closing(SharedFilter()) as shared:
            shared.replace(program({Pattern("127.0.0.1", 1): 0.5}))
            shared.attach(sock)
    except OSError:
        return False
    return True


class FaultyNet(InheritingNet):
    """A component's network, with fault injection.

    `listeners` are the shared sockets for users and pods, which are exempt from faults.
    """

    def __init__(self, context: Context, listeners: Sequence[int], nursery: trio.Nursery) -> None:
        spec, place = context.spec, context.place
        shared = zip(place.shared_addresses(), listeners, strict=True) if listeners else ()
        # Components on a node are in its network and need no access to the other one.
        abroad = None if context.component.node else context.abroad
        super().__init__(dict(shared), place.subnet, abroad)
        host = context.component.node or context.component.name
        self._spec = spec
        self._place = place
        self._nursery = nursery
        self._source = addresses.source_of(host, spec, place)
        self._on_switch = distribution_of(spec).switch_addresses(place).get(host, [])
        # Control planes may be added while this process runs.
        possible = [f"{r}-{n + 1}" for r in CONTROL_ROLES for n in range(CONTROL_PLANES_MAX)]
        peers = [peer for peer in (*addresses.hosts_of(spec), *possible) if peer != host]
        self._peers = {a: peer for peer in peers for a in addresses.listeners_of(peer, place, spec)}
        self._losses: dict[Pattern, tuple[str, float]] = {}
        self._filter: SharedFilter | None = None
        self._drops: dict[int, int] = {}
        """The last count of dropped packets at each socket, by inode."""
        self._counters: Counter[str] = Counter()
        self._shapers: dict[tuple[str, str], Shaper] = defaultdict(Shaper)
        """By direction ("to" or "from") and peer."""
        self._relayed: set[int] = set()
        """The inodes of the sockets that belong to relays, or lead to one."""

    def set_links(self, links: Mapping[str, Mapping[str, Any]]) -> None:
        """Replace all faults. By peer: `{"loss": share, "to": SHAPE, "from": SHAPE}`.

        The loss is that of the filter for packets from the peer. A shape has the arguments of
        `Shaper.set`. All three are optional.
        """
        if not (links or self._losses or self._shapers):
            return
        self._count_drops()
        self._losses = {
            pattern: (peer, link["loss"])
            for peer, link in links.items()
            if "loss" in link
            for pattern in self._patterns_of(peer)
        }
        losses = {pattern: loss for pattern, (_, loss) in self._losses.items()}
        if losses or self._filter:
            self._filter = self._filter or SharedFilter()
            self._filter.replace(program(losses))
        for peer in {*links, *(peer for _, peer in self._shapers)}:
            for direction in ("to", "from"):
                self._shapers[direction, peer].set(*links.get(peer, {}).get(direction, ()))
        for fd, sock in self._own_sockets():
            self._update_filter(sock)
            self._relay_if_shaped(fd, self._peers.get(_remote(sock), ""))

    def reset(self, peers: Collection[str]) -> int:
        """Abort all connections from and to these peers, and return their number."""
        patterns = {each for peer in peers for each in self._patterns_of(peer)}
        count = 0
        for _, sock in self._own_sockets():
            host, port = _remote(sock)
            if patterns & {Pattern(host, port), Pattern(host)}:
                count += abort(sock)
        return count

    def counters(self) -> dict[str, int]:
        """Return the cumulative fault counters.

        `dropped PEER` counts filtered packets. `to PEER` and `from PEER` count the bytes that a
        relay held back; with the prefix `lost`, they count the packets that it lost.
        """
        self._count_drops()
        shaped = {" ".join(key): shaper.shaped_bytes for key, shaper in self._shapers.items()}
        lost = {" ".join(("lost", *key)): each.lost_packets for key, each in self._shapers.items()}
        return {key: count for key, count in {**self._counters, **shaped, **lost}.items() if count}

    def _count_drops(self) -> None:
        """Add up the packets that the filters dropped. Those of closed sockets are missed."""
        before, self._drops = self._drops, {}
        for fd, sock in self._own_sockets():
            inode = _socket_inode(fd)
            info = sock.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, MEMINFO.size)
            (self._drops[inode],) = MEMINFO.unpack(info.ljust(MEMINFO.size, b"\0"))
            host, port = _remote(sock)
            lossy = self._losses.get(Pattern(host, port)) or self._losses.get(Pattern(host))
            if lossy or (self._losses and not host):
                peer = lossy[0] if lossy else UNKNOWN_PEER
                self._counters[f"dropped {peer}"] += self._drops[inode] - before.get(inode, 0)

    def _update_filter(self, sock: socket.socket | trio.socket.SocketType) -> None:
        if self._on_switch and sock.getsockname()[0] in self._on_switch:
            return  # the switch drops these packets
        if self._filter and self._losses:
            self._filter.attach(sock)
        elif self._filter:
            self._filter.detach(sock)

    def _patterns_of(self, peer: str) -> list[Pattern]:
        return addresses.patterns_of(peer, self._spec, self._place)

    def _own_sockets(self) -> Iterator[tuple[int, socket.socket]]:
        """All TCP sockets of this process: the descriptor, and a copy that lasts for its turn."""
        for name in os.listdir("/proc/self/fd"):
            fd = int(name)
            if fd in self._inherited.values() or not _socket_inode(fd):
                continue
            with socket.socket(fileno=os.dup(fd)) as sock:
                if sock.family == socket.AF_INET and sock.type == socket.SOCK_STREAM:
                    yield fd, sock

    # --- connections ----------------------------------------------------------------------------

    async def listen(self, address: Address) -> Listener:
        listener = await super().listen(address)
        if self._losses:  # the component has started during a fault
            for _, sock in self._own_sockets():
                self._update_filter(sock)
        return listener

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        peer = self._peers.get(address)
        if peer is None:
            return await super().open_stream(address)
        for direction in ("to", "from"):  # the handshake
            if shaper := self._shapers.get((direction, peer)):
                await shaper.get_through()
        stream = await self.open_directly(address)
        self._relay_if_shaped(stream.socket.fileno(), peer)
        return stream

    def _relay_if_shaped(self, fd: int, peer: str) -> None:
        """Make a descriptor lead to a relay, which takes over its connection.

        Closing the connection instead would be a fault of its own: followers take that for the
        death of their leader.
        """
        shapers = (self._shapers.get((direction, peer)) for direction in ("to", "from"))
        if not any(s and s.is_active for s in shapers) or _socket_inode(fd) in self._relayed:
            return
        near, far = splice(fd)
        inodes = {_socket_inode(fd), _socket_inode(far.socket.fileno())}
        self._relayed |= inodes

        async def forward() -> None:
            out, back = self._shapers["to", peer], self._shapers["from", peer]
            await relay(near, far, out, back)
            self._relayed -= inodes

        self._nursery.start_soon(forward)

    async def open_directly(self, address: Address) -> trio.SocketStream:
        """Connect from the host's own address, subject to partitions."""
        sock = self.socket_for(address)
        try:
            # Loopback addresses accept connections only from the machine itself.
            if self._source and (
                address.host.startswith("127.") or address.host == self._place.host
            ):
                sock.setsockopt(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1)
                await sock.bind((self._source, 0))
            self._update_filter(sock)
            await sock.connect(address)
        except BaseException:
            sock.close()
            raise
        return trio.SocketStream(sock)


def _socket_inode(fd: int) -> int:
    """The inode of a socket; 0 for anything else."""
    try:
        found = os.fstat(fd)
    except OSError:
        return 0  # the descriptor of the directory listing
    return found.st_ino if stat.S_ISSOCK(found.st_mode) else 0


def _remote(sock: socket.socket) -> Address:
    """The other end of a connection; empty if there is none."""
    try:
        return Address(*sock.getpeername())
    except OSError:
        return Address("", 0)


def abort(sock: socket.socket) -> bool:
    """Reset a connection, so that both ends get ECONNRESET. Returns whether that worked.

    Linux does this for a `connect` to the family AF_UNSPEC, which Python cannot express.
    """
    nowhere = ctypes.create_string_buffer(16)
    return bool(libc.connect(sock.fileno(), nowhere, len(nowhere)) == 0)
