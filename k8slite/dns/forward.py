"""Forwards queries for external names to the machine's name servers.

The packet is forwarded unchanged except for its ID. Only responses from the same server with the
same ID and question are accepted. Each attempt uses a new socket, and thus a new source port.
Servers are tried in the order of the file, which is read again after a change.
"""

from __future__ import annotations

import contextlib
import ipaddress
import logging
import os
import random
import socket
import struct
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import trio

from k8slite.dns.metrics import DnsMetrics
from k8slite.dns.packets import HEADER_BYTES, shows_failure
from raftkv.base.host import Address
from raftkv.base.text_files import read_host_file

log = logging.getLogger(__name__)

PORT: Final = 53
SERVERS_MAX: Final = 3
"""The same limit as in libc's resolver."""
ROUNDS: Final = 2
TRY_SECONDS: Final = 2.0
COMPLETION_SECONDS: Final = 1.0
"""How long a UDP client waits for the rest of a truncated response, before it gets the part."""
TRUNCATED_BIT: Final = 0x02
UDP_BYTES_MAX: Final = 65535

OpenSocket = Callable[[int, int], socket.socket]
"""Creates a socket for (family, type), possibly in another network namespace."""


def open_socket(family: int, kind: int) -> socket.socket:
    return socket.socket(family, kind)


class Forwarder:
    """Forwards DNS queries to the name servers in the resolv.conf at `file`.

    This server's own addresses, given in `own`, are never queried.
    """

    def __init__(
        self,
        file: str | Path,
        rng: random.Random,
        *,
        own: Sequence[str] = (),
        open_socket: OpenSocket = open_socket,
        port: int = PORT,
    ) -> None:
        self.metrics = DnsMetrics()
        self._file = Path(file)
        self._rng = rng
        self._own = frozenset(own)
        self._open_socket = open_socket
        self._port = port
        self._read_at: tuple[int, int] | None = None
        self._servers: list[str] = []

    @property
    def servers(self) -> list[str]:
        """The name servers to query."""
        try:
            found = os.stat(self._file)
            stamp = (found.st_mtime_ns, found.st_ino)
            if stamp != self._read_at:
                self._servers = _servers(read_host_file(self._file), self._own)
                self._read_at = stamp
        except OSError as error:
            if self._read_at is not None or self._servers:
                log.warning("file=%s error=%s", self._file, error)
            self._read_at, self._servers = None, []
        return self._servers

    async def ask(self, query: bytes, *, tcp: bool) -> bytes | None:
        """Return the response with the query's ID, or None if no server responds in time.

        An error response is returned only if no server has a better one.

        A truncated response is fetched again over TCP, since many servers leave all records out of
        it. `tcp` means that the client asked over TCP, so a truncated response is of no use to it.
        """
        failure: bytes | None = None
        for _ in range(ROUNDS):
            for server in self.servers:
                upstream = str(Address(server, self._port))
                asked_at = trio.current_time()
                try:
                    with trio.move_on_after(TRY_SECONDS):
                        answer = await self._ask(server, query, tcp=tcp)
                        self.metrics.forwarded(upstream, answer, trio.current_time() - asked_at)
                        if not shows_failure(answer):
                            return query[:2] + answer[2:]
                        failure = query[:2] + answer[2:]
                except OSError as error:
                    log.debug("server=%s error=%s", server, error)
            if failure is not None:
                break
        return failure

    async def _ask(self, server: str, query: bytes, *, tcp: bool) -> bytes:
        own_id = self._rng.getrandbits(16).to_bytes(2, "big")
        mine = own_id + query[2:]
        family = socket.AF_INET6 if ":" in server else socket.AF_INET
        with trio.socket.from_stdlib_socket(self._open_socket(family, socket.SOCK_DGRAM)) as sock:
            await sock.connect((server, self._port))
            await sock.send(mine)
            while True:
                answer = await sock.recv(UDP_BYTES_MAX)
                if _answers(answer, mine):
                    break
        if not answer[2] & TRUNCATED_BIT:
            return answer
        if tcp:
            return await self._ask_over_tcp(server, family, mine)
        with trio.move_on_after(COMPLETION_SECONDS), contextlib.suppress(OSError):
            return await self._ask_over_tcp(server, family, mine)
        return answer

    async def _ask_over_tcp(self, server: str, family: int, mine: bytes) -> bytes:
        stream_socket = trio.socket.from_stdlib_socket(
            self._open_socket(family, socket.SOCK_STREAM)
        )
        with stream_socket:
            await stream_socket.connect((server, self._port))
            stream = trio.SocketStream(stream_socket)
            try:
                await stream.send_all(struct.pack(">H", len(mine)) + mine)
            except trio.BrokenResourceError as error:
                raise OSError("connection lost") from error
            (length,) = struct.unpack(">H", await _receive(stream, 2))
            answer = await _receive(stream, length)
        if not _answers(answer, mine):
            raise OSError(f"the response of {server} does not match the query")
        return answer


async def _receive(stream: trio.abc.ReceiveStream, count: int) -> bytes:
    data = bytearray()
    while len(data) < count:
        try:
            chunk = await stream.receive_some(count - len(data))
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise OSError("connection lost") from error
        if not chunk:
            raise OSError("connection closed")
        data += chunk
    return bytes(data)


def _question_end(packet: bytes) -> int:
    at = HEADER_BYTES
    while at < len(packet) and packet[at]:
        at += packet[at] + 1
    return at + 5


def _answers(answer: bytes, query: bytes) -> bool:
    """Return whether the response is for that question.

    Some servers change the case of its letters.
    """
    end = _question_end(query)
    return (
        len(answer) >= HEADER_BYTES
        and answer[:2] == query[:2]
        and bool(answer[2] & 0x80)
        and answer[HEADER_BYTES:end].lower() == query[HEADER_BYTES:end].lower()
    )


def name_servers(file: str) -> list[str]:
    """Return the name servers of a resolv.conf, which need not exist."""
    return _servers(read_host_file(file), frozenset())


def _servers(text: str, own: frozenset[str]) -> list[str]:
    found: list[str] = []
    for line in text.splitlines():
        words = line.split("#")[0].split(";")[0].split()
        if words[:1] == ["nameserver"] and len(words) > 1 and words[1] not in own:
            try:
                ipaddress.ip_address(words[1].partition("%")[0])
            except ValueError:
                continue
            found.append(words[1])
    return found[:SERVERS_MAX]
