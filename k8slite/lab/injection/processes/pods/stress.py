"""Runs stressors in the cgroups of containers, so that they share the containers' limits."""

from __future__ import annotations

import math
import os
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import attrs

from k8slite.api.values.quantity import value
from k8slite.kubelet.runtime.local.oci import cgroups
from k8slite.kubelet.runtime.local.usage import BASE
from k8slite.lab.faults.pod_faults import PodFault, Pressure
from k8slite.lab.injection.processes.pods import stressor
from k8slite.lab.injection.processes.pods.mechanism import Part, PodCluster, PodMechanism
from k8slite.lab.injection.processes.pods.processes import Container, ProcessTable
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget
from k8slite.pinned_code import require_unchanged
from raftkv.base.linux.exiting import exiting_as_gone
from raftkv.base.text_files import read_host_file

MIB: Final = 1 << 20
RESTART_SECONDS: Final = 1.0
"""The least time between two starts of one stressor, as in Chaos Mesh."""
COUNTERS: Final = {"cpu": "processor milliseconds taken", "memory": "MiB of memory taken"}


class PodStress(PodMechanism[Pressure]):
    """The mechanism for stress."""

    def __init__(self, cluster: PodCluster) -> None:
        super().__init__(cluster)
        self._stressors = Stressors(cluster.list_processes, self.ledger.counters)

    async def check(self, part: Part[Pressure]) -> list[str]:
        check_memory(part.effect, part.pods)
        return []

    async def apply(self, parts: Sequence[Part[Pressure]]) -> None:
        self._stressors.apply([(part.id, part.fault, pod) for part in parts for pod in part.pods])


@attrs.define
class _Stressor:
    """The arguments of `stressor.py`, and the process that runs with them."""

    kind: str
    amount: float
    process: subprocess.Popen[bytes] | None = None
    started_at: float = -math.inf


class Stressors:
    """Runs the stressors of all faults, restarting them if they exit or a container restarts."""

    def __init__(
        self, list_processes: Callable[[], ProcessTable], counters: Mapping[int, Counter[str]]
    ) -> None:
        self._list_processes, self._counters = list_processes, counters
        self._stressors: dict[tuple[int, str], list[_Stressor]] = {}
        """The stressors, by the ids of their fault and their container."""
        self._ending: list[subprocess.Popen[bytes]] = []

    def apply(self, hits: Sequence[tuple[int, PodFault, PodInfo]]) -> None:
        """Run the stressors of these faults and no others, and count. Raises OSError."""
        table = self._list_processes() if hits else None
        wanted = {
            (fault_id, container.id): (part.effect, pod, container)
            for fault_id, part, pod in hits
            if isinstance(part.effect, Pressure)
            for container in (table.containers_of(pod) if table else ())
            if container.name in _containers_of(part.effect, pod)
        }
        for key, stressors in list(self._stressors.items()):
            for each in stressors:
                self._count(self._counters[key[0]], each)
            if key not in wanted:
                for process in filter(None, (each.process for each in self._stressors.pop(key))):
                    self._end(process)
        self._ending = [each for each in self._ending if each.poll() is None]
        for key, (pressure, pod, container) in wanted.items():
            if key not in self._stressors:
                self._stressors[key] = _stressors_of(pressure, _limit_of(pod, container.name))
            for each in self._stressors[key]:
                if each.process is None and time.monotonic() >= each.started_at + RESTART_SECONDS:
                    self._start(each, pressure, container)

    def _start(self, each: _Stressor, pressure: Pressure, container: Container) -> None:
        require_unchanged(stressor.__file__)
        command = [sys.executable, "-I", "-S", stressor.__file__, each.kind, str(each.amount)]
        each.started_at = time.monotonic()
        process = subprocess.Popen(command, 0, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert process.stdin is not None
        assert process.stdout is not None
        os.set_blocking(process.stdout.fileno(), False)
        try:
            for group in _groups_of(container.pids[0]):
                (group / "cgroup.procs").write_text(str(process.pid))
            if each.kind == "memory" and pressure.oom_score_adj:
                score = Path(f"/proc/{process.pid}/oom_score_adj")
                with exiting_as_gone(process.pid):
                    score.write_text(str(pressure.oom_score_adj))
            process.stdin.write(b"\0")
        except (FileNotFoundError, ProcessLookupError, BrokenPipeError):  # one has just ended
            self._end(process)
        except OSError:
            self._end(process)
            raise
        else:
            each.process = process

    def _count(self, counters: Counter[str], each: _Stressor) -> None:
        if (process := each.process) is not None:
            assert process.stdout is not None
            code = process.poll()
            counters[COUNTERS[each.kind]] += len(process.stdout.read() or b"")
            if code is not None:
                counters["stressors killed"] += code == -signal.SIGKILL
                each.process = None
                self._end(process)

    def _end(self, process: subprocess.Popen[bytes]) -> None:
        process.kill()
        for pipe in filter(None, (process.stdin, process.stdout)):
            pipe.close()
        self._ending.append(process)


def _stressors_of(pressure: Pressure, limit: int) -> list[_Stressor]:
    found = [_Stressor("cpu", pressure.load) for _ in range(pressure.workers)]
    size = _bytes_of(pressure, limit)
    return [*found, _Stressor("memory", -(-size // MIB))] if size else found


def check_memory(pressure: Pressure, pods: Sequence[PodInfo]) -> None:
    """Check that the host has enough free memory for this stress, or raise NoTarget."""
    limits = [_limit_of(pod, name) for pod in pods for name in _containers_of(pressure, pod)]
    sizes = [(_bytes_of(pressure, limit), limit) for limit in limits]
    needed = sum(min(size, limit or size) for size, limit in sizes)
    if needed > 0.9 * (free := _available_bytes()):
        raise NoTarget(
            f"the stress would take {needed // MIB} MiB, and this machine has only {free // MIB} "
            "MiB free: take less, or give the containers a memory limit"
        )


def _containers_of(pressure: Pressure, pod: PodInfo) -> tuple[str, ...]:
    first = (pod.obj["spec"].get("containers") or [])[:1]
    return pressure.containers or tuple(each["name"] for each in first)


def _limit_of(pod: PodInfo, name: str) -> int:
    """The memory limit of a container, or else of its pod; 0 if there is none."""
    spec = pod.obj["spec"]
    containers = (*(spec.get("containers") or ()), *(spec.get("initContainers") or ()))
    owners = (*(each for each in containers if each["name"] == name), spec)
    limits = (((each.get("resources") or {}).get("limits") or {}).get("memory") for each in owners)
    return next((value(str(limit)) for limit in limits if limit), 0)


def _bytes_of(pressure: Pressure, limit: int) -> int:
    return pressure.memory_bytes or int(pressure.memory_share * (limit or _available_bytes()))


def _available_bytes() -> int:
    lines = Path("/proc/meminfo").read_text().splitlines()
    return next(int(line.split()[1]) << 10 for line in lines if line.startswith("MemAvailable:"))


def _groups_of(pid: int) -> Iterator[Path]:
    """The cgroups of a process, in each hierarchy that is mounted."""
    # With cgroups of version 1, a container has only its own part of each hierarchy mounted.
    mounts = map(str.split, read_host_file("/proc/self/mountinfo").splitlines())
    parts = {Path(fields[4]): fields[3] for fields in mounts}
    for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        unified = BASE if cgroups.is_one_tree() else cgroups.HYBRID
        tree = BASE / controllers.removeprefix("name=") if controllers else unified
        if tree.is_dir():
            part = parts.get(tree.resolve(), "/")
            yield tree / f"{path}/".removeprefix(f"{part}/").lstrip("/")
