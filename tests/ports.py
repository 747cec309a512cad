"""Ports for servers that tests start, in this process or in another."""

from __future__ import annotations

import itertools
import os
import random
import socket


def take_share(worker: int, workers: int) -> None:
    """Use only one worker's ports, because a port looks free until its server has started."""
    global _ports
    own = range(10_000 + worker, 30_000, workers)
    _ports = itertools.cycle(random.Random().sample(own, len(own)))


take_share(
    int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")),
    int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1")),
)


def free_port(ip: str = "127.0.0.1", kind: socket.SocketKind = socket.SOCK_STREAM) -> int:
    """A free port that the kernel does not assign automatically.

    Binding port 0 would return one from the range of outgoing connections, which any client on the
    machine could take before our server has started.
    """
    while True:
        port = next(_ports)
        with socket.socket(socket.AF_INET, kind) as sock:
            try:
                sock.bind((ip, port))
            except OSError:
                continue
            return port
