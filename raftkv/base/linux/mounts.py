"""Lists mounts, and deletes directories without descending into a mount."""

from __future__ import annotations

import errno
import os
import re
from pathlib import Path

from raftkv.base.linux.deleting import delete_tree
from raftkv.base.linux.syscalls import MNT_DETACH, MS_PRIVATE, MS_REC, UMOUNT_NOFOLLOW, libc

_ESCAPED = re.compile(rb"\\([0-3][0-7]{2})")


def mount_points(mountinfo: bytes) -> list[Path]:
    """Return the mount points in a mountinfo file; names may be any bytes.

    The kernel escapes white space, backslashes and # as a backslash and three octal digits.
    """
    return [Path(name) for name in _names(mountinfo)]


def _names(mountinfo: bytes) -> list[str]:
    return [
        os.fsdecode(_ESCAPED.sub(lambda found: bytes((int(found[1], 8),)), line.split()[4]))
        for line in mountinfo.split(b"\n")
        if line
    ]


def _own_mount_points() -> list[str]:
    return _names(Path("/proc/self/mountinfo").read_bytes())


def is_mount_point(path: Path) -> bool:
    """Unlike `os.path.ismount`, this finds bind mounts within one file system."""
    return str(path) in _own_mount_points()


def mounts_below(*directories: Path) -> list[Path]:
    """Mount points at or below any of these directories, deepest first."""
    names = _own_mount_points()
    prefixes = tuple(os.path.join(each.parent.resolve() / each.name, "") for each in directories)
    # A node has hundreds of mounts, and comparing them as paths takes ten times as long.
    found = [Path(name) for name in names if f"{name}/".startswith(prefixes)]
    return sorted(found, key=lambda path: len(path.parts), reverse=True)


def unmount_below(directory: Path) -> None:
    """Unmount what can be unmounted, including the mounts that others have hidden."""
    before: list[Path] = []
    while (mounts := mounts_below(directory)) != before:
        for path in mounts:
            libc.umount2(bytes(path), MNT_DETACH)
        before = mounts


def detach_inside(directory: Path) -> None:
    """Unmount what can be unmounted inside a directory, and nothing that was bound there."""
    real = directory.parent.resolve() / directory.name
    for mount in (bytes(path) for path in reversed(mounts_below(directory)) if path != real):
        # Otherwise the unmounting would propagate to the source of a recursive bind mount.
        if libc.mount(None, mount, None, MS_REC | MS_PRIVATE, None) == 0:
            libc.umount2(mount, MNT_DETACH | UMOUNT_NOFOLLOW)


def require_unmounted(*directories: Path) -> None:
    """Raise OSError if anything is mounted at or below these directories."""
    for mount in mounts_below(*directories):
        raise OSError(errno.EBUSY, f"{mount} is still mounted: unmount it first")


def remove_tree(directory: Path, *, ignore_errors: bool = False) -> None:
    """Like `delete_tree`, but delete nothing if the directory contains a mount.

    Raises OSError for a mount even with `ignore_errors`.
    """
    require_unmounted(directory)
    delete_tree(directory, ignore_errors=ignore_errors)
