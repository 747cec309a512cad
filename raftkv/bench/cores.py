"""Divides this machine's CPU cores between the members and the load."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from raftkv.base.linux.limits import cpu_quota, read_value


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
        siblings = read_value(
            root / f"sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list"
        )
        cores.setdefault(siblings or str(cpu), []).append(cpu)
    return list(cores.values())[: max(1, int(min(len(cores), cpu_quota(root))))]
