"""Runs a command for a connected client, with streams, terminal and exit code.

Owns the process from start to exit. If the caller is cancelled (client disconnected), the command's
session gets SIGHUP and, shortly afterwards, SIGKILL. If the command exits by itself, its remaining
children keep running if they belong to the container (`Exec.pid_file`), and are killed otherwise.
Output is read only as fast as the client accepts it.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import shutil
import signal
import struct
import subprocess
import sys
import termios
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import trio
from attrs import define

from k8slite.kubelet.runtime.interface import RuntimeFailure
from k8slite.kubelet.runtime.local.execute import Exec, exit_code_of, start
from k8slite.kubelet.runtime.local.pipes import Pipe
from k8slite.kubelet.runtime.local.sessions import kill_session, session_of
from k8slite.kubelet.runtime.streams import Streams
from k8slite.pinned_code import require_unchanged
from k8slite.streaming.batching import Batcher

TERMINAL = Path(__file__).parents[1] / "shim" / "terminal.py"
QUIET_SECONDS = 1.0  # how long a remaining child may keep idle pipes open
HANGUP_SECONDS = 0.5
SIZE_SECONDS = 0.2  # how long a command with a terminal waits for its size


@define
class _Pump:
    """The state of an output stream, to detect that no more output comes."""

    done_bytes: int = 0
    is_reading: bool = True


async def run_interactive(how: Exec, client: Streams, *, stdin: bool, tty: bool) -> int:
    """Run a command with its standard streams connected to a client.

    Returns the exit code. Raises RuntimeFailure if the command cannot start, or HangUp.
    """
    _check(how)
    try:
        run = _run_with_terminal if tty else _run
        return await run(how, client, stdin=stdin)
    finally:
        for path in (how.pid_file, how.log, how.process):
            if path:
                with contextlib.suppress(OSError):
                    os.unlink(path)


async def _run(how: Exec, client: Streams, *, stdin: bool) -> int:
    async with _open_process(
        how,
        how.argv,
        stdin=subprocess.PIPE if stdin else subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as process:
        async with trio.open_nursery() as nursery:
            batcher = Batcher()
            if process.stdin is not None:
                nursery.start_soon(_feed, client, process.stdin, batcher)
            pumps = [_Pump(), _Pump()]
            async with trio.open_nursery() as outputs:
                outputs.start_soon(_pump, Pipe(process.stdout, batcher), "stdout", client, pumps[0])
                outputs.start_soon(_pump, Pipe(process.stderr), "stderr", client, pumps[1])
                await process.wait()
                nursery.start_soon(_until_quiet, pumps, outputs.cancel_scope)
            nursery.cancel_scope.cancel()
    return exit_code_of(process, how)


async def _run_with_terminal(how: Exec, client: Streams, *, stdin: bool) -> int:
    master, slave = os.openpty()
    stream = trio.lowlevel.FdStream(master)
    try:
        with trio.move_on_after(SIZE_SECONDS):
            size = await client.next_size()
            _resize(slave, size)
            if how.process:
                _give_size(how.process, size)
        argv = how.argv
        if not how.process:
            require_unchanged(TERMINAL)
            argv = (sys.executable, "-I", "-S", str(TERMINAL), *argv)
        async with _open_process(how, argv, stdin=slave, stdout=slave, stderr=slave) as process:
            os.close(slave)
            slave = -1
            pump = _Pump()
            async with trio.open_nursery() as nursery:
                if stdin:
                    nursery.start_soon(_pass_input, client, Pipe(stream))
                nursery.start_soon(_follow_size, client, master, process)
                async with trio.open_nursery() as outputs:
                    outputs.start_soon(_pump, Pipe(stream), "stdout", client, pump)
                    await process.wait()
                    nursery.start_soon(_until_quiet, [pump], outputs.cancel_scope)
                nursery.cancel_scope.cancel()
        return exit_code_of(process, how)
    finally:
        if slave >= 0:
            os.close(slave)
        with trio.CancelScope(shield=True):
            await stream.aclose()


def _check(how: Exec) -> None:
    name = how.argv[0]
    if "/" not in name and shutil.which(name, path=how.env.get("PATH", os.defpath)) is None:
        raise RuntimeFailure(f'exec: "{name}": executable file not found in $PATH')


@asynccontextmanager
async def _open_process(
    how: Exec, argv: tuple[str, ...], *, stdin: int, stdout: int, stderr: int
) -> AsyncIterator[trio.Process]:
    """Run the command, and make sure that it has exited by the end of the block."""
    process = await start(how, argv, stdin=stdin, stdout=stdout, stderr=stderr)
    try:
        yield process
    finally:
        with trio.CancelScope(shield=True):
            for stream in (process.stdin, process.stdout, process.stderr):
                if stream is not None:
                    await stream.aclose()
            await _end(process, how)


async def _end(process: trio.Process, how: Exec) -> None:
    """Kill the command's remaining processes if necessary, and reap it."""
    leader = process.pid
    if how.pid_file:
        if process.returncode is not None:
            return  # remaining children belong to the container
        leader = await _pid_inside(process, how.pid_file)
    if leader:
        kill_session(leader, signal.SIGHUP)
        with trio.move_on_after(HANGUP_SECONDS):
            while session_of(leader):
                await trio.sleep(0.05)
        kill_session(leader, signal.SIGKILL)
    with trio.move_on_after(HANGUP_SECONDS):
        await process.wait()
    if process.returncode is None or how.pid_file:
        kill_session(process.pid, signal.SIGKILL)
        await process.wait()


async def _pid_inside(process: trio.Process, pid_file: str) -> int:
    """Return the PID of a command that may still be starting in the container, or 0."""
    with trio.move_on_after(QUIET_SECONDS):
        while process.poll() is None:
            with contextlib.suppress(OSError, ValueError):
                return int(Path(pid_file).read_text())  # noqa: ASYNC240
            await trio.sleep(0.01)
    return 0


async def _pump(source: Pipe, name: str, client: Streams, state: _Pump) -> None:
    while True:
        state.is_reading = True
        data = await source.receive()
        state.is_reading = False
        if not data:
            state.is_reading = True
            return
        await client.write(name, data)
        state.done_bytes += len(data)


async def _until_quiet(pumps: list[_Pump], scope: trio.CancelScope) -> None:
    """Cancel `scope` once an exited command's output goes quiet.

    A surviving child process may hold the pipes open without writing anything.
    """
    seen = -1
    while True:
        done = sum(pump.done_bytes for pump in pumps)
        if done == seen and all(pump.is_reading for pump in pumps):
            scope.cancel()
            return
        seen = done
        await trio.sleep(QUIET_SECONDS)


async def _feed(client: Streams, stdin: trio.abc.SendStream, batcher: Batcher) -> None:
    async with stdin:
        await _pass_input(client, Pipe(stdin, batcher))


async def _pass_input(client: Streams, target: Pipe) -> None:
    """Copy the client's input to `target`, leaving it open at EOF as a terminal requires."""
    try:
        while data := await client.read_stdin():
            await target.send(data)
    except (trio.BrokenResourceError, trio.ClosedResourceError, OSError):
        client.refuse_stdin()


async def _follow_size(client: Streams, master: int, process: trio.Process) -> None:
    while True:
        _resize(master, await client.next_size())
        if process.returncode is None:  # crun and runc resize their own terminal on SIGWINCH
            with contextlib.suppress(ProcessLookupError):
                os.kill(process.pid, signal.SIGWINCH)


def _resize(terminal: int, size: tuple[int, int]) -> None:
    columns, rows = size
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))


def _give_size(path: str, size: tuple[int, int]) -> None:
    file = Path(path)
    process = json.loads(file.read_text())
    process["consoleSize"] = {"width": size[0], "height": size[1]}
    file.write_text(json.dumps(process))
