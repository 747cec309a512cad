"""Runs a function in a forked process, which its parent handles as it would a new program."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import traceback
from collections.abc import Callable, Collection
from typing import Protocol

import attrs


class Process(Protocol):
    """The part of `subprocess.Popen` that a forked process has too."""

    @property
    def pid(self) -> int: ...
    @property
    def returncode(self) -> int | None: ...
    def kill(self) -> None: ...
    def wait(self) -> int: ...


@attrs.define
class _Child:
    pid: int
    returncode: int | None = None

    def kill(self) -> None:
        if self.returncode is None:
            os.kill(self.pid, signal.SIGKILL)

    def wait(self) -> int:
        if self.returncode is None:
            self.returncode = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        return self.returncode


def fork(main: Callable[[], int | None], pass_fds: Collection[int]) -> Process:
    """Run `main` in a child that keeps only these descriptors and the standard streams.

    This process must have a single thread and no event loop. Raises OSError.
    """
    if pid := os.fork():
        return _Child(pid)
    code = 1
    try:
        _drop_descriptors({0, 1, 2, *pass_fds})
        code = main() or 0
    except SystemExit as end:
        print(end, file=sys.stderr)
    except BaseException:
        traceback.print_exc()
    finally:
        with contextlib.suppress(OSError):  # the disk may be full
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(code)


def redirect_output(fd: int) -> None:
    """Make a descriptor the standard output and error, and close its old number."""
    os.dup2(fd, 1)
    os.dup2(fd, 2)
    os.close(fd)


def _drop_descriptors(kept: Collection[int]) -> None:
    """Point the other descriptors at /dev/null.

    Closing them would free their numbers, which an inherited file object may close again later.
    """
    null = os.open(os.devnull, os.O_RDWR)
    for name in os.listdir("/proc/self/fd"):
        if int(name) not in (*kept, null) and os.path.lexists(f"/proc/self/fd/{name}"):
            os.dup2(null, int(name), inheritable=False)
    os.close(null)
