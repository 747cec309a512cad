"""Runs a user's command so that none of its processes outlives it, or the runner."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import tempfile
from collections.abc import Mapping
from typing import Final

import attrs
import trio

from k8slite.lab.base.command_field import Command, arguments_of, command_text
from raftkv.base.nursery import open_background
from raftkv.base.programs import with_searchable_path

OUTPUT_BYTES_MAX: Final = 64 * 1024
CANNOT_RUN: Final = 126
GRACE_SECONDS: Final = 10.0
"""How long a command may take to report its result after SIGTERM."""
STOPPED_CODES: Final = (-signal.SIGTERM, -signal.SIGKILL, 105, 130, 143)
"""The exit codes that only acknowledge a signal. k6 uses 105."""

# The standard input is a pipe from the runner. If the runner dies, even by SIGKILL, `read` returns
# and the guard kills the whole process group.
_GUARDED: Final = """\
exec 3<&0 </dev/null
(trap '' TERM; read _ <&3; kill -KILL 0) &
guard=$!
trap : TERM
(exec "$@" 3<&-)
code=$?
kill -KILL $guard; wait $guard 2>/dev/null
exit $code
"""


@attrs.frozen
class CommandResult:
    """A command's exit code and the tail of its combined output."""

    code: int
    output: str
    started: bool = True
    stopped: bool = False
    """Whether we stopped it before it had a result, so that its code means nothing."""


async def run_command(
    command: Command, directory: str, environment: Mapping[str, str], stop: trio.Event | None = None
) -> CommandResult:
    """Run a command to its end. Cancelling kills it, and `stop` terminates it gracefully."""
    if stop is not None and isinstance(command, str):
        # The shell must outlive the signal to pass on the exit code of its current command.
        command = f"trap 'exit $?' TERM; {command}"
    size_at_stop: int | None = None

    async def terminate(event: trio.Event) -> None:
        nonlocal size_at_stop
        await event.wait()
        size_at_stop = os.fstat(output.fileno()).st_size
        _signal_group(process, signal.SIGTERM)
        await trio.sleep(GRACE_SECONDS)
        _signal_group(process, signal.SIGKILL)

    # A file, since a pipe would stay open as long as any child of the command lives.
    with tempfile.TemporaryFile() as output:
        try:
            process = await trio.lowlevel.open_process(
                ["/bin/sh", "-c", _GUARDED, "sh", *arguments_of(command)],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                cwd=directory,
                env=with_searchable_path(environment),
                start_new_session=True,
            )
        except OSError as error:
            return CommandResult(CANNOT_RUN, str(error), started=False)
        try:
            async with open_background() as nursery:
                if stop is not None:
                    nursery.start_soon(terminate, stop)
                code = await process.wait()
        finally:
            _signal_group(process, signal.SIGKILL)
            with trio.CancelScope(shield=True):
                await process.wait()
                assert process.stdin is not None
                await process.stdin.aclose()
        size = os.fstat(output.fileno()).st_size
        output.seek(max(0, size - OUTPUT_BYTES_MAX))
        text = output.read().decode(errors="replace")
        if size > OUTPUT_BYTES_MAX:  # the second half of a password would not be recognized
            text = text.partition("\n")[2] or text
        # `kubectl get --watch` and `kubectl logs -f` answer a signal with a silent exit code 1.
        is_kubectl = code == 1 and size == size_at_stop and "kubectl" in command_text(command)
        is_stopped = size_at_stop is not None and (code in STOPPED_CODES or is_kubectl)
        return CommandResult(code, text, stopped=is_stopped)


def _signal_group(process: trio.Process, number: int) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, number)
