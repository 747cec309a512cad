"""Lets other processes preempt this one, by requesting longer time slices from Linux.

Processes get equal shares of the CPUs, but one that wakes up has to wait until the running
one has used up its slice, up to 4 ms. A put wakes members four times. From Linux 6.12 on, a process
can request longer slices. Processes with shorter slices then preempt it at once. Its share stays
the same, and unlike after nice(2), it can return to normal without privileges.
"""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
import platform
from typing import Any, Final

from raftkv.base.linux.syscalls import libc

CALLS: Final = {  # numbers of sched_setattr, sched_getattr
    "x86_64": (314, 315),
    "aarch64": (274, 275),
    "riscv64": (274, 275),
}
OTHER: Final = 0
UNKNOWN: Final = 0xFFFFFFFF
LONG_NANOSECONDS: Final = 100_000_000
"""The longest time slice that Linux grants."""


class Attributes(ctypes.Structure):
    """struct sched_attr of linux/sched/types.h, its first version."""

    _fields_ = (
        ("size", ctypes.c_uint32),
        ("policy", ctypes.c_uint32),
        ("flags", ctypes.c_uint64),
        ("nice", ctypes.c_int32),
        ("priority", ctypes.c_uint32),
        ("runtime", ctypes.c_uint64),
        ("deadline", ctypes.c_uint64),
        ("period", ctypes.c_uint64),
    )


def set_low_priority(yes: bool) -> None:
    """Let others preempt this process, or return to normal. Does nothing on other systems."""
    if platform.system() != "Linux" or platform.machine() not in CALLS:
        return
    usual = _usual()
    with contextlib.suppress(OSError):  # no /proc
        for thread in os.listdir("/proc/self/task"):
            now = _attributes(int(thread))
            if now.policy == OTHER:
                now.runtime = LONG_NANOSECONDS if yes else usual
                _call(0, int(thread), ctypes.byref(now), ctypes.c_uint(0))


@functools.cache
def _usual() -> int:
    """The initial slice of the process, in nanoseconds."""
    return int(_attributes(0).runtime)


def _attributes(thread: int) -> Attributes:
    found = Attributes()
    size = ctypes.c_uint(ctypes.sizeof(found))
    if _call(1, thread, ctypes.byref(found), size, ctypes.c_uint(0)) != 0:
        found.policy = UNKNOWN
    return found


def _call(which: int, *arguments: Any) -> int:
    number = ctypes.c_long(CALLS[platform.machine()][which])
    return int(libc.syscall(number, *arguments))
