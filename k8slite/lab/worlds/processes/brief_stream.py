"""A TCP stream for the requests of loads, which costs far less than `trio.SocketStream`.

Within one machine, the kernel has usually finished the handshake when `connect` returns, and a
request fits the socket's buffer. So this stream yields to other tasks only if it has to wait.
Assumes: one task reads and one writes at a time, and neither is waiting when it is closed.
"""

from __future__ import annotations

import errno
import os
import socket
from typing import Final

import trio

from raftkv.base.host import Address

RECEIVE_BYTES: Final = 64 * 1024


class _BriefStream(trio.abc.Stream):
    """A stream over a non-blocking socket. It raises OSError, also for a broken connection."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        while data:
            try:
                data = data[self._socket.send(data) :]
            except BlockingIOError:
                await self.wait_send_all_might_not_block()

    async def wait_send_all_might_not_block(self) -> None:
        await trio.lowlevel.wait_writable(self._socket)

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        while True:
            await trio.lowlevel.wait_readable(self._socket)
            try:
                return self._socket.recv(max_bytes or RECEIVE_BYTES)
            except BlockingIOError:
                continue

    async def aclose(self) -> None:
        self._socket.close()


async def open_brief_stream(sock: socket.socket, address: Address) -> trio.abc.Stream:
    """Connect a new socket to an IP address. Raises OSError, and has then closed the socket."""
    try:
        sock.setblocking(False)
        # TLS and HTTP/2 write twice in a row, and the second write would wait for a delayed ACK.
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        code = sock.connect_ex(address)
        if code == errno.EINPROGRESS:
            code = sock.connect_ex(address)  # tells how the first call has ended
        if code == errno.EALREADY:
            await trio.lowlevel.wait_writable(sock)
            code = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if code:
            raise OSError(code, os.strerror(code))
    except BaseException:
        sock.close()
        raise
    return _BriefStream(sock)
