"""The factor by which a starved process stretches its timeouts."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

from raftkv.base.starvation import (
    Meter,
    Times,
    contention,
    is_starved,
    stretched,
    stretching,
    times_of,
    times_of_threads,
)
from raftkv.server import ServerConfig


class Process:
    def __init__(self):
        self.now, self.times = 0.0, Times(100.0, 5000.0)
        self.meter = Meter(lambda: self.times, lambda: self.now)

    def live(self, seconds, ran, waited):
        """The factor after running and waiting for these shares of the time."""
        for _ in range(2 * seconds):
            self.now += 0.5
            self.times = Times(self.times.ran + ran / 2, self.times.waited + waited / 2)
            factor = self.meter()
        return factor


@pytest.mark.parametrize(("ran", "waited"), [(0, 0), (0.002, 0.01), (1, 0), (0.35, 0.65)])
def test_sleeping_and_working_hard_stretch_nothing(ran, waited):
    assert Process().live(60, ran, waited) == 1


def test_the_crowd_at_the_start_of_a_cluster_stretches_nothing():
    assert Process().live(1, 0.15, 0.7) == 1


def test_contention_is_the_latest_share_of_waiting_and_needs_a_meter():
    process = Process()
    with stretching(process.meter):
        process.live(1, 0.25, 0.5)
        assert contention() == pytest.approx(0.5)
        process.live(1, 0.9, 0.0)
        assert contention() == 0
        process.live(1, 0.25, 0.5)
    assert contention() == 0


def test_the_factor_follows_the_waits_up_to_a_limit_and_back():
    process = Process()
    process.live(60, 0.03, 0.0)
    assert 2 < process.live(3, 0.05, 0.9) < process.live(20, 0.05, 0.9) < 8
    assert process.live(20, 0.005, 0.99) == 8
    assert process.live(20, 0.03, 0.0) == 1


async def test_only_the_tasks_of_the_block_are_stretched_and_never_beyond_twenty_seconds():
    seen = []

    async def note():
        seen.append((is_starved(), stretched(1), stretched(10), stretched(90)))

    async with trio.open_nursery() as nursery:
        with stretching(lambda: 4.0):
            nursery.start_soon(note)
        await note()
    assert seen == [(False, 1, 10, 90), (True, 4, 20, 90)]


def test_a_process_that_has_ended_has_no_times():
    assert times_of(2**30) == Times(0.0, 0.0)


def test_a_starved_leader_sends_heartbeats_in_time_for_followers_that_are_not():
    config = ServerConfig(tick_seconds=0.1, election_ticks=10, heartbeat_ticks=2)
    with stretching(lambda: 8.0):
        assert config.next_tick_seconds(leads=False) == 0.8
        assert config.next_tick_seconds(leads=True) == 0.25
    assert config.next_tick_seconds(leads=True) == config.next_tick_seconds(leads=False) == 0.1


def test_each_thread_is_timed_and_an_ended_process_is_left_out():
    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(threading.get_native_id).result()
        found = times_of_threads([os.getpid(), 2**30])
    assert {os.getpid(), worker} <= found.keys()
    assert found[worker].ran <= found[os.getpid()].ran
