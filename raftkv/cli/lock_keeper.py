"""Runs the command of `raftkv lock`, and kills its process tree when the lock is lost.

A program of its own: `lock_keeper.py PIPE COMMAND...`. The lock is gone when the pipe closes, so
also when `raftkv` is killed. What was written to it are the seconds between SIGTERM and SIGKILL.

The keeper adopts orphans, so daemons cannot slip away. A process group would not hold those, and
would take the terminal from the command. It imports only the standard library, to start quickly.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import select
import signal
import sys
import time
from typing import Final

PR_SET_CHILD_SUBREAPER: Final = 36
GRACE_SECONDS: Final = 1.0
KILL_SECONDS: Final = 5.0
POLL_SECONDS: Final = 0.02


def _descendants() -> list[int]:
    """The processes below this one, parents first."""
    children: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError), open(f"/proc/{name}/stat", "rb") as stat:
            parent = int(stat.read().rpartition(b")")[2].split()[1])
            children.setdefault(parent, []).append(int(name))
    found = children.pop(os.getpid(), [])
    for pid in found:
        found += children.pop(pid, [])
    return found


def _signal_all(number: int) -> None:
    for pid in _descendants():
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)


def _reap(codes: dict[int, int]) -> bool:
    """Collect the exit codes of children that have ended. Returns whether any is left."""
    try:
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            codes[ended[0]] = os.waitstatus_to_exitcode(ended[1])
    except ChildProcessError:
        return False
    return True


def _end_all(grace_seconds: float) -> None:
    _signal_all(signal.SIGTERM)
    kill_at = time.monotonic() + grace_seconds
    while _reap({}):
        if time.monotonic() >= kill_at + KILL_SECONDS:
            sys.stderr.write(f"raftkv: the processes {_descendants()} could not be killed\n")
            return
        if time.monotonic() >= kill_at:
            _signal_all(signal.SIGKILL)
        time.sleep(POLL_SECONDS)


def main(pipe: int, command: list[str]) -> int:
    """Run and supervise the command, and return its exit code as a shell would report it."""
    os.set_inheritable(pipe, False)
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    signals, wakeup = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    signal.set_wakeup_fd(wakeup)
    for number in (signal.SIGCHLD, signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number == signal.SIGCHLD or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, lambda *_: None)
    try:
        ignored_by_python = (signal.SIGPIPE, signal.SIGXFSZ)
        child = os.posix_spawnp(command[0], command, os.environ, setsigdef=ignored_by_python)
    except OSError as error:
        sys.stderr.write(f"raftkv: {command[0]} cannot be run: {error.strerror}\n")
        return 2
    codes: dict[int, int] = {}
    received: set[int] = set()
    while child not in codes:
        if pipe in select.select([pipe, signals], [], [])[0]:
            _end_all(float(os.read(pipe, 64) or GRACE_SECONDS))
            return 128 + signal.SIGTERM
        received.update(os.read(signals, 1024))
        _reap(codes)
    if received - {signal.SIGCHLD}:  # Ctrl-C has ended the command, but perhaps not its children.
        _end_all(GRACE_SECONDS)
    return codes[child] if codes[child] >= 0 else 128 - codes[child]


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]), sys.argv[2:]))
