"""One connection of a load: a blocking socket, and the protocol that is spoken on it."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Sequence
from typing import Final

from raftkv.base.host import Address
from raftkv.bench.load.protocols import DIALECTS, Refused, Request

CHUNK_BYTES: Final = 64 * 1024
CONNECT_SECONDS: Final = 10.0


class LoadSocket:
    """A blocking connection to a member of raftkv or etcd. All methods raise OSError."""

    def __init__(
        self, address: Address, store: str, tls: ssl.SSLContext | None, token: str = ""
    ) -> None:
        try:
            self._socket = socket.create_connection(address, CONNECT_SECONDS)
        except OSError as error:
            raise OSError(f"{address}: {error.strerror or error}") from error
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self._socket = tls.wrap_socket(self._socket, server_hostname=address.host)
        self._socket.settimeout(None)
        self._secure = tls is not None
        self._dialect = DIALECTS[store](token)
        self._socket.sendall(self._dialect.begin())

    def fileno(self) -> int:
        return self._socket.fileno()

    def close(self) -> None:
        self._socket.close()

    def ask(self, asking: Sequence[tuple[int, Request]]) -> None:
        self._socket.sendall(self._dialect.ask(asking))

    def watch(self, prefix: bytes) -> None:
        """Ask for the events of these keys, which `receive` then drops."""
        self._socket.sendall(self._dialect.watch(prefix))

    def receive(self) -> list[int]:
        """Read once, when the socket is readable. Returns the answered clients. Raises Refused."""
        data = self._receive_secure() if self._secure else self._socket.recv(CHUNK_BYTES)
        if data is None:
            return []
        if not data:
            raise Refused("the server closed the connection")
        answered, back = self._dialect.take(data)
        if back:
            self._socket.sendall(back)
        return answered

    def _receive_secure(self) -> bytes | None:
        """Read decrypted bytes. None if only part of a record has arrived, or one without data."""
        self._socket.setblocking(False)
        try:
            return self._socket.recv(CHUNK_BYTES)
        except ssl.SSLWantReadError:
            return None
        finally:
            self._socket.setblocking(True)
