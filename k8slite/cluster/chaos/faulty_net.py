"""The network of a component, with the faults that `chaos` injects between it and its peers.

Each component opens connections from an address of its own, so both ends know whose packets they
get. A partition is a filter on the component's own sockets: the kernel drops what comes from that
peer, as if the cable were cut. That needs no root, changes no rule of the machine, costs nothing
while there are no faults, and ends with the process. Filters cannot delay packets, so a delay is a
relay (`netsim.relay`) in the process that opens the connection; existing connections are closed
when a delay begins.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import random
import socket
import stat
import struct
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

import trio

from k8slite.cluster.chaos import faults
from k8slite.cluster.chaos.faults import Link, Pattern
from k8slite.cluster.context import Context, InheritingNet
from k8slite.cluster.spec import CONTROL_PLANES_MAX, CONTROL_ROLES
from raftkv.base.host import Address

if TYPE_CHECKING:
    from netsim.relay import Relay

__all__ = ["FaultyNet", "program"]

SO_ATTACH_FILTER: Final = 26
SO_DETACH_FILTER: Final = 27
IP_BIND_ADDRESS_NO_PORT: Final = 24
LOAD_WORD, LOAD_HALF, JUMP_EQUAL, JUMP_AT_LEAST, RETURN = 0x20, 0x28, 0x15, 0x35, 0x06
"""Opcodes of classic BPF, composed from constants in linux/filter.h."""
NETWORK_HEADER: Final = 0x100000000 - 0x100000
RANDOM: Final = 0x100000000 - 0x1000 + 56
SOURCE_ADDRESS: Final = NETWORK_HEADER + 12
SOURCE_PORT: Final = NETWORK_HEADER + 20
"""Offsets after an IPv4 header without options."""
ALL: Final = 0xFFFFFFFF


def program(losses: Mapping[Pattern, float]) -> bytes:
    """A filter that drops these shares of the packets from each source."""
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


class FaultyNet(InheritingNet):
    """The network of one component. `listeners`: shared sockets for users and pods, which have no
    faults.
    """

    def __init__(self, context: Context, listeners: list[int], nursery: trio.Nursery) -> None:
        spec, place = context.spec, context.place
        shared = zip(place.shared_addresses(), listeners, strict=True) if listeners else ()
        # Components on a node are in its network and need no access to the other one.
        abroad = None if context.component.node else context.abroad
        super().__init__(dict(shared), place.subnet, abroad)
        self._host = host = context.component.node or context.component.name
        self._spec = spec
        self._place = place
        self._nursery = nursery
        self._source = faults.source_of(host, spec, place)
        # Control planes may be added while this process runs.
        possible = [f"{r}-{n + 1}" for r in CONTROL_ROLES for n in range(CONTROL_PLANES_MAX)]
        peers = [peer for peer in (*faults.hosts_of(spec), *possible) if peer != host]
        self._peers = {a: peer for peer in peers for a in faults.listeners_of(peer, place)}
        self._links: dict[str, Link] = {}
        self._filter = b""
        self._relay: Relay | None = None
        self._relayed: dict[Address, Address] = {}

    def set_links(self, links: dict[str, Link]) -> None:
        """Replace all faults."""
        before, self._links = self._links, links
        losses = {
            pattern: link.loss
            for peer, link in links.items()
            if link.loss
            for pattern in faults.patterns_of(peer, self._spec, self._place)
        }
        self._filter = program(losses) if losses else b""
        for sock in self._own_sockets():
            _set_filter(sock, self._filter)
        slower = set()
        for peer in {**before, **links}:
            old, new = before.get(peer, Link()).delay, links.get(peer, Link()).delay
            if old != new:
                self._set_delay(peer, old, new)
                slower |= set() if old else {peer}
        if slower:
            self._close_direct(slower)

    def _own_sockets(self) -> Iterator[socket.socket]:
        """Copies of all TCP sockets of this process, each closed after its iteration."""
        for name in os.listdir("/proc/self/fd"):
            fd = int(name)
            if fd in self._inherited.values() or not _is_socket(fd):
                continue
            with socket.socket(fileno=os.dup(fd)) as sock:
                if sock.family == socket.AF_INET and sock.type == socket.SOCK_STREAM:
                    yield sock

    # --- delays ---------------------------------------------------------------------------------

    def _set_delay(self, peer: str, old: float, new: float) -> None:
        if self._relay is None:
            from netsim.relay import Relay

            self._relay = Relay(random.getrandbits(32), _RelayNet(self), self._nursery)
        for ends in ((self._host, peer), (peer, self._host)):
            link = self._relay.fabric.link(*ends)
            if old:
                link.remove_delay(old, 0.0)
            if new:
                link.add_delay(new, 0.0)

    def _close_direct(self, peers: set[str]) -> None:
        """Close direct connections to these peers. They are reopened through the relay."""
        assert self._relay is not None
        addresses = {address for address, peer in self._peers.items() if peer in peers}
        for sock in self._own_sockets():
            with contextlib.suppress(OSError):  # a listening or closed socket
                if sock.getpeername() in addresses:
                    sock.shutdown(socket.SHUT_RDWR)

    async def _relayed_address(self, peer: str, address: Address) -> Address:
        assert self._relay is not None
        if address not in self._relayed:
            near = await self._relay.route(self._host, peer, address)
            self._relayed[address] = Address(*near)
        return self._relayed[address]

    # --- connections ----------------------------------------------------------------------------

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        peer = self._peers.get(address)
        if peer is None:
            return await super().open_stream(address)
        if peer in self._links and self._links[peer].delay:
            return await super().open_stream(await self._relayed_address(peer, address))
        return await self.open_directly(address)

    async def open_directly(self, address: Address) -> trio.abc.Stream:
        """Connect from the host's own address, subject to partitions."""
        sock = self.socket_for(address)
        try:
            # Loopback addresses accept connections only from the machine itself.
            if self._source and (
                address.host.startswith("127.") or address.host == self._place.host
            ):
                sock.setsockopt(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1)
                await sock.bind((self._source, 0))
            if self._filter:
                _set_filter(sock, self._filter)
            await sock.connect(address)
        except BaseException:
            sock.close()
            raise
        return trio.SocketStream(sock)


def _is_socket(fd: int) -> bool:
    try:
        return stat.S_ISSOCK(os.fstat(fd).st_mode)
    except OSError:
        return False  # the descriptor of the directory listing


class _RelayNet:
    """The interface `netsim.relay.RelayNet`."""

    def __init__(self, net: FaultyNet) -> None:
        self._net = net

    async def listen(self, address: tuple[str, int]) -> Any:
        return await self._net.listen(Address(*address))

    async def open_stream(self, address: tuple[str, int]) -> trio.abc.Stream:
        return await self._net.open_directly(Address(*address))


def _set_filter(sock: socket.socket | trio.socket.SocketType, code: bytes) -> None:
    """Attach a filter, or remove it if `code` is empty. Raises OSError."""
    if code:
        buffer = ctypes.create_string_buffer(code, len(code))
        value = struct.pack("HP", len(code) // 8, ctypes.addressof(buffer))
        sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, value)
        return
    with contextlib.suppress(FileNotFoundError):  # it had none
        sock.setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)
