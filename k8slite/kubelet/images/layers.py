"""Unpacks an image layer's tar into a directory in overlayfs' format, by containerd's rules.

- A later entry replaces an earlier one, unless both are directories.
- Symbolic links among an entry's parents are followed if they are in the same layer, with the
  layer's directory as the root. Layers are untrusted, and so nothing is written outside of it.
- A parent without an entry of its own is made with the owner, mode and attributes that it has in
  the layers below. If it is a link there, the new directory hides the link.
- Whiteouts (`.wh.NAME`, `.wh..wh..opq`) become those of overlayfs (see `tree.py`).
- The entry for the root is ignored. A user namespace cannot have devices, so they are left out.

The result depends on the layers below, and not on the umask or the locale.
"""

from __future__ import annotations

import contextlib
import errno
import os
import posixpath
import shutil
import stat
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, Final, Self, cast

from k8slite.kubelet.ids import own_ids
from k8slite.kubelet.images.archive import BadArchive
from k8slite.kubelet.images.compression import Reader
from k8slite.kubelet.images.tree import OVERLAY_ATTRIBUTES, attributes_of, opaque_attribute, resolve

WHITEOUT: Final = ".wh."
OPAQUE: Final = ".wh..wh..opq"
XATTR: Final = "SCHILY.xattr."
LAYER_BYTES_MAX: Final = 32 * 1024**3
SECONDS_MAX: Final = 2**63 // 10**9
CHUNK_BYTES: Final = 1 << 20


def unpack_layer(
    stream: Reader, directory: Path, *, owners: bool, below: Sequence[Path] = ()
) -> int:
    """Unpack the layer into `directory`, which must be empty, and return the total size of its
    files in bytes.

    `below` gives the image's layers below this one, uppermost first.

    If `owners` is true, set owners and extended attributes as in the layer; requires root. Raises
    BadArchive, tarfile.TarError (damaged) and OSError (disk full).
    """
    layer = _Layer(str(directory), [str(each) for each in below], owners)
    total = 0
    for tar, member in _members(stream):
        total += member.size
        if total > LAYER_BYTES_MAX:
            raise BadArchive(f"the layer unpacks to more than {LAYER_BYTES_MAX} bytes")
        try:
            layer.add(tar, member)
        except (ValueError, OverflowError) as error:  # a zero byte, or a number out of range
            raise BadArchive(f"the layer's entry {member.name!r} is invalid: {error}") from None
        except OSError as error:
            if error.errno not in (errno.ELOOP, errno.ENAMETOOLONG):
                raise
            raise BadArchive(f"the layer's entry {member.name!r}: {error.strerror}") from None
    layer.date_directories()
    return total


def measure_layer(stream: Reader) -> int:
    """Return the total size of the layer's files in bytes. Raises tarfile.TarError."""
    return sum(member.size for _, member in _members(stream))


# ---------------------------------------------------------------- reading


class _Padded:
    """A stream followed by zeros. `length` counts the bytes of the stream itself.

    Some builders leave out the padding after the last file and the end of the tar, and a layer
    without files may have no bytes at all. `tarfile` accepts neither.
    """

    def __init__(self, stream: Reader) -> None:
        self._stream = stream
        self._zeros = 3 * tarfile.BLOCKSIZE
        self.length = 0

    def read(self, size: int) -> bytes:
        data = self._stream.read(size)
        self.length += len(data)
        if not data:
            data = bytes(min(size, self._zeros))
            self._zeros -= len(data)
        return data


class _Member(tarfile.TarInfo):
    """Reports an invalid header, which `tarfile` would take for the end of the archive."""

    @classmethod
    def fromtarfile(cls, tar: tarfile.TarFile) -> Self:
        try:
            return super().fromtarfile(tar)
        except tarfile.InvalidHeaderError as error:  # type: ignore[attr-defined]  # not in stubs
            raise tarfile.ReadError(str(error)) from None


def _members(stream: Reader) -> Iterator[tuple[tarfile.TarFile, tarfile.TarInfo]]:
    padded = _Padded(stream)
    file = cast("IO[bytes]", padded)
    end = 0
    with tarfile.open(fileobj=file, mode="r|", tarinfo=_Member, encoding="utf-8") as tar:
        for member in tar:
            yield tar, member
            has_data = member.isreg() and not member.issparse()
            end = member.offset_data + (member.size if has_data else 0)
    if end > padded.length:
        raise tarfile.ReadError("unexpected end of data")


def _raw(text: str) -> bytes:
    """Return the bytes of a text in a tar."""
    return text.encode("utf-8", "surrogateescape")


def _split(name: str) -> tuple[str, str]:
    """Return the directory and the last part of a name in a tar; both are empty for the root."""
    path = posixpath.normpath(os.fsdecode(_raw(name)).lstrip("/"))
    if path.partition("/")[0] == "..":
        raise BadArchive(f"the layer's entry {name!r} points outside the image")
    return ("", "") if path == "." else posixpath.split(path)


# ---------------------------------------------------------------- writing


class _Layer:
    """A layer's directory while it is written."""

    def __init__(self, root: str, below: Sequence[str], owners: bool) -> None:
        self._root = root
        self._below = below
        self._owners = owners
        self._parents: dict[str, str] = {}
        """Where directories are on the host, by their names in the tar. A cache."""
        self._directories: list[tarfile.TarInfo] = []
        self._left_out: set[str] = set()

    def add(self, tar: tarfile.TarFile, member: tarfile.TarInfo) -> None:
        directory, name = _split(member.name)
        if not name:
            return
        parent = self._parents.get(directory) or self._make_parents(directory, member)
        if name.startswith(WHITEOUT):
            self._hide(parent, name, member)
            return
        path = f"{parent}/{name}"
        if self._is_impossible(member):
            self._leave_out(path)
            return
        if member.isdir():
            self._directories.append(member)
        if not (member.isdir() and stat.S_ISDIR(_mode_of(path))):
            self._remove(path)
            self._make(tar, member, path)
        if self._owners:
            _set_owner(path, member.uid, member.gid)
            _set_attributes(path, _attributes_in(member))
        if not os.path.islink(path):
            os.chmod(path, member.mode & 0o7777)  # after chown, which clears setuid bits
        _set_time(path, member)

    def date_directories(self) -> None:
        """Set the times of directories again, as making files in them changed these."""
        for member in self._directories:
            with contextlib.suppress(OSError):  # a later entry has removed it
                _set_time(self._find(member.name), member)

    def _is_impossible(self, member: tarfile.TarInfo) -> bool:
        """Return whether it is a device, or a hard link to one, and this process cannot make
        devices.
        """
        if member.islnk():
            return self._find(member.linkname) in self._left_out
        return (member.ischr() or member.isblk()) and not (self._owners and own_ids().is_whole)

    def _leave_out(self, path: str) -> None:
        """Remove and hide what the entry would have replaced."""
        self._remove(path)
        if any(_mode_of(layer + path.removeprefix(self._root)) for layer in self._below):
            os.mknod(path, stat.S_IFCHR, os.makedev(0, 0))
        self._left_out.add(path)

    def _find(self, name: str) -> str:
        """Return where an entry is on the host. If it is a link itself, that is not followed."""
        directory, last = _split(name)
        return posixpath.join(self._root, _resolve_in(self._root, directory), last)

    def _make_parents(self, directory: str, member: tarfile.TarInfo) -> str:
        path = self._root
        for part in filter(None, _resolve_in(self._root, directory).split("/")):
            path = f"{path}/{part}"
            mode = _mode_of(path)
            if not mode:
                self._make_parent(path)
            elif not stat.S_ISDIR(mode):
                raise BadArchive(f"the layer's entry {member.name!r} is below a file")
        self._parents[directory] = path
        return path

    def _make_parent(self, path: str) -> None:
        os.mkdir(path)
        os.chmod(path, 0o755)
        for layer in self._below:
            try:
                model = f"{layer}/{_resolve_in(layer, path.removeprefix(self._root))}"
            except OSError:
                return
            if mode := _mode_of(model):
                if stat.S_ISDIR(mode):
                    copy_metadata(model, path)
                return

    def _hide(self, parent: str, name: str, member: tarfile.TarInfo) -> None:
        if name == OPAQUE:
            if self._below:
                os.setxattr(parent, opaque_attribute(), b"y")
            return
        hidden = name.removeprefix(WHITEOUT)
        if hidden in ("", ".", ".."):
            raise BadArchive(f"the layer's entry {member.name!r} is an invalid whiteout")
        path = f"{parent}/{hidden}"
        if not self._below:
            self._remove(path)
        elif not (mode := _mode_of(path)):
            os.mknod(path, stat.S_IFCHR, os.makedev(0, 0))
        elif stat.S_ISDIR(mode):  # a whiteout hides only what is in the layers below
            os.setxattr(path, opaque_attribute(), b"y")

    def _remove(self, path: str) -> None:
        self._left_out.discard(path)
        mode = _mode_of(path)
        if not mode:
            return
        self._parents.clear()
        if stat.S_ISDIR(mode):
            shutil.rmtree(path)
        else:
            os.unlink(path)

    def _make(self, tar: tarfile.TarFile, member: tarfile.TarInfo, path: str) -> None:
        if member.isdir():
            os.mkdir(path)
        elif member.isreg():
            source = tar.extractfile(member)
            assert source is not None, "regular members have content"
            with open(path, "xb") as file:
                shutil.copyfileobj(source, file, CHUNK_BYTES)
        elif member.issym():
            os.symlink(_raw(member.linkname), path)
        elif member.islnk():
            origin = self._find(member.linkname)
            if stat.S_IFMT(_mode_of(origin)) in (0, stat.S_IFDIR):
                raise BadArchive(
                    f"{member.name!r} is a hard link to {member.linkname!r}, "
                    "which is no file of the same layer"
                )
            os.link(origin, path, follow_symlinks=False)
        elif member.isfifo():
            os.mkfifo(path)
        elif member.isdev():
            kind = stat.S_IFCHR if member.ischr() else stat.S_IFBLK
            os.mknod(path, kind, os.makedev(member.devmajor, member.devminor))
        else:
            raise BadArchive(f"the layer's entry {member.name!r} has unknown type {member.type!r}")


def _mode_of(path: str) -> int:
    """Return the type and mode of a file, or of a link itself; 0 if there is none."""
    try:
        return os.lstat(path).st_mode
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            raise
        return 0


def _resolve_in(root: str, path: str) -> str:
    def read_link(inner: str) -> str | None:
        file = f"{root}/{inner}"
        return os.readlink(file) if stat.S_ISLNK(_mode_of(file)) else None

    return resolve(path, read_link)


def _attributes_in(member: tarfile.TarInfo) -> dict[str, bytes]:
    headers = member.pax_headers
    return {key.removeprefix(XATTR): _raw(headers[key]) for key in headers if key.startswith(XATTR)}


def _set_owner(path: str, uid: int, gid: int) -> None:
    """Set a file's owner and group, skipping IDs that this user namespace does not map."""
    ids = own_ids()
    uid, gid = uid if ids.has_user(uid) else -1, gid if ids.has_group(gid) else -1
    os.chown(path, uid, gid, follow_symlinks=False)


def _set_attributes(path: str, attributes: Mapping[str, bytes]) -> None:
    for name, value in attributes.items():
        if not name.startswith(OVERLAY_ATTRIBUTES):
            with contextlib.suppress(OSError):  # not all file systems and kinds of file have them
                os.setxattr(path, _raw(name), value, follow_symlinks=False)


def _set_time(path: str, member: tarfile.TarInfo) -> None:
    seconds = member.mtime if 0 <= member.mtime < SECONDS_MAX else 0
    os.utime(path, (seconds, seconds), follow_symlinks=False)


def copy_metadata(source: str, target: str) -> None:
    """Give `target` the owner, extended attributes, mode and times of `source`."""
    info = os.lstat(source)
    _set_owner(target, info.st_uid, info.st_gid)
    _set_attributes(target, attributes_of(source))
    if not stat.S_ISLNK(info.st_mode):
        os.chmod(target, stat.S_IMODE(info.st_mode))
    os.utime(target, ns=(info.st_atime_ns, info.st_mtime_ns), follow_symlinks=False)
