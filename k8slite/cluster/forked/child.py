"""The main function of forked processes: log, signals, and the channel to the supervisor.

`processes/protocol.py` has the messages. When the supervisor closes the channel, a component
ends.
"""

from __future__ import annotations

import contextlib
import gc
import json
import logging
import os
import resource
import signal
import socket
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.components.context import Context, Hooks, Jobs, Running
from k8slite.cluster.control_socket.messages import Json, Request, as_line, from_json, parse
from k8slite.cluster.distribution import Opener, distribution_of
from k8slite.cluster.forked import components
from k8slite.cluster.forked.jobs import JOBS
from k8slite.cluster.health import dns
from k8slite.cluster.health.crashes import HelperCrashes
from k8slite.cluster.processes.excuses import is_excused_in
from k8slite.cluster.processes.forking import redirect_output
from k8slite.cluster.processes.logs import open_log
from k8slite.cluster.processes.proc_self import set_title
from k8slite.cluster.processes.protocol import (
    GetStatus,
    JobResult,
    Probe,
    QueryDns,
    Reply,
    SetRotation,
    Spawn,
)
from k8slite.cluster.state.layout import Layout
from raftkv.base.linux.host import OsHost
from raftkv.base.linux.netns import NetnsThread, enter
from raftkv.base.memory import release_memory
from raftkv.base.nursery import first_leaf
from raftkv.base.postponing import excusing
from raftkv.base.python import collect_less_often
from raftkv.base.reports import LISTENERS
from raftkv.base.starvation import Meter, stretching

FAILED: Final = 1
REFUSED: Final = 3
"""Exit code for expected errors, whose reason is in the log."""
ERROR_BYTES_MAX: Final = 4096
LEAVE_SECONDS: Final = 5.0
RELEASE_SECONDS: Final = 30.0

log = logging.getLogger("k8slite")


Equip = Callable[[Context, trio.Nursery], Context]
"""Gives a component its host, with a network for the inherited sockets, and its hooks."""


def run(message: Json, fds: list[int], equip: Equip, more_jobs: Jobs) -> int:
    """Run the component or job of a `Spawn`. Returns the exit code."""
    spawn = from_json(Spawn, message)
    error_pipe = fds.pop() if spawn.has_error_pipe else None
    try:
        return _run(spawn, fds, equip, more_jobs)
    except BaseException as error:
        group = BaseExceptionGroup("", [error])
        _, unexpected = group.split(components.EXPECTED)
        words = _told(first_leaf(unexpected or group))
        if error_pipe is not None:
            with contextlib.suppress(OSError):
                os.write(error_pipe, words.encode(errors="replace")[:ERROR_BYTES_MAX])
        if unexpected is None:
            log.error("%s", words)
            return REFUSED
        log.critical("component=%s failed", spawn.name, exc_info=True)
        return FAILED


def _run(spawn: Spawn, fds: list[int], equip: Equip, more_jobs: Jobs) -> int:
    set_title(spawn.name, spawn.spec.name)
    layout = Layout(Path(spawn.root))
    path = layout.log("supervisor" if spawn.job else spawn.name)
    open_log(spawn.name, path)
    redirect_output(os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600))
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    collect_less_often()
    channel, *passed = fds
    if spawn.job:
        return _do_job(_enter(spawn, layout, passed), spawn.job, {**JOBS, **more_jobs}, channel)
    component = spawn.spec.component(spawn.role, spawn.number)
    may_stretch = spawn.spec.timings.protections.stretched_timeouts
    with (
        distribution_of(spawn.spec).launch(component, spawn.place, layout) as opener,
        stretching(Meter()) if may_stretch else excusing(partial(is_excused_in, layout)),
    ):
        return trio.run(_live, _enter(spawn, layout, passed), spawn, equip, channel, opener)


def _enter(spawn: Spawn, layout: Layout, passed: list[int]) -> Context:
    """Enter the process's network, and return its context."""
    abroad = NetnsThread(spawn.abroad) if spawn.abroad else None
    if spawn.netns:
        enter(spawn.netns)
    # Jobs reach the API servers as the control plane does.
    component = spawn.spec.component("apiserver" if spawn.job else spawn.role, spawn.number)
    host = OsHost(spawn.name)
    context = Context(component, spawn.spec, spawn.place, layout, host, abroad, passed)
    return attrs.evolve(context, is_restart=spawn.is_restart)


def _told(error: BaseException) -> str:
    return f"{type(error).__name__}: {error}"


def _do_job(context: Context, message: Json, jobs: Jobs, channel: int) -> int:
    """Run a synchronous job. Errors are sent as its result."""
    job = parse(message, jobs)
    assert job is not None, message
    try:
        result = JobResult(jobs[type(job)](context, job))
    except components.EXPECTED as error:
        log.error("%s", _told(error))
        result = JobResult(failed=str(error))
    with socket.socket(fileno=channel) as sock:
        sock.sendall(as_line(result))
    return 0 if result.failed is None else REFUSED


@attrs.define
class _Life:
    """The state through which signals cancel a component's startup or stop it gracefully."""

    hooks: Hooks = attrs.field(factory=Hooks)
    opening: trio.CancelScope = attrs.field(factory=trio.CancelScope)
    over: trio.Event = attrs.field(factory=trio.Event)
    signalled: bool = False
    component: Running | None = None
    sending: trio.Lock = attrs.field(factory=trio.Lock)
    helpers: HelperCrashes = attrs.field(factory=HelperCrashes)

    def note_report(self, event: str, fields: dict[str, Any]) -> None:
        """Count the crashes of the helper processes that the component runs itself."""
        if event == "helperCrashed":
            self.helpers.add(fields["helper"], trio.current_time(), fields["error"])

    async def watch_signals(self) -> None:
        """Shut down at the first signal. Exit at once at the second, or if that takes too long."""
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
            async for _ in signals:
                break
            self.signalled = True
            self.opening.cancel()
            self.over.set()
            patience = self.component.leave_seconds if self.component is not None else 0.0
            with trio.move_on_after(patience + LEAVE_SECONDS):
                async for _ in signals:
                    break
            os._exit(0)

    async def answer(self, stream: trio.SocketStream) -> None:
        """Handle requests of the supervisor until it closes the channel."""
        buffer = b""
        async with trio.open_nursery() as nursery:
            with contextlib.suppress(trio.BrokenResourceError):
                async for chunk in stream:
                    *lines, buffer = (buffer + chunk).split(b"\n")
                    for message in map(json.loads, lines):
                        request, answer = self.handle(message)
                        if "sequence" in message:
                            reply = Reply(message["sequence"], answer)
                            nursery.start_soon(self._reply, stream, request, reply)
            nursery.cancel_scope.cancel()
        self.opening.cancel()
        self.over.set()

    def handle(self, message: Json) -> tuple[Request[Any] | None, object]:
        """Parse a message, and return the request and its answer. Probes are answered later."""
        component, routes = self.component, self.hooks.routes
        kinds: list[type[Request[Any]]] = [GetStatus, Probe, QueryDns, SetRotation, *routes]
        match request := parse(message, kinds):
            case GetStatus() if component is not None:
                loops = self.helpers.loops(trio.current_time())
                return request, {**component.status(), **({"crash_loops": loops} if loops else {})}
            case SetRotation() if component is not None and component.set_rotation:
                component.set_rotation(request.in_rotation)
            case Request() if type(request) in routes:
                return request, routes[type(request)](request)
        return request, {}

    async def _reply(self, stream: trio.SocketStream, request: object, reply: Reply) -> None:
        if isinstance(request, Probe) and self.component is not None:
            reply = Reply(reply.sequence, await self.component.probe())
        elif isinstance(request, QueryDns):
            problem = await dns.query(request.address, request.port)
            reply = Reply(reply.sequence, {"problem": problem})
        with contextlib.suppress(trio.BrokenResourceError):
            async with self.sending:
                await stream.send_all(as_line(reply))


async def _release_memory() -> None:
    """Free memory periodically: workers and informers that have ended leave cycles behind."""
    while True:
        await trio.sleep(RELEASE_SECONDS)
        release_memory()


async def _live(
    context: Context, spawn: Spawn, equip: Equip, channel: int, opener: Opener | None
) -> int:
    """Open the component, report it, and serve its channel until SIGTERM or the channel's end."""
    sock = trio.socket.from_stdlib_socket(socket.socket(fileno=channel))
    life = _Life()
    LISTENERS.append(life.note_report)
    async with trio.SocketStream(sock) as stream, trio.open_nursery() as nursery:
        nursery.start_soon(life.watch_signals)
        context = equip(context, nursery)
        life.hooks = context.hooks
        if spawn.settings:
            life.handle(spawn.settings)
        nursery.start_soon(life.answer, stream)
        with life.opening:
            async with components.open_component(context, opener) as component:
                life.component = component
                life.opening = trio.CancelScope()  # from now on it is shut down gracefully
                gc.collect()
                gc.freeze()
                log.info("ready component=%s", spawn.name)
                await stream.send_all(as_line(None))
                nursery.start_soon(_release_memory)
                await life.over.wait()
                if life.signalled:
                    await component.leave()
        nursery.cancel_scope.cancel()
    log.info("stopped component=%s", spawn.name)
    return 0
