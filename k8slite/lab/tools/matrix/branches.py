"""Branches one simulation into several runs, so that the cluster starts only once.

Running tasks cannot be copied, but a process can. Each branch is a fork that sends back its result.
The parent waits for it without yielding to trio, so its own simulated time stands still.
"""

from __future__ import annotations

import os
import pickle
import re
import select
import signal
import traceback
import warnings
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import TracebackType
from typing import Generic, NoReturn, Self, TypeVar

T = TypeVar("T")


class BranchError(Exception):
    """A branch ended without a result. The text is its traceback."""


class Branches(Generic[T]):
    """Runs forks of a simulation. Wrap the whole simulation in it, to catch errors in forks."""

    def __init__(self) -> None:
        self._to_parent: int | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: object, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._to_parent is not None:
            self._finish(BranchError("".join(traceback.format_exception(error))))

    async def run(self, continuation: Callable[[], Awaitable[T]]) -> T:
        """Run `continuation` in a copy of the simulation. Raises BranchError."""
        reading, writing = os.pipe()
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            pid = os.fork()  # a test runner may have threads, but a simulation needs none of them
        if pid == 0:
            self._to_parent = writing
            os.close(reading)
            _unshare_epoll()
            self._finish(await continuation())
        os.close(writing)
        data = _collect(pid, reading)
        result: T | BranchError = pickle.loads(data) if data else BranchError("it was killed")
        if isinstance(result, BranchError):
            raise result
        return result

    def _finish(self, result: T | BranchError) -> NoReturn:
        assert self._to_parent is not None
        try:
            with os.fdopen(self._to_parent, "wb") as pipe:
                pickle.dump(result, pipe)
        finally:
            os._exit(0)


def _unshare_epoll() -> None:
    """Replace the inherited epoll instances with copies.

    Otherwise a branch whose trio run ends would remove the registrations of its parent, which then
    could not end.
    """
    for entry in list(Path("/proc/self/fd").iterdir()):
        if entry.is_symlink() and entry.readlink().name == "anon_inode:[eventpoll]":
            info = Path("/proc/self/fdinfo", entry.name).read_text(encoding="ascii")
            with select.epoll() as copy:
                for fd, events in re.findall(r"tfd:\s*(\d+) events:\s*(\w+)", info):
                    copy.register(int(fd), int(events, 16))
                os.dup2(copy.fileno(), int(entry.name), inheritable=False)


def _collect(pid: int, reading: int) -> bytes:
    """Block until the branch has ended, and return what it sent."""
    try:
        with os.fdopen(reading, "rb") as pipe:
            return pipe.read()
    finally:
        os.kill(pid, signal.SIGKILL)  # it still runs if the parent was interrupted
        os.waitpid(pid, 0)
