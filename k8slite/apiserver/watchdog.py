"""Aborts requests that block the server's only thread too long or use too much memory.

A 3 MB request can cause far more work than its size suggests, such as a million items that each get
a large default, or an error with a long path. Known cases have their own limits, and this watchdog
catches the rest. A CPU timer interrupts the process, and the signal handler raises TooCostly in the
running code.

It takes over SIGPROF, so use it only in a process that runs nothing but an API server.
"""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from mmap import PAGESIZE
from pathlib import Path
from traceback import walk_stack
from types import FrameType
from typing import NamedTuple

import trio

from k8slite.apiserver.request.errors import TooCostly


class Usage(NamedTuple):
    processor_seconds: float
    resident_bytes: int


LIMITS = Usage(5.0, 512 * 1024 * 1024)
"""Between two checkpoints of a request. Leaders must renew their Leases within ten seconds."""
TICK_SECONDS = 0.05
_STATELESS = (
    "k8slite.api.",
    "k8slite.apiserver.admission.",
    "k8slite.apiserver.admission_plugins",
    "k8slite.apiserver.identity",
    "k8slite.apiserver.registry.",
    "k8slite.apiserver.request.custom_versions",
    "k8slite.apiserver.strategies.",
    "k8slite.apiserver.versions.",
)
"""Code that works on the request's own objects, and so can be left at any place. Encoding
responses is not among it: the list of a large cluster may take as long as it needs.
"""
_STATEFUL = ("k8slite.", "raftkv.", "trio.", "importlib.")


def _usage() -> Usage:
    return Usage(
        time.thread_time(), int(Path("/proc/self/statm").read_text().split()[1]) * PAGESIZE
    )


def _can_be_left(innermost: FrameType | None) -> bool:
    for depth, (frame, _) in enumerate(walk_stack(innermost)):
        module = frame.f_globals.get("__name__", "")
        if module == "k8slite.apiserver.pipeline":
            return depth > 0
        if module.startswith(_STATEFUL) and not module.startswith(_STATELESS):
            return False
    return False


@contextmanager
def watchdog(limits: Usage = LIMITS) -> Iterator[None]:
    """Enforce the limits within the context, which must be in trio and in the main thread."""
    token = trio.lowlevel.current_trio_token()
    begun: dict[trio.lowlevel.Task, Usage] = {}  # cleared whenever other tasks have had a turn

    def tick(_: int, frame: FrameType | None) -> None:
        if not _can_be_left(frame):
            return
        try:
            now = _usage()
        except OSError:  # no file descriptor is left
            return
        first = begun.setdefault(trio.lowlevel.current_task(), now)
        token.run_sync_soon(begun.clear, idempotent=True)
        if now.processor_seconds - first.processor_seconds > limits.processor_seconds:
            raise TooCostly(f"{limits.processor_seconds:g} s of CPU time")
        if now.resident_bytes - first.resident_bytes > limits.resident_bytes:
            raise TooCostly(f"{limits.resident_bytes >> 20} MiB of memory")

    previous = signal.signal(signal.SIGPROF, tick)
    signal.setitimer(signal.ITIMER_PROF, TICK_SECONDS, TICK_SECONDS)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, previous)
