"""Ports for servers that tests start, in this process or in another."""

from __future__ import annotations

import itertools
import os
import random
import socket

__all__ = ["free_port"]

_WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
_OWN = range(10_000 + _WORKER, 30_000, int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1")))
_PORTS = itertools.cycle(random.Random().sample(_OWN, len(_OWN)))
"""A port looks free until its server has started, so no two calls or workers may get the same."""


def free_port(ip: str = "127.0.0.1", kind: socket.SocketKind = socket.SOCK_STREAM) -> int:
    """A free port that the kernel does not assign automatically.

    Binding port 0 would return one from the range of outgoing connections, which any client on the
    machine could take before our server has started.
    """
    while True:
        port = next(_PORTS)
        with socket.socket(socket.AF_INET, kind) as sock:
            try:
                sock.bind((ip, port))
            except OSError:
                continue
            return port
