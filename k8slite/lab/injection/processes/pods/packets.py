"""Parses IP packet headers, and falsifies DNS responses (pure)."""

from __future__ import annotations

import ipaddress
import random
import struct
from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

import dns.exception
import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

TCP: Final = 6
UDP: Final = 17
DNS_PORT: Final = 53
IPV6_HEADER_BYTES: Final = 40
UDP_HEADER_BYTES: Final = 8
RANDOM_RANGES: Final = {
    dns.rdatatype.A: ipaddress.ip_network("198.18.0.0/15"),
    dns.rdatatype.AAAA: ipaddress.ip_network("2001:db8::/32"),
}
"""Ranges for tests and documentation, so that a wrong answer leads to nobody's server."""


class Packet(NamedTuple):
    """A packet with packed addresses. `data` is its beginning, and `size` its whole length."""

    source: bytes
    destination: bytes
    size: int
    protocol: int = 0
    source_port: int = 0
    destination_port: int = 0
    data: bytes = b""
    header_bytes: int = 0
    """The length of the IP header."""


def packed(address: str) -> bytes:
    return ipaddress.ip_address(address).packed


def parse(data: bytes, size: int) -> Packet:
    """Read an IPv4 or IPv6 packet whose header the kernel has checked."""
    if data[0] >> 4 == 4:
        source, destination, protocol, start = data[12:16], data[16:20], data[9], data[0] % 16 * 4
    else:
        source, destination, protocol, start = data[8:24], data[24:40], data[6], IPV6_HEADER_BYTES
    has_ports = protocol in (TCP, UDP) and len(data) >= start + 4
    source_port, destination_port = struct.unpack_from("!HH", data, start) if has_ports else (0, 0)
    return Packet(source, destination, size, protocol, source_port, destination_port, data, start)


def _message(packet: Packet) -> dns.message.Message | None:
    """The header and the question of the DNS message that a packet begins."""
    segment = packet.data[packet.header_bytes :]
    if packet.protocol == UDP:
        wire = segment[UDP_HEADER_BYTES:]
    else:  # after the header of TCP comes the message's length
        wire = segment[(segment[12] >> 4) * 4 + 2 :] if len(segment) > 12 else b""
    try:
        return dns.message.from_wire(wire, question_only=True)
    except dns.exception.DNSException:
        return None


def is_answer_for(packet: Packet, patterns: Sequence[str]) -> bool:
    """Whether a name server answers a query for one of these names; for any if there are none."""
    message = _message(packet) if packet.source_port == DNS_PORT else None
    if message is None or not message.question:
        return False
    name = message.question[0].name.to_text(omit_final_dot=True).lower()
    return not patterns or any(fnmatchcase(name, p.lower().removesuffix(".")) for p in patterns)


def falsified(packet: Packet, answer: str, rng: random.Random) -> bytes:
    """An answer over UDP, replaced by SERVFAIL (`error`) or by a `random` address."""
    original = _message(packet)
    assert original is not None, "the caller has checked it by is_answer_for"
    message = dns.message.Message(original.id)
    question = original.question[0]
    message.flags = dns.flags.QR | dns.flags.RA | (original.flags & dns.flags.RD)
    message.question = [question]
    if answer == "error":
        message.set_rcode(dns.rcode.SERVFAIL)
    elif network := RANDOM_RANGES.get(question.rdtype):
        address = str(network[rng.randrange(network.num_addresses)])
        message.answer = [dns.rrset.from_text(question.name, 0, "IN", question.rdtype, address)]
    return _with_payload(packet, message.to_wire())


def _with_payload(packet: Packet, payload: bytes) -> bytes:
    """A UDP packet with another payload, and with the lengths and checksums for that."""
    length = UDP_HEADER_BYTES + len(payload)
    start = struct.pack("!HHH", packet.source_port, packet.destination_port, length)
    covered = packet.source + packet.destination + struct.pack("!HH", UDP, length) + start + payload
    datagram = start + struct.pack("!H", _checksum(covered) or 0xFFFF) + payload
    header = bytearray(packet.data[: packet.header_bytes])
    if len(packet.source) == 4:
        struct.pack_into("!H", header, 2, len(header) + length)
        struct.pack_into("!H", header, 10, 0)
        struct.pack_into("!H", header, 10, _checksum(bytes(header)))
    else:
        struct.pack_into("!H", header, 4, length)
    return bytes(header) + datagram


def _checksum(data: bytes) -> int:
    """The checksum of RFC 1071: the complement of the sum of 16-bit words, modulo 65535."""
    return -int.from_bytes(data + b"\0" * (len(data) % 2)) % 0xFFFF
