"""Decodes a stopped thread's syscall into file operations. Standard library only.

Functions raise OSError if the thread was killed or cannot be read, or if the call is bound to fail
because of a bad descriptor, path or address.
"""

from __future__ import annotations

import mmap
import os
from collections.abc import Iterator
from typing import Final, NamedTuple

from k8slite.lab.injection.processes.pods.system_calls import Entry, read_text, read_words
from k8slite.lab.injection.processes.pods.traced_files import (
    File,
    by_descriptor,
    by_mapping,
    by_path,
)
from raftkv.base.linux.syscalls import AT_FDCWD, AT_REMOVEDIR, MS_SYNC, RENAME_NOREPLACE

KINDS: Final = {
    **dict.fromkeys(["create", "mknod", "mkdir", "link", "symlink"], "create"),
    "write": "write",
    **dict.fromkeys(["fsync", "fsyncdir", "syncfs"], "sync"),
    **dict.fromkeys(["truncate", "open-truncate", "fallocate"], "truncate"),
    "rename": "rename",
    **dict.fromkeys(["unlink", "rmdir"], "delete"),
}
"""The kind of point of each operation. The operations open, read and setattr are no points."""
BY_DESCRIPTOR: Final = {
    **dict.fromkeys(["write", "pwrite64", "writev", "pwritev", "pwritev2"], (("write", 0),)),
    **dict.fromkeys(["splice", "copy_file_range"], (("read", 0), ("write", 2))),
    "sendfile": (("read", 1), ("write", 0)),
    **dict.fromkeys(["fsync", "fdatasync"], (("fsync", 0),)),
    "syncfs": (("syncfs", 0),),
    "ftruncate": (("truncate", 0),),
    "fallocate": (("fallocate", 0),),
    **dict.fromkeys(["read", "pread64", "readv", "preadv", "preadv2"], (("read", 0),)),
    **dict.fromkeys(["fchmod", "fchown"], (("setattr", 0),)),
}
"""For a system call, its operations, each with the position of its descriptor."""
BY_PATH: Final[dict[str, tuple[str, int | None, int]]] = {
    "mkdir": ("mkdir", None, 0), "mkdirat": ("mkdir", 0, 1),
    "mknod": ("mknod", None, 0), "mknodat": ("mknod", 0, 1),
    "link": ("link", None, 1), "linkat": ("link", 2, 3),
    "symlink": ("symlink", None, 1), "symlinkat": ("symlink", 1, 2),
    "truncate": ("truncate", None, 0),
    "unlink": ("unlink", None, 0), "rmdir": ("rmdir", None, 0), "unlinkat": ("unlink", 0, 1),
    "rename": ("rename", None, 0), "renameat": ("rename", 0, 1), "renameat2": ("rename", 0, 1),
    **dict.fromkeys(["chmod", "chown", "lchown", "utime", "utimes"], ("setattr", None, 0)),
    **dict.fromkeys(["fchmodat", "fchmodat2", "fchownat", "utimensat"], ("setattr", 0, 1)),
}  # fmt: skip
"""For a system call, its operation and the positions of its directory and its path."""
FOLLOW_LINKS: Final = ("truncate", "chmod", "chown", "utime", "utimes", "fchmodat")
ASYNCHRONOUS: Final = {0: "read", 1: "write", 2: "fsync", 3: "fsync", 7: "read", 8: "write"}
"""The operations of io_submit, from linux/aio_abi.h."""


class FileCall(NamedTuple):
    """The operation that a syscall performs on a file."""

    operation: str
    file: File
    position: int
    """The argument that leads to the file. With -1 in its place, the call does nothing."""
    to: File | None = None
    is_temporary: bool = False
    """Whether it creates the file as mkstemp does."""

    @property
    def kind(self) -> str:
        """The kind of its point; "" if it changes no data."""
        return KINDS.get(self.operation, "")


def file_calls(tid: int, entry: Entry, only_points: bool) -> list[FileCall]:
    """Decode the file operations of a pending syscall. A copy is both a read and a write."""
    if entry.name in BY_DESCRIPTOR:
        calls = _on_descriptors(tid, entry, only_points)
    elif entry.name in BY_PATH:
        calls = _on_path(tid, entry)
    elif entry.name in ("open", "creat", "openat", "openat2"):
        calls = _opening(tid, entry, only_points)
    elif entry.name == "io_submit":
        calls = _submitted(tid, entry)
    elif entry.name == "msync" and entry.arguments[2] & MS_SYNC:
        calls = (FileCall("fsync", each, 0) for each in mapped_files(tid, entry.arguments[0]))
    else:
        return []
    return list(calls)


def mapped_for_writing(tid: int, entry: Entry) -> File | None:
    """The file that a call of mmap makes writable through memory."""
    _, _, protection, flags, fd, _ = entry.arguments
    is_shared_file = flags & mmap.MAP_SHARED and not flags & mmap.MAP_ANONYMOUS
    return by_descriptor(tid, fd) if is_shared_file and protection & mmap.PROT_WRITE else None


def mapped_files(tid: int, address: int | None = None) -> Iterator[File]:
    """The files that a process can write through memory: all, or that at an address."""
    with open(f"/proc/{tid}/maps", errors="surrogateescape") as lines:
        for line in lines:
            addresses, permissions, *_, path = line.rstrip("\n").split(maxsplit=5)
            if permissions[1::2] != "ws" or not path.startswith("/"):
                continue
            span = range(*(int(each, 16) for each in addresses.split("-")))
            if (address is None or address in span) and (file := by_mapping(tid, span, path)):
                yield file


def _on_descriptors(tid: int, entry: Entry, only_points: bool) -> Iterator[FileCall]:
    for operation, position in BY_DESCRIPTOR[entry.name]:
        is_wanted = operation in KINDS or not only_points
        if is_wanted and (file := by_descriptor(tid, entry.arguments[position])):
            is_of_directory = operation == "fsync" and file.is_directory
            yield FileCall("fsyncdir" if is_of_directory else operation, file, position)


def _named(tid: int, entry: Entry, directory: int | None, name: int, follows: bool = False) -> File:
    """The file that the arguments at these positions name. utimensat needs no path."""
    path = read_text(tid, entry.arguments[name]) if entry.arguments[name] else ""
    start = AT_FDCWD if directory is None else entry.arguments[directory]
    return by_path(tid, path, start, follows=follows)


def _on_path(tid: int, entry: Entry) -> Iterator[FileCall]:
    operation, directory, name = BY_PATH[entry.name]
    file = _named(tid, entry, directory, name, entry.name in FOLLOW_LINKS)
    to = None
    if bool(file.status) == (KINDS.get(operation) == "create"):
        return  # it is going to fail with EEXIST or ENOENT
    if entry.name == "unlinkat" and entry.arguments[2] & AT_REMOVEDIR:
        operation = "rmdir"
    if operation == "rename":
        to = _named(tid, entry, None, 1) if directory is None else _named(tid, entry, 2, 3)
        if entry.name == "renameat2" and entry.arguments[4] & RENAME_NOREPLACE and to.status:
            return
    yield FileCall(operation, file, name, to)


def _submitted(tid: int, entry: Entry) -> Iterator[FileCall]:
    """The first request of a call of io_submit."""
    (address,) = read_words(tid, entry.arguments[2], 1)
    word = read_words(tid, address, 3)[2]  # of a struct iocb: its operation, priority and file
    if (operation := ASYNCHRONOUS.get(word & 0xFFFF)) and (file := by_descriptor(tid, word >> 32)):
        yield FileCall(operation, file, 2)


def _opening(tid: int, entry: Entry, only_points: bool) -> Iterator[FileCall]:
    directory, name = (0, 1) if entry.name.startswith("openat") else (None, 0)
    flags, mode = entry.arguments[name + 1 : name + 3]
    if entry.name == "creat":
        flags = os.O_CREAT | os.O_TRUNC
    elif entry.name == "openat2":
        flags, mode = read_words(tid, entry.arguments[2], 2)
    if flags & os.O_PATH or (only_points and not flags & (os.O_CREAT | os.O_TRUNC)):
        return
    is_exclusive = bool(flags & os.O_CREAT and flags & os.O_EXCL)
    file = _named(tid, entry, directory, name, not (is_exclusive or flags & os.O_NOFOLLOW))
    if not file.status and flags & os.O_CREAT:
        yield FileCall("create", file, name, is_temporary=is_exclusive and mode & 0o777 == 0o600)
    elif file.status and not (is_exclusive or file.is_directory):
        yield FileCall("open-truncate" if flags & os.O_TRUNC else "open", file, name)
