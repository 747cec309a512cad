"""The mechanism for skewed clocks of pods. It runs one `clock_tracer.py` for each pod."""

from __future__ import annotations

import contextlib
import json
import os
import random
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.cluster import control
from k8slite.kubelet.runtime.local.process import MARK, marked
from k8slite.kubelet.runtime.shim.tracing import tracer_socket
from k8slite.lab.faults.effect_values import ClockOffset
from k8slite.lab.injection.processes.pods import clock_threads, clock_tracer, vdso
from k8slite.lab.injection.processes.pods.mechanism import Part, PodCluster, PodMechanism
from k8slite.lab.injection.processes.pods.processes import Container, ProcessTable
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget

ANSWER_SECONDS: Final = 15.0
SENTENCES_MAX: Final = 6
SKEWED: Final = "clocks skewed"
MISSED: Final = "not skewed in"
ALL: Final = ""
"""The container name that stands for all containers without an entry of their own."""
LATE_WITH_CRI: Final = (
    "with the runtime cri, containers and commands that start later are skewed only after a moment"
)


@attrs.frozen
class _Answer:
    """What a tracer has found. `clock_tracer.py` describes the fields."""

    measured: Mapping[str, int] = attrs.field(factory=dict)
    refused: Mapping[str, str] = attrs.field(factory=dict)
    missed: Sequence[str] = ()


@attrs.define
class _Tracer:
    """The tracer of a pod, with the offsets that it was last given and its answer."""

    process: trio.Process
    socket: Path
    offsets: Mapping[str, int] = attrs.field(factory=dict)
    answer: _Answer = _Answer()


def offsets_of(skews: Sequence[tuple[Sequence[str], float]]) -> dict[str, int]:
    """The nanoseconds for each container, from the containers and seconds of a pod's skews."""
    names = {name for containers, _ in skews for name in containers or (ALL,)}
    return {
        name: sum(round(by * 1e9) for containers, by in skews if name in (containers or (name,)))
        for name in names
    }


class PodClocks(PodMechanism[ClockOffset]):
    """Keeps the wall clock of each pod off by the sum of its skews."""

    def __init__(self, cluster: PodCluster) -> None:
        super().__init__(cluster)
        self._runtime = cluster.context.spec.runtime
        self._tracers: dict[str, _Tracer] = {}
        """The tracers, by the uid of their pods."""

    async def check(self, part: Part[ClockOffset]) -> list[str]:
        try:
            vdso.layout()
        except OSError as error:
            raise NoTarget(f"skew of pods is not possible here: {error}") from error
        return [LATE_WITH_CRI] if self._runtime == "cri" else []

    async def begin(self, part: Part[ClockOffset], rng: random.Random) -> None:
        for pod, answer in self._answers(part):
            for name, reason in answer.refused.items():
                if _applies(part, pod, name):
                    raise NoTarget(f"skew cannot reach the container {name} of {pod.key}: {reason}")
            if answer.missed and not answer.measured:
                raise NoTarget(
                    f"skew cannot reach {pod.key}: {answer.missed[0]} is a 32-bit program"
                )

    async def apply(self, parts: Sequence[Part[ClockOffset]]) -> None:
        pods = {pod.uid: pod for p in parts for pod in p.pods if pod.node and not pod.has_ended}
        skews: dict[str, list[tuple[Sequence[str], float]]] = {}
        for part in parts:
            for pod in part.pods:
                skews.setdefault(pod.uid, []).append((_containers(part, pod), part.effect.seconds))
        for uid, tracer in list(self._tracers.items()):
            if uid not in pods or tracer.process.returncode is not None:
                await _end(self._tracers.pop(uid))
        for uid in pods.keys() - self._tracers.keys():
            self._tracers[uid] = await _start(self._runtime_directory(pods[uid]), uid)
        if pods:
            table = self.cluster.list_processes()
            async with trio.open_nursery() as nursery:
                for uid, pod in pods.items():
                    nursery.start_soon(self._update, pod, offsets_of(skews[uid]), table)
        for part in parts:
            self._count(part)

    def _runtime_directory(self, pod: PodInfo) -> Path:
        return self.cluster.context.layout.nodes / pod.node / "runtime"

    async def _update(self, pod: PodInfo, offsets: dict[str, int], table: ProcessTable) -> None:
        tracer, pids = self._tracers[pod.uid], dict[str, list[int]]()
        for container in table.containers_of(pod):
            if offsets.keys() & {container.name, ALL}:
                directory = self._runtime_directory(pod) / "containers" / container.id
                pids[container.name] = self._processes(
                    container, directory, offsets != tracer.offsets
                )
        request = {"offsets": offsets, "pids": pids, "isolated": self._runtime != "process"}
        tracer.offsets, tracer.answer = offsets, await _ask(tracer.process, request)

    def _processes(self, container: Container, directory: Path, is_new: bool) -> list[int]:
        """The processes of a container. Commands of `exec` are not below its shim, so they are
        searched when a skew is new. Later ones announce themselves to the tracer.
        """
        if self._runtime == "oci":
            return _inside(container, _commands_of(directory) if is_new else [])
        is_searched = is_new and self._runtime == "process"
        return [*container.pids, *(marked(f"{MARK}={directory}") if is_searched else ())]

    def _answers(self, part: Part[ClockOffset]) -> list[tuple[PodInfo, _Answer]]:
        return [(p, self._tracers[p.uid].answer) for p in part.pods if p.uid in self._tracers]

    def _count(self, part: Part[ClockOffset]) -> None:
        """Count as evidence the skews that a process of their container has read."""
        observed = [text for text in self.ledger.observed[part.id] if not text.startswith(MISSED)]
        lacks = []
        for pod, answer in self._answers(part):
            for name, nanoseconds in answer.measured.items():
                key = f"{pod.uid}/{name}"
                if _applies(part, pod, name) and self.ledger.count_once(part.id, SKEWED, key):
                    observed.append(f"{nanoseconds / 1e9:+.3f}s measured in {pod.key} ({name})")
            refused = (each for each in answer.refused.items() if _applies(part, pod, each[0]))
            lacks += [f"{MISSED} {pod.key} ({name}): {reason}" for name, reason in refused]
            lacks += [f"{MISSED} {pod.key}: {each} is a 32-bit program" for each in answer.missed]
        if part.pods:
            self.ledger.observed[part.id] = observed[:SENTENCES_MAX] + lacks[:SENTENCES_MAX]


def _containers(part: Part[ClockOffset], pod: PodInfo) -> Sequence[str]:
    """The containers that a skew is limited to; none if it applies to all."""
    first = (pod.obj["spec"].get("containers") or [])[: part.effect.in_first_container]
    return part.fault.containers or [each["name"] for each in first]


def _applies(part: Part[ClockOffset], pod: PodInfo, container: str) -> bool:
    return container in (_containers(part, pod) or (container,))


async def _start(runtime: Path, uid: str) -> _Tracer:
    """Start a tracer. In a session of its own, it can set the clocks right after our death."""
    path = Path(tracer_socket(str(runtime), uid))
    path.parent.mkdir(parents=True, exist_ok=True)
    with control.listen(path).socket as listener:
        process = await trio.lowlevel.open_process(
            [sys.executable, "-I", "-S", clock_tracer.__file__, str(listener.fileno())],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            pass_fds=(listener.fileno(),),
            start_new_session=True,
        )
    return _Tracer(process, path)


async def _ask(process: trio.Process, request: Mapping[str, object]) -> _Answer:
    """Send a tracer a request. One that does not answer is killed, and `apply` replaces it."""
    assert process.stdio is not None
    with trio.move_on_after(ANSWER_SECONDS, shield=True):
        with contextlib.suppress(trio.BrokenResourceError):
            await process.stdio.send_all(json.dumps(request).encode() + b"\n")
            line = b""
            async for chunk in process.stdio:
                if (line := line + chunk).endswith(b"\n"):
                    return _Answer(**json.loads(line))
    process.kill()
    return _Answer()


async def _end(tracer: _Tracer) -> None:
    """Wait until a tracer has set its clocks right and has ended."""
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
        outside, inside = _namespace_of(shim), _namespace_of(container.pids[0])
        pids += [pid for pid in container.pids if _namespace_of(pid) != outside or not outside]
        if inside not in ("", outside, _namespace_of(os.getpid())):
            pids += [pid for pid in commands if _namespace_of(pid) == inside]
    return pids


def _namespace_of(pid: int) -> str:
    try:
        return clock_threads.mount_namespace_of(pid)
    except OSError:
        return ""
