"""When a realistic cluster excuses a silent component, and how a run learns of that."""

import math
import os
import signal
import subprocess
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
import trio

from k8slite.cluster.processes.excuses import Outlook, is_excused_in
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.supervision import starvation
from k8slite.cluster.supervision.supervisor import Supervisor
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.injector import FaultInjector
from k8slite.lab.journal.realism_records import FailurePostponed
from k8slite.lab.runner.observers.components import Components
from k8slite.lab.world import Report
from raftkv.base import postponing
from raftkv.base.nursery import open_background
from raftkv.base.starvation import Times, state_of


@pytest.mark.parametrize(
    ("outlook", "is_excused"),
    [
        (Outlook(100, 0, is_starved=True), True),
        (Outlook(100, 0, is_starved=False), False),
        (Outlook(98, 0, is_starved=False), True),  # The supervisor gets no CPU either.
        (Outlook(98, math.inf, is_starved=True), False),  # A fault is in force.
        (Outlook(100, 95, is_starved=True), False),  # The silence began during a fault.
    ],
)
def test_only_starvation_without_a_fault_excuses_a_silence(outlook, is_excused):
    assert outlook.excuses(silence=10, now=100) == is_excused


@asynccontextmanager
async def watched(directory, monkeypatch, state):
    """A supervisor whose only process makes no progress, and is in this state."""
    clock = SimpleNamespace(monotonic=trio.current_time)
    monkeypatch.setattr("k8slite.cluster.processes.excuses.time", clock)
    monkeypatch.setattr(starvation, "time", clock)
    monkeypatch.setattr(starvation, "times_of", lambda _: Times(1.0, 0.0))
    monkeypatch.setattr(starvation, "state_of", lambda _: state)
    (directory / "run").mkdir()
    async with open_background() as nursery:
        place = Place(port=6443, slot=0, first_port=20000)
        made = Supervisor(Layout(directory), ClusterSpec(nodes=0), place, nursery, [])
        made.faults = FaultInjector(made, nursery)
        made.children["scheduler-1"].process = SimpleNamespace(pid=1, tell=ignore, ask=ignore)
        nursery.start_soon(made.starvation.run)
        await trio.sleep(5)
        yield made


async def ignore(_):
    pass


@pytest.mark.parametrize(("state", "is_excused"), [("R", True), ("S", False), ("T", False)])
async def test_one_waiting_component_excuses_all(
    state, is_excused, tmp_path, monkeypatch, autojump_clock
):
    async with watched(tmp_path, monkeypatch, state) as made:
        assert is_excused_in(made.layout, 1) == is_excused


async def test_a_fault_ends_the_excuse_at_once(tmp_path, monkeypatch, autojump_clock):
    async with watched(tmp_path, monkeypatch, "R") as made:
        await made.faults.begin(parse_step({"slow-disk": {"target": "raftkv-2", "for": "5s"}}))
        assert not is_excused_in(made.layout, 0)
        await trio.sleep(13)
        assert is_excused_in(made.layout, 4)
        assert not is_excused_in(made.layout, 6)


async def test_a_dead_component_counts_as_a_fault(tmp_path, monkeypatch, autojump_clock):
    async with watched(tmp_path, monkeypatch, "R") as made:
        server = made.children["apiserver-1"]
        server.is_ready()
        server.ended(1, "")
        await trio.sleep(30)
        assert not is_excused_in(made.layout, 0)
        server.is_ready()
        await trio.sleep(5)
        assert is_excused_in(made.layout, 1)


def test_the_state_of_a_process_is_read_until_it_has_ended():
    with subprocess.Popen(["sleep", "99"]) as process:
        try:
            process.send_signal(signal.SIGSTOP)
            os.waitpid(process.pid, os.WUNTRACED)
            assert state_of(process.pid) == "T"
        finally:
            process.kill()
    assert (state_of(process.pid), state_of(os.getpid())) == ("", "R")


async def test_a_postponed_failure_reaches_the_journal_once_a_second(monkeypatch):
    records, reports = [], []
    observer = Components(SimpleNamespace(now=lambda: 3.0, origin=0.0, write=records.append))

    def hear(event, **fields):
        reports.append(Report(now, "raftkv-1", event, fields))

    monkeypatch.setattr(postponing, "report", hear)
    for now in (1.1, 1.2, 2.1, 3.1):
        with postponing.excusing(lambda _, now=now: now < 3):
            postponing.postpones("an election", 1)
    await observer.hear(reports)
    assert records == [FailurePostponed(t, "raftkv-1", "an election") for t in (1.1, 2.1)]
