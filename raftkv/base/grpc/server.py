"""A minimal server for unary methods, with one client and one call at a time."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, NamedTuple

import trio
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import DataReceived, RequestReceived, StreamEnded, StreamReset
from h2.exceptions import ProtocolError
from h2.settings import SettingCodes

from raftkv.base.grpc.connection import GONE
from raftkv.base.grpc.protocol import (
    GrpcError,
    MessageBuffer,
    Status,
    decode,
    frame,
    outcome_headers,
)

__all__ = ["Handler", "serve_connection"]

CHUNK_BYTES: Final = 64 * 1024
REQUEST_BYTES_MAX: Final = 4 * 1024 * 1024
ANSWER_BYTES_MAX: Final = 60 * 1024
"""Fits into the smallest initial flow control window, so that responses never wait."""
CALLS_MAX: Final = 100
ANSWER: Final = [(":status", "200"), ("content-type", "application/grpc")]


class Handler(NamedTuple):
    """The request class of a method, and its function; a GrpcError becomes the call's status."""

    request: Any
    answer: Callable[[Any], Awaitable[Any]]


class _Request:
    """The received part of a call. `error`: set if it cannot be answered any more."""

    __slots__ = ("error", "gathered", "messages", "path")

    def __init__(self, path: str) -> None:
        self.path = path
        self.gathered = MessageBuffer(REQUEST_BYTES_MAX)
        self.messages: list[bytes] = []
        self.error: GrpcError | None = None

    def take(self, data: bytes) -> None:
        if self.error is None:
            try:
                self.messages += self.gathered.add(data)
            except GrpcError as error:
                self.error = error


async def serve_connection(stream: trio.abc.Stream, handlers: Mapping[str, Handler]) -> None:
    """Serve a client until it disconnects. `handlers`: by path. Raises GrpcError if it does not use
    HTTP/2.
    """
    h2 = H2Connection(H2Configuration(client_side=False, header_encoding="utf-8"))
    h2.update_settings({SettingCodes.MAX_CONCURRENT_STREAMS: CALLS_MAX})
    h2.initiate_connection()
    requests: dict[int, _Request] = {}
    while True:
        try:
            await stream.send_all(h2.data_to_send())
            data = await stream.receive_some(CHUNK_BYTES)
        except GONE:
            return
        if not data:
            return
        try:
            events = h2.receive_data(bytes(data))
        except ProtocolError as error:
            raise GrpcError(Status.INTERNAL, str(error)) from error
        for event in events:
            stream_id = getattr(event, "stream_id", None) or 0
            if isinstance(event, RequestReceived):
                headers = {str(name): str(value) for name, value in event.headers or ()}
                requests[stream_id] = _Request(headers.get(":path", ""))
            elif isinstance(event, DataReceived):
                h2.acknowledge_received_data(event.flow_controlled_length or 0, stream_id)
                if stream_id in requests:
                    requests[stream_id].take(event.data or b"")
            elif isinstance(event, StreamReset):
                requests.pop(stream_id, None)
            elif isinstance(event, StreamEnded) and stream_id in requests:
                await _answer(h2, stream_id, requests.pop(stream_id), handlers)


async def _answer(
    h2: H2Connection, stream_id: int, request: _Request, handlers: Mapping[str, Handler]
) -> None:
    try:
        answer = frame(await _handle(request, handlers))
        if len(answer) > ANSWER_BYTES_MAX:
            raise GrpcError(Status.RESOURCE_EXHAUSTED, f"an answer of {len(answer)} bytes")
    except GrpcError as error:
        outcome = outcome_headers(error.status, error.message)
        h2.send_headers(stream_id, ANSWER + outcome, end_stream=True)
        return
    h2.send_headers(stream_id, ANSWER)
    h2.send_data(stream_id, answer)
    h2.send_headers(stream_id, outcome_headers(Status.OK), end_stream=True)


async def _handle(request: _Request, handlers: Mapping[str, Handler]) -> Any:
    handler = handlers.get(request.path)
    if handler is None:
        raise GrpcError(Status.UNIMPLEMENTED, f"unknown method {request.path}")
    if request.error is not None:
        raise request.error
    if len(request.messages) != 1:
        raise GrpcError(Status.INTERNAL, f"{len(request.messages)} requests instead of one")
    return await handler.answer(decode(handler.request, request.messages[0]))
