"""Writes to user-chosen paths, replacing or deleting only files that we provably created.

A directory gets a list of the files that we wrote there, with their checksums, in the format of
`sha256sum`. So a file that the user has put there or has changed is safe, whatever its name is.
"""

from __future__ import annotations

import contextlib
import errno
import fnmatch
import hashlib
import os
import re
import secrets
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path, PurePosixPath
from typing import IO, Final

from raftkv.base.atomic_files import write_file

LIST: Final = ".k8slite-files"
HEADER: Final = b"# k8slite wrote these files, and may replace them. Format 1.\n"
ENTRY: Final = re.compile(rb"^([0-9a-f]{64})  (.+)\n", re.MULTILINE)
HEAD_BYTES: Final = 4096


class ForeignFile(OSError):
    """A file of the user's is in the way. The message is for the user."""

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.errno, self.strerror = errno.EEXIST, message

    def __str__(self) -> str:
        return str(self.args[0])


def head_of(path: Path) -> bytes:
    """The first bytes of a regular file. Empty for anything else, and if it cannot be read."""
    with contextlib.suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return file.read(HEAD_BYTES)
    return b""


def check_replaceable(path: Path, what: str, recognize: Callable[[Path], bool]) -> None:
    """Refuse to overwrite a non-empty file unless it is recognized as an earlier `what`.

    Raises ForeignFile.
    """
    if path.is_file() and path.stat().st_size and not recognize(path):
        raise ForeignFile(f"{path} exists, and is not {what}: delete it, or choose another name")


class OwnFiles:
    """Tracks our files in a directory shared with the user. Names are relative, with slashes.

    `unlisted` names the files that show by their content that they are ours: those of a release
    that kept no list, or of a process that was killed. Methods raise OSError, such as ForeignFile.
    """

    def __init__(
        self, directory: str | Path, unlisted: Callable[[Path], Iterable[str]] = lambda _: ()
    ) -> None:
        self.directory = Path(directory)
        self._listed = self._read_list()
        self._recognized = {name for name in unlisted(self.directory) if name not in self._listed}

    @staticmethod
    def has_list(directory: Path) -> bool:
        return os.path.lexists(directory / LIST)

    def check(self, *names: str) -> None:
        """Raise ForeignFile unless all the named files may be written. Nothing is changed."""
        for name in names:
            path = self.directory / name
            if link := self._link_in(name):
                problem = f"{link} is a symbolic link"
            elif not path.exists() or self._owns(name) or _is_empty(path):
                continue
            elif name in self._listed:
                problem = f"{path} was changed after k8slite wrote it"
            else:
                problem = f"{path} exists already, and is not from k8slite"
            raise ForeignFile(f"{problem}: move it away, or choose another directory")

    def write(self, name: str, content: str | bytes | Iterable[str] | Iterable[bytes]) -> Path:
        """Write a file whole or not at all, and return its path. Text is encoded as UTF-8."""
        path = self._prepare(name)
        partial = path.with_name(f".{secrets.token_hex(8)}.partial")
        try:
            with partial.open("xb") as file:
                for piece in [content] if isinstance(content, str | bytes) else content:
                    file.write(piece.encode() if isinstance(piece, str) else piece)
            checksum = _checksum(partial)
            if self._checksum_of(name) == checksum and not self._owns(name):
                return path  # The file already has this content, so it can stay the user's.
            self.check(name)
            # Until the list is tidied, it has both checksums, so a crash leaves the file ours.
            self._add(name, checksum)
            partial.replace(path)
        finally:
            partial.unlink(missing_ok=True)
        return path

    @contextlib.contextmanager
    def open(self, name: str) -> Iterator[IO[bytes]]:
        """A new file that others can read as it grows. It is listed when the block ends."""
        self.check(name)
        path = self._prepare(name)
        self._delete([name])
        with path.open("x+b") as file:
            try:
                yield file
            finally:
                with contextlib.suppress(OSError):  # The block's own error matters more.
                    file.flush()
                    self._add(name, _checksum(path))

    def remove(self, *patterns: str) -> None:
        """Delete our files that match a pattern, in which `*` also matches slashes."""
        known = sorted({*self._listed, *self._recognized})
        names = [n for n in known if any(fnmatch.fnmatchcase(n, each) for each in patterns)]
        if gone := [n for n in names if self._owns(n) or not os.path.lexists(self.directory / n)]:
            self._delete(gone)

    def move_to(self, other: OwnFiles) -> None:
        """Move our files to another directory, and leave the user's where they are."""
        for name in sorted({*self._listed, *self._recognized}):
            if self._owns(name):
                with (self.directory / name).open("rb") as file:
                    other.write(name, file)
        self.remove("*")

    def _owns(self, name: str) -> bool:
        if name in self._recognized:
            return not self._link_in(name) and (self.directory / name).is_file()
        return name in self._listed and self._checksum_of(name) in self._listed[name]

    def _checksum_of(self, name: str) -> str:
        """The file's checksum; empty if it is not a regular file, or is behind a link."""
        path = self.directory / name
        return _checksum(path) if not self._link_in(name) and path.is_file() else ""

    def _link_in(self, name: str) -> Path | None:
        own = PurePosixPath(name)
        paths = (self.directory / part for part in (own, *own.parents[:-1]))
        return next((path for path in paths if path.is_symlink()), None)

    def _prepare(self, name: str) -> Path:
        """Create the file's directory, and list the files that were only recognized."""
        if not _is_inside(name):
            raise OSError(errno.EINVAL, f"{name!r} cannot be a file in {self.directory}")
        if self._link_in(name):
            self.check(name)
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        self._adopt()
        return path

    def _adopt(self) -> None:
        for name in sorted(self._recognized):
            if checksum := self._checksum_of(name):
                self._add(name, checksum)
        self._recognized.clear()

    def _delete(self, names: list[str]) -> None:
        self._adopt()
        self._listed = self._read_list()  # Another instance may have added to it.
        for name in names:
            (self.directory / name).unlink(missing_ok=True)
            self._listed.pop(name, None)
        lines = [_entry(name, each) for name, sums in self._listed.items() for each in sums]
        write_file(self.directory / LIST, HEADER + b"".join(lines), sync=False)

    def _add(self, name: str, checksum: str) -> None:
        if checksum not in self._listed.get(name, ()):
            with (self.directory / LIST).open("ab") as file:
                file.write((b"" if file.tell() else HEADER) + _entry(name, checksum))
            self._listed.setdefault(name, []).append(checksum)

    def _read_list(self) -> dict[str, list[str]]:
        path = self.directory / LIST
        if not os.path.lexists(path):
            return {}
        if path.is_symlink() or not (head_of(path).startswith(HEADER) or _is_empty(path)):
            problem = f"{path} is not a list that this k8slite can read"
            raise ForeignFile(f"{problem}: move it away, or choose another directory")
        listed: dict[str, list[str]] = {}
        for checksum, name in ENTRY.findall(path.read_bytes()):
            if _is_inside(os.fsdecode(name)):
                listed.setdefault(os.fsdecode(name), []).append(checksum.decode())
        return listed


def _entry(name: str, checksum: str) -> bytes:
    return os.fsencode(f"{checksum}  {name}\n")


def _is_inside(name: str) -> bool:
    path = PurePosixPath(name)
    return not (path.is_absolute() or ".." in path.parts or "\n" in name or "\0" in name)


def _is_empty(path: Path) -> bool:
    return path.is_file() and path.stat().st_size == 0


def _checksum(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
