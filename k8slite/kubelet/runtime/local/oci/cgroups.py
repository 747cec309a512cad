"""The containers' cgroups: location, limits and removal.

Supports cgroup version 1 (one tree per controller, also in the hybrid layout) and version 2 (one
tree). Containers' groups are created by the OCI runtime. All groups of one cluster are below one
group, named after its directory.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import os
import re
import signal
from collections.abc import Callable
from pathlib import Path

from k8slite.kubelet.ids import own_ids
from k8slite.kubelet.runtime.interface import Resources
from k8slite.kubelet.runtime.local.oci.delegated import (
    CONTROLLERS,
    delegated_group,
    divide,
    enable_controllers,
    find_groups,
    is_containers_root,
)
from k8slite.kubelet.runtime.local.oci.weights import container_weight, pod_weight
from k8slite.kubelet.runtime.local.usage import BASE

HYBRID = BASE / "unified"
weight_of = container_weight


def parent_of(root_dir: str | Path) -> str:
    """Return the parent cgroup for a directory, such as `k8slite-1f2e3d4c`."""
    digest = hashlib.sha256(f"{_container()}{Path(root_dir).absolute()}".encode()).hexdigest()
    return f"k8slite-{digest[:8]}"


@functools.cache
def _container() -> str:
    """Return the ID of the container that we run in, if it can see the host's cgroups.

    Privileged Kubernetes containers can.

    Its neighbours may have clusters in the same directories, whose pods we must not remove.
    """
    with contextlib.suppress(OSError):
        if is_one_tree():
            return "".join(re.findall("[0-9a-f]{64}", Path("/proc/1/cgroup").read_text()))
    return ""


def place_of(root_dir: str | Path) -> str:
    """Return the path of that group; for non-root users, it is below their delegated group."""
    prefix = delegated_group() if os.geteuid() != 0 or not own_ids().is_whole else ""
    return f"{prefix}/{parent_of(root_dir)}".strip("/")


def is_one_tree(base: Path = BASE) -> bool:
    """Return whether the host uses only cgroup v2."""
    return (base / "cgroup.controllers").exists()


def trees() -> list[Path]:
    """Return the roots of the cgroup hierarchies."""
    if is_one_tree():
        return [BASE]
    with contextlib.suppress(FileNotFoundError):
        return sorted(path for path in BASE.iterdir() if path.is_dir() and not path.is_symlink())
    return []


def can_make(group: str) -> bool:
    """Return whether this user may create the group in every hierarchy."""
    return bool(trees()) and all(os.access((tree / group).parent, os.W_OK) for tree in trees())


def make_group(group: str, resources: Resources) -> None:
    """Create a group with limits for all its descendants. Raises OSError.

    They get no swap, as by the kubelet's default: with swap, a container beyond its memory limit
    would only be slow.
    """
    if is_one_tree():
        path = BASE
        for part in Path(group).parts:
            _allow_limits_below(path)
            path /= part
            path.mkdir(exist_ok=True)
        swap = path / "memory.swap.max"
    else:
        for tree in ("cpu", "memory"):
            (BASE / tree / group).mkdir(parents=True, exist_ok=True)
        swap = BASE / "memory" / group / "memory.swappiness"
    if swap.exists():
        _write(swap, "0")
    set_limits(group, resources, weight=pod_weight)


def _allow_limits_below(group: Path) -> None:
    if set((group / "cgroup.subtree_control").read_text().split()).issuperset(CONTROLLERS):
        return  # it may not be ours
    offered = (group / "cgroup.controllers").read_text().split()
    if lacking := [each for each in CONTROLLERS if each not in offered]:
        raise OSError(f"{group} has no controller for {' and '.join(lacking)}")
    if group == BASE and is_containers_root(group):
        divide(group)
    else:
        enable_controllers(group)


def why_no_limits(parent: str) -> str:
    """Return why the groups below this one cannot have limits, found by making one, or "" if they
    can.
    """
    if not own_ids().is_whole and not can_make(parent):
        return f"no cgroup can be made in {BASE}"
    group = f"{parent}/trial-{os.urandom(4).hex()}"
    try:
        make_group(group, Resources(cpu_quota_us=50_000, memory_bytes=64 << 20))
    except OSError as error:
        return str(error)
    finally:
        remove_groups(group)
    return ""


def oom_files(group: str) -> tuple[str, ...]:
    """Return the files with the number of the group's out-of-memory kills."""
    return (
        str(BASE / "memory" / group / "memory.oom_control"),
        str(BASE / group / "memory.events"),
    )


def groups_below(parent: str) -> list[Path]:
    """Return all groups with this name and their descendants, deepest first."""
    found: list[Path] = []
    tops = [tree / parent for tree in trees()]
    if not own_ids().is_whole or os.geteuid() != 0:
        tops += find_groups(Path(parent).name)
    for each in dict.fromkeys(tops):
        for top, _, _ in os.walk(each, topdown=False):
            found.append(Path(top))
    return found


def remove_groups(parent: str) -> None:
    """Kill all processes in the groups and remove them. Groups that stay busy are kept."""
    for group in groups_below(parent):
        with contextlib.suppress(OSError):  # version 2 kills all processes at once
            _write(group / "cgroup.kill", "1")
        for pid in pids_of(group):
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.kill(pid, signal.SIGKILL)
        with contextlib.suppress(OSError):
            group.rmdir()


def pids_of(group: Path) -> list[int]:
    # runc makes threaded groups below one that has processes, and those list only threads.
    for file in ("cgroup.procs", "cgroup.threads"):
        with contextlib.suppress(OSError):
            return [int(pid) for pid in (group / file).read_text().split() if pid != "0"]
    return []


def set_limits(
    group: str, resources: Resources, base: Path = BASE, weight: Callable[[int], int] = weight_of
) -> None:
    """Change the CPU and memory limits of a running group.

    `weight` converts CPU shares, by default those of a container. Raises OSError.
    """
    if is_one_tree(base):
        quota = resources.cpu_quota_us or "max"
        _write(base / group / "cpu.max", f"{quota} {resources.cpu_period_us}")
        if resources.cpu_shares:
            _write(base / group / "cpu.weight", str(weight(resources.cpu_shares)))
        _write(base / group / "memory.max", str(resources.memory_bytes or "max"))
        return
    cpu = base / "cpu" / group
    _write(cpu / "cpu.cfs_quota_us", str(resources.cpu_quota_us or -1))
    if resources.cpu_shares:
        _write(cpu / "cpu.shares", str(resources.cpu_shares))
    memory = base / "memory" / group / "memory.limit_in_bytes"
    _write(memory, str(resources.memory_bytes or -1))


def set_pids_max(group: str, pids_max: int, base: Path = BASE) -> None:
    """Limit the number of processes in a group and its descendants. Raises OSError."""
    tree = base if is_one_tree(base) else base / "pids"
    _write(tree / group / "pids.max", str(pids_max))


def _write(path: Path, text: str) -> None:
    path.write_text(text)
