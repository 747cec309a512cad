"""Receives packets from the kernel's NFQUEUE target, and sends back a verdict for each.

The kernel keeps each packet until it gets a verdict, so a late verdict is a delay. That needs
neither netem nor root, only the capabilities of a user namespace. The numbers are from
linux/netfilter/nfnetlink_queue.h. The libraries for this need a compiler and libnetfilter_queue.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

NETLINK_NETFILTER: Final = 12
SOL_NETLINK, NETLINK_NO_ENOBUFS = 270, 5
ERROR, PACKET, VERDICT, CONFIG = 0x2, 0x300, 0x301, 0x302
REQUEST, ACKNOWLEDGE = 0x1, 0x4
PACKET_HEADER, VERDICT_HEADER, PAYLOAD, WHOLE_LENGTH = 1, 2, 10, 13
COMMAND, PARAMETERS, LENGTH_MAX, FLAGS_MASK, FLAGS = 1, 2, 3, 4, 5
BIND, COPY_PACKET, KEEP_OFFLOAD = 1, 2, 0x4
DROP, ACCEPT = 0, 1
MESSAGE_HEADER: Final = struct.Struct("=IHHII")
BODY_START: Final = MESSAGE_HEADER.size + 4

COPIED_BYTES: Final = 400
"""How much of a packet is copied: enough for all headers and the question of a DNS message."""
PACKETS_MAX: Final = 20_000
"""The kernel drops packets while a queue holds this many."""
BUFFER_BYTES: Final = 4 << 20
READS_MAX: Final = 128
VERDICTS_MAX: Final = 64
"""The most verdicts in one write, which must fit the socket's buffer."""


class Queued(NamedTuple):
    """A packet that waits for its verdict. `data` is its beginning."""

    queue: int
    id: int
    hook: int
    data: bytes
    size: int


def _message(kind: int, queue: int, attributes: dict[int, bytes], flags: int = 0) -> bytes:
    body = struct.pack("!BBH", socket.AF_UNSPEC, 0, queue)
    for number, value in attributes.items():
        body += struct.pack("=HH", 4 + len(value), number) + value + b"\0" * (-len(value) % 4)
    return MESSAGE_HEADER.pack(MESSAGE_HEADER.size + len(body), kind, REQUEST | flags, 0, 0) + body


def verdict(packet: Queued, *, accept: bool) -> bytes:
    """The message that releases or drops a packet."""
    header = struct.pack("!II", ACCEPT if accept else DROP, packet.id)
    return _message(VERDICT, packet.queue, {VERDICT_HEADER: header})


def _parse(message: bytes) -> Queued:
    attributes, at = {}, BODY_START
    while at + 4 <= len(message):
        length, number = struct.unpack_from("=HH", message, at)
        attributes[number] = message[at + 4 : at + length]
        at += length + -length % 4
    packet_id, _, hook = struct.unpack_from("!IHB", attributes[PACKET_HEADER])
    data = attributes[PAYLOAD]
    queue = int.from_bytes(message[BODY_START - 2 : BODY_START])
    size = int.from_bytes(attributes.get(WHOLE_LENGTH, b"")) or len(data)
    return Queued(queue, packet_id, hook, data, size)


class PacketQueue:
    """A socket bound to netfilter queues in the calling thread's network namespace.

    Closing it drops the packets that are still queued.
    """

    def __init__(self, queues: Iterable[int]) -> None:
        """Bind the queues. Raises OSError."""
        self.socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
        try:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
            self.socket.setsockopt(SOL_NETLINK, NETLINK_NO_ENOBUFS, 1)
            self.socket.setblocking(False)  # the kernel answers within each write
            for queue in queues:
                self._bind(queue)
        except OSError:
            self.socket.close()
            raise

    def _bind(self, queue: int) -> None:
        settings = {
            COMMAND: struct.pack("!BxH", BIND, 0),
            PARAMETERS: struct.pack("!IB", COPIED_BYTES, COPY_PACKET),
            LENGTH_MAX: struct.pack("!I", PACKETS_MAX),
            FLAGS_MASK: struct.pack("!I", KEEP_OFFLOAD),
            FLAGS: struct.pack("!I", KEEP_OFFLOAD),
        }
        self.socket.send(_message(CONFIG, queue, settings, ACKNOWLEDGE))
        while True:
            message = self.socket.recv(8192)
            if MESSAGE_HEADER.unpack_from(message)[1] == ERROR:
                break
            # The rules of an injector that has died are queueing packets already.
            self.send([verdict(_parse(message), accept=True)])
        if code := -struct.unpack_from("=i", message, MESSAGE_HEADER.size)[0]:
            raise OSError(code, os.strerror(code))

    def receive(self) -> Iterator[Queued]:
        """Yield a bounded batch of queued packets, without blocking."""
        for _ in range(READS_MAX):
            try:
                message = self.socket.recv(8192)
            except BlockingIOError:
                return
            # An error is about a verdict for a packet that was dropped with its interface.
            if MESSAGE_HEADER.unpack_from(message)[1] == PACKET:
                yield _parse(message)

    def send(self, verdicts: Sequence[bytes]) -> None:
        for start in range(0, len(verdicts), VERDICTS_MAX):
            self.socket.send(b"".join(verdicts[start : start + VERDICTS_MAX]))
