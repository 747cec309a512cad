"""etcd's JSON gateway: the handlers of the gRPC methods, called by POST requests."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import AsyncGenerator, Mapping
from typing import Any, Final

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import GrpcError, Status
from raftkv.base.grpc.service import Method
from raftkv.base.http.server import Answer, Later, Request
from raftkv.errors import KvError
from raftkv.etcd.gateway_json import HTTP_STATUS, ROUTES, decode, encode
from raftkv.etcd.kv import Parts
from raftkv.etcd.outcomes import rpc_error

__all__ = ["Gateway"]

JSON: Final = "application/json"


class _Call:
    """Stands for a gRPC call. All its requests have arrived, and responses become lines."""

    def __init__(self, request: Request, messages: list[Any]) -> None:
        self.require_leader = request.headers.get(b"grpc-metadata-hasleader") == b"true"
        self.requests = deque(messages)
        self.output, self.lines = trio.open_memory_channel[bytes](0)

    async def receive(self) -> Any | None:
        return self.requests.popleft() if self.requests else None

    async def send(self, response: Any) -> None:
        await self.output.send(_json({"result": encode(response)}) + b"\n")


class Gateway:
    """The handlers of streams run in the nursery."""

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
            call = _Call(request, decode(method.request, request.body))
        except GrpcError as error:
            return _refusal(error)
        if method.streams:
            return Answer(body=self._stream(method, call), content_type=JSON)
        return Later(lambda: self._unary(method, call))

    async def _unary(self, method: Method, call: _Call) -> Answer:
        try:
            response = await method.handler(call, call.requests[0])
        except KvError as error:
            return _refusal(rpc_error(error))
        except GrpcError as error:
            return _refusal(error)
        if isinstance(response, Parts):
            response = MESSAGES["RangeResponse"].FromString(response.SerializeToString())
        return Answer(body=_json(encode(response)), content_type=JSON)

    async def _stream(self, method: Method, call: _Call) -> AsyncGenerator[bytes]:
        scope = trio.CancelScope()

        async def run() -> None:
            with scope, call.output:
                try:
                    await method.handler(call)
                except (KvError, GrpcError) as error:
                    failure = rpc_error(error) if isinstance(error, KvError) else error
                    await call.output.send(_json({"error": _stream_error(failure)}) + b"\n")

        self._nursery.start_soon(run)
        try:
            async for line in call.lines:
                yield line
        finally:
            scope.cancel()


def _refusal(error: GrpcError, status: int = 0) -> Answer:
    body = {"error": error.message, "code": int(error.status), "message": error.message}
    return Answer(status or HTTP_STATUS.get(error.status, 500), _json(body), JSON)


def _stream_error(error: GrpcError) -> dict[str, Any]:
    """With the fields of etcd 3.4 and those of 3.6."""
    code, http_code = int(error.status), HTTP_STATUS.get(error.status, 500)
    return {"grpc_code": code, "http_code": http_code, "code": code, "message": error.message}


def _json(value: Any) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()
