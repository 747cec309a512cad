"""Temporarily lower scheduling priority of a process, tested with the real kernel."""

from __future__ import annotations

import os
import threading

import pytest

from raftkv.base.linux import timeslice
from raftkv.base.linux.timeslice import LONG_NANOSECONDS, set_low_priority


def slices() -> list[int]:
    """The time slices of this process's threads in nanoseconds; zeros before Linux 6.12."""
    threads = sorted(map(int, os.listdir("/proc/self/task")))
    return [int(timeslice._attributes(thread).runtime) for thread in threads]


@pytest.mark.skipif(not os.path.exists("/proc/self/task"), reason="it is Linux that has slices")
def test_every_thread_steps_back_and_returns() -> None:
    over = threading.Event()
    thread = threading.Thread(target=over.wait)
    thread.start()
    set_low_priority(False)  # an earlier test may have ended while the setting was on
    try:
        usual, nice = slices(), os.getpriority(os.PRIO_PROCESS, 0)
        set_low_priority(True)
        assert set(slices()) == ({LONG_NANOSECONDS} if any(usual) else {0})
        set_low_priority(False)
        assert slices() == usual
        assert os.getpriority(os.PRIO_PROCESS, 0) == nice
    finally:
        over.set()
        thread.join()
