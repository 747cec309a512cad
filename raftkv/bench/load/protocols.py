"""The protocols of the load generator: raftkv's own and etcd's.

A dialect encodes and decodes the data of one connection, and has no socket. The load identifies
virtual clients by small numbers, each with at most one request in flight. The dialect encodes their
requests, and returns the numbers of the clients whose responses have arrived.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Protocol

from raftkv.base.varint import varint
from raftkv.bench.load import grpc_frames, protobuf
from raftkv.client import compare, delete_op, get_op, prefix_end, put_op
from raftkv.wire.framing import FrameReader, encode, flatten
from raftkv.wire.protocol import MAX_FRAME_FROM_MEMBER, VERSION, is_error

Request = tuple[str, bytes, bytes]
"""An operation, a key and a value: put; get, a linearizable read; update and remove, a put and a
delete on a condition that holds; clear, which deletes all keys with that prefix.

Only etcd's dialect has these: txn, which puts `TXN_PUTS` keys; range, which reads the first
`RANGE_KEYS` keys of `sources.key_of`; grant and keep_alive, for the lease `LEASE`.
"""
TXN_PUTS, RANGE_KEYS = 4, 1_000
LEASE, LEASE_SECONDS = 1 << 61, 3_600
FAR = 1 << 62
"""A revision that no key has. Comparing with it costs the store the same as with the real one."""


class Refused(Exception):
    """The server returned an error or an invalid response."""


class Dialect(Protocol):
    def begin(self) -> bytes:
        """The first data to send."""
        ...

    def ask(self, asking: Sequence[tuple[int, Request]]) -> bytes:
        """Encode the requests of some clients."""
        ...

    def watch(self, prefix: bytes) -> bytes:
        """Encode a watch. The connection then takes no requests."""
        ...

    def take(self, data: bytes) -> tuple[list[int], bytes]:
        """Decode received data. Returns the answered clients, and data to send. Raises Refused."""
        ...


class Raftkv:
    """Speaks `raftkv.wire.protocol`. Requests that are ready at the same time share a frame."""

    def __init__(self, token: str = "") -> None:
        self._token = token
        self._reader = FrameReader(MAX_FRAME_FROM_MEMBER)
        self._watching = False

    def begin(self) -> bytes:
        requests = [[1 << 40, "hello", VERSION]]
        if self._token:
            requests.append([1 << 41, "token", self._token])
        return encode(requests)

    def ask(self, asking: Sequence[tuple[int, Request]]) -> bytes:
        return encode([_RAFTKV[request[0]](client, request) for client, request in asking])

    def watch(self, prefix: bytes) -> bytes:
        self._watching = True
        return encode([[1, "watch", 1, prefix, prefix_end(prefix), 0, 0]])

    def take(self, data: bytes) -> tuple[list[int], bytes]:
        answered = []
        for request_id, result in () if self._watching else flatten(self._reader.feed(data)):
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


def _raftkv_conditional(client: int, request: Request) -> list[Any]:
    op, key, value = request
    change = put_op(key, value) if op == "update" else delete_op(key)
    return [client + 1, "txn", [compare(key, "mod", "<", FAR)], [change], [get_op(key)]]


_RAFTKV: dict[str, Callable[[int, Request], list[Any]]] = {
    "put": _raftkv_put,
    "get": _raftkv_get,
    "update": _raftkv_conditional,
    "remove": _raftkv_conditional,
    "clear": lambda client, request: [client + 1, *delete_op(request[1], prefix_end(request[1]))],
}


class Etcd:
    """Speaks etcd's gRPC API. As with etcd's clients, a request has its own stream and deadline."""

    SMALLEST_FOUND = 45
    """The response to a get without a result is smaller than this (bytes)."""

    def __init__(self, token: str = "") -> None:
        self._grpc = grpc_frames.Connection(token, with_deadline={PUT_PATH, GET_PATH, TXN_PATH})

    def begin(self) -> bytes:
        return self._grpc.begin()

    def ask(self, asking: Sequence[tuple[int, Request]]) -> bytes:
        calls = []
        for client, (op, key, value) in asking:
            path, message = _ETCD[op](key, value)
            calls.append((client, path, message))
        return self._grpc.call(calls)

    def watch(self, prefix: bytes) -> bytes:
        create = protobuf.field(1, _etcd_range(prefix))
        return self._grpc.call([(0, b"/etcdserverpb.Watch/Watch", create)])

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
TXN_PATH = b"/etcdserverpb.KV/Txn"


def _etcd_put(key: bytes, value: bytes) -> tuple[bytes, bytes]:
    return PUT_PATH, protobuf.field(1, key) + protobuf.field(2, value)


def _etcd_get(key: bytes, _: bytes) -> tuple[bytes, bytes]:
    return GET_PATH, protobuf.field(1, key)


def _etcd_range(prefix: bytes) -> bytes:
    return protobuf.field(1, prefix) + protobuf.field(2, prefix_end(prefix))


def _etcd_conditional(key: bytes, change: bytes) -> tuple[bytes, bytes]:
    field = protobuf.field
    mod_is_less = b"\x08\x02\x10\x02" + field(3, key) + b"\x30" + varint(FAR)
    message = field(1, mod_is_less) + field(2, change) + field(3, field(1, field(1, key)))
    return TXN_PATH, message


def _etcd_txn(key: bytes, value: bytes) -> tuple[bytes, bytes]:
    puts = (_etcd_put(b"%b/%d" % (key, number), value)[1] for number in range(TXN_PUTS))
    return TXN_PATH, b"".join(protobuf.field(2, protobuf.field(2, put)) for put in puts)


_RANGE = protobuf.field(1, b"bench/") + protobuf.field(2, b"bench/%08d" % RANGE_KEYS)
_GRANT = b"\x08" + varint(LEASE_SECONDS) + b"\x10" + varint(LEASE)
_RENEWAL = b"\x08" + varint(LEASE)
_ETCD: dict[str, Callable[[bytes, bytes], tuple[bytes, bytes]]] = {
    "put": _etcd_put,
    "get": _etcd_get,
    "txn": _etcd_txn,
    "range": lambda *_: (GET_PATH, _RANGE),
    "grant": lambda *_: (b"/etcdserverpb.Lease/LeaseGrant", _GRANT),
    # Each renewal has a stream of its own, as in etcd's benchmark.
    "keep_alive": lambda *_: (b"/etcdserverpb.Lease/LeaseKeepAlive", _RENEWAL),
    "update": lambda key, value: _etcd_conditional(
        key, protobuf.field(2, _etcd_put(key, value)[1])
    ),
    "remove": lambda key, _: _etcd_conditional(key, protobuf.field(3, protobuf.field(1, key))),
    "clear": lambda prefix, _: (b"/etcdserverpb.KV/DeleteRange", _etcd_range(prefix)),
}

DIALECTS: dict[str, Callable[..., Dialect]] = {"raftkv": Raftkv, "etcd": Etcd, "raftkv-grpc": Etcd}
