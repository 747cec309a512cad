"""Copies the directories of volumes, nodes and images into a backup, and back.

Owners, modes, times, links, pipes and extended attributes are kept, and so are overlayfs' whiteouts
and opaque directories. Sockets and devices are left out. A non-root user calls these functions in
a user namespace, so that the owners in a backup are always those that containers see.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
import tarfile
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote_to_bytes

from k8slite.cluster.backup import sparse
from k8slite.cluster.backup.archive import SPARSE_SIZE, Content, Writer, is_in_content
from k8slite.kubelet.ids import change_owner
from k8slite.kubelet.images.tree import opaque_attribute
from raftkv.base.linux.deleting import delete_tree

ATTRIBUTE: Final = "K8SLITE.xattr."
"""The prefix of extended attributes in an entry's header. Names and values are URL-encoded."""
OPAQUE: Final = "K8SLITE.opaque"
"""Marks an opaque directory, whose attribute has another name for root than for other users."""
KEPT_ATTRIBUTES: Final = ("user.", "security.capability", "system.posix_acl_")
DEPTH_MAX: Final = 200
TYPES: Final = {
    stat.S_IFREG: tarfile.REGTYPE,
    stat.S_IFDIR: tarfile.DIRTYPE,
    stat.S_IFLNK: tarfile.SYMTYPE,
    stat.S_IFIFO: tarfile.FIFOTYPE,
    stat.S_IFCHR: tarfile.CHRTYPE,
}
OPEN: Final = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC


def pack(writer: Writer, directory: Path, wanted: Callable[[str], bool]) -> None:
    """Add the directory under its name, with the relative paths in it that are `wanted`.

    Pods may change the files meanwhile. No link is ever followed, so they cannot make the backup
    read a file of the host. Raises OSError.
    """
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        writer.add(_entry(directory.name, os.fstat(fd)))
        links: dict[tuple[int, int], str] = {}
        for child in sorted(os.listdir(fd)):
            _pack(writer, fd, f"{directory.name}/{child}", links, wanted)
    finally:
        os.close(fd)


def _pack(
    writer: Writer,
    parent: int,
    name: str,
    links: dict[tuple[int, int], str],
    wanted: Callable[[str], bool],
) -> None:
    """Add a child of the open directory. `links` has the first name of each hard-linked file."""
    if not wanted(name.partition("/")[2]):
        return
    base = name.rpartition("/")[2]
    fd = -1
    if name.count("/") > DEPTH_MAX:
        raise OSError(errno.ENAMETOOLONG, "directories are nested too deeply", name[:200])
    with contextlib.ExitStack() as stack:
        try:
            info = os.stat(base, dir_fd=parent, follow_symlinks=False)
            if stat.S_ISREG(info.st_mode) or stat.S_ISDIR(info.st_mode):
                fd = os.open(base, OPEN, dir_fd=parent)
                stack.callback(os.close, fd)
                info = os.fstat(fd)
            target = os.readlink(base, dir_fd=parent) if stat.S_ISLNK(info.st_mode) else ""
        except FileNotFoundError:
            return  # deleted since the directory was listed
        except OSError as error:
            raise OSError(error.errno, error.strerror, name) from error
        if stat.S_IFMT(info.st_mode) not in TYPES or (stat.S_ISCHR(info.st_mode) and info.st_rdev):
            return
        entry = _entry(name, info)
        entry.linkname = target
        entry.pax_headers = _attributes(fd) if fd >= 0 else {}
        if entry.isdir():
            writer.add(entry)
            for child in sorted(os.listdir(fd)):
                _pack(writer, fd, f"{name}/{child}", links, wanted)
        elif entry.isreg():
            is_shared = info.st_nlink > 1 and is_in_content(name)
            first = links.setdefault((info.st_dev, info.st_ino), name) if is_shared else name
            if first == name:
                _add_file(writer, entry, fd, info.st_size)
            else:
                entry.type, entry.linkname = tarfile.LNKTYPE, first
                writer.add(entry)
        elif is_in_content(name):
            writer.add(entry)


def _add_file(writer: Writer, entry: tarfile.TarInfo, fd: int, size: int) -> None:
    extents = sparse.Extents(fd, sparse.extents_of(fd, size))
    entry.size = min(size, extents.size)
    if entry.size < size:
        entry.pax_headers = {**entry.pax_headers, SPARSE_SIZE: str(size)}
    writer.add(entry, extents if entry.size < size else _Padded(fd))


def _entry(name: str, info: os.stat_result) -> tarfile.TarInfo:
    entry = tarfile.TarInfo(name)
    entry.type, entry.mode = TYPES[stat.S_IFMT(info.st_mode)], stat.S_IMODE(info.st_mode)
    # Without a user namespace, the user takes the place of root.
    entry.uid = 0 if info.st_uid == os.geteuid() else info.st_uid
    entry.gid = 0 if info.st_gid == os.getegid() else info.st_gid
    entry.mtime = int(info.st_mtime)
    return entry


def _attributes(fd: int) -> dict[str, str]:
    found = {}
    with contextlib.suppress(OSError):  # the file system has none, or one was just removed
        for name in os.listxattr(fd):
            if name == opaque_attribute():
                found[OPAQUE] = "y"
            elif _is_kept(name):
                found[ATTRIBUTE + quote(os.fsencode(name))] = quote(os.getxattr(fd, name))
    return found


def _is_kept(attribute: str) -> bool:
    return attribute.startswith(KEPT_ATTRIBUTES) and not attribute.startswith("user.overlay.")


class _Padded:
    """Reads a file, and zeros after its end, as it may have shrunk since its header was written."""

    def __init__(self, fd: int) -> None:
        self._fd = fd

    def read(self, size: int) -> bytes:
        return os.read(self._fd, size).ljust(size, b"\0")


def unpack(entries: Iterable[tuple[tarfile.TarInfo, Content]], root: Path, *, owners: bool) -> None:
    """Create entries that `archive.entries` has checked, below `root`, in place of any others.

    `owners`: whether files get their recorded owners. Raises OSError, BadBackup.
    """
    directories = []
    for entry, content in entries:
        path = root / entry.name
        if "/" not in entry.name:
            continue  # the cluster's own directory, which only its owner may enter
        if os.path.lexists(path) and not (entry.isdir() and stat.S_ISDIR(path.lstat().st_mode)):
            delete_tree(path)
        if entry.isdir():
            path.mkdir(mode=0o700, exist_ok=True)
            directories.append(entry)
        elif entry.islnk():
            os.link(root / entry.linkname, path, follow_symlinks=False)
        else:
            _create(path, entry, content)
            _finish(path, entry, owners=owners)
    for entry in reversed(directories):  # now, since a directory may be read-only
        _finish(root / entry.name, entry, owners=owners)


def _create(path: Path, entry: tarfile.TarInfo, content: Content) -> None:
    if entry.issym():
        path.symlink_to(entry.linkname)
    elif entry.isreg() and SPARSE_SIZE in entry.pax_headers:
        with open(path, "xb") as file:
            sparse.write_extents(content, int(entry.pax_headers[SPARSE_SIZE]), file)
    elif entry.isreg():
        with open(path, "xb") as file:
            for chunk in content.chunks():
                if chunk.strip(b"\0"):
                    file.write(chunk)
                else:
                    file.seek(len(chunk), os.SEEK_CUR)  # Format 1 has holes as zeros.
            file.truncate()
    else:
        os.mknod(path, 0o600 | (stat.S_IFIFO if entry.isfifo() else stat.S_IFCHR), 0)


def _finish(path: Path, entry: tarfile.TarInfo, *, owners: bool) -> None:
    if owners and os.geteuid() == 0:
        change_owner(path, entry.uid, entry.gid)  # first, as it clears setuid and capabilities
    if entry.isdir() and OPAQUE in entry.pax_headers:
        os.setxattr(path, opaque_attribute(), b"y")
    for key, value in entry.pax_headers.items():
        name = os.fsdecode(unquote_to_bytes(key.removeprefix(ATTRIBUTE)))
        if key.startswith(ATTRIBUTE) and _is_kept(name):
            with contextlib.suppress(
                OSError, ValueError
            ):  # not on this file system, or as this user
                os.setxattr(path, name, unquote_to_bytes(value), follow_symlinks=False)
    if not entry.issym():
        path.chmod(stat.S_IMODE(entry.mode))
    os.utime(path, (entry.mtime, entry.mtime), follow_symlinks=False)
