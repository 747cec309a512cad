"""Measures how much CPU time other programs and the hypervisor take from a benchmark.

Other work is summed over the other processes. Subtracting the benchmark's time from the machine's
would count its interrupts and disk writeback against it.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncIterator, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

import trio

from raftkv.base.nursery import open_background

PF_KTHREAD: Final = 0x200000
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
    unexplained: int = 0
    """The machine's user time minus all of ours. It reveals work that a container hides."""


class Disturbance(NamedTuple):
    """Shares of the machine's CPU time. `burst` is the sum of both in the worst interval."""

    others: float
    steal: float
    burst: float

    def exceeds(self, tolerance: float) -> bool:
        return self.others + self.steal > tolerance or self.burst > BURST_FACTOR * tolerance

    def rounded(self) -> dict[str, float]:
        return {name: round(share, 4) for name, share in self._asdict().items()}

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
    own_ticks = sum(table[pid].ticks for pid in own & table.keys())
    cpu = [int(word) for word in (proc / "stat").read_text().split()[1:9]]
    user, nice, _system, idle, _iowait, _irq, _softirq, steal = cpu
    return Sample(
        sum(cpu), idle, steal, sum(each.ticks for each in others), user + nice - own_ticks
    )


def disturbance(samples: Sequence[Sample]) -> Disturbance:
    """Summarize samples that were taken at regular intervals, and once more at the end."""
    return disturbance_during(list(pairwise(samples)))


def disturbance_during(intervals: Sequence[tuple[Sample, Sample]]) -> Disturbance:
    """Summarize intervals, each given by its first and its last sample."""
    lengths = [max(end.total - start.total, 1) for start, end in intervals]
    # The sum falls when a process exits whose parent ignores SIGCHLD.
    others = [
        min(max(end.others - start.others, end.unexplained - start.unexplained, 0), length)
        for (start, end), length in zip(intervals, lengths, strict=True)
    ]
    steal = [end.steal - start.steal for start, end in intervals]
    burst = max(map(sum, zip(others, steal, strict=True))) / max(lengths)
    return Disturbance(sum(others) / sum(lengths), sum(steal) / sum(lengths), burst)


@contextlib.asynccontextmanager
async def sampling(samples: list[Sample]) -> AsyncIterator[None]:
    """Append samples during the block, and a last one however it ends."""

    async def sample_regularly() -> None:
        while True:
            await trio.sleep(BURST_SECONDS)
            samples.append(sample())

    samples.append(sample())
    try:
        async with open_background() as nursery:
            nursery.start_soon(sample_regularly)
            yield
    finally:
        samples.append(sample())
