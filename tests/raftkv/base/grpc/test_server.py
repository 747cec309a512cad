"""Our gRPC server against grpcio's client, and with invalid input."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path
from typing import Any

os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

import grpc
import pytest
import trio
import trio.testing

from raftkv.base.grpc.schema import load_messages
from raftkv.base.grpc.server import Handler, serve_connection
from raftkv.base.grpc.status import GrpcError, Status

Text = load_messages("toy", "Text: text=1 string, data=2 bytes")["Text"]


async def answer(request: Any) -> Any:
    if request.text:
        raise GrpcError(Status.INVALID_ARGUMENT, request.text)
    return request


def call(path: str, method: str, request: bytes) -> tuple[str, Any]:
    with grpc.insecure_channel(f"unix:{path}") as channel:
        try:
            return "OK", channel.unary_unary(method)(request, timeout=10)
        except grpc.RpcError as error:
            return error.code().name, error.details()


@pytest.mark.parametrize(
    ("method", "request_", "outcome"),
    [
        ("/a.B/C", Text(data=b"x" * 1000), ("OK", Text(data=b"x" * 1000).SerializeToString())),
        ("/a.B/C", Text(text="nö\n"), ("INVALID_ARGUMENT", "nö\n")),
        ("/a.B/D", Text(), ("UNIMPLEMENTED", "unknown method D for service a.B")),
        ("/a.B/C", Text(data=bytes(5_000_000)), ("RESOURCE_EXHAUSTED", None)),
        ("/a.B/C", Text(data=bytes(100_000)), ("OK", None)),
        ("/a.B/C", b"\x0a\x05x", ("INTERNAL", None)),
    ],
)
async def test_answers(method: str, request_: Any, outcome: tuple[str, Any]) -> None:
    data = request_ if isinstance(request_, bytes) else request_.SerializeToString()
    with tempfile.TemporaryDirectory() as directory, trio.fail_after(20):
        path = str(Path(directory) / "socket")
        with trio.socket.socket(trio.socket.AF_UNIX) as sock:
            await sock.bind(path)
            sock.listen()
            async with trio.open_nursery() as nursery:

                async def serve(stream: trio.SocketStream) -> None:
                    await serve_connection(stream, {"/a.B/C": Handler(Text, answer)})

                nursery.start_soon(trio.serve_listeners, serve, [trio.SocketListener(sock)])
                status, told = await trio.to_thread.run_sync(call, path, method, data)
                nursery.cancel_scope.cancel()
    assert status == outcome[0]
    assert outcome[1] is None or told == outcome[1]


async def test_nonsense_is_no_call() -> None:
    one, two = trio.testing.memory_stream_pair()
    await one.send_all(b"GET / HTTP/1.1\r\n\r\n")
    with pytest.raises(GrpcError):
        await serve_connection(two, {})
