"""The streams through which a runtime talks to the client of `exec` or `attach`."""

from __future__ import annotations

from typing import Protocol


class Streams(Protocol):
    """A client's ends of the streams of a command.

    If the client disconnects, the call that uses them is cancelled, or `write` raises an error that
    the caller of the runtime handles (`k8slite.streaming.bytes.HangUp`).
    """

    async def read_stdin(self) -> bytes:
        """The next input of the client; b"" at its end."""
        ...

    def refuse_stdin(self) -> None:
        """Stop reading the client's input."""
        ...

    async def write(self, name: str, data: bytes) -> None:
        """Send output on "stdout" or "stderr", and return when it has been sent."""
        ...

    async def next_size(self) -> tuple[int, int]:
        """Wait until the client's terminal has a new size: (columns, rows)."""
        ...
