"""Runs a command inside or beside a container, with captured output."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
from pathlib import Path

import attrs
import trio

from k8slite.kubelet.runtime.interface import ExecResult, RuntimeFailure
from k8slite.kubelet.runtime.local.sessions import kill_session
from k8slite.kubelet.runtime.shim.tracing import tracer_hook
from raftkv.base.programs import why_not_started

EXEC_OUTPUT_MAX = 1024 * 1024
DRAIN_SECONDS = 1.0  # how long to wait if a remaining child keeps the pipes open


@attrs.frozen
class Exec:
    """How to run a command in a container."""

    argv: tuple[str, ...]
    env: dict[str, str]
    cwd: str
    pid_file: str = ""  # the file with the pid of the process in the container
    log: str = ""  # the OCI runtime's error messages
    process: str = ""  # the OCI process file for `argv`, with a terminal
    container: str = ""  # the directory of the container


async def start(
    how: Exec, argv: tuple[str, ...], *, stdin: int, stdout: int, stderr: int
) -> trio.Process:
    """Start a command in its own session. Raises RuntimeFailure."""
    try:
        return await trio.lowlevel.open_process(
            list(argv),
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            env=how.env,
            cwd=how.cwd,
            start_new_session=True,
            umask=0o022,  # `runc exec` hands its own down
            preexec_fn=tracer_hook(how.container) if how.container else None,
        )
    except OSError as error:
        reason = why_not_started(argv[0], error, how.env)
        raise RuntimeFailure(f'exec: "{how.argv[0]}": {reason}') from None
    except ValueError as error:  # a zero byte
        raise RuntimeFailure(f"exec: invalid argument: {error}") from None


async def run_command(how: Exec) -> ExecResult:
    """Run a command in its own session. If cancelled, kill the whole session.

    Keeps the first EXEC_OUTPUT_MAX bytes of each stream and discards the rest. Raises
    RuntimeFailure if the command cannot start.
    """
    pipe = subprocess.PIPE
    process = await start(how, how.argv, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe)
    output = {"stdout": bytearray(), "stderr": bytearray()}

    async def collect(stream: trio.abc.ReceiveStream | None, into: bytearray) -> None:
        assert stream is not None
        async with stream:
            async for chunk in stream:
                into += chunk[: EXEC_OUTPUT_MAX - len(into)]

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(collect, process.stdout, output["stdout"])
            nursery.start_soon(collect, process.stderr, output["stderr"])
            await process.wait()
            with trio.move_on_after(DRAIN_SECONDS):  # a remaining child may keep the pipes open
                while nursery.child_tasks:
                    await trio.sleep(0.01)
            nursery.cancel_scope.cancel()
        code = exit_code_of(process, how)
    finally:
        if process.returncode is None and how.pid_file:
            with trio.CancelScope(shield=True):
                await _kill_inside(how.pid_file)
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGKILL)
        with trio.CancelScope(shield=True):
            await process.wait()
        for path in (how.pid_file, how.log):
            if path:
                with contextlib.suppress(OSError):
                    os.unlink(path)
    return ExecResult(code, bytes(output["stdout"]), bytes(output["stderr"]))


def exit_code_of(process: trio.Process, how: Exec) -> int:
    """Return a command's exit code. Raises RuntimeFailure if it could not be started."""
    code = process.returncode
    assert code is not None, "it has ended"
    if how.pid_file and not os.path.exists(how.pid_file):
        problem = _last_error(how.log)
        raise RuntimeFailure(problem or f"{how.argv[0]} failed with status {code}")
    return 128 - code if code < 0 else code


def _last_error(path: str) -> str:
    """Return the last error in an OCI runtime's log of JSON lines."""
    text = ""
    with contextlib.suppress(OSError, ValueError, KeyError):
        for line in Path(path).read_text().splitlines():
            record = json.loads(line)
            if record["level"] == "error":
                text = record["msg"]
    return text


async def _kill_inside(pid_file: str) -> None:
    """Kill the command in the container, which does not exit together with its client process.

    If it is just starting, its pid may not be written yet. Returns when it has exited.
    """
    with trio.move_on_after(DRAIN_SECONDS):
        while True:
            with contextlib.suppress(OSError, ValueError):
                leader = int(Path(pid_file).read_text())  # noqa: ASYNC240
                while kill_session(leader, signal.SIGKILL):
                    await trio.sleep(0.01)
                return
            await trio.sleep(0.01)
