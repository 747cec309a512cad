"""Divides this machine's CPU cores between the members and the load."""

from __future__ import annotations

import contextlib
import math
import os
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple


class Pinning(NamedTuple):
    """The CPUs of each member and of the load. Both are empty if the cores have to be shared."""

    members: Sequence[Sequence[int]] = ()
    load: Sequence[int] = ()


def divide(cores: Sequence[Sequence[int]], members: int) -> Pinning:
    """Give each member an equal number of cores, and the load at least as many."""
    each = len(cores) // (members + 1)
    if not each:
        return Pinning()

    def cpus(start: int, end: int) -> list[int]:
        return [cpu for core in cores[start:end] for cpu in core]

    shares = [cpus(number * each, (number + 1) * each) for number in range(members)]
    return Pinning(shares, cpus(members * each, len(cores)))


def usable_cores(root: Path = Path("/")) -> list[list[int]]:
    """List the physical cores that this process can keep busy, each with its logical CPUs.

    Hyperthreads of one core slow each other down, so they count as one. In a container, the CPU
    quota may allow far fewer cores than are visible.
    """
    cores: dict[str, list[int]] = {}
    for cpu in sorted(os.sched_getaffinity(0)):
        siblings = _read(root / f"sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list")
        cores.setdefault(siblings or str(cpu), []).append(cpu)
    return list(cores.values())[: max(1, int(min(len(cores), _quota(root))))]


def _quota(root: Path) -> float:
    """Return the lowest CPU quota, in cores, of this process's cgroup and its parents."""
    mount, lowest = root / "sys/fs/cgroup", math.inf
    for line in _read(root / "proc/self/cgroup").splitlines():
        _, controllers, name = line.split(":", 2)
        own = Path(name.lstrip("/"))
        for group in (mount / controllers / each for each in (own, *own.parents)):
            v1 = _read(group / "cpu.cfs_quota_us"), _read(group / "cpu.cfs_period_us")
            quota, period = _read(group / "cpu.max").split() or v1
            if quota.isdigit():
                lowest = min(lowest, int(quota) / int(period))
    return lowest


def _read(path: Path) -> str:
    with contextlib.suppress(OSError):
        return path.read_text().strip()
    return ""
