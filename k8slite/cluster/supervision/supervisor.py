"""Starts the components of a cluster and keeps them running.

    k8slite up --> supervisor --> zygote --> 16 components
                       ^
    k8slite status, chaos, stop: the control socket

During the cluster's first start, a component that dies repeatedly is given up. The start then
fails, unless the role can do without it. Later, components are always restarted. Owns the processes
and the listening sockets that API servers share.
"""

from __future__ import annotations

import logging
import math
import os
import signal
import socket
import time
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, Protocol, TypeVar

import trio

from k8slite.cluster.control_socket.messages import Request, from_json
from k8slite.cluster.health.crashes import STABLE_SECONDS, HelperCrashes
from k8slite.cluster.health.store import needs_repair
from k8slite.cluster.nodes import machines
from k8slite.cluster.processes.forking import Process
from k8slite.cluster.processes.launch import start_zygote
from k8slite.cluster.processes.link import SIGKILLED, Link, LinkLost, Spawned
from k8slite.cluster.processes.logs import end_of, last_error
from k8slite.cluster.processes.protocol import JobResult, MakeNetwork, Spawn, WaitReady
from k8slite.cluster.processes.supervised import (
    StartFailed,
    SupervisedProcess,
    how_ended,
    request_of,
    too_few,
)
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, components
from k8slite.cluster.settings.timings import timings_of
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store import members
from k8slite.cluster.store.advice import cause_of
from k8slite.cluster.supervision.endpoint import BalancedEndpoint, Endpoint
from k8slite.cluster.supervision.making_network import make_network
from k8slite.cluster.supervision.publisher import Publisher
from k8slite.cluster.supervision.reboots import finish_reboot
from k8slite.cluster.supervision.starvation import StarvationWatch

log = logging.getLogger(__name__)

BACKLOG: Final = 1024
RETRY_SECONDS: Final = 0.5
END_SECONDS: Final = 6.0
GIVE_UP_DEATHS: Final = 3
"""After this many deaths during the start, a component is given up."""

T = TypeVar("T")

OUTSIDE_JOBS: Final = (MakeNetwork, WaitReady)
"""Jobs that start in the machine's network; others can enter the nodes' networks."""
HELPER_JOBS: Final = ("publish", "pod-faults")
"""Jobs that are meant to keep running, and that their callers restart."""


class Faults(Protocol):
    """The interface through which the supervisor accesses the active faults."""

    def listed(self) -> list[dict[str, Any]]: ...
    async def heal(self, hosts: Collection[str]) -> None: ...
    async def renew(self) -> None: ...


class _NoFaults:
    def listed(self) -> list[dict[str, Any]]:
        return []

    async def heal(self, hosts: Collection[str]) -> None:
        pass

    async def renew(self) -> None:
        pass


class Supervisor:
    """Keeps the components of one cluster running. Created by `open_supervisor`."""

    def __init__(
        self,
        layout: Layout,
        spec: ClusterSpec,
        place: Place,
        nursery: trio.Nursery,
        listeners: Sequence[socket.socket],
    ) -> None:
        self.layout = layout
        self.spec = spec
        self.place = place
        self.timings = spec.tuned(timings_of(spec.fast))
        self.children = {c.name: SupervisedProcess(c) for c in components(spec)}
        self.deleted = machines.deleted(layout)
        for child in self.children.values():
            if child.component.node in self.deleted:
                child.set_dead_until(math.inf)
                child.settled.set()  # the start does not wait for it
        self.switch: dict[str, str] = {}
        """The nodes' switch, if they have one: the fields of `topology.Switch`."""
        self.started_at = time.time()
        self.ready_seconds: float | None = None
        self.faults: Faults = _NoFaults()
        """The program's `operations.Extension` replaces this when it first injects a fault."""
        self.fenced: set[int] = set()
        """The pids of paused processes that must never run again, and are killed when resumed."""
        self.helpers = HelperCrashes()
        self.starvation = StarvationWatch(layout, self._expected, lambda: self.has_faults)
        self.stopping = trio.Event()
        self._starting = True
        self._failed = trio.Event()
        self._failure = ""
        self.nursery = nursery
        self.publisher = Publisher(self.job, nursery)
        self._link: Link | None = None
        self._linked = trio.Event()
        self._zygote_error = ""
        parts = lambda: self.children.values(), place, self.timings
        self.endpoint = Endpoint(*parts)
        if not self.timings.protections.shared_endpoint:
            is_tcp = spec.apiserver_health_check == "tcp"
            self.endpoint = BalancedEndpoint(*parts, layout, nursery, only_connects=is_tcp)
        for sock in listeners:
            self.endpoint.add(sock)
        self._inner: socket.socket | None = None
        self.machine = ""
        self._network = trio.Event()
        self._network.set()

    # --- starting -------------------------------------------------------------------------------

    def listen(self, host: str, port: int) -> None:
        """Add an address that all API servers share. Raises StartFailed."""
        sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.bind((host, port))
            sock.listen(BACKLOG)
        except OSError as error:
            sock.close()
            raise StartFailed(
                f"the apiservers' port {port} on {host} is not available ({error.strerror}): "
                "stop the program that uses it"
            ) from error
        self.endpoint.add(sock)

    def share(self, sock: socket.socket, machine: str) -> None:
        """Replace the shared listening socket in a user namespace's network.

        `machine` is the namespace that stands in for the host network there.
        """
        if self._inner is not None:
            self.endpoint.remove(self._inner)
        self._inner, self.machine = sock, machine
        self.endpoint.add(sock)

    async def keep_link(self, process: Process, sock: socket.socket) -> None:
        """Run a zygote, and start a new one whenever it dies."""
        deaths = 0
        while True:
            self._link = Link(process, sock)
            self._linked.set()
            await self._link.run()
            self._linked = trio.Event()
            self._link.close()
            path = self.layout.log("zygote")
            log.error("the zygote has ended, and all components with it")
            deaths += 1
            words = f"it {how_ended(process.returncode)} (see {path})"
            self.helpers.add("zygote", trio.current_time(), words)
            if deaths >= GIVE_UP_DEATHS and self._starting:
                self._fail(f"the zygote does not start (see {path})")
            await trio.sleep(RETRY_SECONDS if deaths > 1 else 0)
            process, sock = await self._restart_zygote()
            if self._inner is not None and self._network.is_set():
                self._network = trio.Event()
                self.nursery.start_soon(self._renew_network)

    async def _restart_zygote(self) -> tuple[Process, socket.socket]:
        """Start a zygote as soon as that is possible. Until then, `status` shows the error."""
        while True:
            try:
                self._zygote_error = ""
                return start_zygote(self.layout, self.spec)
            except OSError as error:
                self._zygote_error = str(error)
                self.helpers.add("zygote", trio.current_time(), str(error))
            await trio.sleep(RETRY_SECONDS)

    async def _renew_network(self) -> None:
        """Create the nodes' network again, as a user namespace ends with its zygote."""
        network = self._network
        while not network.is_set():
            link = self._link
            try:
                await make_network(self)
                await self.faults.renew()
            except StartFailed as error:
                log.error("cannot create the nodes' network, trying again: %s", error)
                await trio.sleep(RETRY_SECONDS)
            else:
                if self._link is link:  # else it has died again
                    network.set()

    def close(self) -> None:
        """Kill the zygote, and with it all processes forked from it."""
        if self._link is not None:
            self._link.close()
        self.endpoint.close()
        self.publisher.close()

    async def _spawn(self, request: Spawn, listeners: Sequence[int]) -> Spawned:
        while True:
            await self._linked.wait()
            assert self._link is not None
            try:
                return await self._link.spawn(request, listeners)
            except LinkLost:
                await trio.sleep(RETRY_SECONDS)

    async def job(
        self, request: Request[T], descriptors: Sequence[int] = (), spec: ClusterSpec | None = None
    ) -> T:
        """Run a job in its own process and return its result. Raises StartFailed with its message.

        If the caller is cancelled, the job is killed. `spec` replaces that of the cluster.
        """
        role = request.op
        root = str(self.layout.root)
        netns = "" if isinstance(request, OUTSIDE_JOBS) else self.machine
        spawn = Spawn(role, role, root, spec or self.spec, self.place, netns=netns, job=request)
        while True:
            if self._zygote_error and self.stopping.is_set():
                raise StartFailed(f"{role}: {self._zygote_error}")
            process = await self._spawn(spawn, descriptors)
            link = self._link
            try:
                line = await process.next_line()
                await process.ended.wait()
            except trio.Cancelled:
                if not process.ended.is_set():
                    _signal(process.pid, signal.SIGKILL)
                raise
            finally:
                await process.aclose()
            zygote_died = self._link is not link or not self._linked.is_set()
            if line is not None or process.code != SIGKILLED or not zygote_died:
                break
        ending = process.error or f"it {how_ended(process.code)}"
        done = JobResult(failed=ending) if line is None else from_json(JobResult, line)
        if role in HELPER_JOBS:
            self.helpers.add(role, trio.current_time(), done.failed or ending)
        if done.failed is not None:
            raise StartFailed(f"{role}: {done.failed}")
        return request.read_answer(done.result)

    def add(self, added: Sequence[SupervisedProcess]) -> None:
        """Start components that the spec has gained, and keep them running."""
        known = {**self.children, **{child.name: child for child in added}}
        self.children = {c.name: known[c.name] for c in components(self.spec)}
        for child in added:
            self.nursery.start_soon(self._keep, child, name=child.name)

    def remove(self, removed: Sequence[SupervisedProcess]) -> None:
        """Forget ended components. `children` is replaced, as tasks may iterate over it."""
        self.children = {
            name: child for name, child in self.children.items() if child not in removed
        }

    def start(self, *roles: str) -> None:
        """Start the components of these roles and keep them running."""
        for child in self._of(*roles):
            self.nursery.start_soon(self._keep, child, name=child.name)

    def _expected(self) -> list[SupervisedProcess]:
        """The components that should run: all but those on deleted machines."""
        return [each for each in self.children.values() if each.component.node not in self.deleted]

    def _of(self, *roles: str) -> list[SupervisedProcess]:
        return [child for child in self.children.values() if child.component.role in roles]

    async def wait_settled(self, *roles: str) -> None:
        """Wait until each component of these roles was ready once or was given up."""
        for child in self._of(*roles):
            await child.settled.wait()

    async def wait_first(self, role: str) -> None:
        """Wait until one component of the role was ready."""
        async with trio.open_nursery() as nursery:

            async def wait(child: SupervisedProcess) -> None:
                await child.became_ready.wait()
                nursery.cancel_scope.cancel()

            for child in self._of(role):
                nursery.start_soon(wait, child)

    async def wait_failed(self) -> None:
        """Wait until too many components were given up, and then raise StartFailed."""
        await self._failed.wait()
        raise StartFailed(self._failure)

    def _fail(self, words: str) -> None:
        self._failure = words
        self._failed.set()

    def settled(self) -> list[str]:
        """End the starting phase.

        Returns messages about components that were given up. From now on, dead components are
        always restarted.
        """
        self._starting = False
        return [self.why(child) for child in self.children.values() if child.given_up]

    @property
    def has_faults(self) -> bool:
        """Whether chaos is disturbing the cluster, and not merely observing it."""
        return any(not fault.get("passive") for fault in self.faults.listed())

    @property
    def zygote_pid(self) -> int:
        return self._link.pid if self._link is not None else 0

    # --- restarts -------------------------------------------------------------------------------

    async def _keep(self, child: SupervisedProcess) -> None:
        while not self.stopping.is_set():
            await child.wait_start()
            await self._network.wait()
            if not self.stopping.is_set():
                await finish_reboot(self, child)
            if self.stopping.is_set() or self.children.get(child.name) is not child:
                return
            if child.has_to_be_dead:
                continue  # killed by chaos while waiting for the network
            await self._live(child)
            if child.restarts >= GIVE_UP_DEATHS and self._starting and not self.stopping.is_set():
                child.give_up()
                if (missing := too_few(list(self.children.values()))) is not None:
                    self._fail(self.why(missing))

    def why(self, kept: SupervisedProcess) -> str:
        """Explain to the user why a component is down."""
        path = self.layout.log(kept.name)
        words = kept.last_words or f"it {how_ended(kept.last_code)} without output"
        if needs_repair(words):
            return f"{kept.name} does not start: {cause_of(words)} (run `k8slite repair`)"
        return f"{kept.name} does not start: {words} (see {path})"

    async def _live(self, child: SupervisedProcess) -> None:
        """Run its process until it ends."""
        child.begins()
        path = self.layout.log(child.name)
        log_from = end_of(path)
        listeners = self.endpoint.inherited() if child.component.role == "apiserver" else []
        request = request_of(child, self.spec, self.place, self.layout)
        process = child.process = await self._spawn(request, listeners)
        log.info("started component=%s pid=%d", child.name, process.pid)
        if child.has_to_be_dead or self.stopping.is_set():
            _signal(process.pid, signal.SIGKILL)  # requested while it was being forked
        elif child.settings is not None and child.settings != request.settings:
            await process.tell(child.settings)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._follow, child, process)
            await process.ended.wait()
            nursery.cancel_scope.cancel()
        await process.aclose()
        self.fenced.discard(process.pid)
        has_failed = process.code is not None and process.code > 0
        words = (process.error or last_error(path, log_from)) if has_failed else ""
        # Chaos also ends processes indirectly: a store member exits if a fault fills its disk.
        if child.has_to_be_dead or self.has_faults:
            child.crashes.clear()
        else:
            child.crashes.add(child.uptime, words or f"it {how_ended(process.code)}")
        if (child.uptime or 0) >= STABLE_SECONDS:  # later crashes are not due to its upgrade
            child.upgraded_from = ""
        child.ended(process.code, words)
        self.starvation.update()
        if not self.stopping.is_set():
            log.warning(
                "ended component=%s pid=%d code=%s words=%s",
                child.name,
                process.pid,
                process.code,
                words,
            )

    async def _follow(self, child: SupervisedProcess, process: Spawned) -> None:
        if await process.next_line() is not None:
            if child.component.role == "raftkv":
                self._record_start(child)
            child.ready_at = trio.current_time()
            child.is_ready()
            await process.listen()

    def _record_start(self, member: SupervisedProcess) -> None:
        try:
            members.record_start(self.layout, self.spec, member.component.number)
        except (OSError, ValueError) as error:  # the member works, and its next start tries again
            log.error("cannot record that %s has data: %s", member.name, error)

    async def stop(self, *roles: str) -> None:
        """Shut down the components of these roles; kill them after a timeout."""
        self.stopping.set()
        with suppress(OSError):  # even a full disk must not prevent the stop
            self.layout.stopping.touch()
        ending = [(k, k.process) for k in self._of(*roles) if k.process is not None]
        for child, process in ending:
            if child.paused:
                _signal(process.pid, signal.SIGKILL)
            elif not child.ready:
                _signal(process.pid, signal.SIGTERM)  # not yet reading its channel
            await process.aclose()
        with trio.move_on_after(END_SECONDS):
            for _, process in ending:
                await process.ended.wait()
        for _, process in ending:
            if not process.ended.is_set():
                _signal(process.pid, signal.SIGKILL)
                await process.ended.wait()

    # --- for chaos ------------------------------------------------------------------------------

    def kill(self, kept: SupervisedProcess, seconds: float) -> int:
        """Send SIGKILL, and keep it dead for a while. Returns its pid, 0 if it was dead."""
        kept.set_dead_until(trio.current_time() + seconds)
        if kept.process is None:
            return 0
        pid = kept.process.pid
        _signal(pid, signal.SIGKILL)
        return pid

    def pause(self, kept: SupervisedProcess) -> int:
        """Send SIGSTOP. Returns its pid, 0 if it is dead."""
        if kept.process is None:
            return 0
        _signal(kept.process.pid, signal.SIGSTOP)
        kept.paused = True
        return kept.process.pid

    def resume(self, kept: SupervisedProcess) -> int:
        """Send SIGCONT, or start a dead component. Returns its pid, 0 if it was dead."""
        if kept.process is None:
            kept.set_dead_until(None)
            return 0
        is_fenced = kept.process.pid in self.fenced
        _signal(kept.process.pid, signal.SIGKILL if is_fenced else signal.SIGCONT)
        kept.paused = False
        return kept.process.pid


def _signal(pid: int, number: int) -> None:
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        log.info("pid=%d has already ended", pid)


@asynccontextmanager
async def open_supervisor(
    layout: Layout,
    spec: ClusterSpec,
    place: Place,
    zygote: tuple[Process, socket.socket],
    listeners: Sequence[socket.socket],
) -> AsyncIterator[Supervisor]:
    """A supervisor with its zygote. On exit, all forked processes have ended."""
    async with trio.open_nursery() as nursery:
        supervisor = Supervisor(layout, spec, place, nursery, listeners)
        nursery.start_soon(supervisor.keep_link, *zygote)
        try:
            yield supervisor
        finally:
            supervisor.stopping.set()
            nursery.cancel_scope.cancel()
            supervisor.close()
