"""Mount and file helpers that all parts of the shim share. Standard library only."""

from __future__ import annotations

import ctypes
import json
import os
from collections.abc import Callable
from typing import Any

from raftkv.base.linux.syscalls import (
    AT_FDCWD,
    AT_RECURSIVE,
    AT_SYMLINK_NOFOLLOW,
    MOVE_MOUNT_F_EMPTY_PATH,
    OPEN_TREE_CLONE,
    SYS_MOVE_MOUNT,
    SYS_OPEN_TREE,
    libc,
)


class Failure(Exception):
    """Raised when the start failed. The message is shown to users."""


def check(result: int, what: str) -> None:
    if result != 0:
        number = ctypes.get_errno()
        raise Failure(f"{what}: {os.strerror(number)}")


def run_in_child(work: Callable[[], None], what: str) -> None:
    """Do work in a forked process, which may enter namespaces. Raises Failure, naming `what`."""
    reader, writer = os.pipe2(os.O_CLOEXEC)
    child = os.fork()
    if child == 0:
        code = 1
        try:
            work()
            code = 0
        except (Failure, OSError) as error:
            os.write(writer, str(error).encode())
        finally:
            os._exit(code)
    os.close(writer)
    with os.fdopen(reader) as pipe:
        problem = pipe.read()
    if os.waitpid(child, 0)[1]:
        raise Failure(f"cannot {what}: {problem or 'it was killed'}")


def write_json(path: str, value: dict[str, Any]) -> None:
    temporary = f"{path}.tmp"
    with open(temporary, "w") as file:
        json.dump(value, file)
    os.rename(temporary, path)


def start_time(pid: int) -> int:
    """Return the process's start time in clock ticks since boot.

    Together with the pid it is unique.
    """
    with open(f"/proc/{pid}/stat", "rb") as file:
        return int(file.read().rpartition(b")")[2].split()[19])


def mount(source: str, target: str, kind: str, flags: int, options: str) -> None:
    check(
        libc.mount(source.encode(), target.encode(), kind.encode(), flags, options.encode()),
        f"mount {kind or 'change'} on {target}",
    )


def copy_mount(path: str, *, follows_link: bool = True) -> int:
    """Clone a mount and return its file descriptor. A shared mount keeps its peer group."""
    flags = OPEN_TREE_CLONE | AT_RECURSIVE | os.O_CLOEXEC
    flags |= 0 if follows_link else AT_SYMLINK_NOFOLLOW
    fd = int(libc.syscall(SYS_OPEN_TREE, AT_FDCWD, path.encode(), flags))
    check(min(fd, 0), f"copy the mount of {path}")
    return fd


def attach_mount(fd: int, path: str) -> None:
    """Attach a mount from `copy_mount`, and close its file descriptor."""
    moved = libc.syscall(SYS_MOVE_MOUNT, fd, b"", AT_FDCWD, path.encode(), MOVE_MOUNT_F_EMPTY_PATH)
    check(moved, f"mount on {path}")
    os.close(fd)
