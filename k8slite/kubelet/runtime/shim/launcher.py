"""A client for the launcher, which starts shims.

Owns one launcher process (see `shim.py`), and restarts it if it has died. Responses may arrive in
any order; they are matched by a ticket number. Shims are not children of the launcher, and keep
running when it exits.
"""

from __future__ import annotations

import json
import logging
import os
import subprocess
import sys
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import attrs
import trio

from k8slite.kubelet.runtime.interface import RuntimeFailure
from k8slite.pinned_code import CodeChanged, require_unchanged
from raftkv.base.nursery import open_background
from raftkv.base.reports import report

log = logging.getLogger(__name__)

SHIM = Path(__file__).with_name("shim.py")
LAUNCH_SECONDS = 10.0  # a start that hangs must not keep its pod from being deleted
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@attrs.define
class _Ticket:
    directory: Path
    done: trio.Event = attrs.field(factory=trio.Event)
    answer: dict[str, Any] | None = None


class Launcher:
    """Starts shims. Created by `open_launcher`."""

    def __init__(self, directory: Path, nursery: trio.Nursery) -> None:
        self._directory = directory
        self._nursery = nursery
        self._process: trio.Process | None = None
        self._tickets: dict[int, _Ticket] = {}
        self._last = 0
        self._turn = trio.Lock()

    async def launch(self, op: str, directory: Path) -> int:
        """Start the shim described in `directory`, and return the pid that it reports.

        Raises RuntimeFailure with the shim's message.
        """
        self._last += 1
        number = self._last
        ticket = self._tickets[number] = _Ticket(directory)
        request = {"op": op, "dir": str(directory), "ticket": number}
        is_sent = False
        try:
            async with self._turn:  # one request at a time is written to the pipe
                stdin = await self._pipe()
                await stdin.send_all(json.dumps(request).encode() + b"\n")
                is_sent = True
            await ticket.done.wait()
        except trio.BrokenResourceError:
            raise RuntimeFailure("the launcher of containers has died") from None
        except CodeChanged as error:
            raise RuntimeFailure(str(error)) from None
        finally:
            if not is_sent:
                self._tickets.pop(number, None)
        if ticket.answer is None:
            raise RuntimeFailure("the launcher of containers has died")
        if "error" in ticket.answer:
            raise RuntimeFailure(ticket.answer["error"])
        return int(ticket.answer["pid"])

    async def wait_launched(self, directory: Path) -> None:
        """Wait for a shim that is still starting, as it does even if `launch` was cancelled."""
        for ticket in list(self._tickets.values()):
            if ticket.directory == directory:
                with trio.move_on_after(LAUNCH_SECONDS):
                    await ticket.done.wait()

    async def _pipe(self) -> trio.abc.SendStream:
        """Return the standard input of a running launcher, which is started if necessary."""
        if self._process is None or self._process.returncode is not None:
            await self._start()
        assert self._process is not None, "just started"
        assert self._process.stdin is not None, "opened with a pipe"
        return self._process.stdin

    async def _start(self) -> None:
        require_unchanged(SHIM.parent)
        self._process = await trio.lowlevel.open_process(
            [sys.executable, "-I", "-S", "-Xutf8", str(SHIM), str(self._directory)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env={"PATH": PATH, "LANG": os.environ.get("LANG", "C.UTF-8")},
            start_new_session=True,
        )
        self._nursery.start_soon(self._listen, self._process)

    async def _listen(self, process: trio.Process) -> None:
        assert process.stdout is not None
        rest = b""
        try:
            async for chunk in process.stdout:
                *lines, rest = (rest + chunk).split(b"\n")
                for line in lines:
                    answer = json.loads(line)
                    ticket = self._tickets.pop(answer["ticket"], None)
                    if ticket is not None:
                        ticket.answer = answer
                        ticket.done.set()
        except trio.BrokenResourceError:
            log.warning("launcher's output broke pid=%d", process.pid)
        code = await process.wait()
        log.warning("launcher ended pid=%d code=%d", process.pid, code)
        if code:
            report("helperCrashed", helper="container launcher", error=f"it ended with code {code}")
        for ticket in self._tickets.values():
            ticket.done.set()
        self._tickets.clear()

    async def aclose(self) -> None:
        if self._process is None:
            return
        assert self._process.stdin is not None
        with trio.CancelScope(shield=True):
            await self._process.stdin.aclose()
            with trio.move_on_after(2):
                await self._process.wait()
            if self._process.returncode is None:
                self._process.kill()
                await self._process.wait()
            if self._process.stdout is not None:
                await self._process.stdout.aclose()


@asynccontextmanager
async def open_launcher(directory: Path) -> AsyncGenerator[Launcher]:
    async with open_background() as nursery:
        launcher = Launcher(directory, nursery)
        try:
            yield launcher
        finally:
            nursery.cancel_scope.cancel()
            await launcher.aclose()
