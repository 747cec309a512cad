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

from k8slite.lab.base.command_field import Command, arguments_of

__all__ = ["CommandResult", "run_command"]

OUTPUT_BYTES_MAX: Final = 64 * 1024
CANNOT_RUN: Final = 126

# The standard input is a pipe from the runner. If the runner dies, even by SIGKILL, `read` returns
# and the guard kills the whole process group.
_GUARDED: Final = """\
exec 3<&0 </dev/null
(read _ <&3; kill -KILL 0) &
guard=$!
(exec "$@" 3<&-)
code=$?
kill $guard; wait $guard 2>/dev/null
exit $code
"""


@attrs.frozen
class CommandResult:
    """A command's exit code and the tail of its combined output."""

    code: int
    output: str
    started: bool = True


async def run_command(
    command: Command, directory: str, environment: Mapping[str, str]
) -> CommandResult:
    """Run a command to its end. Cancelling kills it."""
    # A file, since a pipe would stay open as long as any child of the command lives.
    with tempfile.TemporaryFile() as output:
        try:
            process = await trio.lowlevel.open_process(
                ["/bin/sh", "-c", _GUARDED, "sh", *arguments_of(command)],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                cwd=directory,
                env=dict(environment),
                start_new_session=True,
            )
        except OSError as error:
            return CommandResult(CANNOT_RUN, str(error), started=False)
        try:
            code = await process.wait()
        finally:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
            with trio.CancelScope(shield=True):
                await process.wait()
                assert process.stdin is not None
                await process.stdin.aclose()
        output.seek(max(0, os.fstat(output.fileno()).st_size - OUTPUT_BYTES_MAX))
        return CommandResult(code, output.read().decode(errors="replace"))
