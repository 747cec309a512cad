"""Lists and deletes flows in the kernel's conntrack table, and parses its events.

Does not use pyroute2, which takes a millisecond for each flow; DNS alone causes thousands. The
message format is in linux/netfilter/nfnetlink_conntrack.h.
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping
from contextlib import aclosing
from struct import pack, unpack_from
from typing import Final, NamedTuple

import trio

GET, DELETE = 0x101, 0x102
REQUEST, DUMP = 0x1, 0x300
ERROR, DONE = 2, 3
HEADER_BYTES: Final = 20
"""The headers of netlink and netfilter."""
NESTED: Final = 0x8000
ORIGINAL, REPLY, STATUS, ZONE, FILTER = 1, 2, 3, 18, 25
IP, PROTOCOL = 1, 2
NUMBER, SOURCE_PORT, TARGET_PORT = 1, 2, 3
BY_NUMBER, BY_TARGET_PORT = 1 << 3, 1 << 5
SEEN_REPLY: Final = 0x2
PROTOCOL_INFO: Final = 4
TIMEOUT: Final = 7
TCP_STATE_AT: Final = 8
"""The state comes first in a TCP flow's PROTOCOL_INFO, after two attribute headers."""
RECEIVE_BYTES: Final = 1 << 16
MESSAGES_AT_ONCE: Final = 100
FAMILIES: Final = {4: socket.AF_INET, 16: socket.AF_INET6}
"""By the length of an address in bytes."""


class Flow(NamedTuple):
    """A flow to `asked`, answered by `answers`.

    `answered` says whether there was any reply. `key` identifies the flow in the kernel.
    """

    asked: tuple[str, int]
    answers: tuple[str, int]
    answered: bool
    key: bytes


async def datagram_flows(
    kernel: trio.socket.SocketType, family: int, port: int = 0
) -> AsyncGenerator[Flow]:
    """UDP flows, or only those to a port, from a netfilter netlink socket. Raises OSError.

    Kernels before 5.8 ignore the port and return all flows.
    """
    ends = _attribute(NUMBER, bytes([socket.IPPROTO_UDP]))
    by = BY_NUMBER
    if port:
        ends, by = ends + _attribute(TARGET_PORT, pack(">H", port)), BY_NUMBER | BY_TARGET_PORT
    wanted = _attribute(ORIGINAL | NESTED, _attribute(PROTOCOL | NESTED, ends))
    wanted += _attribute(FILTER | NESTED, _attribute(1, pack("=I", by)))
    async with aclosing(_dump(kernel, family, wanted)) as messages:
        async for data, at, end in messages:
            if flow := flow_of(data, at, end):
                yield flow


async def expiring_connections(
    kernel: trio.socket.SocketType, family: int, limits: Mapping[int, int]
) -> list[Flow]:
    """TCP flows to Services with fewer seconds left than their state's limit. Raises OSError."""
    found = []
    async with aclosing(_dump(kernel, family, b"")) as messages:
        async for data, at, end in messages:
            starts = {kind: first for kind, first, _ in _attributes(data, at + 4, end)}
            if PROTOCOL_INFO not in starts or TIMEOUT not in starts:
                continue
            limit = limits.get(data[starts[PROTOCOL_INFO] + TCP_STATE_AT], 0)
            if unpack_from(">I", data, starts[TIMEOUT])[0] < limit:
                found.append(flow_of(data, at, end, socket.IPPROTO_TCP))
    return [flow for flow in found if flow and flow.asked != flow.answers]


async def _dump(
    kernel: trio.socket.SocketType, family: int, wanted: bytes
) -> AsyncGenerator[tuple[bytes, int, int]]:
    await kernel.send(_message(GET, DUMP, family, wanted))
    while True:
        data = await kernel.recv(RECEIVE_BYTES)
        for kind, at, end in _messages(data):
            if kind in (ERROR, DONE):
                _raise_for(data, at)
                return
            yield data, at, end


async def forget(kernel: trio.socket.SocketType, family: int, flows: Iterable[Flow]) -> None:
    """Delete flows. They may already have ended. Raises OSError."""
    messages = [_message(DELETE, 0, family, flow.key) for flow in flows]
    for first in range(0, len(messages), MESSAGES_AT_ONCE):
        # The requests are complete when this returns, and errors can be read.
        await kernel.send(b"".join(messages[first : first + MESSAGES_AT_ONCE]))
        while True:
            try:
                data = os.read(kernel.fileno(), RECEIVE_BYTES)
            except BlockingIOError:
                break
            for _, at, _ in _messages(data):
                _raise_for(data, at)


def flow_of(data: bytes, at: int, end: int, protocol: int = socket.IPPROTO_UDP) -> Flow | None:
    """Parse the attributes of a message. Returns None for a flow of another protocol."""
    ends: dict[int, _Ends] = {}
    status, key = 0, b""
    for kind, first, last in _attributes(data, at + 4, end):
        if kind in (ORIGINAL, REPLY):
            found = _ends_of(data, first, last, protocol)
            if found is None:
                return None
            ends[kind] = found
        elif kind == STATUS:
            status = unpack_from(">I", data, first)[0]
        if kind in (ORIGINAL, ZONE):
            key += data[first - 4 : last] + bytes(-(last - first) % 4)
    original, reply = ends[ORIGINAL], ends[REPLY]
    return Flow(original.target, reply.source, bool(status & SEEN_REPLY), key)


def new_connections(data: bytes) -> Iterator[tuple[tuple[str, int], ...]]:
    """Parse events. Yield each TCP connection's source, and its target before and after NAT."""
    for _, at, end in _messages(data):
        ends = {
            kind: _ends_of(data, first, last, socket.IPPROTO_TCP)
            for kind, first, last in _attributes(data, at + 4, end)
            if kind in (ORIGINAL, REPLY)
        }
        if (original := ends.get(ORIGINAL)) and (reply := ends.get(REPLY)):
            yield original.source, original.target, reply.source


class _Ends(NamedTuple):
    source: tuple[str, int]
    target: tuple[str, int]


def _ends_of(data: bytes, at: int, end: int, protocol: int) -> _Ends | None:
    ips: list[str] = []
    ports: dict[int, int] = {}
    for kind, first, last in _attributes(data, at, end):
        for inner, start, stop in _attributes(data, first, last):
            if kind == IP:  # the source address is first
                ips.append(socket.inet_ntop(FAMILIES[stop - start], data[start:stop]))
            elif kind == PROTOCOL and inner == NUMBER and data[start] != protocol:
                return None
            elif kind == PROTOCOL and inner in (SOURCE_PORT, TARGET_PORT):
                ports[inner] = unpack_from(">H", data, start)[0]
    return _Ends((ips[0], ports[SOURCE_PORT]), (ips[1], ports[TARGET_PORT]))


def _messages(data: bytes) -> Iterator[tuple[int, int, int]]:
    """Iterate over netlink messages as (type, payload start, end)."""
    at = 0
    while at + 16 <= len(data):
        length, kind = unpack_from("=IH", data, at)
        yield kind, at + 16, at + length
        at += (length + 3) & ~3


def _attributes(data: bytes, at: int, end: int) -> Iterator[tuple[int, int, int]]:
    """Iterate over netlink attributes as (type, value start, end)."""
    while at + 4 <= end:
        length, kind = unpack_from("=HH", data, at)
        yield kind & 0x3FFF, at + 4, at + length
        at += (length + 3) & ~3


def _attribute(kind: int, value: bytes) -> bytes:
    return pack("=HH", len(value) + 4, kind) + value + bytes(-len(value) % 4)


def _message(kind: int, flags: int, family: int, attributes: bytes) -> bytes:
    length = HEADER_BYTES + len(attributes)
    return pack("=IHHIIBBH", length, kind, REQUEST | flags, 0, 0, family, 0, 0) + attributes


def _raise_for(data: bytes, at: int) -> None:
    """Check a netlink response. Raises OSError for any error except ENOENT."""
    code = -unpack_from("=i", data, at)[0]
    if code and code != errno.ENOENT:
        raise OSError(code, os.strerror(code))
