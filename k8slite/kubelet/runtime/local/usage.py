"""Resource usage of containers, from cgroups, /proc and their files.

Supports cgroup versions 1 and 2 (see `cgroups`). Functions return None if the container has just
exited.
"""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

import attrs

from k8slite.kubelet.runtime.interface import (
    ContainerStatus,
    DiskUsage,
    Resources,
    RuntimeFailure,
    Usage,
)
from k8slite.kubelet.runtime.local.records import read_json

BASE: Final = Path("/sys/fs/cgroup")
TICK_NS: Final = 1_000_000_000 // os.sysconf("SC_CLK_TCK")
PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")
MICROSECOND_NS: Final = 1000
BLOCK_BYTES: Final = 512
RSS_STEP_BYTES: Final = 256 * 1024


def check_fits(usage: Usage | None, resources: Resources) -> None:
    """Check that a new memory limit is not below current usage. Raises RuntimeFailure.

    With version 2 the kernel would accept the limit, and kill the container.
    """
    if usage is not None and 0 < resources.memory_bytes < usage.working_set_bytes:
        raise RuntimeFailure(
            f"attempting to set memory limit ({resources.memory_bytes}) below current usage"
        )


def of_group(group: str, base: Path = BASE) -> Usage | None:
    """Return the usage of a cgroup with its descendants, such as `k8slite-1f2e3d4c/podUID/ID`."""
    try:
        if (base / "cgroup.controllers").exists():
            return _of_unified(base / group)
        return _of_separate(base, group)
    except (OSError, ValueError, KeyError):
        return None


def _of_unified(group: Path) -> Usage:
    cpu = _pairs(group / "cpu.stat")
    memory = _pairs(group / "memory.stat")
    current = _number(group / "memory.current")
    swap = group / "memory.swap.current"
    return Usage(
        cpu_ns=cpu["usage_usec"] * MICROSECOND_NS,
        memory_bytes=current,
        working_set_bytes=max(0, current - memory["inactive_file"]),
        rss_bytes=memory["anon"],
        page_faults=memory["pgfault"],
        major_page_faults=memory["pgmajfault"],
        processes=_number(group / "pids.current"),
        cpu_periods=cpu.get("nr_periods", 0),
        throttled_periods=cpu.get("nr_throttled", 0),
        throttled_ns=cpu.get("throttled_usec", 0) * MICROSECOND_NS,
        cache_bytes=memory.get("file", 0),
        swap_bytes=_number(swap) if swap.exists() else 0,  # It needs swap accounting.
    )


def _of_separate(base: Path, group: str) -> Usage:
    cpu = {}
    with contextlib.suppress(FileNotFoundError):  # the kernel does not support CPU limits
        cpu = _pairs(base / "cpu" / group / "cpu.stat")
    memory = _pairs(base / "memory" / group / "memory.stat")
    current = _number(base / "memory" / group / "memory.usage_in_bytes")
    return Usage(
        cpu_ns=_number(base / "cpuacct" / group / "cpuacct.usage"),
        memory_bytes=current,
        working_set_bytes=max(0, current - memory["total_inactive_file"]),
        rss_bytes=memory["total_rss"],
        page_faults=memory["total_pgfault"],
        major_page_faults=memory["total_pgmajfault"],
        processes=_number(base / "pids" / group / "pids.current"),
        cpu_periods=cpu.get("nr_periods", 0),
        throttled_periods=cpu.get("nr_throttled", 0),
        throttled_ns=cpu.get("throttled_time", 0),
        cache_bytes=memory.get("total_cache", 0),
        swap_bytes=memory.get("total_swap", 0),
    )


def _number(path: Path) -> int:
    return int(path.read_text())


def _pairs(path: Path) -> dict[str, int]:
    lines = (line.split() for line in path.read_text().splitlines())
    return {name: int(value) for name, value in lines}


def of_shims(containers: Mapping[Path, ContainerStatus]) -> dict[str, Usage]:
    """Return the usage of running containers without cgroups, by ID: the sum of all processes below
    their shims.
    """
    if not containers:
        return {}
    table = ProcessTable.read()
    found = {}
    for directory, status in containers.items():
        state = read_json(directory / "state.json")
        usage = None if state is None else table.below(state["shim"])
        if usage is not None:
            found[status.id] = usage
    return found


@attrs.frozen
class _Process:
    """The resource usage of one process.

    `cpu_ns` is its own CPU time, and `waited_ns` is that of the children that it has reaped.
    """

    parent: int
    cpu_ns: int
    waited_ns: int
    rss_bytes: int
    page_faults: int
    major_page_faults: int


@attrs.define
class ProcessTable:
    """A snapshot of all processes."""

    _processes: dict[int, _Process]
    _children: dict[int, list[int]]

    @classmethod
    def read(cls, proc: Path = Path("/proc")) -> ProcessTable:
        processes: dict[int, _Process] = {}
        for name in os.listdir(proc):
            if name.isdigit():
                with contextlib.suppress(OSError, IndexError, ValueError):
                    processes[int(name)] = _parse((proc / name / "stat").read_bytes())
        children: dict[int, list[int]] = {}
        for pid, process in processes.items():
            children.setdefault(process.parent, []).append(pid)
        return cls(processes, children)

    def below(self, shim: int) -> Usage | None:
        """Return the usage of all descendants of a shim, without the shim itself."""
        top = self._processes.get(shim)
        if top is None:
            return None
        return sum(map(self._of, self._descendants(shim)), Usage(top.waited_ns, 0, 0))

    def _of(self, pid: int) -> Usage:
        process = self._processes[pid]
        memory = _proportional(pid) or process.rss_bytes
        return Usage(
            cpu_ns=process.cpu_ns + process.waited_ns,
            memory_bytes=memory,
            working_set_bytes=memory,
            rss_bytes=process.rss_bytes,
            page_faults=process.page_faults,
            major_page_faults=process.major_page_faults,
            processes=1,
        )

    def _descendants(self, pid: int) -> Iterable[int]:
        for child in self._children.get(pid, ()):
            yield child
            yield from self._descendants(child)


def of_process(pid: int | str = "self", *, proportional: bool = True) -> Usage | None:
    """Return the usage of one process without its children.

    Its memory is its PSS if `proportional`, and otherwise its RSS, which is much cheaper to read.
    """
    try:
        process = _parse(Path(f"/proc/{pid}/stat").read_bytes())
    except (OSError, IndexError, ValueError):
        return None
    memory = process.rss_bytes
    if proportional:
        memory = _proportional_at(pid, memory // RSS_STEP_BYTES) or memory
    return Usage(process.cpu_ns, memory, memory, process.rss_bytes, processes=1)


@functools.lru_cache(maxsize=1)
def _proportional_at(pid: int | str, rss_steps: int) -> int:
    """Return a process's PSS, cached until its RSS changes noticeably.

    The kernel walks all pages to compute it, which would be a third of an idle kubelet's work.
    """
    return _proportional(pid)


def _parse(stat: bytes) -> _Process:
    """Parses proc_pid_stat(5)."""
    fields = stat.rpartition(b")")[2].split()
    user, system, waited_user, waited_system = map(int, fields[11:15])
    return _Process(
        parent=int(fields[1]),
        cpu_ns=(user + system) * TICK_NS,
        waited_ns=(waited_user + waited_system) * TICK_NS,
        rss_bytes=int(fields[21]) * PAGE_BYTES,
        page_faults=int(fields[7]),
        major_page_faults=int(fields[9]),
    )


def _proportional(pid: int | str) -> int:
    """Return the proportional set size in bytes, or 0 if it is unknown."""
    with contextlib.suppress(OSError, ValueError, IndexError):
        for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Pss:"):
                return int(line.split()[1]) * 1024
    return 0


def disk_usage(path: Path) -> DiskUsage:
    """Return the disk usage of a directory and everything below it on the same file system."""
    try:
        top = os.lstat(path)
    except OSError:
        return DiskUsage(0, 0)
    total, inodes = top.st_blocks * BLOCK_BYTES, 1
    todo = [str(path)]
    while todo:
        try:
            entries = list(os.scandir(todo.pop()))
        except OSError:
            continue
        for entry in entries:
            try:
                info = entry.stat(follow_symlinks=False)
            except OSError:
                continue
            if info.st_dev != top.st_dev:
                continue
            total, inodes = total + info.st_blocks * BLOCK_BYTES, inodes + 1
            if entry.is_dir(follow_symlinks=False):
                todo.append(entry.path)
    return DiskUsage(total, inodes)
