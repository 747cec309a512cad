"""The main function of forked processes: log, signals, and the channel to the supervisor.

The channel carries lines of JSON. The component sends `{"ready": true}`, then answers each `{"id":
1}` with its status, and each `{"id": 2, "probe": true}` with the result of its probe. It also
takes faults, and answers questions about them (`_answer_on_faults`). When the
supervisor closes the channel, the process ends. Jobs (roles in `jobs.JOBS`) run to completion
instead and send `{"result": ...}`.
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
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.context import Running
from k8slite.cluster.forked import components
from k8slite.cluster.forked.jobs import JOBS
from k8slite.cluster.processes.logs import open_log
from k8slite.lab.injection.processes.faulty_host import FaultyHost
from k8slite.lab.injection.processes.faulty_net import FaultyNet
from k8slite.network import namespaces
from k8slite.network.netns_thread import NetnsThread
from raftkv.base.memory import release_memory

__all__ = ["run"]

GC_THRESHOLDS: Final = (20_000, 20, 50)
FAILED: Final = 1
REFUSED: Final = 3
"""Exit code for expected errors, whose reason is in the log."""
LEAVE_SECONDS: Final = 5.0
RELEASE_SECONDS: Final = 30.0

log = logging.getLogger("k8slite")


def run(request: dict[str, Any], fds: list[int]) -> int:
    """Run the component or job of the request. Returns the exit code."""
    open_log(request["name"], Path(request["log"]))
    output = os.open(request["log"], os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    os.dup2(output, 1)
    os.dup2(output, 2)
    os.close(output)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    gc.set_threshold(*GC_THRESHOLDS)
    channel, *listeners = fds
    try:
        abroad = NetnsThread(request["abroad"]) if request.get("abroad") else None
        if request.get("netns"):
            namespaces.enter(request["netns"])
        if request["role"] in JOBS:
            return _do_job(request, channel, listeners)
        return trio.run(_live, request, channel, listeners, abroad)
    except components.EXPECTED as error:
        log.error("%s", _told(error))
        return REFUSED
    except BaseExceptionGroup as group:
        expected, rest = group.split(components.EXPECTED)
        if rest is None and expected is not None:
            log.error("%s", _told(_first(expected)))
            return REFUSED
        log.critical("component=%s failed", request["name"], exc_info=group)
        return FAILED
    except BaseException:
        log.critical("component=%s failed", request["name"], exc_info=True)
        return FAILED


def _first(group: BaseException) -> BaseException:
    while isinstance(group, BaseExceptionGroup):
        group = group.exceptions[0]
    return group


def _told(error: BaseException) -> str:
    return f"{type(error).__name__}: {error}"


def _do_job(request: dict[str, Any], channel: int, descriptors: list[int]) -> int:
    """Run a synchronous job. Errors are sent as its result."""
    answer: dict[str, Any]
    arguments = {**request["arguments"], "descriptors": descriptors}
    try:
        answer = {"result": JOBS[request["role"]](arguments)}
        code = 0
    except components.EXPECTED as error:
        log.error("%s", _told(error))
        answer, code = {"failed": str(error)}, REFUSED
    with socket.socket(fileno=channel) as sock:
        sock.sendall(json.dumps(answer).encode() + b"\n")
    return code


@attrs.define
class _Life:
    """What signals cancel: the start of a component, and later its run, gracefully."""

    opening: trio.CancelScope = attrs.field(factory=trio.CancelScope)
    over: trio.Event = attrs.field(factory=trio.Event)
    signalled: bool = False
    component: Running | None = None
    sending: trio.Lock = attrs.field(factory=trio.Lock)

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

    async def answer(self, stream: trio.SocketStream, host: FaultyHost, net: FaultyNet) -> None:
        """Handle messages of the supervisor until it closes the channel: faults and status
        requests.
        """
        buffer = b""
        async with trio.open_nursery() as nursery:
            with contextlib.suppress(trio.BrokenResourceError):
                async for chunk in stream:
                    *lines, buffer = (buffer + chunk).split(b"\n")
                    for message in map(json.loads, lines):
                        if "faults" in message:
                            take_faults(message["faults"], host, net)
                        elif "rotation" in message:
                            if self.component is not None and self.component.set_rotation:
                                self.component.set_rotation(message["rotation"])
                        else:
                            answer = _answer_on_faults(message, host, net)
                            nursery.start_soon(self._reply, stream, message, answer)
            nursery.cancel_scope.cancel()
        self.opening.cancel()
        self.over.set()

    async def _reply(
        self, stream: trio.SocketStream, message: dict[str, Any], status: dict[str, Any]
    ) -> None:
        if not status and self.component is not None:
            probing = message.get("probe")
            status = await self.component.probe() if probing else self.component.status()
        reply = json.dumps({"id": message["id"], "status": status}).encode() + b"\n"
        with contextlib.suppress(trio.BrokenResourceError):
            async with self.sending:
                await stream.send_all(reply)


def take_faults(faults: dict[str, Any], host: FaultyHost, net: FaultyNet) -> None:
    """Replace all faults by those of a message (see `chaos/settings.py`)."""
    host.disk_is_full = faults.get("disk_full", False)
    host.set_syncs(faults.get("sync_delay", 0.0), faults.get("syncs_hang", False))
    host.clock_offset = faults.get("clock_offset", 0.0)
    net.set_links(faults.get("links", {}))


def _answer_on_faults(message: dict[str, Any], host: FaultyHost, net: FaultyNet) -> dict[str, Any]:
    """The response to `{"reset": PEERS}` or `{"counters": true}`; {} for other requests."""
    if "reset" in message:
        return {"connections": net.reset(message["reset"])}
    if "counters" in message:
        return {"counters": {**host.counters, **net.counters()}, "clock_offset": host.clock_offset}
    return {}


async def _release_memory() -> None:
    """Workers of deleted pods and informers of deleted definitions leave cycles behind."""
    while True:
        await trio.sleep(RELEASE_SECONDS)
        release_memory()


async def _live(
    request: dict[str, Any], channel: int, listeners: list[int], abroad: NetnsThread | None
) -> int:
    """Open the component, report it, and serve its channel until SIGTERM or the channel's end."""
    sock = trio.socket.from_stdlib_socket(socket.socket(fileno=channel))
    life = _Life()
    async with trio.SocketStream(sock) as stream, trio.open_nursery() as nursery:
        nursery.start_soon(life.watch_signals)
        context = components.make_context(request, abroad)
        net = FaultyNet(context, listeners, nursery)
        context.host.net = net
        take_faults(request["faults"], context.host, net)
        nursery.start_soon(life.answer, stream, context.host, net)
        with life.opening:
            async with components.open_component(context) as component:
                life.component = component
                life.opening = trio.CancelScope()  # from now on it is shut down gracefully
                gc.collect()
                gc.freeze()
                log.info("ready component=%s", request["name"])
                await stream.send_all(b'{"ready": true}\n')
                nursery.start_soon(_release_memory)
                await life.over.wait()
                if life.signalled:
                    await component.leave()
        nursery.cancel_scope.cancel()
    log.info("stopped component=%s", request["name"])
    return 0
