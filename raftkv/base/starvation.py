"""Extends a process's timeouts while it is starved of CPU.

A starved process hears everything late, and so probably do the others on its machine. If it took
that for their failure, then elections, new connections and repeated requests would use up what is
left of the CPU. So it gives them more time, as in Lifeguard (arXiv 1707.00788), and asks less
often. No safety depends on that: a failure is only detected later.

Nothing is stretched outside of `stretching`, so a simulation never depends on the real machine.
"""

from __future__ import annotations

import contextlib
import math
import os
import time
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from typing import Final, NamedTuple

FACTOR_MAX: Final = 8.0
STRETCHED_SECONDS_MAX: Final = 20.0
"""Nothing is stretched beyond this. Such a timeout outlasts any wait for a CPU."""
READ_SECONDS: Final = 0.25
"""The least time between two readings."""
MEMORY_SECONDS: Final = 5.0
"""After this time, a wait has lost two thirds of its weight."""
USUAL_WAIT_PER_RUN: Final = 2.0
USUAL_WAIT_PER_SECOND: Final = 0.025
"""The normal wait for a CPU, per second. Together with `USUAL_WAIT_PER_RUN`, it is more than
the processes of a cluster make each other wait."""
USUAL_WAIT_AT_START: Final = 0.5
"""The seconds of waiting that are normal at the start, when all processes start at once."""

_factor: Final[ContextVar[Callable[[], float]]] = ContextVar("factor", default=lambda: 1.0)


class Times(NamedTuple):
    """The total seconds that a process has spent running and waiting for a CPU."""

    ran: float = 0.0
    waited: float = 0.0


def times_of(pid: int | str = "self") -> Times:
    """The times of a process's main thread. Zero if it has ended, or the system does not count."""
    try:
        with open(f"/proc/{pid}/schedstat", "rb", buffering=0) as file:
            ran, waited, _ = file.read(256).split()
    except OSError:
        return Times()
    return Times(int(ran) / 1e9, int(waited) / 1e9)


def times_of_threads(pids: Iterable[int]) -> dict[int, Times]:
    """The times of each thread of these processes, except of those that have ended."""
    found = {}
    for pid in pids:
        with contextlib.suppress(OSError):
            for thread in os.listdir(f"/proc/{pid}/task"):
                found[int(thread)] = times_of(f"{pid}/task/{thread}")
    return found


def state_of(pid: int) -> str:
    """A process's state, such as R if it wants a CPU and T if it is stopped; "" if it has ended."""
    try:
        with open(f"/proc/{pid}/stat", "rb", buffering=0) as file:
            return file.read(256).rpartition(b") ")[2][:1].decode()
    except OSError:
        return ""


class Meter:
    """Computes by which factor timeouts are stretched: the recent waits, divided by usual ones."""

    def __init__(
        self, times: Callable[[], Times] = times_of, now: Callable[[], float] = time.monotonic
    ) -> None:
        self._times, self._now = times, now
        self._read_at = now()
        self._last = times()
        self._waited, self._usual = 0.0, USUAL_WAIT_AT_START
        self._factor, self._contention = 1.0, 0.0

    def __call__(self) -> float:
        seconds = self._now() - self._read_at
        if seconds >= READ_SECONDS:
            new = self._times()
            ran, waited = (max(0.0, a - b) for a, b in zip(new, self._last, strict=True))
            usual = USUAL_WAIT_PER_RUN * ran + USUAL_WAIT_PER_SECOND * seconds
            weight = math.exp(-seconds / MEMORY_SECONDS)
            self._waited = weight * self._waited + waited
            self._usual = weight * self._usual + usual
            self._read_at, self._last = self._read_at + seconds, new
            self._factor = min(max(1.0, self._waited / self._usual), FACTOR_MAX)
            self._contention = min(waited / seconds, 1.0)
        return self._factor

    def contention(self) -> float:
        """The share of the time between the last two readings that was spent waiting."""
        self()
        return self._contention


@contextlib.contextmanager
def stretching(factor: Callable[[], float]) -> Iterator[None]:
    """Stretch by this factor within the block, and in the tasks that are started from it."""
    token = _factor.set(factor)
    try:
        yield
    finally:
        _factor.reset(token)


def is_starved() -> bool:
    """Whether this process is currently waiting longer than usual for a CPU."""
    return _factor.get()() > 1


def contention() -> float:
    """Return the fraction of time that this process now waits for a CPU, or 0 if unknown."""
    meter = _factor.get()
    return meter.contention() if isinstance(meter, Meter) else 0.0


def stretched(seconds: float) -> float:
    """A timeout or the period of a check, made longer while this process is starved."""
    factor = _factor.get()()
    return seconds if factor == 1 else max(seconds, min(seconds * factor, STRETCHED_SECONDS_MAX))
