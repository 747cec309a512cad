"""Inspects pods without the API server, the kubelets or the network between nodes.

It runs as a job of the cluster, because only there can a rootless cluster's namespaces be entered.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections import defaultdict
from pathlib import Path
from typing import Final, NamedTuple

import attrs
import trio

from k8slite.cluster.components.context import Context
from k8slite.cluster.control_socket import control
from k8slite.kubelet.runtime.interface import RuntimeFailure
from k8slite.kubelet.runtime.local import execute
from k8slite.kubelet.runtime.local.oci.backend import OciBackend
from k8slite.kubelet.runtime.local.ports import connect, connect_inside
from k8slite.kubelet.runtime.local.process import ProcessBackend
from k8slite.kubelet.runtime.local.records import alive, read_json, start_time
from k8slite.lab.base.sighting import ANSWER_SECONDS, ENDED, LOOP, Sighting, excerpt
from k8slite.lab.injection.processes.inspection.pod_request import InspectPod
from k8slite.lab.injection.processes.inspection.requests import inspector_socket
from k8slite.lab.injection.processes.pods.channel import stopped_processes
from k8slite.lab.injection.processes.pods.processes import ProcessTable
from k8slite.lab.targets.pods import PodInfo
from raftkv.base.host import Address
from raftkv.base.http.client import Connection, ConnectionLost, encode_request
from raftkv.base.nursery import open_background
from raftkv.base.text_files import read_host_file

WATCH_SECONDS: Final = 0.1
ATTEMPTS: Final = 3
"""A program that is exiting drops its connections a moment before it is gone."""
LISTENING: Final = "0A"


class _Container(NamedTuple):
    """A running container, with the PID and start time of its main process."""

    name: str
    directory: Path
    pid: int
    start: int


class _Result(NamedTuple):
    succeeded: bool | None
    text: str
    output: bytes = b""


async def run_inspector(context: Context) -> None:
    """Answer requests until the process is killed."""
    async with trio.open_nursery() as nursery:
        routes: control.Routes = {InspectPod: _Inspector(context, nursery).inspect}
        await control.serve(control.listen(inspector_socket(context.layout)), control.route(routes))


class _Inspector:
    def __init__(self, context: Context, nursery: trio.Nursery) -> None:
        self._layout = context.layout
        self._spec = context.spec
        self._nursery = nursery
        self._containers: dict[str, list[_Container]] = {}
        self._drained: dict[_Container, list[str]] = {}
        """The TCP counters with which each container was last seen to have empty send queues."""
        self._idle_shells: dict[tuple[_Container, str], list[trio.Process]] = defaultdict(list)

    async def inspect(self, request: InspectPod) -> Sighting:
        (pod,) = PodInfo.of([request.pod])
        result = _Result(None, "")
        for _ in range(ATTEMPTS):
            containers = self._containers_of(pod, request.container)
            sighting = self._sighting_of(containers, request.counts_connections)
            if sighting.state != "running" or not (
                request.http or request.script or request.command
            ):
                return sighting
            result = await self._ask(request, pod, containers)
            if result.succeeded is not None:
                break
            await trio.sleep(WATCH_SECONDS)
        output = excerpt(result.output, request.contains).decode(errors="replace")
        return attrs.evolve(sighting, succeeded=result.succeeded, result=result.text, output=output)

    def _containers_of(self, pod: PodInfo, only: str) -> list[_Container]:
        """List a pod's running containers, or `only` the one of that name, which may be a sidecar.

        All processes are read only if a container is missing.
        """
        wanted = {only} if only else {c["name"] for c in pod.obj["spec"]["containers"]}
        found = [c for c in self._containers.pop(pod.uid, ()) if alive(c.pid, c.start)]
        if wanted - {c.name for c in found}:
            home = self._layout.node(pod.node) / "runtime" / "containers"
            table = ProcessTable(self._layout.nodes, self._spec.runtime)
            found = [
                _Container(container.name, home / container.id, container.pids[0], start)
                for container in table.containers_of(pod)
                if (start := start_time(container.pids[0])) is not None
            ]
        if found:
            self._containers[pod.uid] = found
        return [container for container in found if only in ("", container.name)]

    def _sighting_of(self, containers: list[_Container], counts_connections: bool) -> Sighting:
        if not containers:
            return Sighting("stopped")
        starts = tuple(container.start / os.sysconf("SC_CLK_TCK") for container in containers)
        if all(map(self._is_frozen, containers)):
            return Sighting("frozen", starts)
        if counts_connections and self._spec.bridged:
            return Sighting("running", starts, self._unacknowledged(containers[0]))
        return Sighting("running", starts)

    def _unacknowledged(self, container: _Container) -> int:
        """Count only after traffic, because the kernel walks the whole machine's TCP table."""
        lines = read_host_file(f"/proc/{container.pid}/net/snmp").splitlines()
        counters = [line for line in lines if line.startswith("Tcp:")]
        if counters and counters == self._drained.get(container):
            return 0
        count = _unacknowledged(container.pid)
        if not count:
            self._drained[container] = counters
        return count

    def _is_frozen(self, container: _Container) -> bool:
        state = read_host_file(f"/proc/{container.pid}/stat").rpartition(") ")[2][:1]
        # A traced process also looks stopped while it only waits for its tracer.
        return state == "T" or (state == "t" and container.pid in stopped_processes(self._layout))

    async def _ask(
        self, request: InspectPod, pod: PodInfo, containers: list[_Container]
    ) -> _Result:
        """Run a leader rule, but stop waiting as soon as the pod freezes or dies."""

        async def watch(scope: trio.CancelScope) -> None:
            while any(alive(c.pid, c.start) and not self._is_frozen(c) for c in containers):
                await trio.sleep(WATCH_SECONDS)
            scope.cancel()

        with trio.move_on_after(ANSWER_SECONDS / ATTEMPTS) as scope:
            async with open_background() as nursery:
                nursery.start_soon(watch, scope)
                try:
                    if request.http:
                        return await self._get(request.http, pod, containers[0])
                    if request.script:
                        return await self._run_script(request, containers[0])
                    ended = await execute.run_command(self._exec(request.command, containers[0]))
                    return _exited(ended.exit_code, ended.stdout + ended.stderr)
                except (OSError, RuntimeFailure, ConnectionLost, trio.BrokenResourceError) as error:
                    return _Result(None, str(error))
        return _Result(None, "no answer")

    async def _get(self, target: str, pod: PodInfo, container: _Container) -> _Result:
        port, _, path = target.partition("/")
        address = Address(_address_of(container) or pod.ip or "127.0.0.1", int(port))
        try:
            if self._spec.bridged:
                stream = await connect_inside(container.pid, address.port, address.host)
            else:
                stream = await connect(*address)
        except (OSError, OverflowError) as error:
            return _Result(False if "refused" in str(error) else None, str(error))
        async with contextlib.aclosing(Connection(stream, address)) as connection:
            message = encode_request(
                "GET", f"/{path}", str(address), [("Connection", "close")], None
            )
            status = (await connection.request(message)).status
            return _Result(200 <= status < 300, f"status {status}", await connection.receive_all())

    def _exec(self, command: tuple[str, ...], container: _Container) -> execute.Exec:
        backend = OciBackend if self._spec.runtime == "oci" else ProcessBackend
        if not (container.directory / "shim.json").exists():
            raise RuntimeFailure("the container was removed")
        return backend.exec(container.directory, command)

    async def _run_script(self, request: InspectPod, container: _Container) -> _Result:
        script = request.script
        idle = self._idle_shells[container, script]
        shell = idle.pop() if idle else await self._start_shell(script, container)
        assert shell.stdio is not None
        output = b""
        try:
            with contextlib.suppress(trio.BrokenResourceError):  # its output says why it has ended
                await shell.stdio.send_all(b"\n")
            async for part in shell.stdio:
                output = excerpt(output + part, request.contains)
                if ended := ENDED.search(output):
                    idle.append(shell)
                    return _exited(int(ended[1]), output[: ended.start()])
            return _Result(None, "the shell has ended", output)
        finally:
            if shell not in idle:
                await trio.aclose_forcefully(shell.stdio)

    async def _start_shell(self, script: str, container: _Container) -> trio.Process:
        """Start a shell that ends with its input, and therefore at the latest with this process."""

        async def reap() -> None:
            await shell.wait()
            idle = self._idle_shells[container, script]
            if shell in idle and shell.stdio is not None:
                idle.remove(shell)
                await shell.stdio.aclose()

        how = self._exec(("sh", "-c", LOOP, "sh", script), container)
        pipe = subprocess.PIPE
        shell = await execute.start(
            how, how.argv, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT
        )
        self._nursery.start_soon(reap)
        return shell


def _exited(code: int, output: bytes) -> _Result:
    return _Result(code == 0, f"exit code {code}", output)


def _address_of(container: _Container) -> str:
    """Read a pod's IP from its sandbox. The IP in a stale status may belong to another pod."""
    config = read_json(container.directory / "config.json")
    sandboxes = container.directory.parent.with_name("sandboxes")
    address = config and read_json(sandboxes / config["sandbox_id"] / "address.json")
    return str(address["ip"]).partition(",")[0] if address else ""


def _unacknowledged(pid: int) -> int:
    """Count the TCP connections with a non-empty send queue in a process's network namespace."""
    lacks_ipv6 = read_host_file(f"/proc/{pid}/net/sockstat6").startswith("TCP6: inuse 0\n")
    names = ("tcp",) if lacks_ipv6 else ("tcp", "tcp6")
    tables = (read_host_file(f"/proc/{pid}/net/{name}") for name in names)
    rows = (line.split() for table in tables for line in table.splitlines()[1:])
    return sum(row[3] != LISTENING and not row[4].startswith("00000000:") for row in rows)
