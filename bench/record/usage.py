"""Waits until the machine is idle enough for a published benchmark."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from raftkv.bench.disturbance import sample
from raftkv.bench.processes import BenchFailed

IDLE_SECONDS: Final = 2.0


def busy_share() -> float:
    """Watch the CPUs briefly. Kernel threads, steal time and waiting for a disk count as busy."""
    start = sample()
    time.sleep(IDLE_SECONDS)
    end = sample()
    return 1 - (end.idle - start.idle) / max(end.total - start.total, 1)


def wait_until_idle(tolerance: float, seconds: float, say: Callable[[str], None]) -> None:
    """Return once the CPUs are idle. Raises BenchFailed if that takes longer than `seconds`."""
    for attempt in range(max(round(seconds / IDLE_SECONDS), 1)):
        if (busy := busy_share()) <= tolerance:
            return
        if attempt == 0:
            say(f"waiting, because the CPUs are {busy:.0%} busy")
    raise BenchFailed(f"the CPUs are still {busy:.0%} busy after {seconds:g} s; stop other work")
