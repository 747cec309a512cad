"""Finds the files that a traced thread refers to, and their volumes. Standard library only.

A file is known by its mount and its inode, since it can have several names, or lose the one by
which it was opened. Functions raise OSError.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import re
import stat
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final, NamedTuple

from raftkv.base.linux.syscalls import AT_FDCWD

DELETED: Final = " (deleted)"
LINKS_MAX: Final = 40
ENTRIES_MAX: Final = 20_000
"""How many entries of a volume are searched for the present name of a file."""
OWN_DESCRIPTOR: Final = re.compile(r"/(?:proc/self|proc/thread-self|dev)/fd/(\d+)(.*)", re.DOTALL)


class File(NamedTuple):
    """A file or directory, or a name that does not exist yet."""

    path: str
    """The kernel's name for it in the thread's mount namespace, without symbolic links."""
    mount: int
    status: os.stat_result | None
    handle: str
    """A path below /proc, by which the tracer can open it while the thread is stopped."""

    @property
    def identity(self) -> tuple[int, int | str]:
        return self.mount, self.status.st_ino if self.status else self.path

    @property
    def is_directory(self) -> bool:
        return self.status is not None and stat.S_ISDIR(self.status.st_mode)


class Descriptor(NamedTuple):
    """The state of an open file."""

    position: int
    flags: int
    mount: int


def link_of(tid: int, fd: int) -> str:
    fd = ctypes.c_int(fd).value
    return f"/proc/{tid}/cwd" if fd == AT_FDCWD else f"/proc/{tid}/fd/{fd}"


def descriptor(tid: int, fd: int) -> Descriptor:
    info = os.open(f"/proc/{tid}/fdinfo/{ctypes.c_int(fd).value}", os.O_RDONLY)
    try:
        position, flags, mount = os.read(info, 256).split()[1:6:2]
    finally:
        os.close(info)
    return Descriptor(int(position), int(flags, 8), int(mount))


def by_descriptor(tid: int, fd: int) -> File | None:
    """An open file or directory; None for a socket, a pipe, a device or a file without any name."""
    link = link_of(tid, fd)
    path = os.readlink(link)
    if not path.startswith("/"):
        return None
    status = os.stat(link)
    if not status.st_nlink or stat.S_IFMT(status.st_mode) not in (stat.S_IFREG, stat.S_IFDIR):
        return None
    return File(path, descriptor(tid, fd).mount, status, link)


def by_path(tid: int, path: str, directory: int = AT_FDCWD, *, follows: bool = False) -> File:
    """Resolve a path as the thread sees it, following a final symlink if `follows` is set."""
    if own := OWN_DESCRIPTOR.fullmatch(path):
        directory = int(own[1])
        path = own[2].lstrip("/")
    start = link_of(tid, directory)
    handle = _resolved(f"/proc/{tid}/root", start, path, follows)
    try:
        return _reached(handle, follows or handle == start)
    except FileNotFoundError:
        parent, name = os.path.split(handle)
        above = _reached(parent)
        return File(os.path.join(above.path, name), above.mount, None, handle)


def by_mapping(tid: int, addresses: range, path: str) -> File | None:
    """The file that is mapped at these addresses; None if it has no name."""
    try:
        file = _reached(f"/proc/{tid}/map_files/{addresses.start:x}-{addresses.stop:x}")
    except PermissionError:  # only root may follow those links
        return None if path.endswith(DELETED) else _reached(_top(tid) + path)
    return file if file.status and file.status.st_nlink else None


def _reached(handle: str, follows: bool = True) -> File:
    fd = os.open(handle, os.O_PATH if follows else os.O_PATH | os.O_NOFOLLOW)
    own = os.getpid()
    try:
        return File(os.readlink(link_of(own, fd)), descriptor(own, fd).mount, os.fstat(fd), handle)
    finally:
        os.close(fd)


def _resolved(root: str, start: str, path: str, follows: bool) -> str:
    """Resolve symlinks one at a time, since the kernel would resolve them against our root."""
    handle = root if path.startswith("/") else start
    parts = _parts(path)
    links = 0
    while parts:
        part = parts.pop(0)
        if part == ".." and os.path.samefile(handle, root):
            continue
        if not ((parts or follows) and os.path.islink(f"{handle}/{part}")):
            handle = f"{handle}/{part}"
            continue
        if (links := links + 1) > LINKS_MAX:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
        target = os.readlink(f"{handle}/{part}")
        handle, parts = root if target.startswith("/") else handle, _parts(target) + parts
    return handle


def _parts(path: str) -> list[str]:
    return [part for part in path.split("/") if part not in ("", ".")]


def _top(tid: int) -> str:
    """Return the root of a thread's mount namespace, even if the thread has called chroot."""
    root = f"/proc/{tid}/root"
    return root + "/.." * len(_parts(os.readlink(root)))


class Volumes:
    """A container's volumes. `paths` maps each volume's directory to its path in the manifest."""

    def __init__(self, paths: Mapping[str, str]) -> None:
        self._paths = paths
        self._by_mount: dict[int, list[tuple[str, str]]] = {}
        self._names: dict[object, str] = {}

    def path_of(self, tid: int, file: File) -> str:
        """A file's path as the pod's manifest has it; "" if the file is on no volume."""
        if file.mount not in self._by_mount:
            self._by_mount[file.mount] = sorted(self._on_mount(tid, file.mount), reverse=True)
        for directory, mount_path in self._by_mount[file.mount]:
            if f"{file.path}/".startswith(f"{directory}/"):
                return mount_path + self._name_of(tid, file, directory).removeprefix(directory)
        return ""

    def _on_mount(self, tid: int, mount: int) -> Iterator[tuple[str, str]]:
        top = _top(tid)
        for directory, mount_path in self._paths.items():
            with contextlib.suppress(FileNotFoundError, NotADirectoryError):  # another container's
                found = _reached(_resolved(top, top, directory, follows=True))
                if found.mount == mount:
                    yield found.path, mount_path

    def _name_of(self, tid: int, file: File, directory: str) -> str:
        """The path of a file, or another of its links if that one was deleted."""
        if not (file.status and file.path.endswith(DELETED)):
            return file.path
        top = _top(tid)
        known = self._names.get(file.identity)
        if known and _is_link_to(top + known, file.status):
            return known
        paths = (f"{at}/{name}" for at, _, names in os.walk(top + directory) for name in names)
        links = (path for path in islice(paths, ENTRIES_MAX) if _is_link_to(path, file.status))
        self._names[file.identity] = next(links, file.path.removesuffix(DELETED)).removeprefix(top)
        return self._names[file.identity]


def _is_link_to(path: str, status: os.stat_result) -> bool:
    try:
        return os.path.samestat(os.lstat(path), status)
    except FileNotFoundError:
        return False
