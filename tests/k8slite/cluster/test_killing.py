"""Killing a node with chaos: its supervisor runs with simulated processes."""

from __future__ import annotations

import math
import signal
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest
import trio
import trio.lowlevel
from trio.testing import MockClock, wait_all_tasks_blocked

from k8slite.cluster.control_socket.control import Refused
from k8slite.cluster.processes.link import SIGKILLED, Link, Spawned
from k8slite.cluster.processes.protocol import Spawn
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.supervision import supervisor
from k8slite.cluster.supervision.supervisor import Supervisor
from k8slite.kubelet import cleanup
from k8slite.lab.faults.vocabulary import make_fault
from k8slite.lab.injection.processes import jobs
from k8slite.lab.injection.processes.injector import FaultInjector

DYING: dict[str, float] = {"proxy-1": 0.01, "kubelet-1": 0.5}
"""Seconds from SIGKILL to the end: the proxy could be back before the kubelet is gone."""
FORKING = 0.1
JOB = ("node-pods starts", "node-pods ends")


class Played(Spawned):
    """A simulated process that is ready at once; a job exits when its work is done."""

    def __init__(self, pid: int, name: str, work: float | None) -> None:
        super().__init__(pid, cast(trio.SocketStream, None))
        self.name = name
        self.work = work
        self._said = False

    async def next_line(self) -> dict[str, Any] | None:
        if self._said:
            await trio.sleep_forever()
        self._said = True
        if self.work is not None:
            await trio.sleep(self.work)
            self.end(0)
        return {"result": {}}

    async def aclose(self) -> None:
        pass


class Machine:
    """Replaces the zygote and the kernel; `told` lists the events in order."""

    def __init__(self, nursery: trio.Nursery, cleaning: float) -> None:
        self.told: list[str] = []
        self.signals = []
        """Each pause or resumption of the pods, with the number of events before it."""
        self._nursery = nursery
        self._cleaning = cleaning
        self._processes: dict[int, Played] = {}

    async def spawn(self, request: Spawn, listeners: Sequence[int] = ()) -> Spawned:
        name = request.name
        if request.job and request.job.action != "kill":  # pausing and resuming take no time
            self.signals.append((request.job.action, len(self.told)))
            return Played(0, name, 0)
        await trio.sleep(FORKING)
        work = self._cleaning if request.job else None
        pid = len(self._processes) + 1
        process = self._processes[pid] = Played(pid, name, work)
        self.told.append(f"{name} starts")
        self._nursery.start_soon(self._tell_end, process)
        return process

    async def _tell_end(self, process: Played) -> None:
        await process.ended.wait()
        self.told.append(f"{process.name} ends")

    def signal(self, pid: int, number: int) -> None:
        assert number == signal.SIGKILL
        self._nursery.start_soon(self._die, self._processes[pid])

    async def _die(self, process: Played) -> None:
        await trio.sleep(DYING.get(process.name, 0))
        process.end(SIGKILLED)


@asynccontextmanager
async def node(
    directory: Path, monkeypatch: pytest.MonkeyPatch, *, cleaning: float, nodes: int = 1
) -> AsyncIterator[tuple[Supervisor, Machine]]:
    """Run node-1, whose pods take `seconds` to be stopped."""
    async with trio.open_nursery() as nursery:
        machine = Machine(nursery, cleaning)
        monkeypatch.setattr(supervisor, "_signal", machine.signal)
        spec = ClusterSpec(control_planes=1, nodes=nodes)
        place = Place(port=6443, slot=0, first_port=20000)
        made = Supervisor(Layout(directory), spec, place, nursery, [])
        made._link = cast(Link, machine)
        made._linked.set()
        made.faults = FaultInjector(made, nursery)
        made.start("kubelet", "proxy")
        await made.wait_settled("kubelet", "proxy")
        machine.told.clear()
        yield made, machine
        nursery.cancel_scope.cancel()


async def kill(made: Supervisor, seconds: float = 0) -> list[dict[str, Any]]:
    """Kill the node; returns once all components know."""
    done = (await made.faults.begin(make_fault("kill", target="node-1", seconds=seconds))).done
    await wait_all_tasks_blocked()
    return done


async def test_a_node_comes_back_when_nothing_of_it_is_left(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    async with node(tmp_path, monkeypatch, cleaning=2) as (made, machine):
        with trio.fail_after(10):
            done = await kill(made)
        assert {each["component"] for each in done if each["pid"]} == {"kubelet-1", "proxy-1"}
        await trio.sleep(5)
        assert machine.told[:4] == ["proxy-1 ends", "kubelet-1 ends", *JOB]
        assert set(machine.told[4:]) == {"kubelet-1 starts", "proxy-1 starts"}


async def test_what_is_resumed_while_its_node_is_cleaned_waits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    async with node(tmp_path, monkeypatch, cleaning=2) as (made, machine):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(kill, made, 1000)
            await trio.sleep(1)
            assert made.resume(made.children["kubelet-1"]) == 0
        await trio.sleep(5)
        assert machine.told[2:] == [*JOB, "kubelet-1 starts"]


async def test_what_is_being_forked_is_killed_before_its_node_is_cleaned(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    async with node(tmp_path, monkeypatch, cleaning=2) as (made, machine):
        await kill(made, 4)
        await trio.sleep_until(made.children["kubelet-1"].dead_until or 0)
        await trio.sleep(FORKING / 2)
        machine.told.clear()
        await kill(made, 1000)
        assert set(machine.told[:2]) == {"kubelet-1 starts", "proxy-1 starts"}
        assert machine.told[2:] == ["proxy-1 ends", "kubelet-1 ends", *JOB]


async def test_a_kill_that_takes_too_long_is_told_and_the_node_comes_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    async with node(tmp_path, monkeypatch, cleaning=math.inf) as (made, machine):
        with pytest.raises(Refused, match=r"pods of node-1 were reached within 30 s"):
            await kill(made)
        await trio.sleep(5)
        assert "node-pods ends" in machine.told  # clean-up ends before the start
        assert made.children["kubelet-1"].state == "running"

        monkeypatch.setitem(DYING, "kubelet-1", math.inf)
        with pytest.raises(Refused, match=r"^kubelet-1 did not end within 30 s of SIGKILL"):
            await kill(made)


async def test_a_kill_ends_when_something_else_starts_its_components(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    async with node(tmp_path, monkeypatch, cleaning=2) as (made, _):
        fault = await made.faults.begin(make_fault("kill", target="node-1", seconds="inf"))
        made.children["kubelet-1"].start_afresh()  # as `k8slite restart` does
        await trio.sleep(1)
        assert list(fault.held) == ["proxy-1"]
        made.children["proxy-1"].start_afresh()
        with trio.fail_after(1):
            await fault.ended.wait()


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_node_is_frozen_and_then_silent_before_any_of_its_processes_dies(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock, is_deleted: bool
) -> None:
    async with node(tmp_path, monkeypatch, cleaning=2) as (made, machine):

        async def silence(nodes: set[str]) -> None:
            await trio.sleep(1)
            machine.told.append(f"silent: {sorted(nodes)}")

        monkeypatch.setattr(made.faults._settings, "silence", silence)
        if is_deleted:
            await made.faults.processes.delete_machine("node-1", [made.children["proxy-1"]])
        else:
            await kill(made, 1000)
        assert machine.told[:2] == ["silent: ['node-1']", "proxy-1 ends"]
        assert machine.signals == [("pause", 0)]


async def test_one_job_freezes_all_nodes_that_die_together(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    async with node(tmp_path, monkeypatch, cleaning=2, nodes=3) as (made, machine):
        await made.faults.begin(make_fault("kill", target=["node-1", "node-3"], seconds=1000))
        assert machine.signals == [("pause", 0)]


def test_no_node_runs_on_while_the_processes_of_another_are_listed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    events = []

    def processes_of(root: Path) -> list[int]:
        events.append(root.name)
        return [len(events)]

    monkeypatch.setattr(cleanup, "processes_of", processes_of)
    monkeypatch.setattr(jobs, "os", SimpleNamespace(kill=lambda _, number: events.append(number)))
    job = jobs.SignalNodePods(("node-1", "node-2"), "pause")
    jobs.JOBS[type(job)](SimpleNamespace(layout=Layout(tmp_path)), job)
    assert events == ["node-1", "node-2", signal.SIGSTOP, signal.SIGSTOP]


@pytest.mark.parametrize(
    ("kind", "target", "realistic", "is_silent"),
    [
        ("power-loss", "control-plane-1", False, True),
        ("kill", "control-plane-1", True, True),
        ("kill", "control-plane-1", False, False),
        ("kill", "apiserver-1", True, False),
    ],
)
async def test_a_control_plane_machine_is_cut_off_while_it_is_down(
    tmp_path, monkeypatch, autojump_clock, kind, target, realistic, is_silent
):
    async with node(tmp_path, monkeypatch, cleaning=0) as (made, _):
        made.timings = ClusterSpec(fast=not realistic).timings
        cut_off = [[]]
        monkeypatch.setattr(made.endpoint, "cut_off", cut_off.append)
        monkeypatch.setattr(made.faults._settings, "_tell", AsyncMock())
        fault = await made.faults.begin(make_fault(kind, target=target, seconds="inf"))
        assert cut_off[-1] == (["apiserver-1"] if is_silent else [])
        await made.faults.end([fault])
        assert cut_off[-1] == []
