"""Reads and follows the logs of several processes, merged by time."""

from __future__ import annotations

import contextlib
import heapq
import os
import re
from collections.abc import Generator, Iterable, Iterator, Sequence
from itertools import takewhile
from operator import attrgetter
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

_TIME: Final = re.compile(rb'"(?:time|stageTimestamp)": ?"(\d{4}-[^"]+)"')
_by_time: Final = attrgetter("time")


class Line(NamedTuple):
    """A log line. A line with no timestamp, as in a stack trace, inherits the previous one."""

    time: bytes
    log: str
    text: bytes


class Logs(contextlib.ExitStack):
    """Open log files. Call `existing` first, and then `new` as often as wanted."""

    def __init__(self, paths: Sequence[Path]) -> None:
        super().__init__()
        self._files = {path: self.enter_context(path.open("rb")) for path in paths}
        self._times = dict.fromkeys(paths, b"")
        self._followers: dict[Path, Iterator[bytes]] = {}
        self._held: list[Line] = []

    def existing(self, *, complete: bool) -> Iterator[Line]:
        """The lines written so far, including rotated ones.

        `complete`: leave a last line that is still being written to `new`.
        """
        each = (self._stamped(path, self._lines(path, complete)) for path in self._files)
        return heapq.merge(*each, key=_by_time)

    def _lines(self, path: Path, complete: bool) -> Iterator[bytes]:
        with contextlib.suppress(FileNotFoundError), open(f"{path}.1", "rb") as rotated:
            yield from rotated
        file = self._files[path]
        for text in file:
            if complete and not text.endswith(b"\n"):
                file.seek(-len(text), os.SEEK_CUR)
                return
            yield text

    def _stamped(self, path: Path, texts: Iterable[bytes]) -> Iterator[Line]:
        for text in texts:
            if found := _TIME.search(text):
                self._times[path] = found[1]
            yield Line(self._times[path], path.stem, text)

    def new(self) -> list[Line]:
        """The lines that were added.

        With several logs, a line is held back until the next call, because an earlier one may have
        been written to a log just after that was read.
        """
        settled = max((line.time for line in self._held), default=b"")
        lines = self._held
        for path, file in self._files.items():
            if path not in self._followers:
                self._followers[path] = self.enter_context(contextlib.closing(follow(path, file)))
            lines += self._stamped(path, takewhile(bool, self._followers[path]))
        self._held = []
        if len(self._files) == 1:
            return lines
        lines.sort(key=_by_time)
        self._held = [line for line in lines if line.time > settled]
        return [line for line in lines if line.time <= settled]


def follow(path: Path, file: BinaryIO) -> Generator[bytes, None, None]:
    """Yield new lines from the file's position on, forever, and b"" whenever there is none.

    After a log rotation the old file is read to its end first.
    """
    rest = b""
    try:
        while True:
            is_old = _is_other(path, file)
            for part in file:
                rest += part
                if rest.endswith(b"\n"):
                    yield rest
                    rest = b""
            if not is_old:
                yield b""
                continue
            if rest:
                yield rest
                rest = b""
            file.close()
            file = open(path, "rb")  # noqa: SIM115  # closed when another one takes its place
    finally:
        file.close()


def _is_other(path: Path, file: BinaryIO) -> bool:
    """Whether there is another file at the path now."""
    try:
        return not os.path.samestat(path.stat(), os.fstat(file.fileno()))
    except FileNotFoundError:
        return False  # between the old and the new one
