"""The protocols of the load generator: raftkv's own and etcd's.

A dialect encodes and decodes the data of one connection, and has no socket. The load identifies
virtual clients by small numbers, each with at most one request in flight. The dialect encodes their
requests, and returns the numbers of the clients whose responses have arrived.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Protocol

from raftkv.bench.load import grpc_frames, protobuf
from raftkv.wire.framing import FrameReader, encode, flatten
from raftkv.wire.protocol import MAX_FRAME_FROM_MEMBER, VERSION, is_error

__all__ = ["DIALECTS", "Dialect", "Refused", "Request"]

Request = tuple[str, bytes, bytes]
"""`("put", key, value)`, or `("get", key, b"")`: a linearizable read."""


class Refused(Exception):
    """The server returned an error or an invalid response."""


class Dialect(Protocol):
    def begin(self) -> bytes:
        """The first data to send."""
        ...

    def ask(self, asking: Sequence[tuple[int, Request]]) -> bytes:
        """Encode the requests of some clients."""
        ...

    def take(self, data: bytes) -> tuple[list[int], bytes]:
        """Decode received data. Returns the answered clients, and data to send. Raises Refused."""
        ...


class Raftkv:
    """`raftkv.wire.protocol`. Requests that are ready at the same time share a frame."""

    def __init__(self) -> None:
        self._reader = FrameReader(MAX_FRAME_FROM_MEMBER)

    def begin(self) -> bytes:
        return encode([[1 << 40, "hello", VERSION]])

    def ask(self, asking: Sequence[tuple[int, Request]]) -> bytes:
        return encode([_RAFTKV[request[0]](client, request) for client, request in asking])

    def take(self, data: bytes) -> tuple[list[int], bytes]:
        answered = []
        for request_id, result in flatten(self._reader.feed(data)):
            if is_error(result):
                raise Refused(f"{result[1]}: {result[2]}")
            if request_id < 1 << 40:
                if result[0] == []:
                    raise Refused("a key that was put is not there")
                answered.append(request_id - 1)
        return answered, b""


def _raftkv_put(client: int, request: Request) -> list[Any]:
    return [client + 1, "put", request[1], request[2], 0, False]


def _raftkv_get(client: int, request: Request) -> list[Any]:
    return [client + 1, "range", request[1], None, 0, 0, 0]


_RAFTKV = {"put": _raftkv_put, "get": _raftkv_get}


class Etcd:
    """etcd's gRPC. Each request has its own stream, as with etcd's clients."""

    SMALLEST_FOUND = 100
    """The response to a get without a result is smaller than this (bytes)."""

    def __init__(self) -> None:
        self._grpc = grpc_frames.Connection()
        self._gets: set[int] = set()

    def begin(self) -> bytes:
        return self._grpc.begin()

    def ask(self, asking: Sequence[tuple[int, Request]]) -> bytes:
        calls = []
        for client, (op, key, value) in asking:
            path, message = _ETCD[op](key, value)
            calls.append((client, path, message))
        return self._grpc.call(calls)

    def take(self, data: bytes) -> tuple[list[int], bytes]:
        try:
            answers, back = self._grpc.take(data)
        except grpc_frames.Broken as error:
            raise Refused(str(error)) from error
        for _, path, size in answers:
            if path == GET_PATH and size < self.SMALLEST_FOUND:
                raise Refused("a key that was put is not there")
        return [client for client, _, _ in answers], back


PUT_PATH, GET_PATH = b"/etcdserverpb.KV/Put", b"/etcdserverpb.KV/Range"


def _etcd_put(key: bytes, value: bytes) -> tuple[bytes, bytes]:
    return PUT_PATH, protobuf.field(1, key) + protobuf.field(2, value)


def _etcd_get(key: bytes, _: bytes) -> tuple[bytes, bytes]:
    return GET_PATH, protobuf.field(1, key)


_ETCD = {"put": _etcd_put, "get": _etcd_get}

DIALECTS: dict[str, Callable[[], Dialect]] = {"raftkv": Raftkv, "etcd": Etcd, "raftkv-grpc": Etcd}
