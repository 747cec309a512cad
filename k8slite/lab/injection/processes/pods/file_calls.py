"""Tells what a system call of a stopped thread does to which file. Standard library only.

Paths are those that the thread's container sees. Functions raise OSError if the thread was killed,
or if the call is bound to fail because of a bad descriptor or address.
"""

from __future__ import annotations

import ctypes
import mmap
import os
import stat
from collections.abc import Iterator
from typing import Final, NamedTuple

from k8slite.lab.injection.processes.pods.system_calls import Entry, read_text, read_words

AT_FDCWD: Final = -100
NO_FILES: Final = ("/dev/", "/proc/", "/sys/", "/memfd:")
DELETED: Final = " (deleted)"
VECTORS_MAX: Final = 1024

BY_DESCRIPTOR: Final = {
    **dict.fromkeys(["write", "pwrite64", "writev", "pwritev", "pwritev2"], ("write", 0)),
    **dict.fromkeys(["splice", "copy_file_range"], ("write", 2)),
    "sendfile": ("write", 0),
    **dict.fromkeys(["fsync", "fdatasync", "syncfs"], ("sync", 0)),
    **dict.fromkeys(["ftruncate", "fallocate"], ("truncate", 0)),
    **dict.fromkeys(["read", "pread64", "readv", "preadv"], ("read", 0)),
}
"""For a system call, its kind and the position of its descriptor."""
BY_PATH: Final = {
    "mkdir": ("create", None, 0), "mkdirat": ("create", 0, 1),
    "link": ("create", None, 1), "linkat": ("create", 2, 3),
    "symlink": ("create", None, 1), "symlinkat": ("create", 1, 2),
    "truncate": ("truncate", None, 0),
    "unlink": ("delete", None, 0), "rmdir": ("delete", None, 0), "unlinkat": ("delete", 0, 1),
    "rename": ("rename", None, 0), "renameat": ("rename", 0, 1), "renameat2": ("rename", 0, 1),
}  # fmt: skip
"""For a system call, its kind and the positions of its directory and its path."""
ASYNCHRONOUS: Final = {1: "write", 2: "sync", 3: "sync", 8: "write"}
"""The operations of io_submit, from linux/aio_abi.h."""
LENGTHS: Final = {"write": 2, "pwrite64": 2, "sendfile": 3, "splice": 4, "copy_file_range": 4}
"""The position of the number of bytes, for the writes that have no vector."""


class FileCall(NamedTuple):
    """What a system call does to a file."""

    kind: str
    """One of create, write, sync, truncate, rename and delete; or open or read."""
    path: str
    to: str = ""
    is_temporary: bool = False
    """Whether it creates the file as mkstemp does."""


def file_call(tid: int, entry: Entry, with_reads: bool) -> FileCall | None:
    """What a call is about to do; None if it changes no file, and reads none that we look for."""
    if entry.name in BY_DESCRIPTOR:
        kind, position = BY_DESCRIPTOR[entry.name]
        if kind == "read" and not with_reads:
            return None
        call: FileCall | None = FileCall(kind, _file_of(tid, entry.arguments[position]))
    elif entry.name in BY_PATH:
        call = _by_path(tid, entry)
    elif entry.name in ("open", "creat", "openat", "openat2"):
        call = _opening(tid, entry, with_reads)
    elif entry.name == "io_submit":
        call = _submitted(tid, entry)
    elif entry.name == "msync":
        paths = (path for span, path in shared_mappings(tid) if entry.arguments[0] in span)
        call = FileCall("sync", next(paths, ""))
    else:
        return None
    return call if call and call.path and not call.path.startswith(NO_FILES) else None


def mapped_for_writing(tid: int, entry: Entry) -> str:
    """The file that a call of mmap makes writable through memory, or ""."""
    _, _, protection, flags, fd, _ = entry.arguments
    is_shared_file = flags & mmap.MAP_SHARED and not flags & mmap.MAP_ANONYMOUS
    return _file_of(tid, fd) if is_shared_file and protection & mmap.PROT_WRITE else ""


def shared_mappings(tid: int) -> Iterator[tuple[range, str]]:
    """The addresses and the path of each file that a process can write through memory."""
    with open(f"/proc/{tid}/maps", errors="replace") as file:
        for line in file:
            addresses, permissions, *_, path = line.rstrip("\n").split(maxsplit=5)
            if permissions[1::2] == "ws" and not path.endswith(DELETED):
                start, end = (int(each, 16) for each in addresses.split("-"))
                yield range(start, end), path


def halved(tid: int, entry: Entry) -> Entry | None:
    """A write of about the first half of this one's bytes; None if it has too few."""
    name, arguments = entry.name, list(entry.arguments)
    if name == "io_submit":
        return None
    if name in LENGTHS:
        arguments[LENGTHS[name]] //= 2
        return Entry(name, arguments) if arguments[LENGTHS[name]] else None
    words = read_words(tid, arguments[1], 2 * max(0, min(arguments[2], VECTORS_MAX)))
    filled = [index for index, length in enumerate(words[1::2]) if length]
    if len(filled) > 1:
        arguments[2] = filled[len(filled) // 2]
        return Entry(name, arguments)
    if not filled:
        return None
    # The program's memory stays as it is, so a single buffer is written by a plain call.
    arguments[1:3] = words[2 * filled[0] : 2 * filled[0] + 2]
    has_offset = name != "writev" and arguments[3] >= 0
    return halved(tid, Entry("pwrite64" if has_offset else "write", arguments))


def _file_of(tid: int, fd: int) -> str:
    """The path of an open file or directory; "" for a socket, a pipe or a deleted file."""
    link = f"/proc/{tid}/fd/{ctypes.c_int(fd).value}"
    path = os.readlink(link)
    if not path.startswith("/") or path.endswith(DELETED):
        return ""
    return "" if stat.S_ISFIFO(os.stat(link).st_mode) else path


def _located(tid: int, entry: Entry, directory: int | None, name: int) -> tuple[str, bool]:
    """The whole path in the arguments at these positions, and whether it exists."""
    path = read_text(tid, entry.arguments[name])
    if not path.startswith("/"):
        fd = AT_FDCWD if directory is None else ctypes.c_int(entry.arguments[directory]).value
        start = os.readlink(f"/proc/{tid}/cwd" if fd == AT_FDCWD else f"/proc/{tid}/fd/{fd}")
        path = os.path.join(start, path)
    parent, last = os.path.split(os.path.normpath(path))
    path = os.path.join(_without_links(f"/proc/{tid}/root", parent), last)
    return path, os.path.lexists(f"/proc/{tid}/root{path}")


def _without_links(root: str, path: str, links_left: int = 8) -> str:
    """Resolve symbolic links as a process with this root does, so that a file has one name."""
    resolved = "/"
    for part in filter(None, path.split("/")):
        parent, resolved = resolved, os.path.join(resolved, part)
        if links_left and os.path.islink(root + resolved):
            target = os.path.normpath(os.path.join(parent, os.readlink(root + resolved)))
            resolved = _without_links(root, target, links_left - 1)
    return resolved


def _by_path(tid: int, entry: Entry) -> FileCall | None:
    kind, directory, name = BY_PATH[entry.name]
    path, exists = _located(tid, entry, directory, name)
    if exists == (kind == "create"):
        return None  # it is going to fail with EEXIST or ENOENT
    if kind != "rename":
        return FileCall(kind, path)
    to, _ = _located(tid, entry, None, 1) if directory is None else _located(tid, entry, 2, 3)
    return FileCall(kind, path, to)


def _submitted(tid: int, entry: Entry) -> FileCall | None:
    """The first request of a call of io_submit."""
    (address,) = read_words(tid, entry.arguments[2], 1)
    word = read_words(tid, address, 3)[2]  # of a struct iocb: its operation, priority and file
    kind = ASYNCHRONOUS.get(word & 0xFFFF)
    return FileCall(kind, _file_of(tid, word >> 32)) if kind else None


def _opening(tid: int, entry: Entry, with_reads: bool) -> FileCall | None:
    directory, name = (0, 1) if entry.name.startswith("openat") else (None, 0)
    flags, mode = entry.arguments[name + 1 : name + 3]
    if entry.name == "creat":
        flags = os.O_CREAT | os.O_TRUNC
    elif entry.name == "openat2":
        flags, mode = read_words(tid, entry.arguments[2], 2)
    if not (with_reads or flags & (os.O_CREAT | os.O_TRUNC)):
        return None
    path, exists = _located(tid, entry, directory, name)
    if not exists and flags & os.O_CREAT:
        is_temporary = bool(flags & os.O_EXCL) and mode & 0o777 == 0o600
        return FileCall("create", path, is_temporary=is_temporary)
    if exists and flags & os.O_TRUNC:
        return FileCall("truncate", path)
    return FileCall("open", path) if exists and with_reads else None
