"""Measures how much CPU time other processes and the hypervisor take from a benchmark.

Other work is summed over the other processes. Subtracting the benchmark's time from the machine's
would count its interrupts and disk writeback against it.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

from raftkv.bench.processes import BenchFailed

PF_KTHREAD: Final = 0x200000
IDLE_SECONDS: Final = 2.0
BURST_SECONDS: Final = 10.0
BURST_FACTOR: Final = 5
"""A burst may exceed the tolerance by this factor. It can spoil a round yet vanish in the mean."""


class Process(NamedTuple):
    parent: int
    is_kernel_thread: bool
    ticks: int
    """CPU time, including that of reaped children, so that short-lived processes are counted."""


class Sample(NamedTuple):
    """Counters of clock ticks, summed over all CPUs."""

    total: int
    idle: int
    steal: int
    others: int


class Disturbance(NamedTuple):
    """Shares of the machine's CPU time. `burst` is the sum of both in the worst interval."""

    others: float
    steal: float
    burst: float

    def exceeds(self, tolerance: float) -> bool:
        return self.others + self.steal > tolerance or self.burst > BURST_FACTOR * tolerance

    def __str__(self) -> str:
        return (
            f"other work {self.others:.1%}, steal time {self.steal:.1%}, "
            f"together {self.burst:.1%} in the worst {BURST_SECONDS:.0f} s"
        )


def processes(proc: Path = Path("/proc")) -> dict[int, Process]:
    found = {}
    for name in filter(str.isdigit, os.listdir(proc)):
        with contextlib.suppress(OSError):  # It has just exited.
            fields = (proc / name / "stat").read_bytes().rpartition(b")")[2].split()
            ticks = sum(map(int, fields[11:15]))
            found[int(name)] = Process(int(fields[1]), bool(int(fields[6]) & PF_KTHREAD), ticks)
    return found


def descendants(table: Mapping[int, Process], ancestor: int) -> set[int]:
    family = {ancestor}
    while more := {pid for pid, each in table.items() if each.parent in family} - family:
        family |= more
    return family - {ancestor}


def sample(proc: Path = Path("/proc")) -> Sample:
    """Read the counters. This process, its descendants and kernel threads are not `others`."""
    table = processes(proc)
    own = descendants(table, os.getpid()) | {os.getpid()}
    others = [each for pid, each in table.items() if pid not in own and not each.is_kernel_thread]
    # user, nice, system, idle, iowait, irq, softirq, steal
    cpu = [int(word) for word in (proc / "stat").read_text().split()[1:9]]
    return Sample(sum(cpu), cpu[3], cpu[7], sum(each.ticks for each in others))


def disturbance(samples: Sequence[Sample]) -> Disturbance:
    """Summarize samples that were taken at regular intervals, and once more at the end."""
    intervals = list(pairwise(samples))
    lengths = [max(end.total - start.total, 1) for start, end in intervals]
    # The sum falls when a process exits whose parent ignores SIGCHLD.
    others = [max(end.others - start.others, 0) for start, end in intervals]
    steal = [end.steal - start.steal for start, end in intervals]
    burst = max(map(sum, zip(others, steal, strict=True))) / max(lengths)
    return Disturbance(sum(others) / sum(lengths), sum(steal) / sum(lengths), burst)


def busy_share() -> float:
    """Watch the CPUs briefly. Kernel threads, steal time and waiting for a disk count as busy."""
    start = sample()
    time.sleep(IDLE_SECONDS)
    end = sample()
    return 1 - (end.idle - start.idle) / max(end.total - start.total, 1)


def wait_until_idle(tolerance: float, seconds: float, say: Callable[[str], None]) -> None:
    """Return once the CPUs are idle. Raises BenchFailed if that takes longer than `seconds`."""
    for attempt in range(max(round(seconds / IDLE_SECONDS), 1)):
        if (busy := busy_share()) <= tolerance:
            return
        if attempt == 0:
            say(f"waiting, because the CPUs are {busy:.0%} busy")
    raise BenchFailed(f"the CPUs are still {busy:.0%} busy after {seconds:g} s; stop other work")
