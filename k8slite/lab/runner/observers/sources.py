"""Collects the structured records and log lines of components: from files, or in a simulation."""

from __future__ import annotations

import contextlib
import fnmatch
import logging
import os
import time
from collections.abc import Callable, Iterator
from datetime import datetime
from pathlib import Path
from typing import Any, Final

import orjson
import trio

from k8slite.cluster.processes.reports import SUFFIX
from k8slite.lab.world import Report
from raftkv.base.reports import LISTENERS

LOGGERS: Final = ("k8slite", "raftkv")
READ_BYTES: Final = 64 * 1024


class Tail:
    """Follows a growing file across log rotation."""

    def __init__(self, path: Path, *, from_end: bool) -> None:
        self._path = path
        self._fd = os.open(path, os.O_RDONLY)
        self._rest = b""
        self._seen: tuple[int, int] | None = None
        if from_end:
            os.lseek(self._fd, 0, os.SEEK_END)

    def lines(self) -> list[bytes]:
        """The lines that were completed since the last call."""
        successor = None
        with contextlib.suppress(OSError):
            status = os.stat(self._path)
            if (status.st_ino, status.st_size) == self._seen:
                return []
            if status.st_ino != os.fstat(self._fd).st_ino:
                successor = os.open(self._path, os.O_RDONLY)
            self._seen = status.st_ino, status.st_size
        data = self._rest + self._read()
        if successor is not None:
            os.close(self._fd)
            self._fd = successor
            data += b"\n" + self._read()
        *lines, self._rest = data.split(b"\n")
        return [line for line in lines if line]

    def _read(self) -> bytes:
        return b"".join(iter(lambda: os.read(self._fd, READ_BYTES), b""))

    def close(self) -> None:
        os.close(self._fd)


class Tails:
    """Follows all files in a directory that match a pattern, including files that appear later."""

    def __init__(self, directory: Path, pattern: str, *, from_end: bool) -> None:
        self._directory = directory
        self._pattern = pattern
        self._tails: dict[str, Tail] = {}
        self._find(from_end=from_end)

    def _find(self, *, from_end: bool) -> None:
        for path in matching(str(self._directory), self._pattern):
            if path not in self._tails:
                with contextlib.suppress(OSError):
                    self._tails[path] = Tail(Path(path), from_end=from_end)

    def lines(self) -> list[bytes]:
        """The lines that were completed since the last call."""
        self._find(from_end=False)
        return [line for tail in self._tails.values() for line in tail.lines()]

    def close(self) -> None:
        while self._tails:
            self._tails.popitem()[1].close()


def matching(directory: str, pattern: str) -> list[str]:
    """Like `Path.glob`, which is too slow to be called many times a second."""
    first, _, rest = pattern.partition("/")
    try:
        paths = [f"{directory}/{name}" for name in fnmatch.filter(os.listdir(directory), first)]
    except OSError:
        return []
    return [found for path in paths for found in matching(path, rest)] if rest else paths


@contextlib.contextmanager
def file_reports(logs: Path) -> Iterator[Callable[[], list[Report]]]:
    """Create a function that returns the cluster's new log entries since its last call."""
    tails: dict[str, Tail] = {}

    def find(*, from_end: bool) -> None:
        with contextlib.suppress(OSError):
            for name in sorted(os.listdir(logs)):
                wanted = name.endswith((SUFFIX, ".log")) and not name.endswith("-audit.log")
                if wanted and name not in tails:
                    tails[name] = Tail(logs / name, from_end=from_end)

    def collect() -> list[Report]:
        find(from_end=False)
        now = trio.current_time()
        monotonic = now - time.monotonic()
        wall = now - time.time()
        found: list[Report] = []
        for name, tail in tails.items():
            source = name.rpartition(".")[0]
            for line in tail.lines():
                if name.endswith(SUFFIX):
                    with contextlib.suppress(ValueError, TypeError):  # cut off by a full disk
                        at, event, fields = orjson.loads(line)
                        found.append(Report(at + monotonic, source, event, fields))
                else:
                    found.append(_log_report(source, line, wall, now))
        return sorted(found, key=lambda each: each.time)

    try:
        find(from_end=True)
        yield collect
    finally:
        for tail in tails.values():
            tail.close()


def _log_report(source: str, line: bytes, wall: float, now: float) -> Report:
    try:
        entry = orjson.loads(line)
        at = min(now, datetime.fromisoformat(entry["time"]).timestamp() + wall)
        error = entry.get("error", "").strip().rpartition("\n")[2]
        text = f"{entry['message']}: {error}" if error else entry["message"]
        return Report(at, source, "log", {"text": text, "level": entry["level"]})
    except (ValueError, LookupError, TypeError, AttributeError):  # output of the interpreter
        return Report(now, source, "log", {"text": line.decode(errors="replace"), "level": "error"})


class _Simulated(logging.Handler):
    """Collects what the programs on simulated hosts report and log."""

    def __init__(self) -> None:
        from netsim.life import CURRENT_LIFE  # real runs do without the simulator

        super().__init__(logging.INFO)
        self._current_life = CURRENT_LIFE
        self._found: list[Report] = []
        self._token = trio.lowlevel.current_trio_token()

    def hear(self, event: str, fields: dict[str, Any]) -> None:
        life = self._current_life.get()
        # A crashed program runs its `finally` blocks, which a killed process would not.
        if life is not None and life.alive and trio.lowlevel.current_trio_token() is self._token:
            self._found.append(Report(trio.current_time(), life.machine.name, event, fields))

    def emit(self, record: logging.LogRecord) -> None:
        self.hear("log", {"text": record.getMessage(), "level": record.levelname.lower()})

    def collect(self) -> list[Report]:
        found, self._found = self._found, []
        return found


@contextlib.contextmanager
def simulated_reports() -> Iterator[Callable[[], list[Report]]]:
    """Provide a function that returns the simulated components' reports since its last call."""
    collector = _Simulated()
    with contextlib.ExitStack() as stack:
        LISTENERS.append(collector.hear)
        stack.callback(LISTENERS.remove, collector.hear)
        for logger in map(logging.getLogger, LOGGERS):
            stack.callback(logger.setLevel, logger.level)
            stack.callback(logger.removeHandler, collector)
            logger.setLevel(min(logging.INFO, logger.getEffectiveLevel()))
            logger.addHandler(collector)
        yield collector.collect
