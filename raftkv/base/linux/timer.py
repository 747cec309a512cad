"""Sleeps with microsecond precision, since trio's epoll timeouts round up to milliseconds."""

from __future__ import annotations

import ctypes
import os
import struct
import time
from typing import Final

import trio

from raftkv.base.linux.syscalls import libc

ITIMERSPEC: Final = struct.Struct("llll")
"""An interval and a first expiry, each in seconds and nanoseconds."""


async def sleep_until(deadline: float) -> None:
    """Sleep until the deadline, using a timerfd. It needs trio's real clock. Raises OSError."""
    nanoseconds = round((deadline - trio.current_time()) * 1e9)
    if nanoseconds <= 0:
        await trio.lowlevel.checkpoint()
        return
    fd = libc.timerfd_create(time.CLOCK_MONOTONIC, os.O_CLOEXEC)
    if fd < 0:
        raise OSError(ctypes.get_errno(), "timerfd_create")
    try:
        if libc.timerfd_settime(fd, 0, ITIMERSPEC.pack(0, 0, *divmod(nanoseconds, 10**9)), None):
            raise OSError(ctypes.get_errno(), "timerfd_settime")
        await trio.lowlevel.wait_readable(fd)
    finally:
        trio.lowlevel.notify_closing(fd)
        os.close(fd)
