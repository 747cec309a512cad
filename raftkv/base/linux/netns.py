"""A thread in another network namespace, which creates sockets and processes there.

Root of a user namespace can enter the networks created in it, but cannot return to the machine's.
So a process that needs both has a thread in the other one. A socket stays in the network of the
thread that created it, but all threads can use it. A process starts in the network of the thread
that started it.
"""

from __future__ import annotations

import os
import socket
import subprocess
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, TypeVar

from raftkv.base.linux.syscalls import CLONE_NEWNET, checked, libc

HERE: Final = "here"
T = TypeVar("T")


def enter(namespace: str) -> None:
    """Move the calling thread to the namespace permanently. Raises OSError."""
    fd = os.open(namespace, os.O_RDONLY | os.O_CLOEXEC)
    try:
        checked(libc.setns(fd, CLONE_NEWNET), f"enter {namespace}")
    finally:
        os.close(fd)


class NetnsThread:
    """A thread that runs functions inside a network namespace.

    `namespace` is the path of a network namespace, or HERE: the calling thread's present one.
    Raises OSError if it cannot be entered.

    Calls block until the other thread has finished, so they must be short.
    """

    def __init__(self, namespace: str) -> None:
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="abroad")
        if namespace == HERE:
            self._thread.submit(int).result()  # starts the thread now
        else:
            self._thread.submit(enter, namespace).result()

    def call(self, work: Callable[[], T]) -> T:
        """Call a function in that thread, and return its result or raise its exception."""
        return self._thread.submit(work).result()

    def socket(self, family: int, kind: int) -> socket.socket:
        """Create a socket in that network. Raises OSError."""
        return self.call(lambda: socket.socket(family, kind))

    def popen(self, command: Sequence[str], **options: Any) -> subprocess.Popen[bytes]:
        """Start a process in that network. Raises OSError."""
        return self.call(lambda: subprocess.Popen(command, **options))
