"""Gives faults access to the files on a pod's volumes. All functions here block.

The injector may be root, and the pod has made the names. So no path is ever handed to the kernel
whole: each name is opened by itself, without following a link, and is judged by its descriptor.
"""

from __future__ import annotations

import contextlib
import errno
import os
import posixpath
import re
import stat
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from k8slite.api.meta import Obj
from k8slite.kubelet.pods import all_containers
from k8slite.lab.injection.processes.pods.volumes import Volume

DEPTH_MAX: Final = 64
CHUNK_BYTES: Final = 1 << 20
ONLY_NAME: Final = os.O_PATH | os.O_NOFOLLOW
"""The flags that open only a name: no link is followed, and no device or pipe is affected."""


class VolumeFile(NamedTuple):
    """A file, by the directory of its volume."""

    volume: Path
    names: tuple[str, ...]
    """The file's path below the volume, split into names."""


class FilesOfPod:
    """Implements `PodFiles` on real volumes.

    Files with several hard links are skipped, because another link may be outside the volume.

    `changed` has the files that were changed. One set for several pods makes each change of a
    shared volume happen once.
    """

    def __init__(self, pod: Obj, volumes: Iterable[Volume], changed: set[VolumeFile]) -> None:
        self._changed = changed
        self._files: dict[str, VolumeFile] = {}
        for volume in volumes:
            mounts = _mounts_of(pod, volume.name)
            for file in _files_in(volume.directory):
                paths = (_path_at(mount, file.names) for mount in mounts)
                if (path := next(filter(None, paths), "")) and file not in changed:
                    self._files.setdefault(path, file)
        self.paths: Sequence[str] = sorted(self._files)

    def used_bytes(self, path: str) -> int:
        with _opened(self._files[path], os.O_RDONLY) as fd:
            for start, end in reversed(_extents(fd)):
                for stop in range(end, start, -CHUNK_BYTES):
                    offset = max(start, stop - CHUNK_BYTES)
                    if data := os.pread(fd, stop - offset, offset).rstrip(b"\0"):
                        return offset + len(data)
        return 0

    def read(self, path: str, offset: int, count: int) -> bytes:
        with _opened(self._files[path], os.O_RDONLY) as fd:
            return os.pread(fd, count, offset)

    def write(self, path: str, offset: int, data: bytes) -> None:
        with self._changing(path) as fd:
            os.pwrite(fd, data, offset)

    def truncate(self, path: str, size: int) -> None:
        with self._changing(path) as fd:
            os.ftruncate(fd, size)

    def sync(self) -> None:
        """Make the changes durable, so that no later power loss undoes them."""
        for file in self._changed.intersection(self._files.values()):
            with _opened(file, os.O_RDONLY) as fd:
                os.fsync(fd)

    @contextlib.contextmanager
    def _changing(self, path: str) -> Iterator[int]:
        """Open a file for writing. It keeps its times, as it does when a disk damages it."""
        with _opened(self._files[path], os.O_WRONLY) as fd:
            before = os.fstat(fd)
            self._changed.add(self._files[path])
            yield fd
            os.utime(fd, ns=(before.st_atime_ns, before.st_mtime_ns))


def _mounts_of(pod: Obj, volume: str) -> list[Obj]:
    """List a volume's writable mounts, with init containers last."""
    containers = (*pod["spec"]["containers"], *all_containers(pod))
    mounts = (mount for each in containers for mount in each.get("volumeMounts") or ())
    return [mount for mount in mounts if mount["name"] == volume and not mount.get("readOnly")]


def _path_at(mount: Obj, names: Sequence[str]) -> str:
    """The path of a file in a container with this mount; "" if the mount does not show it."""
    if mount.get("subPathExpr"):
        return ""  # only the kubelet knows its value, and the rest may be other pods' data
    prefix = Path(mount.get("subPath") or "").parts
    if tuple(names[: len(prefix)]) != prefix:
        return ""
    return posixpath.normpath(posixpath.join("/", mount["mountPath"], *names[len(prefix) :]))


def _files_in(volume: Path) -> list[VolumeFile]:
    found = []
    directories = [tuple[str, ...]()]
    while directories:
        names = directories.pop()
        with contextlib.ExitStack() as stack, contextlib.suppress(_NotOwn, FileNotFoundError):
            fd = _reopen(stack, _walk(stack, volume, names), os.O_RDONLY | os.O_DIRECTORY)
            for name in os.listdir(fd):
                with contextlib.suppress(FileNotFoundError):
                    status = os.stat(name, dir_fd=fd, follow_symlinks=False)
                    if _is_plain(status):
                        found.append(VolumeFile(volume, (*names, name)))
                    elif stat.S_ISDIR(status.st_mode) and len(names) < DEPTH_MAX:
                        directories.append((*names, name))
    return found


class _NotOwn(OSError):
    """A name leads to something else than a file or a directory of the volume."""


def _is_plain(status: os.stat_result) -> bool:
    return stat.S_ISREG(status.st_mode) and status.st_nlink == 1


@contextlib.contextmanager
def _opened(file: VolumeFile, flags: int) -> Iterator[int]:
    with contextlib.ExitStack() as stack:
        fd = _walk(stack, file.volume, file.names)
        if not _is_plain(os.fstat(fd)):
            raise _NotOwn(f"{'/'.join(file.names)!r} is no longer a plain file")
        yield _reopen(stack, fd, flags)


def _walk(stack: contextlib.ExitStack, volume: Path, names: Sequence[str]) -> int:
    """Open a path in a volume, without following symlinks or leaving the volume's mount."""
    stack.callback(os.close, fd := os.open(volume, ONLY_NAME | os.O_DIRECTORY))
    mount = _mount_of(fd)
    for name in names:
        stack.callback(os.close, fd := os.open(name, ONLY_NAME, dir_fd=fd))
        if stat.S_ISLNK(os.fstat(fd).st_mode) or _mount_of(fd) != mount:
            raise _NotOwn(f"{'/'.join(names)!r} leads out of its volume")
    return fd


def _reopen(stack: contextlib.ExitStack, fd: int, flags: int) -> int:
    """Open the very file of a descriptor, whatever has become of its name."""
    stack.callback(os.close, opened := os.open(f"/proc/self/fd/{fd}", flags | os.O_NONBLOCK))
    return opened


def _mount_of(fd: int) -> list[str]:
    """The id of a file's mount. The number of its device would not show a bind mount."""
    return re.findall(r"^mnt_id:.*", Path(f"/proc/self/fdinfo/{fd}").read_text(), re.MULTILINE)


def _extents(fd: int) -> list[tuple[int, int]]:
    """List the start and end offsets of a file's data extents, skipping holes."""
    found, end = [], 0
    try:
        while True:
            start = os.lseek(fd, end, os.SEEK_DATA)
            found.append((start, end := os.lseek(fd, start, os.SEEK_HOLE)))
    except OSError as error:
        if error.errno != errno.ENXIO:  # no data follows
            raise
    return found
