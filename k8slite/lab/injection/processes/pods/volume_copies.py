"""Copies the volumes of pods after a crash, before their programs can repair anything.

A search asks for that with a directory in its cluster's, which has the limits and gets the copies.
"""

from __future__ import annotations

import contextlib
import json
import os
import stat
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import IO, Final, NamedTuple

from k8slite.cloud.disk_extents import data_ranges
from k8slite.cloud.disk_remains import CHUNK_BYTES
from k8slite.cluster.state.layout import Layout

LIMITS: Final = "limits-1.json"
"""The number is the version of its format."""
LEFT_OUT: Final = "left-out.txt"
ENTRY_BYTES: Final = 16 << 10
"""What a file or directory counts at least, so that their number is limited too."""
LENGTH_MAX: Final = 1 << 30
"""A file with holes may be this long."""


def copies_of(layout: Layout) -> Path:
    return layout.root / "crashes"


class _Entry(NamedTuple):
    size: int
    name: str
    source: Path
    status: os.stat_result


class Copies(NamedTuple):
    """The directory for copies, and the limits of each. Methods raise OSError."""

    directory: Path
    bytes_max: int
    only_whole: bool = False
    """Whether a copy that would exceed the limit is not made at all, to save the time."""

    @classmethod
    def wanted_in(cls, layout: Layout) -> Copies | None:
        try:
            return cls(copies_of(layout), *json.loads((copies_of(layout) / LIMITS).read_bytes()))
        except (OSError, ValueError):
            return None

    def ask(self) -> None:
        self.directory.mkdir(mode=0o700, exist_ok=True)
        (self.directory / LIMITS).write_text(json.dumps([self.bytes_max, self.only_whole]))

    def make(
        self, name: str, sources: Mapping[str, Path], is_late: Callable[[], bool] = lambda: False
    ) -> None:
        """Copy directories below `name`. The largest files are left out if need be, and listed.

        So are all that are not done once it `is_late`, since their programs may run again then.
        """
        entries, total = [], 0
        for entry in (each for pair in sources.items() for each in _entries(*pair)):
            entries.append(entry)
            total += entry.size
            if self.only_whole and total > self.bytes_max:
                return
        if not entries:
            return
        draft, room, notes = self.directory / f"{name}.partial", self.bytes_max, []
        draft.mkdir()
        for entry in sorted(entries):
            if entry.size > room or entry.status.st_size > LENGTH_MAX:
                notes.append(f"{entry.name}: its {entry.status.st_size:,} bytes exceed the limit\n")
            elif problem := _copy_in_time(entry, draft / entry.name, is_late):
                notes.append(f"{entry.name}: {problem}\n")
            else:
                room -= entry.size
        if notes:
            (draft / LEFT_OUT).write_bytes(os.fsencode("".join(notes)))
        draft.rename(self.directory / name)


def _entries(name: str, path: Path) -> Iterator[_Entry]:
    try:
        status = path.lstat()
        children = list(path.iterdir()) if stat.S_ISDIR(status.st_mode) else []
    except FileNotFoundError:  # its program still runs
        return
    yield _Entry(max(ENTRY_BYTES, _data_bytes(path, status)), name, path, status)
    for child in children:
        yield from _entries(f"{name}/{child.name}", child)


def _data_bytes(path: Path, status: os.stat_result) -> int:
    """The size of a file without its holes."""
    if stat.S_ISREG(status.st_mode) and status.st_size > CHUNK_BYTES:
        with contextlib.suppress(OSError), _opened(path) as file:
            return sum(map(len, data_ranges(file.fileno())))
    return status.st_size


def _opened(path: Path) -> IO[bytes]:
    return open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb")


def _copy_in_time(entry: _Entry, target: Path, is_late: Callable[[], bool]) -> str:
    if not is_late():
        problem = _copy(entry, target)
        if not is_late():
            return problem
        if target.is_file():
            target.unlink()
    return "there was no time to copy it before its pod went on"


def _copy(entry: _Entry, target: Path) -> str:
    """Copy a file or create a directory. Returns why that was not done, or ""."""
    mode = entry.status.st_mode
    try:
        if stat.S_ISLNK(mode):  # whoever packs the copy might follow it into this machine's files
            return f"a symbolic link to {os.readlink(entry.source)}"
        if stat.S_ISDIR(mode):
            target.mkdir(parents=True, exist_ok=True)
            return ""
        if not stat.S_ISREG(mode) or "\n" in entry.name:
            return "no regular file with an ordinary name"
        target.parent.mkdir(parents=True, exist_ok=True)
        with _opened(entry.source) as source:
            if not os.path.samestat(os.fstat(source.fileno()), entry.status):
                return "it was replaced meanwhile"
            with target.open("wb") as copy:
                copy_data(source, copy)
    except OSError as error:
        return str(error.strerror)
    return ""


def copy_data(source: IO[bytes], target: IO[bytes]) -> None:
    """Copy a file and keep its holes, since logs are often allocated in advance."""
    for part in list(data_ranges(source.fileno())):
        target.seek(part.start)
        for start in part[::CHUNK_BYTES]:
            target.write(os.pread(source.fileno(), min(CHUNK_BYTES, part.stop - start), start))
    target.truncate(os.fstat(source.fileno()).st_size)
