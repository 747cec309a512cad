"""The clock of short async tests: real time, without the stalls of a busy machine.

Most of these tests run their clients and servers in one process, on real sockets. If that process
gets no CPU for half a second, real time would expire every timeout and election timer in it,
although none of its tasks has had a chance to answer. A virtual clock cannot replace it, because it
would jump while a thread or the kernel is still working.
"""

import inspect
from time import perf_counter

import pytest
import trio

from tests.suites import has_marker

STEP_SECONDS_MAX = 0.02
"""The most that the clock advances between two readings."""
SLEEP_SECONDS_MAX = 0.015
"""An idle event loop reads the clock this often, so that waiting counts in full."""


class SteadyClock(trio.abc.Clock):
    """Follows real time, but leaves out the gaps in which the event loop did not run."""

    def start_clock(self):
        self._read_at = perf_counter()
        # Like trio's own clock, it differs from the system's, to expose code that mixes the two.
        self._offset = 100_000.0

    def current_time(self):
        now = perf_counter()
        self._offset -= max(0.0, now - self._read_at - STEP_SECONDS_MAX)
        self._read_at = now
        return now + self._offset

    def deadline_to_sleep_time(self, deadline):
        return min(deadline - self.current_time(), SLEEP_SECONDS_MAX)

    def jump(self, seconds):
        """Let a timeout expire now that the test has reached its situation, as MockClock does."""
        self._offset += seconds


def run_steadily(main, *, clock=None, **options):
    """Like `trio.run`, with a SteadyClock unless the test brings its own clock."""
    return trio.run(main, clock=clock or SteadyClock(), **options)


def use_steady_clock(items):
    """Change the clock of the async tests, except those that share real time with a cluster."""
    marker = pytest.mark.trio(run=run_steadily)
    for item in items:
        is_async = inspect.iscoroutinefunction(item.obj)
        if is_async and not has_marker(item, "real_clock", "machine", "long", "campaign"):
            item.add_marker(marker, append=False)
