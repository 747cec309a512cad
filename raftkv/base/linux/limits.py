"""The CPU time and the memory that this process may use, also inside a container."""

from __future__ import annotations

import contextlib
import math
import re
from collections.abc import Iterator
from pathlib import Path


def cpu_quota(root: Path = Path("/")) -> float:
    """Return the lowest CPU quota, in cores, of this process's cgroup and its parents."""
    lowest = math.inf
    for group in _cgroups(root):
        v1 = read_value(group / "cpu.cfs_quota_us"), read_value(group / "cpu.cfs_period_us")
        quota, period = read_value(group / "cpu.max").split() or v1
        if quota.isdigit():
            lowest = min(lowest, int(quota) / int(period))
    return lowest


def available_memory(root: Path = Path("/")) -> float:
    """Return the bytes that can be allocated without swapping or reaching a cgroup's limit."""
    host = re.search(r"MemAvailable:\s*(\d+)", read_value(root / "proc/meminfo"))
    lowest = int(host[1]) * 1024 if host else math.inf
    for group in _cgroups(root):
        limit = read_value(group / "memory.max") or read_value(group / "memory.limit_in_bytes")
        if limit.isdigit():
            # The page cache counts as usage, but can be reclaimed.
            used = re.search(r"(?m)^(?:anon|total_rss) (\d+)", read_value(group / "memory.stat"))
            lowest = min(lowest, int(limit) - (int(used[1]) if used else 0))
    return lowest


def _cgroups(root: Path) -> Iterator[Path]:
    for line in read_value(root / "proc/self/cgroup").splitlines():
        _, controllers, name = line.split(":", 2)
        own = Path(name.lstrip("/"))
        for group in (own, *own.parents):
            yield root / "sys/fs/cgroup" / controllers / group


def read_value(path: Path) -> str:
    """Read a file in /proc or /sys. Returns "" if this kernel does not have it."""
    with contextlib.suppress(OSError):
        return path.read_text().strip()
    return ""
