"""The measuring of the time that processes wait for a processor."""

import io
import os
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from k8slite.lab.journal import JournalWriter, Note, ProcessorTime
from k8slite.lab.runner.observers import starvation
from k8slite.lab.runner.observers.components import is_broken
from k8slite.lab.runner.observers.starvation import observe_starvation, sample
from raftkv.base.starvation import Times


def test_a_sample_sums_up_what_has_changed():
    before = {1: Times(5.0, 7.0), 2: Times(1.0, 1.0), 3: Times(9.0, 9.0)}
    after = {1: Times(5.1, 7.5), 2: Times(1.1, 1.2), 4: Times(0.05, 0.1)}
    found = sample(3.0, 4.0, "cluster", before, after)
    assert found == ProcessorTime(3.0, 4.0, "cluster", 0.25, 0.8, 0.5)
    assert found.starved


@pytest.mark.parametrize("times", [(0.0, 0.0, 0.0), (0.01, 0.1, 0.05), (1.9, 2.0, 0.5)])
def test_processes_that_sleep_or_get_their_turn_are_not_starved(times):
    assert not ProcessorTime(0.0, 1.0, "cluster", *times).starved


@pytest.mark.parametrize("is_spared", [False, True])
async def test_the_note_needs_less_waiting_without_load_on_the_control_plane(
    is_spared, monkeypatch, autojump_clock
):
    def times_of(pid=0):
        return Times(0.01 * trio.current_time(), 0.1 * trio.current_time())

    monkeypatch.setattr(starvation, "times_of", times_of)
    records = []
    journal = JournalWriter(io.BytesIO(), trio.current_time)
    journal.listeners.append(records.append)
    with trio.move_on_after(5):
        await observe_starvation(journal, -1, is_spared)
    assert (Note in map(type, records)) == is_spared


SPINNERS = """
import os
os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
os.fork(), os.fork(), os.fork()
while True: pass
"""


@pytest.mark.slow
@pytest.mark.skipif(not Path("/proc/self/schedstat").exists(), reason="the kernel does not count")
def test_eight_processes_on_one_processor_are_starved(monkeypatch):
    monkeypatch.setattr(starvation, "SAMPLE_SECONDS", 0.1)
    records = []

    async def observe(leader):
        journal = JournalWriter(io.BytesIO(), trio.current_time)
        journal.listeners.append(records.append)
        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(observe_starvation, journal, leader)
                while not (Note in map(type, records) and "cluster" in starved()):
                    await trio.sleep(0.05)
                nursery.cancel_scope.cancel()

    def starved():
        return {each.group for each in records if type(each) is ProcessorTime and each.starved}

    with subprocess.Popen([sys.executable, "-c", SPINNERS], start_new_session=True) as spinners:
        try:
            trio.run(observe, spinners.pid)
        finally:
            os.killpg(spinners.pid, 9)
    assert [each.text[:26] for each in records if type(each) is Note] == [
        "note: this machine is busy"
    ]


def test_a_component_is_broken_between_the_crashes_of_a_loop():
    row = {"state": "running", "crash_loop": ""}
    assert not is_broken({"components": {"scheduler-1": row}})
    assert is_broken({"components": {"scheduler-1": row | {"crash_loop": "it ended with code 1"}}})
