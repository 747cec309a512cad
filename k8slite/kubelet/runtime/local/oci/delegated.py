"""Uses cgroups delegated by systemd to a non-root user, or by an engine to a container.

In cgroup version 2, a group with child groups that have limits must not contain processes itself.
So the processes of the delegated group move to a child group, and the containers' groups are
created beside it.

Standard library only. `base`: the mount point of the hierarchy. `own`: the text of
/proc/self/cgroup.
"""

from __future__ import annotations

import contextlib
import errno
import os
import subprocess
import time
from pathlib import Path
from typing import Final

BASE: Final = Path("/sys/fs/cgroup")
OWN: Final = "k8slite-own"
DELEGATED: Final = "user.delegate"
CONTROLLERS: Final = ("cpu", "memory", "pids")
SYSTEMCTL_SECONDS: Final = 5.0
ATTEMPTS_MAX: Final = 20


def own_group(own: str | None = None) -> str:
    """Return this process's cgroup v2 path from before `settle`, or "" for the root or none."""
    text = Path("/proc/self/cgroup").read_text(errors="surrogateescape") if own is None else own
    lines = [line for line in text.splitlines() if line.startswith("0::/")]
    return lines[0].removeprefix("0::").strip("/").removesuffix(f"/{OWN}") if lines else ""


def delegated_group(base: Path = BASE, own: str | None = None) -> str:
    """This process's delegated cgroup as a path below `base`; "" if there is none."""
    path = own_group(own)
    if not path:
        return ""
    group = base / path
    try:
        there = set((group / "cgroup.controllers").read_text().split())
    except OSError:
        return ""
    files = (group, group / "cgroup.procs", group / "cgroup.subtree_control")
    usable = there.issuperset(CONTROLLERS) and all(os.access(each, os.W_OK) for each in files)
    return path if usable and _is_given(group) else ""


def _is_given(group: Path) -> bool:
    """Return whether systemd has delegated the group.

    Users own other groups too, such as their login session's, but must not create groups there.

    Only the system's manager marks a group; the user's must be asked. Processes in the user
    namespace need not ask again, since they find the group that `settle` has made.
    """
    if (group / OWN).is_dir():
        return True
    with contextlib.suppress(OSError):
        return os.getxattr(group, DELEGATED) == b"1"
    if group.suffix not in (".scope", ".service"):
        return False
    unit = group.name.removeprefix("_")  # systemd's escape for names that the kernel might use
    command = ["systemctl", "--user", "show", "-p", "Delegate", unit]
    try:
        shown = subprocess.run(command, capture_output=True, timeout=SYSTEMCTL_SECONDS, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return False
    return shown.stdout.strip() == b"Delegate=yes"


def settle(base: Path = BASE, own: str | None = None) -> bool:
    """Prepare the delegated group for containers' groups, and return whether limits work."""
    path = delegated_group(base, own)
    if not path:
        return False
    try:
        divide(base / path)
    except OSError:
        return False
    return True


def divide(group: Path) -> None:
    """Move a cgroup's processes to a child, and enable its subtree controllers. Raises OSError."""
    (group / OWN).mkdir(exist_ok=True)
    for attempts_left in reversed(range(ATTEMPTS_MAX)):
        pids = (group / "cgroup.procs").read_text().split()
        if "0" in pids:
            raise OSError(f"{group} has a process of another PID namespace, which cannot be moved")
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                (group / OWN / "cgroup.procs").write_text(pid)
        try:
            enable_controllers(group)
            return
        except OSError as error:
            if error.errno != errno.EBUSY or not attempts_left:
                raise
            time.sleep(0.01)  # a process has forked meanwhile, or is about to end


def enable_controllers(group: Path) -> None:
    (group / "cgroup.subtree_control").write_text(" ".join(f"+{each}" for each in CONTROLLERS))


def is_containers_root(base: Path = BASE) -> bool:
    """Return whether the top of the hierarchy is only that of a cgroup namespace, as in a
    container.
    """
    return (base / "cgroup.type").exists()  # the machine's root has no type


def find_groups(name: str, base: Path = BASE, uid: int | None = None) -> list[Path]:
    """Return the user's cgroups with that name, below any of the user's scopes."""
    top = base / "user.slice" / f"user-{_machines_uid() if uid is None else uid}.slice"
    return sorted(path for path in top.glob(f"**/{name}") if path.is_dir())


def _machines_uid() -> int:
    """Return our user ID outside of our user namespace."""
    own = os.getuid()
    for line in Path("/proc/self/uid_map").read_text().splitlines():
        first, outside, count = map(int, line.split())
        if first <= own < first + count:
            return outside + own - first
    return own
