"""Measures the CPU time and memory of a process tree."""

from __future__ import annotations

import contextlib
import os
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import attrs

from k8slite.cluster.processes.memory import pss_bytes


class Process(NamedTuple):
    pid: int
    name: str
    reaped_cpu_seconds: float


def process_tree(root: int) -> list[Process]:
    """Return a process, followed by all of its descendants."""
    children: dict[int, list[Process]] = defaultdict(list)
    tree: list[Process] = []
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        with contextlib.suppress(OSError):  # it has just ended
            stat = Path(f"/proc/{pid}/stat").read_text(errors="replace")
            name, _, rest = stat.partition("(")[2].rpartition(")")
            fields = rest.split()
            reaped = (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")
            (tree if pid == root else children[int(fields[1])]).append(Process(pid, name, reaped))
    for process in tree:
        tree += children.pop(process.pid, ())
    return tree


@attrs.define
class Cost:
    seconds: float = 0.0
    cpu_seconds: float = 0.0


@attrs.frozen
class Meter:
    """Measures the descendants of a subreaper, except for this process and kubectl."""

    root: int

    def _processes(self) -> list[Process]:
        return [p for p in process_tree(self.root) if p.pid != os.getpid() and p.name != "kubectl"]

    def cpu_seconds(self) -> float:
        """Return the CPU time so far, including that of processes that have been reaped."""
        while True:
            # A process that is reaped during the scan would be missed, so scan again.
            with contextlib.suppress(OSError):
                processes = self._processes()
                return sum(_cpu_seconds(each.pid) + each.reaped_cpu_seconds for each in processes)

    def megabytes(self) -> float:
        """Return the sum of the proportional set sizes (PSS)."""
        return sum(pss_bytes(p.pid) for p in self._processes() if p.pid != self.root) / 1e6

    @contextlib.contextmanager
    def measure(self) -> Iterator[Cost]:
        """Measure the block. The result is filled in when the block ends."""
        cost = Cost()
        used = self.cpu_seconds()
        began = time.monotonic()
        yield cost
        cost.seconds = time.monotonic() - began
        cost.cpu_seconds = self.cpu_seconds() - used


def _cpu_seconds(pid: int) -> float:
    """Read the clock that clock_getcpuclockid(3) names. /proc would round down to 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)
