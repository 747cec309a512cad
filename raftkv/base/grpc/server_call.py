"""The server side of a single gRPC call."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from math import inf
from typing import Any, Protocol

import trio
from google.protobuf.message import DecodeError

from raftkv.base.grpc.budget import Budget
from raftkv.base.grpc.protocol import frame_bytes
from raftkv.base.grpc.service import Method, timeout_of
from raftkv.base.grpc.status import GrpcError, Status


class Carrier(Protocol):
    """The part of the connection that calls use."""

    unary_budget: Budget
    stream_budget: Budget

    def acknowledge(self, call: Call) -> None: ...
    def respond(self, call: Call, message: bytes) -> None: ...
    def respond_first(self, call: Call, message: bytes) -> None: ...
    def serve(self, call: Call, request: Any) -> None: ...
    def finish(self, call: Call, status: Status, message: str) -> None: ...
    def room(self, call: Call) -> int: ...
    def send_frame(self, call: Call, data: bytes) -> None: ...
    async def send(self, call: Call, framed: bytes) -> None: ...


class Call:
    """One call of a client.

    A handler uses `receive` and `send`. A method's `start` ends it by `respond` or `fail`, or
    leaves it to the handler after all by `serve`.
    """

    __slots__ = (
        "answered",
        "budget",
        "buffer",
        "charged",
        "connection",
        "deadline",
        "ended",
        "headers",
        "held_back",
        "id",
        "lock",
        "method",
        "news",
        "requests",
        "require_leader",
        "scope",
    )

    def __init__(
        self,
        connection: Carrier,
        stream: int,
        method: Method,
        headers: Mapping[bytes, bytes],
    ) -> None:
        self.connection = connection
        self.id = stream
        self.method = method
        self.headers = headers
        self.require_leader = headers.get(b"hasleader") == b"true"
        """etcd's metadata: the client wants an error if no leader is known."""
        timeout = headers.get(b"grpc-timeout")
        self.deadline = inf if timeout is None else trio.current_time() + timeout_of(timeout)
        self.answered = self.ended = False
        self.held_back = 0  # received bytes, not acknowledged until their requests are taken
        self.budget = connection.stream_budget if method.streams else connection.unary_budget
        self.charged = 0  # of the budget, for a unary response
        self.buffer: bytearray | None = None
        self.scope: trio.CancelScope | None = None  # only with a task
        if method.streams:
            self.requests: deque[Any] = deque()
            self.news: trio.Event | None = None  # These two are made only when they are needed.
            self.lock: trio.Lock | None = None

    async def receive(self) -> Any | None:
        """The next request of a streaming call; None after the last one."""
        while not self.requests:
            if self.ended:
                return None
            self.news = trio.Event()
            await self.news.wait()
        request = self.requests.popleft()
        if not self.requests:
            self.connection.acknowledge(self)
        return request

    async def wait_room(self) -> None:
        """Wait until the client has read enough earlier responses to make room for a large one."""
        await self.budget.wait_room()

    async def send(self, response: Any) -> None:
        """Send a response of a streaming call. Waits while the client does not read."""
        await self.send_encoded([response.SerializeToString()])

    async def send_encoded(self, responses: Iterable[bytes]) -> None:
        """Send several encoded responses at once, which costs little more than sending one."""
        data = b"".join(map(frame_bytes, responses))
        self.budget.add(len(data))
        self.lock = self.lock or trio.Lock()
        try:
            # A free lock is taken without yielding, so that other tasks run after the data is out.
            if self.lock.locked():
                await self.lock.acquire()
            else:
                await trio.lowlevel.checkpoint_if_cancelled()
                self.lock.acquire_nowait()
            try:
                await self.connection.send(self, data)
            finally:
                self.lock.release()
        finally:
            self.budget.add(-len(data))
        await trio.lowlevel.cancel_shielded_checkpoint()

    def room(self) -> int:
        """Return how many bytes a streaming call can send without waiting."""
        is_sending = self.lock is not None and self.lock.locked()
        return 0 if is_sending else self.connection.room(self)

    def send_nowait(self, responses: Iterable[bytes]) -> None:
        """Send encoded responses, which must fit into `room` with their prefixes."""
        self.connection.send_frame(self, b"".join(map(frame_bytes, responses)))

    def charge(self, size: int) -> None:
        """Set how many bytes this unary call's response counts against the connection's budget."""
        if size != self.charged:
            self.budget.add(size - self.charged)
            self.charged = size

    def respond(self, message: bytes) -> None:
        """Send the encoded response for `start`, which ends a unary call, unless it has ended."""
        if self.method.streams:
            self.connection.respond_first(self, message)
        else:
            self.connection.respond(self, message)

    def fail(self, error: GrpcError) -> None:
        self.connection.finish(self, error.status, error.message)

    def serve(self, request: Any) -> None:
        """Leave the request that `start` has taken to the handler, unless the call has ended."""
        if self.method.streams:
            self.requests.appendleft(request)
        self.connection.serve(self, request)

    def decode(self, message: bytes) -> Any:
        """Decode a request of this call's method. Raises GrpcError."""
        try:
            return self.method.request.FromString(message)
        except DecodeError as error:
            text = f"grpc: error unmarshalling request: {error}"
            raise GrpcError(Status.INTERNAL, text) from error
