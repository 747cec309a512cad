"""Sends netlink requests that pyroute2 cannot express, such as those of nftables.

Unlike pyroute2, this module costs no time to import.

The numbers are from linux/netlink.h and linux/netfilter/nfnetlink.h.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Sequence
from typing import Final, NamedTuple

NETLINK_ROUTE, NETLINK_XFRM, NETLINK_NETFILTER = 0, 6, 12
REQUEST, DUMP, CREATE, APPEND = 0x1, 0x300, 0x400, 0x800
NESTED: Final = 0x8000
ERROR, DONE, BATCH_BEGIN, BATCH_END = 0x2, 0x3, 0x10, 0x11
NFTABLES: Final = 10
"""The netfilter subsystem whose requests come in batches."""
HEADER: Final = struct.Struct("=IHHII")


class Message(NamedTuple):
    kind: int
    body: bytes
    flags: int = 0


def attribute(number: int, value: bytes | str | int) -> bytes:
    """Encode an attribute. An integer has 32 bits in network order, as netfilter expects."""
    if isinstance(value, str):
        value = value.encode() + b"\0"
    elif isinstance(value, int):
        value = value.to_bytes(4, signed=value < 0)
    return struct.pack("=HH", 4 + len(value), number) + value + b"\0" * (-len(value) % 4)


def nested(number: int, *attributes: bytes) -> bytes:
    return attribute(number | NESTED, b"".join(attributes))


def netfilter_message(
    subsystem: int, kind: int, family: int, *attributes: bytes, flags: int = 0
) -> Message:
    body = struct.pack("!BBH", family, 0, 0) + b"".join(attributes)
    return Message(subsystem << 8 | kind, body, flags)


def open_socket(protocol: int) -> socket.socket:
    """Open a netlink socket in the calling thread's network namespace. Raises OSError."""
    return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)


def request(kernel: socket.socket, *messages: Message) -> None:
    """Send messages in one write. Raises OSError for the first one that fails."""
    data = b"".join(
        HEADER.pack(HEADER.size + len(body), kind, REQUEST | flags, 0, 0) + body
        for kind, body, flags in messages
    )
    kernel.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, max(len(data), 1 << 16))
    kernel.send(data)
    codes = []
    while True:
        try:
            answer = kernel.recv(8192, socket.MSG_DONTWAIT)  # it answers within the write
        except BlockingIOError:
            break
        if HEADER.unpack_from(answer)[1] == ERROR:
            codes.append(-struct.unpack_from("=i", answer, HEADER.size)[0])
    if code := next(filter(None, codes), 0):
        raise OSError(code, os.strerror(code))


def get(kernel: socket.socket, message: Message) -> bytes:
    """Return the body of the one object that a request asks for. Raises OSError."""
    kind, body, _ = message
    kernel.send(HEADER.pack(HEADER.size + len(body), kind, REQUEST, 0, 0) + body)
    data = kernel.recv(1 << 16)
    if HEADER.unpack_from(data)[1] == ERROR:
        code = -struct.unpack_from("=i", data, HEADER.size)[0]
        raise OSError(code, os.strerror(code))
    return data[HEADER.size :]


def dump(kernel: socket.socket, kind: int, body: bytes) -> list[bytes]:
    """Return the bodies of all objects that a dump request lists. Raises OSError."""
    kernel.send(HEADER.pack(HEADER.size + len(body), kind, REQUEST | DUMP, 0, 0) + body)
    found: list[bytes] = []
    while True:
        data = kernel.recv(1 << 16)
        while data:
            length, answer_kind, *_ = HEADER.unpack_from(data)
            if answer_kind == DONE:
                return found
            if answer_kind == ERROR:
                code = -struct.unpack_from("=i", data, HEADER.size)[0]
                raise OSError(code, os.strerror(code))
            found.append(data[HEADER.size : length])
            data = data[length + -length % 4 :]


def attributes_of(data: bytes) -> dict[int, bytes]:
    """Decode attributes, by their numbers."""
    found = {}
    while len(data) >= 4:
        length, number = struct.unpack_from("=HH", data)
        found[number & ~NESTED] = data[4:length]
        data = data[length + -length % 4 :]
    return found


def commit(kernel: socket.socket, messages: Sequence[Message]) -> None:
    """Apply nftables messages as one transaction. Raises OSError."""
    frame = struct.pack("!BBH", socket.AF_UNSPEC, 0, NFTABLES)
    request(kernel, Message(BATCH_BEGIN, frame), *messages, Message(BATCH_END, frame))
