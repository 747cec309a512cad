"""Observes what becomes of a container's server while it stops, for the verdicts of experiments.

A runtime signals only the container's first process. If that is a launcher, such as npm or a shell,
the process that listens may never get the signal, and is killed when the launcher exits. Neither
the exit code nor the requests show this.

The watch only reads /proc and a pidfd, which a program cannot notice. That shows whether the server
was killed, and in the simple cases that no signal can have reached it. For the other cases, an
experiment can ask for `signal_tracing.py`.
"""

from __future__ import annotations

import contextlib
import glob
import os
import signal
import subprocess
import time
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

import attrs

from k8slite.kubelet.containers.process_signals import exit_code_of, read_handling
from k8slite.kubelet.containers.signal_tracing import finish_tracer, start_tracer
from raftkv.base.linux.syscalls import pidfd_open

LISTENING: Final = "0A"
"""The state of a listening socket in /proc/net/tcp."""
STOP_SIGNALS: Final[frozenset[int]] = frozenset(
    signal.Signals[f"SIG{name}"] for name in ("TERM", "INT", "QUIT", "HUP", "USR1", "USR2", "WINCH")
)
"""A launcher may replace SIGTERM with the signal that its server prefers."""
PROCESSES_MAX: Final = 200
EXIT_SECONDS: Final = 1.0
LOOKS_MAX: Final = 50
LOOK_SECONDS: Final = 0.002


@attrs.define
class ServerWatch:
    """The server of one container, from before the container stops until `result` is called."""

    server: str
    """The name of the process that listens."""
    launchers: tuple[str, ...] = ()
    """The names of its ancestors, beginning with the container's first process."""
    is_unreachable: bool = False
    """Whether the first process has no way to notice the stop signal, and so to forward it."""
    is_defenseless: bool = False
    """Whether the stop signal would end the server at once."""
    _pidfd: int | None = None
    _tracer: subprocess.Popen[bytes] | None = None

    def result(self, seconds: float = EXIT_SECONDS) -> dict[str, object]:
        """End the watch, and return the fields of the report. It blocks until the server exits."""
        trace = finish_tracer(self._tracer, seconds) if self._tracer else None
        code = trace.code if trace else None
        if self._pidfd is not None:
            code = exit_code_of(self._pidfd, seconds) if code is None else code
            os.close(self._pidfd)
        killed = code == -signal.SIGKILL
        signalled = trace is not None and not STOP_SIGNALS.isdisjoint(trace.signals)
        is_cut_off = self.is_unreachable or (self.is_defenseless and killed)
        return {
            "server": self.server,
            "launchers": " > ".join(self.launchers),
            "traced": trace is not None,
            "signalled": signalled,
            "killed": killed,
            "ended": code is not None,
            "missed": not signalled if trace else is_cut_off,
        }


def watch_server(
    first: int,
    ports: Collection[int],
    stop_signal: int = signal.SIGTERM,
    *,
    has_hook: bool = False,
    traces: bool = False,
) -> ServerWatch | None:
    """Find the server below the first process of a container, and begin to watch it. It blocks.

    A process that listens on one of the declared `ports` is preferred. `stop_signal` is 0 if it is
    unknown. `has_hook` says that a preStop hook may signal the server. Returns None if there is no
    server, or if its processes cannot be read.
    """
    try:
        lineage = _of_server(list(_lineages(first)), ports)
        if lineage is None:
            return None
        *launchers, server = map(_name_of, lineage)
    except OSError:
        return None
    watch = ServerWatch(server, tuple(launchers))
    if not launchers:
        return watch
    pid = lineage[-1]
    sent = frozenset({stop_signal}) if stop_signal else STOP_SIGNALS
    # Interpreters catch SIGINT by themselves, which does not show that a launcher will send it.
    forwarded = sent | (STOP_SIGNALS - {signal.SIGINT})
    with contextlib.suppress(OSError):  # what cannot be read stays unknown
        watch._pidfd = pidfd_open(pid)
        watch.is_unreachable = not has_hook and not read_handling(first).may_react_to(sent)
        handling = read_handling(pid)
        is_ignored = bool(handling.ignored & {*sent, signal.SIGTERM})
        watch.is_defenseless = not is_ignored and not handling.may_react_to(forwarded)
        if traces and _shows_signals_to_tracer(pid, sent | {signal.SIGTERM}):
            watch._tracer = start_tracer(pid)
    return watch


def _shows_signals_to_tracer(pid: int, signals: frozenset[int]) -> bool:
    """Whether a tracer would see these signals, which it does not with sigwait or a signalfd."""
    for _ in range(LOOKS_MAX):
        handling = read_handling(pid)
        if handling.in_sigwait is not None:
            return not handling.in_sigwait and not signals & handling.blocked
        time.sleep(LOOK_SECONDS)
    return signal.SIGTERM in handling.caught - handling.blocked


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
