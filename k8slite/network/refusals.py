"""Reads where an IP packet was going, and builds the packet that refuses it. Pure."""

from __future__ import annotations

import ipaddress
import struct
from typing import Final, NamedTuple

ICMP, TCP, UDP, FRAGMENT, ICMPV6 = 1, 6, 17, 44, 58
PROTOCOLS: Final = {TCP: "tcp", UDP: "udp", ICMP: "icmp", ICMPV6: "icmp"}
RESET_AND_ACK: Final = 0x14
HOPS: Final = 64
HEADER_BYTES_MIN: Final = 8
"""How much of the transport header the ports, a sequence number or an echo's id take."""


class Packet(NamedTuple):
    """An IP packet. `transport` is the part of `data` after the IP header."""

    source: ipaddress.IPv4Address | ipaddress.IPv6Address
    destination: ipaddress.IPv4Address | ipaddress.IPv6Address
    protocol: int
    transport: bytes
    data: bytes

    @property
    def ports(self) -> tuple[int, int]:
        """The source and destination ports; 0 unless it is TCP or UDP."""
        if self.protocol not in (TCP, UDP):
            return 0, 0
        return int.from_bytes(self.transport[:2]), int.from_bytes(self.transport[2:4])

    @property
    def protocol_name(self) -> str:
        return PROTOCOLS.get(self.protocol, f"protocol {self.protocol}")


def parse_packet(data: bytes) -> Packet | None:
    """Parse the beginning of an IP packet. Returns None for anything else."""
    version = data[0] >> 4 if data else 0
    if version == 4 and len(data) >= 20:
        ends, protocol, start = (data[12:16], data[16:20]), data[9], 4 * (data[0] & 0x0F)
    elif version == 6 and len(data) >= 48:
        ends, protocol, start = (data[8:24], data[24:40]), data[6], 40
        if protocol == FRAGMENT:
            protocol, start = data[40], 48
    else:
        return None
    if len(data) < start + HEADER_BYTES_MIN:
        return None
    source, destination = map(ipaddress.ip_address, ends)
    return Packet(source, destination, protocol, data[start:], data)


def refusal_of(packet: Packet) -> bytes:
    """Build the answer of a closed port: a TCP reset, or else ICMP's "port unreachable"."""
    if packet.protocol == TCP:
        source, destination, sequence = struct.unpack_from("!HHI", packet.transport)
        acknowledged = (sequence + 1) % 2**32
        reset = struct.pack("!HHIIBB6x", destination, source, 0, acknowledged, 0x50, RESET_AND_ACK)
        return _reply(packet, TCP, reset, checksum_at=16)
    if packet.source.version == 4:
        return _reply(packet, ICMP, bytes([3, 3, *bytes(6)]) + packet.data, checksum_at=2)
    return _reply(packet, ICMPV6, bytes([1, 4, *bytes(6)]) + packet.data, checksum_at=2)


def _reply(packet: Packet, protocol: int, body: bytes, checksum_at: int) -> bytes:
    ends = packet.destination.packed + packet.source.packed
    pseudo_header = b"" if protocol == ICMP else ends + struct.pack("!HH", protocol, len(body))
    body = _with_checksum(body, checksum_at, pseudo_header)
    if packet.source.version == 6:
        return struct.pack("!IHBB", 6 << 28, len(body), protocol, HOPS) + ends + body
    header = struct.pack("!BxH4xBB2x", 0x45, 20 + len(body), HOPS, protocol) + ends
    return _with_checksum(header, 10) + body


def _with_checksum(data: bytes, at: int, pseudo_header: bytes = b"") -> bytes:
    # The ones' complement sum of 16-bit words is the whole number's remainder by 0xFFFF.
    number = int.from_bytes(pseudo_header + data + bytes(len(data) % 2))
    return data[:at] + (-number % 0xFFFF).to_bytes(2) + data[at + 2 :]
