"""Splits a byte stream into lines, for both ends of an SSH session."""

from __future__ import annotations

import attrs
import trio


@attrs.define
class Lines:
    _stream: trio.abc.ReceiveStream
    _unread: bytes = b""

    async def receive(self) -> str:
        """Return the next line. Raises EOFError."""
        while b"\n" not in self._unread:
            if not (data := await self._stream.receive_some()):
                raise EOFError
            self._unread += data
        line, _, self._unread = self._unread.partition(b"\n")
        return line.decode(errors="replace")
