"""Runs one `clock_tracer.py` for each pod whose clock is skewed or whose calls are traced."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.components.context import Context
from k8slite.cluster.control_socket import control
from k8slite.kubelet.runtime.local.marks import MARK, marked
from k8slite.kubelet.runtime.shim.tracing import tracer_socket
from k8slite.lab.injection.processes.pods import clock_threads, clock_tracer
from k8slite.lab.injection.processes.pods.processes import Container, ProcessTable
from k8slite.lab.targets.pods import PodInfo
from k8slite.pinned_code import require_unchanged

ANSWER_SECONDS: Final = 15.0
ALL: Final = ""
"""The container name that stands for all containers without an entry of their own."""

Fields = Mapping[str, Any]
"""Some fields of a request to a tracer."""


@attrs.frozen
class Answer:
    """A tracer's report. See `clock_tracer.py` for the fields."""

    measured: Mapping[str, int] = attrs.field(factory=dict)
    refused: Mapping[str, str] = attrs.field(factory=dict)
    missed: Sequence[str] = ()
    watches: Mapping[str, Any] = attrs.field(factory=dict)
    unseen: Sequence[str] = ()
    unread: int = 0


@attrs.define
class _Tracer:
    """A pod's tracer process, with the last request to it and its answer."""

    process: trio.Process
    socket: Path
    asked: Fields = attrs.field(factory=dict)
    answer: Answer = Answer()


class Tracers:
    """The tracers of a cluster, which the mechanisms for clocks and for calls share.

    `on_event` is called when a tracer has news that cannot wait for the next request.
    """

    def __init__(self, context: Context, nursery: trio.Nursery) -> None:
        self._nodes, self._runtime = context.layout.nodes, context.spec.runtime
        self._nursery = nursery
        self._tracers: dict[str, _Tracer] = {}
        """The tracers, by the uid of their pods."""
        self._wishes: dict[object, Sequence[tuple[PodInfo, Fields]]] = {}
        self.on_event: Callable[[], None] = lambda: None

    def answers(self, pods: Sequence[PodInfo]) -> list[tuple[PodInfo, Answer]]:
        """The latest answers of the tracers of these pods."""
        return [(pod, self._tracers[pod.uid].answer) for pod in pods if pod.uid in self._tracers]

    async def update(self, owner: object, wishes: Sequence[tuple[PodInfo, Fields]]) -> None:
        """Replace one mechanism's settings in each pod's tracer, and collect their reports."""
        if not (wishes or self._wishes.get(owner)):
            return
        self._wishes[owner] = [each for each in wishes if each[0].node and not each[0].has_ended]
        pods = dict[str, PodInfo]()
        fields = dict[str, dict[str, Any]]()
        for pod, some in (each for wished in self._wishes.values() for each in wished):
            pods[pod.uid] = pod
            fields.setdefault(pod.uid, {"offsets": {}}).update(some)
        for uid, tracer in list(self._tracers.items()):
            if uid not in pods or tracer.process.returncode is not None:
                await _end(self._tracers.pop(uid))
        for uid in pods.keys() - self._tracers.keys():
            self._tracers[uid] = await self._start(pods[uid])
        if pods:
            table = ProcessTable(self._nodes, self._runtime)
            async with trio.open_nursery() as nursery:
                for uid, pod in pods.items():
                    nursery.start_soon(self._update, pod, fields[uid], table)

    def _runtime_directory(self, pod: PodInfo) -> Path:
        return self._nodes / pod.node / "runtime"

    async def _start(self, pod: PodInfo) -> _Tracer:
        """Start a tracer in its own session, so that it can heal its pod if this process dies."""
        require_unchanged(Path(clock_tracer.__file__).parent)
        path = Path(tracer_socket(str(self._runtime_directory(pod)), pod.uid))
        path.parent.mkdir(parents=True, exist_ok=True)
        events, events_of_tracer = os.pipe()
        self._nursery.start_soon(self._hear, trio.lowlevel.FdStream(events))
        with os.fdopen(events_of_tracer, "wb"), control.listen(path).socket as listener:
            fds = (listener.fileno(), events_of_tracer)
            process = await trio.lowlevel.open_process(
                [sys.executable, "-I", "-S", clock_tracer.__file__, *map(str, fds)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                pass_fds=fds,
                start_new_session=True,
            )
        return _Tracer(process, path)

    async def _hear(self, events: trio.lowlevel.FdStream) -> None:
        async with events:
            async for _ in events:
                self.on_event()

    async def _update(self, pod: PodInfo, fields: Fields, table: ProcessTable) -> None:
        tracer = self._tracers[pod.uid]
        pids = dict[str, list[int]]()
        for container in table.containers_of(pod):
            if "rules" in fields or fields["offsets"].keys() & {container.name, ALL}:
                directory = self._runtime_directory(pod) / "containers" / container.id
                pids[container.name] = self._processes(container, directory, fields != tracer.asked)
        request = {**fields, "pids": pids, "isolated": self._runtime != "process"}
        tracer.asked, tracer.answer = fields, await _ask(tracer.process, request)

    def _processes(self, container: Container, directory: Path, is_new: bool) -> list[int]:
        """The processes of a container.

        Commands of `exec` are not below its shim, so they are searched when a fault is new. Later
        ones announce themselves to the tracer.
        """
        if self._runtime == "oci":
            return _inside(container, _commands_of(directory) if is_new else [])
        is_searched = is_new and self._runtime == "process"
        return [*container.pids, *(marked(f"{MARK}={directory}") if is_searched else ())]


async def _ask(process: trio.Process, request: Mapping[str, object]) -> Answer:
    """Send a tracer a request. One that does not answer is killed, and `update` replaces it."""
    assert process.stdio is not None
    with trio.move_on_after(ANSWER_SECONDS, shield=True):
        with contextlib.suppress(trio.BrokenResourceError):
            await process.stdio.send_all(json.dumps(request).encode() + b"\n")
            line = b""
            async for chunk in process.stdio:
                if (line := line + chunk).endswith(b"\n"):
                    return Answer(**json.loads(line))
    process.kill()
    return Answer()


async def _end(tracer: _Tracer) -> None:
    """Wait until a tracer has healed its pod and has ended."""
    process = tracer.process
    assert process.stdin is not None
    assert process.stdout is not None
    tracer.socket.unlink(missing_ok=True)
    with trio.move_on_after(ANSWER_SECONDS, shield=True):
        await process.stdin.aclose()
        await process.wait()
    process.kill()
    await process.stdout.aclose()


def _commands_of(container: Path) -> list[int]:
    """The commands that the OCI runtime has started in a container, or once had."""
    pids = []
    for path in container.glob("exec-*.pid"):
        with contextlib.suppress(OSError, ValueError):
            pids.append(int(path.read_text()))
    return pids


def _inside(container: Container, commands: Sequence[int]) -> list[int]:
    """The processes of an OCI container, without the runtime that its shim also runs."""
    pids: list[int] = []
    with contextlib.suppress(OSError):
        shim = int(clock_threads.status_of(container.pids[0])["PPid"])
        outside = _namespace_of(shim)
        inside = _namespace_of(container.pids[0])
        pids += [pid for pid in container.pids if _namespace_of(pid) != outside or not outside]
        if inside not in ("", outside, _namespace_of(os.getpid())):
            pids += [pid for pid in commands if _namespace_of(pid) == inside]
    return pids


def _namespace_of(pid: int) -> str:
    try:
        return clock_threads.mount_namespace_of(pid)
    except OSError:
        return ""
