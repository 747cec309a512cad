"""Reads how another process treats signals, and how it ended, without tracing it."""

from __future__ import annotations

import errno
import fcntl
import os
import select
import struct
from pathlib import Path
from typing import Final, NamedTuple

# From linux/pidfd.h. Linux 6.15 and later keep the exit status of a process in its pidfds.
PIDFD_GET_INFO: Final = 0xC040FF0B
PIDFD_INFO_EXIT: Final = 8
PIDFD_INFO: Final = struct.Struct("=Q52xi")
"""The mask and the exit status in `struct pidfd_info`."""
SWITCHES: Final = ("voluntary_ctxt_switches", "nonvoluntary_ctxt_switches")


class Handling(NamedTuple):
    """How the main thread of a process treats signals."""

    caught: frozenset[int]
    blocked: frozenset[int]
    ignored: frozenset[int]
    in_sigwait: bool | None
    """None if the thread was running. During sigwait, Linux shows its signals as unblocked."""

    def may_react_to(self, signals: frozenset[int]) -> bool:
        """Whether the process may run code of its own for one of these signals."""
        return self.in_sigwait is not False or bool(signals & (self.caught | self.blocked))


def read_handling(pid: int) -> Handling:
    """Raises OSError."""
    before = _status_of(pid)
    waits_in = Path(f"/proc/{pid}/wchan").read_text()
    status = _status_of(pid)
    has_run = any(before[name] != status[name] for name in SWITCHES)
    is_asleep = status["State"].startswith("S") and waits_in != "0" and not has_run
    caught, blocked, ignored = (_signals_in(status[f"Sig{word}"]) for word in ("Cgt", "Blk", "Ign"))
    return Handling(caught, blocked, ignored, "sigtimedwait" in waits_in if is_asleep else None)


def exit_code_of(pidfd: int, seconds: float) -> int | None:
    """Return a process's exit code, which is negative for a signal, or None if it is unknown.

    Blocks for at most `seconds` until the process is reaped, unless the kernel would not tell.
    """
    info = bytearray(PIDFD_INFO.pack(PIDFD_INFO_EXIT, 0))
    reaped = select.poll()
    reaped.register(pidfd, select.POLLHUP)
    for patience in (0, seconds):
        reaped.poll(1000 * patience)
        PIDFD_INFO.pack_into(info, 0, PIDFD_INFO_EXIT, 0)
        try:
            fcntl.ioctl(pidfd, PIDFD_GET_INFO, info)
        except OSError as error:
            if error.errno != errno.ESRCH:  # which can also mean that it is just being reaped
                return None
            continue
        mask, status = PIDFD_INFO.unpack(info)
        if mask & PIDFD_INFO_EXIT:
            return os.waitstatus_to_exitcode(status)
    return None


def _status_of(pid: int) -> dict[str, str]:
    lines = Path(f"/proc/{pid}/status").read_text(errors="replace").splitlines()
    return {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}


def _signals_in(mask: str) -> frozenset[int]:
    bits = int(mask, 16)
    return frozenset(bit + 1 for bit in range(bits.bit_length()) if bits >> bit & 1)
