"""Restarts syscalls that were interrupted only by tracing. Standard library only.

A traced thread is woken when its tracer stops it, and by signals that it ignores. The kernel then
repeats most calls, but ends a few, such as epoll_wait, with EINTR. These get the result
ERESTARTNOHAND here, which the kernel turns back into EINTR if a signal handler runs. A repeated
call starts its timeout anew, so the tracer ends it at its first deadline.
"""

from __future__ import annotations

import ctypes
import errno
import math
import os
import socket
import struct
import time
from typing import Final, NamedTuple

from k8slite.lab.injection.processes.pods import clock_threads as threads
from k8slite.lab.injection.processes.pods import system_calls
from k8slite.lab.injection.processes.pods.system_calls import Entry
from raftkv.base.linux.syscalls import SYS_PIDFD_GETFD, libc, pidfd_open

ERESTARTNOHAND: Final = 514
FOLLOWED_CALLS: Final = 500
"""For how many calls a thread is followed after an interruption, to see when its waits begin."""

MILLISECONDS: Final = {"epoll_wait": 3, "epoll_pwait": 3}
TIMESPECS: Final = {"epoll_pwait2": 3, "rt_sigtimedwait": 2, "semtimedop": 3, "io_getevents": 4}
"""The position of the timeout among the arguments of each call."""
RECEIVING: Final = ("read", "readv", "recvfrom", "recvmsg", "accept", "accept4")
SENDING: Final = ("write", "writev", "sendto", "sendmsg")
WAITS: Final = frozenset([*MILLISECONDS, *TIMESPECS, *RECEIVING, *SENDING, "semop"])
COUNTING: Final = ("epoll_wait", "epoll_pwait", "epoll_pwait2", "io_getevents")
"""The calls that return 0 at their timeout. The others fail with EAGAIN."""


class _Wait(NamedTuple):
    entry: Entry
    began: float


class InterruptedWaits:
    """Tracks the waits that tracing interrupts. Methods raise OSError if a thread was killed."""

    def __init__(self) -> None:
        self._waits: dict[int, _Wait] = {}
        self._deadlines: dict[int, float] = {}
        """For each thread whose wait was repeated, when that must end."""
        self._calls_left: dict[int, int] = {}

    @property
    def has_deadlines(self) -> bool:
        return bool(self._deadlines)

    def follows(self, tid: int) -> bool:
        """Whether the thread must stop at its next call."""
        return tid in self._calls_left

    def entered(self, tid: int, entry: Entry) -> None:
        if tid in self._deadlines and self._waits[tid].entry == entry:
            return
        calls_left = self._calls_left.get(tid, 0)
        self.forget(tid)
        if calls_left > 1:
            self._calls_left[tid] = calls_left - 1
        if entry.name in WAITS:
            self._waits[tid] = _Wait(entry, time.monotonic())

    def left(self, tid: int, result: int) -> None:
        self._deadlines.pop(tid, None)
        wait = self._waits.pop(tid, None)
        if wait and result == -errno.EINTR:
            self._repeat(tid, wait)

    def stopped(self, tid: int) -> None:
        """Look at a thread that has stopped for a signal or for its tracer."""
        if call := system_calls.last_call(tid):
            entry, result = call
            if entry.name in WAITS and result == -errno.EINTR:
                self._repeat(tid, _Wait(entry, time.monotonic()))

    def forget(self, tid: int) -> None:
        self._waits.pop(tid, None)
        self._deadlines.pop(tid, None)
        self._calls_left.pop(tid, None)

    def end_overdue(self) -> float:
        """Interrupt the waits whose time is over. Returns the seconds until the next one's is."""
        now = time.monotonic()
        for tid, deadline in self._deadlines.items():
            if deadline <= now:
                self._deadlines[tid] = math.inf
                threads.interrupt(tid)
        return min(self._deadlines.values(), default=math.inf) - now

    def _repeat(self, tid: int, wait: _Wait) -> None:
        deadline = wait.began + _timeout(tid, wait.entry)
        if deadline <= time.monotonic():
            system_calls.set_result(tid, 0 if wait.entry.name in COUNTING else -errno.EAGAIN)
            return
        # The kernel looks at this result only if the thread has a signal or a stop to handle.
        system_calls.set_result(tid, -ERESTARTNOHAND)
        self._waits[tid], self._deadlines[tid] = wait, deadline
        self._calls_left[tid] = FOLLOWED_CALLS


def _timeout(tid: int, entry: Entry) -> float:
    """Return a blocking syscall's timeout, in seconds."""
    name, arguments = entry
    if name in MILLISECONDS:
        milliseconds = ctypes.c_int(arguments[MILLISECONDS[name]]).value
        return milliseconds / 1000 if milliseconds >= 0 else math.inf
    if name in TIMESPECS and (address := arguments[TIMESPECS[name]]):
        seconds, nanoseconds = system_calls.read_words(tid, address, 2)
        return seconds + nanoseconds / 1e9
    if name in RECEIVING:
        return _socket_timeout(tid, arguments[0], socket.SO_RCVTIMEO)
    if name in SENDING:
        return _socket_timeout(tid, arguments[0], socket.SO_SNDTIMEO)
    return math.inf


def _socket_timeout(tid: int, fd: int, option: int) -> float:
    """A timeout of another process's socket. Raises OSError for any other kind of file."""
    value = ctypes.create_string_buffer(16)
    process = pidfd_open(int(threads.status_of(tid)["Tgid"]))
    copy = libc.syscall(SYS_PIDFD_GETFD, process, fd, 0)
    os.close(process)
    size = ctypes.c_int(len(value))
    has_failed = libc.getsockopt(copy, socket.SOL_SOCKET, option, value, ctypes.byref(size))
    os.close(copy)
    if has_failed:
        raise OSError(errno.ENOTSOCK, "not a socket")
    seconds, microseconds = struct.unpack("=2q", value)
    return float(seconds + microseconds / 1e6) or math.inf
