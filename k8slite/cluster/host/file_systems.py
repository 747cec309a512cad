"""Finds out which file system a directory is on, and whether it can hold a cluster."""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from raftkv.base.text_files import read_host_file

FULL_BYTES: Final = 1024 * 1024


def nearest_directory(path: Path) -> Path:
    """The directory itself or, if it does not exist yet, its nearest ancestor that does."""
    return next(each for each in (path, *path.absolute().parents) if os.path.isdir(each))


def is_noexec(directory: Path) -> bool:
    """Whether no program can be run from the existing directory. Raises OSError."""
    return bool(os.statvfs(directory).f_flag & os.ST_NOEXEC)


def is_full(path: Path) -> bool:
    """Whether a path's file system lacks space or inodes. The path need not exist."""
    try:
        disk = os.statvfs(nearest_directory(path))
    except OSError:
        return False
    free = (disk.f_bavail if os.geteuid() else disk.f_bfree) * disk.f_frsize
    # Some file systems report no totals.
    lacks_space = disk.f_blocks and free < FULL_BYTES
    is_exhausted = lacks_space or (disk.f_files and not disk.f_favail)
    return bool(is_exhausted) and not disk.f_flag & os.ST_RDONLY


def why_full(*paths: Path) -> str:
    """Name the first of these paths whose disk is full, and say what to do; "" if there is none."""
    path = next(filter(is_full, paths), None)
    return f"the disk is full: free some space on the file system of {path}" if path else ""


def file_system_of(directory: Path) -> str:
    """The type of the file system of an existing directory, such as "ext4"."""
    with contextlib.suppress(OSError, ValueError):
        fd = os.open(directory, os.O_PATH | os.O_CLOEXEC)
        try:
            about = read_host_file(f"/proc/self/fdinfo/{fd}").split()
        finally:
            os.close(fd)
        mount = about[about.index("mnt_id:") + 1]
        for line in read_host_file("/proc/self/mountinfo").split("\n"):
            if line.startswith(f"{mount} "):
                kind = line.partition(" - ")[2].partition(" ")[0]
                return "overlayfs" if kind == "overlay" else kind
    return "an unknown file system"


def why_unusable(directory: Path) -> str:
    """Explain why an existing directory cannot hold a cluster, or return "" if it can.

    Folders that are shared with a virtual machine, and those of Windows, lack some of it.
    """
    try:
        with (
            _trying("create files"),
            tempfile.TemporaryDirectory(prefix=".k8slite-", dir=directory) as scratch,
            open(f"{scratch}/file", "wb", buffering=0) as file,
        ):
            file.write(b"0")
            with _trying("lock files"):
                fcntl.flock(file, fcntl.LOCK_EX)
            with _trying("create symbolic links"):
                os.symlink("file", f"{scratch}/link")
            with _trying("create Unix sockets"):
                _bind_in(scratch)
    except _Lacking as error:
        return str(error)
    return ""


class _Lacking(Exception):
    """Raised when the file system lacks a required feature."""


@contextlib.contextmanager
def _trying(what: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise _Lacking(f"cannot {what} ({error.strerror})") from error


def _bind_in(directory: str) -> None:
    fd = os.open(directory, os.O_PATH | os.O_CLOEXEC)
    try:
        with socket.socket(socket.AF_UNIX) as sock:
            sock.bind(f"/proc/self/fd/{fd}/socket")  # the directory's own path may be too long
    finally:
        os.close(fd)
