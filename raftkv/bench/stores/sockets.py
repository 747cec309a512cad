"""Finds the process that opened a TCP connection on this machine, from /proc."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path

import trio

Ports = tuple[int, int]
"""The source and destination port of a connection."""


def ports_of(accepted: trio.SocketStream) -> Ports:
    """Raises OSError if the connection is gone."""
    return accepted.socket.getpeername()[1], accepted.socket.getsockname()[1]


def owners(pids: Sequence[int]) -> dict[Ports, int | None]:
    """List all TCP connections, each with the position in `pids` of its process, if any."""
    positions = {}
    for position, pid in enumerate(pids):
        with contextlib.suppress(OSError):  # The process has ended.
            for link in Path(f"/proc/{pid}/fd").iterdir():
                with contextlib.suppress(OSError):
                    positions[os.readlink(link)] = position
    rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:])
    return {
        (int(row[1][-4:], 16), int(row[2][-4:], 16)): positions.get(f"socket:[{row[9]}]")
        for row in rows
    }
