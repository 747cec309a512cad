"""Runs a benchmark while sampling other work, and stops any process that it leaves behind."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Sequence
from typing import Final, NamedTuple

from raftkv.base.linux.syscalls import PR_SET_CHILD_SUBREAPER, checked, libc
from raftkv.bench import disturbance
from raftkv.bench.disturbance import Disturbance
from raftkv.bench.processes import BenchFailed

POLL_SECONDS: Final = 0.05
CLEANUP_SECONDS: Final = 20.0


class Run(NamedTuple):
    code: int
    output: str
    seconds: float
    disturbance: Disturbance


def run(command: Sequence[str], timeout: float) -> Run:
    """Run a command to its end. Raises BenchFailed after `timeout` seconds.

    This process becomes a subreaper and reaps all its children. Otherwise init would adopt the
    benchmark's daemons, and their CPU time would count as other work.
    """
    checked(libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0), "become a subreaper")
    inherited = _descendants()
    began = time.monotonic()
    samples = [disturbance.sample()]
    with tempfile.TemporaryFile("w+") as output:
        # In its own session, it gets Ctrl-C only from us. A second signal would abort its cleanup.
        child = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=output, start_new_session=True
        )
        try:
            while child.returncode is None:
                if time.monotonic() - began > timeout:
                    raise BenchFailed(f"the benchmark did not finish within {timeout:g} s")
                _wait(child, min(disturbance.BURST_SECONDS, timeout))
                samples.append(disturbance.sample())
        finally:
            _stop(child, inherited)
        output.seek(0)
        seconds = time.monotonic() - began
        return Run(child.returncode, output.read(), seconds, disturbance.disturbance(samples))


def _descendants() -> set[int]:
    return disturbance.descendants(disturbance.processes(), os.getpid())


def _wait(child: subprocess.Popen[bytes], seconds: float) -> None:
    deadline = time.monotonic() + seconds
    while child.returncode is None and time.monotonic() < deadline:
        _reap(child)


def _reap(child: subprocess.Popen[bytes]) -> None:
    time.sleep(POLL_SECONDS)
    with contextlib.suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            if ended[0] == child.pid:
                child.returncode = os.waitstatus_to_exitcode(ended[1])


def _stop(child: subprocess.Popen[bytes], inherited: set[int]) -> None:
    child.send_signal(signal.SIGINT)
    _wait(child, CLEANUP_SECONDS)
    deadline = time.monotonic() + CLEANUP_SECONDS
    while (left := _descendants() - inherited) and time.monotonic() < deadline:
        for pid in left:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        _reap(child)
