"""Reads and writes journal files."""

from __future__ import annotations

import codecs
import gzip
import io
import zlib
from collections.abc import Awaitable, Callable, Iterable, Iterator
from pathlib import Path
from typing import IO, Final

from k8slite.lab.journal.codec import decode, encode
from k8slite.lab.journal.contents import Damage, Journal, without_collector
from k8slite.lab.journal.records import VERSION, Call, Op, Record, Run, WatchEvent
from k8slite.lab.journal.secrets.hiding import Passwords

GZIP: Final = b"\x1f\x8b"
BYTE_ORDER_MARK: Final = codecs.BOM_UTF8
LINE_MAX: Final = 64 << 20
BYTES_MAX: Final = 8 << 30


class JournalError(ValueError):
    """Raised when a file is not a journal that this version can read. Shown to the user."""


class JournalWriter:
    """Takes the records of a run, and passes each to a file and to listeners.

    `clock` gives seconds, such as `trio.current_time`; the run starts when the writer is made.
    Write a `Run` first and an `End` last. The caller opens and closes the file.
    """

    def __init__(self, file: IO[bytes] | None, clock: Callable[[], float]) -> None:
        self._file = file
        self._clock = clock
        self.origin = clock()
        """What the clock showed at `t` = 0."""
        self.listeners: list[Callable[[Record], None]] = []
        """Called with each record, for the progress on a terminal or a live page."""
        self.passwords = Passwords()
        """They are hidden from the file and from the listeners."""
        self.update_passwords: Callable[[], Awaitable[None]] = _do_nothing
        """Learns the newest Secrets of the cluster, within `reading_secrets`. Not cancellable."""
        self._password_count = 0
        self._written_bytes = 0
        self._stale_bytes = 0
        """How much of the file was written before the newest password was known."""

    def now(self) -> float:
        """The `t` of a record about this moment."""
        return self._clock() - self.origin

    def write(self, record: Record) -> None:
        """Pass a record to the file and the listeners. Raises OSError.

        Only records of load stay in the buffer, so a killed run loses little.
        """
        record = self.passwords.hide_record(record)
        if self._file is not None:
            if self.passwords.count != self._password_count:
                self._password_count = self.passwords.count
                self._stale_bytes = self._written_bytes
            line = encode(record)
            self._file.write(line)
            self._written_bytes += len(line)
            if type(record) not in (Op, Call, WatchEvent):
                self._file.flush()
        for listener in self.listeners:
            listener(record)

    def hide_again(self) -> None:
        """Hide the passwords that became known only after their records. Raises OSError.

        A program may print a password before it stores it in a Secret. Call this after the `End`.
        """
        file = self._file
        if file is None or not (self._stale_bytes and file.readable() and file.seekable()):
            return
        start = file.seek(-self._written_bytes, io.SEEK_END)
        stale = file.read(self._stale_bytes)
        hidden = changed_lines(stale, self.passwords.hide_stored)
        if hidden != stale:
            content = hidden + file.read()
            file.seek(start)
            self._written_bytes = file.write(content)
            file.truncate()
            file.flush()
        file.seek(0, io.SEEK_END)
        self._stale_bytes = 0


async def _do_nothing() -> None:
    return


def changed_lines(content: bytes, change: Callable[[Record], Record]) -> bytes:
    """Apply `change` to each record in the lines of a journal."""

    def changed(line: bytes) -> bytes:
        try:
            record = decode(line)
        except ValueError:  # readers report it as damage
            return line
        if record is None:
            return line
        new = change(record)
        return line if new == record else encode(new)

    return b"".join(map(changed, io.BytesIO(content)))


def read_records(lines: Iterable[bytes]) -> Iterator[Record | Damage]:
    """The records of these lines, one at a time, with `Damage` for each that cannot be read.

    Raises JournalError if they do not begin like a journal of a known version.
    """
    begun = False
    for number, line in enumerate(lines, 1):
        if line.isspace():
            continue
        if not begun:
            begun = True
            yield _header(line.removeprefix(BYTE_ORDER_MARK))
            continue
        try:
            record = decode(line)
        except ValueError as error:
            yield Damage(number, str(error), cut=not line.endswith(b"\n"))
            continue
        if type(record) is Run:
            raise JournalError(
                f"a second run begins in line {number}; put each run in a separate file"
            )
        if record is not None:
            yield record
    if not begun:
        raise JournalError("it is empty")


def _header(line: bytes) -> Run:
    hint = "`k8slite chaos run --report DIR` writes one, DIR/journal.jsonl"
    try:
        run = decode(line)
    except ValueError as error:
        raise JournalError(f"its first line does not begin a journal: {error}. {hint}") from None
    if type(run) is not Run:
        raise JournalError(f"its first line does not begin a journal. {hint}")
    if run.version > VERSION:
        raise JournalError(
            f"it has version {run.version}, and this k8slite reads up to {VERSION}; upgrade k8slite"
        )
    return run


def read_journal(source: str | Path | Iterable[bytes]) -> Journal:
    """Read a file, which may be compressed by gzip, or lines. Raises JournalError and OSError."""
    with without_collector():
        if not isinstance(source, str | Path):
            return Journal(read_records(source))
        with open(source, "rb") as file:
            packed = file.peek(2).startswith(GZIP)
            unpacked = gzip.GzipFile(fileobj=file) if packed else file
            return Journal(read_records(_limited(_lines(unpacked))))


def _limited(lines: Iterable[bytes]) -> Iterator[bytes]:
    size = 0
    for line in lines:
        size += len(line)
        if size > BYTES_MAX:
            raise JournalError(f"it is larger than {BYTES_MAX >> 30} GiB")
        yield line


def _lines(file: IO[bytes] | gzip.GzipFile) -> Iterator[bytes]:
    try:
        while line := file.readline(LINE_MAX):
            yield line
    except (EOFError, zlib.error, gzip.BadGzipFile):
        yield b"the rest of the compressed file is damaged"
