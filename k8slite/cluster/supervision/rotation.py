"""Connects the load balancer (`balancer.py`) to the processes of the API servers.

A stopped process cannot close its connections. So the supervisor borrows those that came through
the shared port and shuts them down, as a load balancer would. That needs Linux 5.6 and the right to
trace the process; without them, clients wait for their own timeouts.
"""

from __future__ import annotations

import contextlib
import logging
import os
import socket
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import attrs
import trio

from k8slite.cluster.forwarding.balancer import balance
from k8slite.cluster.processes.protocol import SetRotation
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.cluster.settings.timings import Timings
from raftkv.base.linux.syscalls import SYS_PIDFD_GETFD, pidfd_open, syscall
from raftkv.base.starvation import state_of

log = logging.getLogger(__name__)


async def balance_apiservers(
    components: Callable[[], Iterable[SupervisedProcess]], port: int, timings: Timings
) -> None:
    """Balance the API servers that share `port`, until cancelled."""
    known: dict[SupervisedProcess, _Server] = {}

    def has_other(child: SupervisedProcess) -> bool:
        return any(each.answers for other, each in known.items() if other is not child)

    def backends() -> dict[str, _Server]:
        nonlocal known
        known = {
            child: known.get(child) or _Server(child, port, timings, has_other)
            for child in components()
            if child.component.role == "apiserver"
        }
        return {child.name: server for child, server in known.items()}

    await balance(backends, timings, time.time)


@attrs.define
class _Server:
    """The process of an API server as a `balancer.Backend`."""

    child: SupervisedProcess
    port: int
    timings: Timings
    has_other: Callable[[SupervisedProcess], bool]
    answers: bool = False
    stopped_seconds: float = 0.0
    drained: bool = False

    async def status(self) -> dict[str, Any]:
        process = self.child.process
        if process is None or state_of(process.pid) != "T":
            self.stopped_seconds, self.drained = 0.0, False
            status = await self.child.status()
            self.answers = bool(status)
            return status
        self.answers = False
        self.stopped_seconds += self.timings.store_check
        due = self.stopped_seconds >= self.timings.withdrawal and not self.drained
        if due and self.has_other(self.child):
            self.drained = True
            try:
                await trio.to_thread.run_sync(_end_connections, process.pid, self.port)
                log.warning("%s is paused: its users' connections are closed", self.child.name)
            except OSError as error:
                log.warning("cannot close the connections of %s: %s", self.child.name, error)
        return {}

    async def set_rotation(self, in_rotation: bool) -> None:
        if self.child.process is not None:
            await self.child.process.tell(SetRotation(in_rotation))


def _end_connections(pid: int, port: int) -> None:
    """Shut down the connections that a process has accepted on a port. Raises OSError."""
    process = pidfd_open(pid)
    try:
        for path in Path(f"/proc/{pid}/fd").iterdir():
            if not path.is_socket():
                continue
            copy = syscall(SYS_PIDFD_GETFD, process, int(path.name), 0)
            with socket.socket(fileno=copy) as sock, contextlib.suppress(OSError):
                if sock.family == socket.AF_INET and sock.getsockname()[1] == port:
                    sock.getpeername()  # fails for the listening socket, which others use
                    sock.shutdown(socket.SHUT_RDWR)
    finally:
        os.close(process)
