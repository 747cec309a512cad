"""Opens TCP connections from another network namespace."""

from __future__ import annotations

import socket
from collections.abc import Callable

import trio

from raftkv.base.host import Address

MakeSocket = Callable[[int, int], socket.socket]
"""Creates a socket of a family and type, in the namespace from which to connect."""


async def connect(make_socket: MakeSocket, address: Address) -> trio.SocketStream:
    """Connect to an IP address and port. Raises OSError."""
    family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
    sock = trio.socket.from_stdlib_socket(make_socket(family, socket.SOCK_STREAM))
    try:
        await sock.connect(address)
    except BaseException:
        sock.close()
        raise
    return trio.SocketStream(sock)
