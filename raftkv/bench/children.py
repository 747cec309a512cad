"""Child processes of a benchmark that communicate by lines of JSON: loads and receivers.

They are separate processes so that they share no interpreter with what is measured. They are killed
when `open_child` is left.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Sequence
from typing import IO, Any

import attrs
import trio

from raftkv.base.python import module_command
from raftkv.bench.processes import BenchFailed, environment, last_line


@attrs.define(eq=False)
class Child:
    """A child process, for its parent."""

    process: trio.Process
    _complaints: IO[bytes]
    _unread: bytes = b""

    async def said(self) -> dict[str, Any]:
        """Read its next message. Raises BenchFailed with its last error line if it has ended."""
        assert self.process.stdout is not None
        while b"\n" not in self._unread:
            data = await self.process.stdout.receive_some()
            if not data:
                self._complaints.seek(0)
                raise BenchFailed(f"a load generator failed: {last_line(self._complaints.read())}")
            self._unread += data
        line, _, self._unread = self._unread.partition(b"\n")
        found: dict[str, Any] = json.loads(line)
        if "failed" in found:
            raise BenchFailed(found["failed"])
        return found

    async def send(self, line: str) -> None:
        """Send a line. Ignored if the process has ended, which `said` reports."""
        assert self.process.stdin is not None
        with contextlib.suppress(trio.BrokenResourceError):
            await self.process.stdin.send_all(line.encode() + b"\n")


@contextlib.asynccontextmanager
async def open_child(module: str, arguments: Sequence[str]) -> AsyncIterator[Child]:
    """Run `python -m MODULE ARGUMENTS`, and kill it at the end."""
    with tempfile.TemporaryFile() as complaints:
        process = await trio.lowlevel.open_process(
            module_command(module, *arguments),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=complaints.fileno(),
            env=environment(),
        )
        try:
            yield Child(process, complaints)
        finally:
            with trio.CancelScope(shield=True):
                process.kill()
                await process.wait()


def tell(what: dict[str, Any]) -> None:
    """Send a message to the parent. Called in the child."""
    sys.stdout.write(json.dumps(what) + "\n")
    sys.stdout.flush()
