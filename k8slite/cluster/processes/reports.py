"""Keeps the structured records of a component in a file beside its log, for experiments to read.

A file outlives a process that is killed, and can be read while the process is paused or cut off.
Each line is a JSON array: the machine's monotonic clock, the event, and its fields.
"""

from __future__ import annotations

import contextlib
import os
import time
from pathlib import Path
from typing import Any, Final

import orjson

SUFFIX: Final = ".records"
FILE_BYTES: Final = 2 * 1024 * 1024
"""A file of this size is removed and begun again. Readers that have it open finish it."""


class ReportFile:
    """A listener of `raftkv.base.reports`. The file is made with the first record."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._fd: int | None = None
        self._size = 0

    def __call__(self, event: str, fields: dict[str, Any]) -> None:
        # No component may fail for the sake of an experiment.
        with contextlib.suppress(OSError, TypeError):
            line = orjson.dumps([time.monotonic(), event, fields], None, orjson.OPT_APPEND_NEWLINE)
            if self._fd is None:
                self._fd = os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
                self._size = os.fstat(self._fd).st_size
            self._size += os.write(self._fd, line)
            if self._size >= FILE_BYTES:
                fd, self._fd = self._fd, None
                os.close(fd)
                self._path.unlink()
