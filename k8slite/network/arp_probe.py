"""Finds out which nodes answer ARP for an address, by listening on the ports of the switch.

Probes have no sender IP address (RFC 5227) and a made-up MAC address. They therefore change no
neighbour cache, which could hide a missing gratuitous ARP. A reply is attributed by its port,
because all holders of a VRRP address may share one MAC address.
"""

from __future__ import annotations

import contextlib
import ctypes
import socket
import struct
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Final, NamedTuple

import trio

from k8slite.network import namespaces
from k8slite.network.addresses import host_interface, namespace_name

ETH_P_ALL, ETH_P_ARP = 0x0003, 0x0806
SO_ATTACH_FILTER: Final = 26
ONLY_ARP_REPLIES: Final = (
    (0x28, 0, 0, 12), (0x15, 0, 3, ETH_P_ARP), (0x28, 0, 0, 20), (0x15, 0, 1, 2),
    (0x06, 0, 0, 64), (0x06, 0, 0, 0),
)  # fmt: skip
"""The classic BPF program for `arp and arp[6:2] = 2`."""
FRAME_BYTES: Final = 42
CLIENT, OWN_PORT = 0, 255
"""The senders of probes besides nodes, which use their numbers: the machine, and a node's port."""
CLIENT_PORT: Final = "host"
NEIGHBOURS: Final = Path("/proc/self/net/arp")


class Answers(NamedTuple):
    """Who answered one round of probes, by node number."""

    holders: frozenset[int]
    """The nodes that answer on their own link, whether or not anybody can reach them."""
    reachable: frozenset[int]
    """The holders whose answer reached the machine."""
    connected: frozenset[int]
    """The holders that exchange packets with another holder, in both directions."""


class ArpProbe:
    """Probes one IPv4 address. It needs root. Made by `open_arp_probe`."""

    def __init__(self, cluster: str, address: str, stack: contextlib.ExitStack) -> None:
        self._cluster = cluster
        self._address = address
        self._stack = stack
        self._senders: dict[int, socket.socket] = {}
        self._node_of_mac: dict[str, int] = {}
        self._holders = frozenset[int]()
        self._tap = self._socket_in("switch", ETH_P_ALL)
        _keep_only_replies(self._tap)
        self._client = self._socket_in(None)

    def _socket_in(self, part: str | None, protocol: int = 0) -> socket.socket:
        with namespaces.inside(part and namespaces.path_of(namespace_name(self._cluster, part))):
            sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(protocol))
        self._stack.enter_context(sock)
        sock.setblocking(False)
        return sock

    async def ask(self, nodes: Mapping[int, str], seconds: float) -> Answers:
        """Probe these nodes, given by number and name, and wait `seconds` for their answers."""
        self._send(self._client, host_interface(self._cluster), CLIENT)
        for number in nodes:
            self._send(self._tap, f"node-{number}", OWN_PORT)
        for number in self._holders & nodes.keys() if len(self._holders) > 1 else ():
            with contextlib.suppress(OSError):  # the node has just been removed
                if number not in self._senders:
                    self._senders[number] = self._socket_in(nodes[number])
                self._send(self._senders[number], "eth0", number)
        await trio.sleep(seconds)
        answers = self._read_answers(nodes)
        self._holders = answers.holders
        return answers

    def _mac_of(self, sender: int) -> bytes:
        return b"\x0a\x59\x00" + socket.inet_aton(self._address)[2:] + bytes([sender])

    def _send(self, sock: socket.socket, interface: str, sender: int) -> None:
        mac = self._mac_of(sender)
        request = struct.pack("!HHHBBH", ETH_P_ARP, 1, 0x0800, 6, 4, 1)
        frame = b"\xff" * 6 + mac + request + mac + bytes(10) + socket.inet_aton(self._address)
        with contextlib.suppress(OSError):  # a node that reboots has no link for a moment
            sock.sendto(frame, (interface, ETH_P_ARP))

    def _read_answers(self, nodes: Collection[int]) -> Answers:
        answered: set[tuple[int, int, bytes]] = set()
        delivered: set[bytes] = set()
        for frame, port, is_outgoing in self._replies():
            sender, mac = frame[37], frame[22:28]
            number = int(port[5:]) if port.startswith("node-") else 0
            if is_outgoing and port == CLIENT_PORT and sender == CLIENT:
                delivered.add(mac)
            elif not is_outgoing and number in nodes:
                answered.add((sender, number, mac))
        # Of the holders that share a MAC address, the machine's packets go to one that it reaches.
        for _, number, mac in sorted(answered, key=lambda answer: answer[0] == CLIENT):
            self._node_of_mac[mac.hex(":")] = number
        heard = {(sender, number) for sender, number, _ in answered}
        return Answers(
            frozenset(number for _, number in heard),
            frozenset(n for sender, n, mac in answered if sender == CLIENT and mac in delivered),
            frozenset(number for sender, number in heard if (number, sender) in heard),
        )

    def _replies(self) -> Iterator[tuple[bytes, str, bool]]:
        """Yield each waiting reply to our probes, its port, and whether it leaves the switch."""
        address = socket.inet_aton(self._address)
        ours = self._mac_of(0)[:5]
        while True:
            try:
                frame, (port, _, kind, _, _) = self._tap.recvfrom(FRAME_BYTES)
            except BlockingIOError:
                return
            if len(frame) == FRAME_BYTES and frame[28:32] == address and frame[32:37] == ours:
                yield frame, port, kind == socket.PACKET_OUTGOING

    def cached_holder(self) -> int:
        """Return the node to which the machine's neighbour cache sends packets, or 0."""
        for line in NEIGHBOURS.read_text().splitlines():
            address, _, flags, mac, *_ = line.split()
            if address == self._address and flags != "0x0":
                return self._node_of_mac.get(mac, 0)
        return 0


def _keep_only_replies(sock: socket.socket) -> None:
    """Filter in the kernel, because the socket would otherwise get all traffic of the nodes."""
    code = b"".join(struct.pack("HBBI", *instruction) for instruction in ONLY_ARP_REPLIES)
    buffer = ctypes.create_string_buffer(code)
    program = struct.pack("HP", len(ONLY_ARP_REPLIES), ctypes.addressof(buffer))
    sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)


@contextlib.contextmanager
def open_arp_probe(cluster: str, address: str) -> Iterator[ArpProbe]:
    """Open a probe in the network of a running cluster. Raises OSError."""
    with contextlib.ExitStack() as stack:
        yield ArpProbe(cluster, address, stack)
