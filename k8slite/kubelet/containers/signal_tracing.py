"""Traces a stopping server's signals, but only while an experiment asks for that.

ptrace changes a program: ignored signals interrupt its system calls, and LeakSanitizer fails. An
experiment asks by locking a file in the kubelet's directory, so its request ends when it dies.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from k8slite.kubelet.paths import Paths

REQUEST: Final = "trace-signals"
TRACER: Final = Path(__file__).with_name("signal_tracer.py")


class Trace(NamedTuple):
    """The signals that a process got, and its exit code, which is negative for a signal."""

    signals: list[int]
    code: int


@contextlib.contextmanager
def requesting_traces(paths: Paths, containers: Iterable[str]) -> Iterator[None]:
    """Ask a kubelet to trace the servers of these containers, each named NAMESPACE/CONTAINER."""
    request = paths.root / REQUEST
    request.write_text("\n".join(containers))
    try:
        with request.open() as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield
    finally:
        request.unlink(missing_ok=True)


def is_trace_requested(paths: Paths, namespace: str, container: str) -> bool:
    with contextlib.suppress(OSError), (paths.root / REQUEST).open() as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return f"{namespace}/{container}" in file.read().split()
    return False


def start_tracer(pid: int) -> subprocess.Popen[bytes]:
    """Start the tracer, and block until it has attached or given up. Raises OSError."""
    tracer = subprocess.Popen(
        [sys.executable, "-I", "-S", TRACER, str(pid)],
        bufsize=0,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        start_new_session=True,
    )
    assert tracer.stdout is not None
    tracer.stdout.readline()
    return tracer


def finish_tracer(tracer: subprocess.Popen[bytes], seconds: float) -> Trace | None:
    """Wait so long for the traced process to exit. Returns None if it was not traced to its end."""
    with tracer:
        try:
            printed, _ = tracer.communicate(timeout=seconds)
        except subprocess.TimeoutExpired:
            tracer.kill()
            return None
    return Trace(**json.loads(printed)) if printed else None
