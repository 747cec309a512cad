"""Reads and writes the backup file format, a gzipped tar archive.

    backup.json        the format's version and the cluster's options (`manifest.py`); the first
    objects            all keys of the store at one revision (`objects.py`)
    pki/NAME           certificates and keys
    config/NAME        the files that flags of `up` name (`settings.py`)
    manifests/NODE/..  static pods
    volumes/, images/  directory trees, on request (`trees.py`, `sparse.py`)
    nodes/NODE/..      with volumes, the data on the disks of nodes (`node_disks.py`)
    SHA256             the digest of all entries before it; the last

An archive is untrusted. `entries` yields only what is safe to write below a new directory: an
entry's parent is always a directory of the same archive, so no path leads through a link.
"""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import re
import sys
import tarfile
import time
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from typing import IO, Final, Protocol, cast

from isal import igzip

MANIFEST: Final = "backup.json"
OBJECTS: Final = "objects"
SNAPSHOT: Final = "etcd.db"
"""It replaces OBJECTS in the backup of an upstream cluster."""
DIGEST: Final = "SHA256"
TREES: Final = ("volumes", "nodes", "images")
SPARSE_SIZE: Final = "K8SLITE.size"
"""The header of a file with holes."""
FILE_BYTES_MAX: Final = 16 * 1024**2
"""The limit for keys and configuration files."""
FILES_BYTES_MAX: Final = 4 * 1024**3
"""The limit for all that is outside of the trees, as it is read into memory. The store's quota is
half of this.
"""
CHUNK_BYTES: Final = 1024**2
NAME_BYTES_MAX: Final = 255
PATH_BYTES_MAX: Final = 4095
COMPRESSION: Final = 1
"""ISA-L's level 1 packs as well as zlib's, three times as fast. Volumes may be large."""

_FILE: Final = re.compile(
    r"backup\.json|objects|etcd\.db|(pki|config|manifests/[a-z0-9][-.a-z0-9]*)/[^/]+"
)
_CONTENT: Final = re.compile(
    r"(volumes|images/layers/chains|images/layers(?!/chains/))/[^/]+/.+"
    r"|nodes/[^/]+/(disk/root|disk/upper/[^/]+|var-log|plugins)/.+",
    re.DOTALL,
)
_DAMAGE: Final = (tarfile.TarError, gzip.BadGzipFile, zlib.error, EOFError, ValueError)


class BadBackup(Exception):
    """Raised when a file is not a backup, or is damaged or unsafe."""


class Readable(Protocol):
    def read(self, size: int, /) -> bytes: ...


class Content:
    """A reader for one archive entry, which feeds all bytes read into the archive's digest."""

    def __init__(self, source: Readable, digest: hashlib._Hash) -> None:
        self._source = source
        self._digest = digest

    def read(self, size: int = CHUNK_BYTES) -> bytes:
        data = self._source.read(size)
        self._digest.update(data)
        return data

    def chunks(self, limit: int = sys.maxsize) -> Iterator[bytes]:
        """The rest of the data, or the next `limit` bytes of it. Raises BadBackup."""
        with _damage_reported():
            while limit and (chunk := self.read(min(limit, CHUNK_BYTES))):
                limit -= len(chunk)
                yield chunk


def is_in_content(name: str) -> bool:
    """Whether an entry is in a volume, a node's disk or a layer, where links and pipes may be."""
    return _CONTENT.fullmatch(name) is not None


def _header(entry: tarfile.TarInfo) -> bytes:
    attributes = sorted(item for item in entry.pax_headers.items() if item[0].startswith("K8SLITE"))
    fields = entry.name, entry.type.decode(), entry.size, entry.linkname, entry.mode
    return json.dumps([*fields, entry.uid, entry.gid, attributes]).encode()


# --- writing -------------------------------------------------------------------------------------


class Writer:
    """Adds entries to an archive. Created by `open_writer`; its methods raise OSError."""

    def __init__(self, tar: tarfile.TarFile) -> None:
        self._tar = tar
        self.digest = hashlib.sha256()

    def add(self, entry: tarfile.TarInfo, source: Readable | None = None) -> None:
        self.digest.update(_header(entry))
        self._tar.addfile(entry, Content(source, self.digest) if source else None)

    def add_file(self, name: str, data: bytes) -> None:
        entry = tarfile.TarInfo(name)
        entry.size, entry.mode, entry.mtime = len(data), 0o600, int(time.time())
        self.add(entry, io.BytesIO(data))


@contextmanager
def open_writer(file: IO[bytes]) -> Iterator[Writer]:
    """Write an archive into the file. It gets its digest only if the block succeeds."""
    with (
        igzip.IGzipFile("", "wb", COMPRESSION, file) as compressed,  # type: ignore[no-untyped-call]
        tarfile.open(fileobj=compressed, mode="w:", encoding="utf-8") as tar,
    ):
        writer = Writer(tar)
        yield writer
        writer.add_file(DIGEST, writer.digest.hexdigest().encode())
    file.flush()


# --- reading -------------------------------------------------------------------------------------


class _Uncompressed(gzip.GzipFile):
    """Refuses large reads, since tarfile reads an extended header of any size into memory."""

    def read(self, size: int | None = -1) -> bytes:
        if size is None or not 0 <= size <= 2 * CHUNK_BYTES:
            raise BadBackup("it has a header of absurd size")
        return super().read(size)


@contextmanager
def _damage_reported() -> Iterator[None]:
    try:
        yield
    except (*_DAMAGE, RecursionError) as error:
        raise BadBackup(f"it is damaged or incomplete ({error})") from error


def entries(file: IO[bytes]) -> Iterator[tuple[tarfile.TarInfo, Content]]:
    """Yield each entry with its data. Raises BadBackup, OSError.

    The digest is checked after the last entry. So read an archive to its end once before using it.
    """
    file.seek(0)
    if file.read(2) != b"\x1f\x8b":
        raise BadBackup("it is not a backup of k8slite")
    file.seek(0)
    digest = hashlib.sha256()
    checker = _Checker()
    with _Uncompressed(fileobj=file, mode="rb") as stream:
        with _damage_reported():
            tar = tarfile.TarFile(fileobj=stream, encoding="utf-8")
        while (entry := _next(tar)).name != DIGEST or not checker.has_begun:
            checker.check(entry)
            digest.update(_header(entry))
            content = Content(_data(tar, entry), digest)
            yield entry, content
            for _ in content.chunks():
                continue  # what the caller has not read
        with _damage_reported():
            if _data(tar, entry).read(CHUNK_BYTES) != digest.hexdigest().encode():
                raise BadBackup("it is damaged or was changed: its checksum is wrong")
            # gzip verifies its own checksum when it reaches the end.
            if tar.next() is not None or stream.read(CHUNK_BYTES).strip(b"\0") or stream.read(1):
                raise BadBackup("it was changed: something follows its checksum")


def _next(tar: tarfile.TarFile) -> tarfile.TarInfo:
    with _damage_reported():
        entry = tar.next()
    if entry is None:
        raise BadBackup("it is incomplete: it has no checksum")
    return entry


def _data(tar: tarfile.TarFile, entry: tarfile.TarInfo) -> Readable:
    return cast(IO[bytes], tar.extractfile(entry)) if entry.isreg() else io.BytesIO()


class _Checker:
    """Checks each entry against those before it."""

    def __init__(self) -> None:
        self._types: dict[str, bytes] = {}
        self._file_bytes = 0

    @property
    def has_begun(self) -> bool:
        return bool(self._types)

    def check(self, entry: tarfile.TarInfo) -> None:
        """Check that the next entry is safe to unpack. Raises BadBackup."""
        if not self.has_begun and entry.name != MANIFEST:
            raise BadBackup(f"it is not a backup of k8slite: it does not begin with {MANIFEST}")
        is_tree = entry.name.partition("/")[0] in TREES
        problem = self._of_name(entry) or (self._of_tree if is_tree else self._of_file)(entry)
        if problem:
            raise BadBackup(f"it is unsafe: its entry {entry.name[:200]!r} {problem}")
        self._types[entry.name] = entry.type

    def _of_name(self, entry: tarfile.TarInfo) -> str:
        name = entry.name.encode(errors="surrogateescape")
        parts = name.split(b"/")
        if not {b"", b".", b".."}.isdisjoint(parts) or b"\0" in name:
            return "leads out of the cluster's directory"
        if len(name) > PATH_BYTES_MAX or max(map(len, parts)) > NAME_BYTES_MAX:
            return "has too long a name"
        if entry.name in self._types:
            return "occurs twice"
        is_sound = 0 <= entry.uid < 2**32 and 0 <= entry.gid < 2**32 and abs(entry.mtime) < 2**62
        has_size = re.fullmatch(r"[0-9]{1,18}", entry.pax_headers.get(SPARSE_SIZE, "0"))
        if not (is_sound and has_size) or entry.size < 0 or entry.issparse():
            return "has an invalid header"
        return ""

    def _of_file(self, entry: tarfile.TarInfo) -> str:
        if not _FILE.fullmatch(entry.name):
            return "is not part of a backup"
        if entry.type != tarfile.REGTYPE:
            return "is not a regular file"
        self._file_bytes += entry.size
        is_large = entry.name not in (OBJECTS, SNAPSHOT) and entry.size > FILE_BYTES_MAX
        return "is too large" if is_large or self._file_bytes > FILES_BYTES_MAX else ""

    def _of_tree(self, entry: tarfile.TarInfo) -> str:
        parent = entry.name.rpartition("/")[0]
        if parent and self._types.get(parent) != tarfile.DIRTYPE:
            return "is not in a directory of the backup"
        if entry.isdir() or (parent and entry.type == tarfile.REGTYPE):
            return ""
        if not is_in_content(entry.name):
            return "is neither a file nor a directory"
        if entry.islnk():
            is_file = self._types.get(entry.linkname) == tarfile.REGTYPE
            return "" if is_file and is_in_content(entry.linkname) else "links to a foreign file"
        if entry.issym():
            return "" if entry.linkname and "\0" not in entry.linkname else "links to nothing"
        is_whiteout = entry.ischr() and not (entry.devmajor or entry.devminor)
        return "" if entry.isfifo() or is_whiteout else "is a device"
