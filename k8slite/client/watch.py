"""Streaming responses: watches and followed logs.

The end of a watch is normal: the caller continues from the last resourceVersion. Never reconnects.
"""

from __future__ import annotations

from collections import deque
from typing import Any

import orjson
import trio

from k8slite.api.meta import Obj
from k8slite.api.status import from_status
from k8slite.client.errors import Unreachable
from raftkv.base.http.client import Connection, ConnectionLost, ResponseHead
from raftkv.base.starvation import stretched

LINE_BYTES_MAX = 16 * 1024 * 1024
"""More than the maximum size of an object; longer lines are an error."""


class LineBuffer:
    """Splits chunks into lines (pure); an incomplete line is kept for the next chunk."""

    def __init__(self) -> None:
        self._rest: list[bytes] = []
        self._rest_bytes = 0

    def feed(self, data: bytes) -> list[bytes]:
        """Return the lines that are now complete, without newlines and empty lines.

        Raises ValueError for a line longer than LINE_BYTES_MAX.
        """
        head, newline, tail = data.rpartition(b"\n")
        if not newline:
            self._keep(data)
            return []
        lines = b"".join([*self._rest, head]).split(b"\n")
        self._rest.clear()
        self._rest_bytes = 0
        if tail:
            self._keep(tail)
        return [line for line in lines if line]

    def _keep(self, data: bytes) -> None:
        self._rest.append(data)
        self._rest_bytes += len(data)
        if self._rest_bytes > LINE_BYTES_MAX:
            raise ValueError(f"a line of more than {LINE_BYTES_MAX} bytes")


class Stream:
    """The body of a streaming response. It counts as dead after `silence_seconds_max` without data
    (None: never)."""

    def __init__(
        self, head: ResponseHead, connection: Connection, silence_seconds_max: float | None
    ) -> None:
        self.status = head.status
        self.headers = head.headers
        self._connection = connection
        self._silence = float("inf") if silence_seconds_max is None else silence_seconds_max
        self.failed = False

    async def receive_some(self) -> bytes:
        """Return the next bytes, b"" at the end. Raises Unreachable when the connection breaks."""
        with trio.move_on_after(stretched(self._silence)):
            try:
                return await self._connection.receive()
            except ConnectionLost as error:
                raise self._failure(str(error)) from error
        raise self._failure(f"silent for {self._silence:g} s")

    def _failure(self, reason: str) -> Unreachable:
        self.failed = True
        return Unreachable(f"stream from {self._connection.address}: {reason}")


class Watch:
    """The events of one watch: `async for type, obj in watch`.

    The types are ADDED, MODIFIED, DELETED and BOOKMARK. An ERROR event is raised as ApiError (410:
    list again). Raises Unreachable if the connection breaks.
    """

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self._lines = LineBuffer()
        self._events: deque[tuple[str, Obj]] = deque()

    def __aiter__(self) -> Watch:
        return self

    async def __anext__(self) -> tuple[str, Obj]:
        while not self._events:
            data = await self._stream.receive_some()
            if not data:
                raise StopAsyncIteration
            self._events.extend(map(_event, self._lines.feed(data)))
        event_type, obj = self._events.popleft()
        if event_type == "ERROR":
            raise from_status(obj)
        return event_type, obj


def _event(line: bytes) -> tuple[str, Obj]:
    event: dict[str, Any] = orjson.loads(line)
    return event["type"], event["object"]
