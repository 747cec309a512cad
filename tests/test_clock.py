"""Async tests do not notice that their process was stalled."""

import time

import trio

from tests import clock


async def test_a_stall_expires_no_timeout(monkeypatch):
    assert isinstance(trio.lowlevel.current_clock(), clock.SteadyClock)
    with trio.fail_after(60):
        monkeypatch.setattr(clock, "perf_counter", lambda: time.perf_counter() + 3600)
        await trio.sleep(0.001)


def test_waiting_counts_in_full(monkeypatch):
    waits = []
    monkeypatch.setattr(clock, "perf_counter", lambda: sum(waits))
    steady = clock.SteadyClock()
    steady.start_clock()
    deadline = steady.current_time() + 1
    while (seconds := steady.deadline_to_sleep_time(deadline)) > 1e-6:
        waits.append(seconds)
    assert round(sum(waits), 3) == 1


async def test_a_virtual_clock_is_left_in_place(autojump_clock):
    assert trio.lowlevel.current_clock() is autojump_clock
