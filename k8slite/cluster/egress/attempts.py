"""The file in which a cluster's processes record the connections that they have blocked."""

from __future__ import annotations

import contextlib
import json
import logging
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from k8slite.cluster.state.layout import Layout

log = logging.getLogger(__name__)

REPEATS_MAX: Final = 100_000
"""How many attempts a process records. After that, it records only new destinations."""


class Attempt(NamedTuple):
    """A blocked connection or datagram. `time` is in seconds since 1970."""

    time: float
    sender: str
    """A pod as NAMESPACE/NAME, a node, or `API_SERVER`."""
    address: str
    """The IP address; "" if a name was blocked before it was resolved."""
    port: int
    protocol: str = "tcp"
    name: str = ""
    """The DNS name that led to the address, if that is known."""


class Recorder:
    """Appends attempts to a cluster's file."""

    def __init__(self, layout: Layout) -> None:
        self._path = _file_of(layout)
        self._count = 0
        self._seen: set[Attempt] = set()

    def record(self, attempt: Attempt) -> None:
        self._count += 1
        is_new = (timeless := attempt._replace(time=0.0)) not in self._seen
        if len(self._seen) < REPEATS_MAX and (is_new or self._count <= REPEATS_MAX):
            self._seen.add(timeless)
            append_line(self._path, attempt)


def read_attempts(layout: Layout) -> list[Attempt]:
    """Return what a cluster has blocked, oldest first."""
    return sorted(Attempt(*fields) for fields in lines_of(_file_of(layout)))


def forget_attempts(layout: Layout) -> None:
    """Empty the list, before the cluster serves another test."""
    _file_of(layout).unlink(missing_ok=True)


def append_line(path: Path, value: object) -> None:
    """Append a line of JSON in one write, since several processes share the file."""
    try:
        fd = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o600)
        with open(fd, "wb", buffering=0) as file:
            file.write(json.dumps(value).encode() + b"\n")
    except OSError as error:
        log.warning("cannot write %s: %s", path, error)


def lines_of(path: Path) -> Iterator[Any]:
    """Yield the complete lines of such a file, which need not exist."""
    with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
        for line in file:
            with contextlib.suppress(ValueError):  # it is being written, or the disk was full
                yield json.loads(line)


def _file_of(layout: Layout) -> Path:
    return layout.root / "run" / "blocked-egress.jsonl"
