"""Starts the drivers of examples/ as separate processes."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

Start = Callable[..., subprocess.Popen[str]]


@contextmanager
def starting(*command: object) -> Iterator[Start]:
    """Yields a function that starts the driver with further arguments. All are ended afterwards."""
    started: list[subprocess.Popen[str]] = []

    def begin(*more: str) -> subprocess.Popen[str]:
        words = [sys.executable, *map(str, command), *more]
        started.append(subprocess.Popen(words, stdout=subprocess.PIPE, text=True))
        return started[-1]

    try:
        yield begin
    finally:
        for process in started:
            process.kill()
            process.wait()
            if process.stdout is not None:
                process.stdout.close()
