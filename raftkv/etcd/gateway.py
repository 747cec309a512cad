"""etcd's JSON gateway: the handlers of the gRPC methods, called by POST requests."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import AsyncGenerator, Iterable, Mapping
from math import inf
from typing import Any, Final
from urllib.parse import quote

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Parts
from raftkv.base.grpc.server import DEADLINE
from raftkv.base.grpc.service import Handler, Method, timeout_of
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.base.http.server import Answer, Later, Request
from raftkv.base.kv import thresholds
from raftkv.errors import KvError
from raftkv.etcd.gateway_json import HTTP_STATUS, ROUTES, decode, encode
from raftkv.wire.grpc_errors import rpc_error

JSON: Final = "application/json"
UNKNOWN_NAMED_MAX: Final = 8


class _Call:
    """Stands for a gRPC call. All its requests have arrived, and responses become lines."""

    def __init__(self, request: Request, method: Method) -> None:
        """Decode an HTTP request for this method. Raises GrpcError."""
        self.require_leader = request.headers.get(b"grpc-metadata-hasleader") == b"true"
        token = request.headers.get(b"grpc-metadata-token") or request.headers.get(b"authorization")
        self.headers = {b"token": token}
        self.connection = None
        timeout = request.headers.get(b"grpc-timeout")
        try:
            self.deadline = trio.current_time() + timeout_of(timeout) if timeout else inf
        except GrpcError as error:
            raise GrpcError(Status.INVALID_ARGUMENT, error.message) from None
        unknown: list[str] = []
        self.requests = deque(decode(method.request, request.body, unknown))
        if len(self.requests) > 1 and not method.streams:
            raise GrpcError(Status.INVALID_ARGUMENT, "this method takes one request, not several")
        names = ", ".join(quote(ascii(name)[1:-1][:40]) for name in unknown[:UNKNOWN_NAMED_MAX])
        self.warnings = (
            (f'Warning: 299 - "unknown fields are ignored: {names}"',) if unknown else ()
        )
        self.output, self.lines = trio.open_memory_channel[bytes | GrpcError](0)

    async def run(self, handler: Handler, *request: Any) -> Any:
        """The result of the handler, or its GrpcError."""
        with trio.move_on_at(self.deadline):
            try:
                return await handler(self, *request)
            except KvError as error:
                return rpc_error(error)
            except GrpcError as error:
                return error
        return GrpcError(Status.DEADLINE_EXCEEDED, DEADLINE)

    async def receive(self) -> Any | None:
        return self.requests.popleft() if self.requests else None

    async def wait_room(self) -> None:
        """Return at once: a connection has one call at a time, and `send` waits for the client."""

    def room(self) -> int:
        """Return 0, because each response waits for the client."""
        return 0

    async def send(self, response: Any) -> None:
        body = await _response_json(response, "WatchResponse", "events")
        await self.output.send(b'{"result":%b}\n' % body)

    async def send_encoded(self, responses: Iterable[bytes]) -> None:
        """Send responses to watches, the only ones that handlers encode themselves."""
        for response in responses:
            await self.send(MESSAGES["WatchResponse"].FromString(response))


class Gateway:
    """Answers HTTP requests by gRPC methods. The handlers of streams run in the nursery."""

    def __init__(self, methods: Mapping[str, Method], nursery: trio.Nursery) -> None:
        self._methods = methods
        self._nursery = nursery

    def answer(self, request: Request) -> Answer | Later:
        method = self._methods.get(ROUTES.get(request.path, ""))
        if method is None:
            return _refusal(GrpcError(Status.NOT_FOUND, "Not Found"))
        if request.method != "POST":
            return _refusal(GrpcError(Status.UNIMPLEMENTED, "Method Not Allowed"), 405)
        try:
            call = _Call(request, method)
        except GrpcError as error:
            return _refusal(error)
        return Later(lambda: (self._stream if method.streams else self._unary)(method, call))

    async def _unary(self, method: Method, call: _Call) -> Answer:
        response = await call.run(method.handler, call.requests[0])
        if isinstance(response, GrpcError):
            return _refusal(response)
        if isinstance(response, Parts) and response.size > thresholds.current.large_response_bytes:
            return Answer(200, _json_chunks(response, "RangeResponse", "kvs"), JSON, call.warnings)
        body = await _response_json(response, "RangeResponse", "kvs")
        return Answer(200, body, JSON, call.warnings)

    async def _stream(self, method: Method, call: _Call) -> Answer:
        """Wait for the first message, so that a stream that fails at once has an error's status."""
        scope = trio.CancelScope()
        status = 200

        async def run() -> None:
            with scope, call.output:
                if (error := await call.run(method.handler)) is not None:
                    await call.output.send(error)

        async def lines() -> AsyncGenerator[bytes]:
            nonlocal status
            self._nursery.start_soon(run)
            try:
                line = await anext(call.lines, None)
                if isinstance(line, GrpcError):
                    status = HTTP_STATUS.get(line.status, 500)
                yield b""
                while line is not None:
                    yield _error_line(line) if isinstance(line, GrpcError) else line
                    line = await anext(call.lines, None)
            finally:
                scope.cancel()

        body = lines()
        await anext(body)
        return Answer(status, body, JSON, call.warnings)


async def _response_json(response: Any, kind: str, field: str) -> bytes:
    return b"".join([chunk async for chunk in _json_chunks(response, kind, field)])


async def _json_chunks(response: Any, kind: str, field: str) -> AsyncGenerator[bytes]:
    """Encode a response as JSON.

    A response in `Parts` is a message of this `kind`, whose later parts hold only items of the
    repeated `field`. Other tasks run between the parts.
    """
    if not isinstance(response, Parts):
        yield _json(encode(response))
        return
    decode_part = MESSAGES[kind].FromString
    head = encode(decode_part(response.popleft()))
    if not response:
        yield _json(head)
        return
    before, after = _json({"header": head.pop("header"), field: [], **head}).split(b"[]")
    yield before + b"["
    while response:
        # A part counts against the memory limit of `Lists` until the client has taken it.
        yield _json(encode(decode_part(response[0]))[field])[1:-1]
        response.popleft()
        yield b"," if response else b"]" + after
        await trio.lowlevel.checkpoint()


def _refusal(error: GrpcError, status: int = 0) -> Answer:
    body = {"error": error.message, "code": int(error.status), "message": error.message}
    return Answer(status or HTTP_STATUS.get(error.status, 500), _json(body), JSON)


def _error_line(error: GrpcError) -> bytes:
    """Build the last line of a failed stream, with the error fields of both etcd 3.4 and 3.6."""
    code = int(error.status)
    http_code = HTTP_STATUS.get(error.status, 500)
    fields = {"grpc_code": code, "http_code": http_code, "code": code, "message": error.message}
    return _json({"error": fields}) + b"\n"


def _json(value: Any) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()
