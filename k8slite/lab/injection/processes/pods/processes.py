"""Finds the processes of containers, and stops, continues or kills them."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import signal
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from k8slite.kubelet.runtime.local.records import alive, read_json
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import uid_on_node

CRI_ID: Final = re.compile(r"[\w-]+://[0-9a-f]{64}")
"""A full container id. Anybody can write a status, and a short id could match other cgroups."""


class Container(NamedTuple):
    """A running container. Its main process comes first, and parents precede their children."""

    id: str
    name: str
    pids: tuple[int, ...]


class _Shim(NamedTuple):
    container_id: str
    container_name: str
    pid: int
    main_pid: int


class _Scan:
    """The state and the family of each process of the machine."""

    def __init__(self) -> None:
        self.states: dict[int, bytes] = {}
        self.parents: dict[int, int] = {}
        self.children: dict[int, list[int]] = {}
        for pid in (int(name) for name in os.listdir("/proc") if name.isdigit()):
            fields = _read(pid, "stat").rpartition(b")")[2].split(maxsplit=2)
            if fields and fields[0] not in (b"Z", b"X"):
                self.states[pid] = fields[0]
                self.parents[pid] = int(fields[1])
                self.children.setdefault(int(fields[1]), []).append(pid)


class ProcessTable:
    """The processes of the machine when first needed. `nodes` has the directories of the nodes."""

    def __init__(self, nodes: Path, runtime: str) -> None:
        self._nodes = nodes
        self._runtime = runtime
        self._shims: dict[str, dict[str, list[_Shim]]] = {}

    @functools.cached_property
    def _scan(self) -> _Scan:
        # A pod that is kept down is looked for twice a second, and has no shim to scan for.
        return _Scan()

    def runs(self, pid: int) -> bool:
        return pid in self._scan.states

    def is_stopped(self, pid: int) -> bool:
        """Whether a process is stopped, by a signal or by the tracer that skews its clock."""
        return self._scan.states.get(pid) in (b"T", b"t")

    def is_below_stopped(self, pid: int, ours: Collection[int]) -> bool:
        """Whether an ancestor other than `ours` is stopped, as when the whole node is paused."""
        while pid := self._scan.parents.get(pid, 0):
            if pid not in ours and self.is_stopped(pid):
                return True
        return False

    def containers_of(self, pod: PodInfo) -> list[Container]:
        """The running containers of a pod."""
        found = self._by_cgroup(pod) if self._runtime == "cri" else self._by_shim(pod)
        return [each for each in found if each.pids]

    def has_processes(self, pod: PodInfo) -> bool:
        """Whether any process of a pod's containers is left, even if its main process has ended."""
        if self._runtime == "cri":
            return bool(self.containers_of(pod))
        return any(shim.pid in self._scan.children for shim in self._shims_in(pod))

    def has_started(self, pod: PodInfo, since: float) -> bool:
        """Whether a container of a pod has started after this time, even if it has ended."""
        runtime = self._nodes / pod.node / "runtime"
        for directory in runtime.glob("containers/*"):
            state, stored = (read_json(directory / name) for name in ("state.json", "config.json"))
            if state and stored and state["started_at"] >= since:
                sandbox = read_json(runtime / "sandboxes" / stored["sandbox_id"] / "config.json")
                if sandbox and sandbox["config"]["pod_uid"] == uid_on_node(pod.obj):
                    return True
        return False

    def sandboxes_of(self, pod: PodInfo) -> list[int]:
        """The processes that hold the namespaces of a pod, which only the runtime oci has."""
        found = []
        for directory in (self._nodes / pod.node / "runtime").glob("sandboxes/*"):
            state, stored = (read_json(directory / name) for name in ("state.json", "config.json"))
            is_own = stored and stored["config"]["pod_uid"] == uid_on_node(pod.obj)
            if state and is_own and alive(state["pid"], state["start"]):
                found.append(state["pid"])
        return found

    def _shims_in(self, pod: PodInfo) -> list[_Shim]:
        if pod.node not in self._shims:
            self._shims[pod.node] = _shims_of(self._nodes / pod.node / "runtime")
        return self._shims[pod.node].get(uid_on_node(pod.obj), [])

    def _by_shim(self, pod: PodInfo) -> Iterator[Container]:
        for shim in self._shims_in(pod):
            pids = list(self._descendants(shim.pid))
            # After the main process, the shim runs the OCI runtime to clean up. That is no restart.
            if shim.main_pid in pids:
                pids.remove(shim.main_pid)
                yield Container(shim.container_id, shim.container_name, (shim.main_pid, *pids))

    def _descendants(self, pid: int) -> Iterator[int]:
        for child in self._scan.children.get(pid, ()):
            yield child
            yield from self._descendants(child)

    def _by_cgroup(self, pod: PodInfo) -> list[Container]:
        """The running containers of a pod behind CRI, found by the ids in their cgroups' names."""
        status = pod.obj.get("status", {})
        running = {
            each["containerID"].rpartition("/")[2]: each["name"]
            for kind in ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
            for each in status.get(kind) or ()
            if "running" in each.get("state", {}) and CRI_ID.fullmatch(each.get("containerID", ""))
        }
        groups = {pid: _read(pid, "cgroup") for pid in sorted(self._scan.states)} if running else {}
        return [
            Container(key, name, tuple(pid for pid in groups if key.encode() in groups[pid]))
            for key, name in running.items()
        ]


def _read(pid: int, name: str) -> bytes:
    """A small file of a process. Each fault reads hundreds, so this avoids file objects."""
    try:
        handle = os.open(f"/proc/{pid}/{name}", os.O_RDONLY)
        try:
            return os.read(handle, 1 << 14)
        finally:
            os.close(handle)
    except OSError:
        return b""


def _shims_of(runtime: Path) -> dict[str, list[_Shim]]:
    """The shim of each running container of our own runtimes, by the pod's uid."""
    found: dict[str, list[_Shim]] = {}
    for directory in runtime.glob("containers/*"):
        state = read_json(directory / "state.json")
        stored = read_json(directory / "config.json")
        if state and stored and alive(state["shim"], state["shim_start"]):
            sandbox = read_json(runtime / "sandboxes" / stored["sandbox_id"] / "config.json")
            shim = _Shim(directory.name, stored["config"]["name"], state["shim"], state["pid"])
            found.setdefault(sandbox["config"]["pod_uid"] if sandbox else "", []).append(shim)
    return found


def send(number: signal.Signals, pids: Iterable[int]) -> None:
    """Send a signal to each process that still exists."""
    for pid in pids:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)
