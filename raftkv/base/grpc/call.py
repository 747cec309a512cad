"""The client side of a single gRPC call."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Any, Final, Protocol

import trio

from raftkv.base.grpc.compression import CompressedMessages
from raftkv.base.grpc.protocol import MessageBuffer, Method, decode, frame, outcome
from raftkv.base.grpc.status import GrpcError, Status

CLOCKS_SECONDS: Final = 1.0
"""If the server reports DEADLINE_EXCEEDED this shortly before our deadline, only the clocks differ.
"""


class Carrier(Protocol):
    """The part of the connection that calls use."""

    async def send(self, call: Call, data: bytes, *, end: bool) -> None: ...

    def acknowledge(self, stream_id: int, size: int) -> None: ...


class Call:
    """Send requests, and iterate over the responses until the call ends.

    Both raise GrpcError if the call has failed. One task may send while another receives.
    """

    __slots__ = (
        "_answers",
        "_bytes_max",
        "_carrier",
        "_deadline",
        "_ended",
        "_error",
        "_gathered",
        "_headers",
        "_held",
        "_kind",
        "_news",
        "id",
        "requests_ended",
    )

    def __init__(
        self, carrier: Carrier, stream_id: int, method: Method, deadline: float, bytes_max: int
    ) -> None:
        self.id = stream_id
        self.requests_ended = False
        self._carrier = carrier
        self._kind = method.answer
        self._deadline = deadline
        self._bytes_max = bytes_max
        self._gathered: MessageBuffer | CompressedMessages = MessageBuffer(bytes_max)
        self._answers: deque[bytes] = deque()
        self._held = 0  # flow control: bytes to acknowledge when the responses have been read
        self._headers: dict[str, str] = {}
        self._ended = False
        self._error: GrpcError | None = None
        self._news = trio.Event()

    async def send(self, request: Any, *, last: bool = False) -> None:
        """Send a request, waiting for flow control. Set `last` if no more requests follow."""
        if self._ended:
            await self._fail()
        await self._carrier.send(self, frame(request), end=last)

    async def end(self) -> None:
        """End the stream of requests."""
        if not (self._ended or self.requests_ended):
            await self._carrier.send(self, b"", end=True)

    def __aiter__(self) -> Call:
        return self

    async def __anext__(self) -> Any:
        if self._answers:
            await trio.lowlevel.checkpoint()
        while not self._answers:
            if self._ended:
                await self._fail()
                raise StopAsyncIteration
            self._news = trio.Event()
            await self._news.wait()
        answer = self._answers.popleft()
        if not self._answers and self._held:
            self._carrier.acknowledge(self.id, self._held)
            self._held = 0
        return decode(self._kind, answer)

    async def _fail(self) -> None:
        if self._error is None:
            return
        is_late = self._error.status is Status.DEADLINE_EXCEEDED
        if is_late and self._deadline - trio.current_time() < CLOCKS_SECONDS:
            await trio.sleep_until(self._deadline)  # so that the caller's own cancel scope ends it
        raise self._error

    # --- for the connection ---------------------------------------------------------------------

    @property
    def ended(self) -> bool:
        return self._ended

    @property
    def held(self) -> int:
        return self._held

    def take_headers(self, headers: Mapping[str, str]) -> None:
        self._headers.update(headers)
        if (encoding := headers.get("grpc-encoding", "identity")) != "identity":
            self._gathered = CompressedMessages(encoding, self._bytes_max)

    def take(self, data: bytes, controlled: int) -> bool:
        """Handle received data; return whether to extend the flow control window at once.

        Raises GrpcError.
        """
        if self._headers.get(":status", "200") != "200":
            return True  # a proxy's error page holds no messages
        is_behind = bool(self._answers)
        self._answers += self._gathered.add(data)
        if not self._answers:
            return True
        self._held += controlled
        if not is_behind:
            self._news.set()
        return False

    def finish(self, error: GrpcError | None = None) -> None:
        """End the call with the status in the headers, or with an error."""
        if not self._ended:
            self._ended = True
            self._error = error or outcome(self._headers)
            self._news.set()
