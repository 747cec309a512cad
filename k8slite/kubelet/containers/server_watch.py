"""Observes whether a container's stop signal reaches its server, for the verdicts of experiments.

A runtime signals only the container's first process. If that is a launcher, such as npm or a shell,
the process that listens may never get the signal, and is killed when the launcher exits. Neither
the exit code nor the requests show this. So such a server's main thread is traced with ptrace while
the container stops. The tracer passes on every signal, and stops at no system call.
"""

from __future__ import annotations

import contextlib
import glob
import os
import re
import signal
import threading
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

import attrs

from raftkv.base.linux.syscalls import libc

# From linux/ptrace.h and linux/wait.h.
CONT: Final = 7
SEIZE: Final = 0x4206
LISTEN: Final = 0x4208
WAIT_ALL: Final = 0x40000000
LISTENING: Final = "0A"
"""The state of a listening socket in /proc/net/tcp."""
STOP_SIGNALS: Final = frozenset(
    signal.Signals[f"SIG{name}"] for name in ("TERM", "INT", "QUIT", "HUP", "USR1", "USR2", "WINCH")
)
"""A launcher may replace SIGTERM with the signal that its server prefers."""
PROCESSES_MAX: Final = 200
EXIT_SECONDS: Final = 1.0


@attrs.define
class ServerWatch:
    """The server of one container, and what happened to it while the container stopped."""

    server: str
    """The name of the process that listens."""
    launchers: tuple[str, ...] = ()
    """The names of its ancestors, beginning with the container's first process."""
    signalled: bool = False
    killed: bool = False
    _ended: threading.Event | None = None

    def trace(self, pid: int) -> None:
        """Begin to trace the server, if the kernel allows it."""
        attached = threading.Event()
        # Only the thread that has attached may resume the server.
        threading.Thread(target=self._follow, args=(pid, attached), daemon=True).start()
        attached.wait()

    def result(self) -> dict[str, object]:
        """Return the fields of the report. Call it after the container has exited. It blocks."""
        return {
            "server": self.server,
            "launchers": " > ".join(self.launchers),
            "traced": self._ended is not None and self._ended.wait(EXIT_SECONDS),
            "signalled": self.signalled,
            "killed": self.killed,
        }

    def _follow(self, pid: int, attached: threading.Event) -> None:
        if libc.ptrace(SEIZE, pid, 0, 0) != 0:
            attached.set()
            return
        self._ended = threading.Event()
        attached.set()
        with contextlib.suppress(ChildProcessError):
            while os.WIFSTOPPED(status := os.waitpid(pid, WAIT_ALL)[1]):
                self._resume(pid, status)
            self.killed = os.waitstatus_to_exitcode(status) == -signal.SIGKILL
            self._ended.set()

    def _resume(self, pid: int, status: int) -> None:
        number = os.WSTOPSIG(status)
        is_job_control = bool(status >> 16)
        if not is_job_control:
            self.signalled = self.signalled or number in STOP_SIGNALS
            libc.ptrace(CONT, pid, 0, number)
        elif number == signal.SIGTRAP:  # SIGCONT has ended a pause
            libc.ptrace(CONT, pid, 0, 0)
        else:
            libc.ptrace(LISTEN, pid, 0, 0)


def watch_server(first: int, ports: Collection[int]) -> ServerWatch | None:
    """Find the server below the first process of a container, and begin to watch it. It blocks.

    A process that listens on one of the declared `ports` is preferred. Returns None if there is no
    server, or if its processes cannot be read.
    """
    try:
        lineage = _of_server(list(_lineages(first)), ports)
        if lineage is None:
            return None
        *launchers, server = map(_name_of, lineage)
        watch = ServerWatch(server, tuple(launchers))
        # Another thread would get the signal, unseen by the tracer.
        if launchers and not _blocks_sigterm(lineage[-1]):
            watch.trace(lineage[-1])
    except OSError:
        return None
    return watch


def _lineages(first: int) -> Iterator[tuple[int, ...]]:
    """Yield the PIDs from `first` down to each of its descendants, parents before children."""
    found: list[tuple[int, ...]] = [(first,)]
    for lineage in found:  # the list grows
        yield lineage
        found += [(*lineage, child) for child in _children_of(lineage[-1])]
        del found[PROCESSES_MAX:]


def _children_of(pid: int) -> Iterator[int]:
    for path in glob.glob(f"/proc/{pid}/task/*/children"):
        with contextlib.suppress(OSError):  # the thread has ended
            yield from map(int, Path(path).read_text().split())


def _of_server(lineages: list[tuple[int, ...]], ports: Collection[int]) -> tuple[int, ...] | None:
    """Choose the topmost process that listens. Its workers may share its socket."""
    owned = {lineage: set(_sockets_of(lineage[-1])) for lineage in lineages}
    if not any(owned.values()):
        return None  # without reading the kernel's tables, which is slow
    port_of = _listening_sockets(lineages[0][0])
    served = {
        lineage: {port_of[socket] for socket in sockets & port_of.keys()}
        for lineage, sockets in owned.items()
    }
    listeners = [lineage for lineage in lineages if served[lineage]]
    declared = [lineage for lineage in listeners if not served[lineage].isdisjoint(ports)]
    return next(iter(declared or listeners), None)


def _listening_sockets(pid: int) -> dict[str, int]:
    """Return the port of each listening socket in a process's network, by its name in `fd`."""
    found = {}
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(FileNotFoundError):  # the kernel may lack IPv6
            for row in map(str.split, Path(f"/proc/{pid}/net/{table}").read_text().splitlines()):
                if row[3] == LISTENING:
                    found[f"socket:[{row[9]}]"] = int(row[1].rpartition(":")[2], 16)
    return found


def _sockets_of(pid: int) -> Iterator[str]:
    with contextlib.suppress(OSError):
        for number in os.listdir(f"/proc/{pid}/fd"):
            with contextlib.suppress(OSError):  # it has been closed
                if (name := os.readlink(f"/proc/{pid}/fd/{number}")).startswith("socket:"):
                    yield name


def _name_of(pid: int) -> str:
    name = Path(f"/proc/{pid}/comm").read_text(errors="replace").strip()
    if name.endswith("MainThread"):  # newer versions of Node.js rename their main thread
        return os.path.basename(os.readlink(f"/proc/{pid}/exe"))
    return name


def _blocks_sigterm(pid: int) -> bool:
    status = Path(f"/proc/{pid}/status").read_text(errors="replace")
    mask = re.search(r"^SigBlk:\s*(\w+)", status, re.MULTILINE)
    return mask is None or bool(int(mask[1], 16) >> (signal.SIGTERM - 1) & 1)
