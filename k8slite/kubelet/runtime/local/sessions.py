"""Finds and signals all processes of a session."""

from __future__ import annotations

import contextlib
import os
import signal
from pathlib import Path


def session_of(leader: int) -> list[int]:
    """Return the running processes of the session with this leader, whoever their parents are.

    Includes `leader` even if it is no session leader (crun's commands are not).
    """
    if leader <= 1:
        return []  # 0 is the session of processes whose leader is outside our PID namespace
    found = []
    for path in Path("/proc").iterdir():
        if path.name.isdigit():
            with contextlib.suppress(OSError, IndexError):
                fields = (path / "stat").read_bytes().rpartition(b")")[2].split()
                if leader in (int(fields[3]), int(path.name)) and fields[0] not in (b"Z", b"X"):
                    found.append(int(path.name))
    return found


def kill_session(leader: int, number: signal.Signals) -> list[int]:
    """Send a signal to all processes of a session, and return their pids."""
    found = session_of(leader)
    for pid in found:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)
    return found
