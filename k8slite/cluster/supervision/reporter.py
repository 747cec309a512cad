"""Reports startup progress from the supervisor to the waiting `up` command, if any.

Each message is a `Progress`. The other end sends "detach" to leave the cluster running. If it
closes the socket without that (Ctrl-C, or `up` was killed), the cluster is stopped.
"""

from __future__ import annotations

import contextlib
import logging
import socket
import time

from k8slite.cluster.control_socket.messages import as_line
from k8slite.cluster.processes.launch import Progress

log = logging.getLogger(__name__)


class Reporter:
    """Owns the socket. Times are relative to its creation."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket: socket.socket | None = sock
        self.started = time.monotonic()

    def tell(self, progress: Progress) -> None:
        """Send a message. Messages are few and short, so they fit into the socket's buffer."""
        if self._socket is not None:
            with contextlib.suppress(OSError):
                self._socket.sendall(as_line(progress))

    def step(self, words: str) -> None:
        log.info("step %s", words)
        self.tell(Progress(words, time.monotonic() - self.started))

    async def wait_gone(self) -> None:
        """Wait until the other end is closed without "detach"."""
        import trio

        if self._socket is None:
            await trio.sleep_forever()
        assert self._socket is not None
        self._socket.setblocking(False)
        sock = trio.socket.from_stdlib_socket(self._socket)
        with contextlib.suppress(OSError):
            while data := await sock.recv(64):
                if b"detach" in data:
                    self._socket = None
                    sock.close()
                    await trio.sleep_forever()
