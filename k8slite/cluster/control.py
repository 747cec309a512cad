"""Client and server for the control socket: a request and its response, each a line of JSON.

    -> {"op": "kill", "target": "raft-leader", "seconds": 20}
    <- {"done": [{"component": "raftkv-2", "pid": 4711}]}
    <- {"error": "there is no target 'raft'; ..."}

A `Line` stays open after its response, so that the server learns when its client is gone.
The socket is in the cluster's directory, to which only its owner has access.
"""

from __future__ import annotations

import contextlib
import json
import os
import socket
import weakref
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any, Final

import trio

__all__ = ["Line", "NotRunning", "OpenAnswer", "Refused", "ask", "listen", "request", "serve"]

LINE_BYTES_MAX: Final = 64 * 1024
ASK_SECONDS: Final = 60.0

Handler = Callable[[dict[str, Any]], Awaitable[dict[str, Any]]]


class NotRunning(Exception):
    """No supervisor answers on the socket."""


class Refused(Exception):
    """The supervisor refused a request; the text is its message."""


class OpenAnswer(dict[str, Any]):
    """A response after which the connection stays open. `on_close` is called when it ends."""

    def __init__(self, answer: dict[str, Any], on_close: Callable[[], None]) -> None:
        super().__init__(answer)
        self.on_close = on_close


@contextlib.contextmanager
def _short(path: Path) -> Iterator[str]:
    """A short name of the path, since socket addresses have a limited length."""
    directory = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)


def listen(path: Path) -> trio.SocketListener:
    """Raises OSError."""
    path.unlink(missing_ok=True)
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    with _short(path) as address:
        sock.bind(address)
    path.chmod(0o600)
    sock.listen()
    return trio.SocketListener(trio.socket.from_stdlib_socket(sock))


async def serve(listener: trio.SocketListener, handle: Handler) -> None:
    """Serve forever. The handler raises Refused for error responses."""

    async def answer(stream: trio.SocketStream) -> None:
        async with stream:
            with contextlib.suppress(trio.BrokenResourceError):
                line = await _receive_line(stream)
                if line:
                    try:
                        reply = await handle(_request(line))
                    except Refused as refused:
                        reply = {"error": str(refused)}
                    await _send_reply(stream, reply)

    await trio.serve_listeners(answer, [listener])


async def _send_reply(stream: trio.SocketStream, reply: dict[str, Any]) -> None:
    try:
        await stream.send_all(json.dumps(reply).encode() + b"\n")
        if isinstance(reply, OpenAnswer):
            await stream.receive_some(1)
    finally:
        if isinstance(reply, OpenAnswer):
            reply.on_close()


def _request(line: bytes) -> dict[str, Any]:
    """Raises Refused."""
    try:
        request = json.loads(line)
    except ValueError as error:
        raise Refused(f"a request is a line of JSON: {error}") from error
    if not isinstance(request, dict):
        raise Refused(f"a request is an object, not {line[:40]!r}")
    return request


async def _receive_line(stream: trio.SocketStream) -> bytes:
    """Empty if the peer disconnects before the end of the line."""
    data = b""
    while not data.endswith(b"\n"):
        if len(data) > LINE_BYTES_MAX:
            return data  # too long, so it is refused
        chunk = await stream.receive_some(4096)
        if not chunk:
            return b""
        data += chunk
    return data


async def request(path: Path, message: dict[str, Any]) -> dict[str, Any]:
    """Like `ask`, but under trio and without a time limit. Raises NotRunning and Refused."""
    data = b""
    try:
        with _short(path) as address:
            stream = await trio.open_unix_socket(address)
        async with stream:
            await stream.send_all(json.dumps(message).encode() + b"\n")
            async for chunk in stream:
                data += chunk
    except (OSError, trio.BrokenResourceError) as error:
        raise NotRunning(str(error)) from error
    if not data.endswith(b"\n"):
        raise NotRunning("it ended before it answered")
    return _answer(data)


def _answer(data: bytes) -> dict[str, Any]:
    answer: dict[str, Any] = json.loads(data)
    if "error" in answer:
        raise Refused(answer["error"])
    return answer


def ask(path: Path, request: dict[str, Any], *, seconds: float = ASK_SECONDS) -> dict[str, Any]:
    """Send a request from a program without an event loop.

    Raises NotRunning, Refused, and TimeoutError after `seconds` without an answer.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as sock:
        return _exchange(sock, path, request, seconds)


def _exchange(
    sock: socket.socket, path: Path, request: dict[str, Any], seconds: float
) -> dict[str, Any]:
    sock.settimeout(seconds)
    try:
        with _short(path) as address:
            sock.connect(address)
        sock.sendall(json.dumps(request).encode() + b"\n")
        data = b""
        while not data.endswith(b"\n"):
            chunk = sock.recv(65536)
            if not chunk:
                raise NotRunning("the supervisor ended before it answered")
            data += chunk
    except (FileNotFoundError, ConnectionError) as error:
        raise NotRunning("it is starting or stopping") from error
    return _answer(data)


class Line:
    """A request whose connection stays open after its `answer`, until `close` or the end of this
    process. Child processes do not keep it open. Raises what `ask` raises.
    """

    def __init__(self, path: Path, request: dict[str, Any]) -> None:
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.close = weakref.finalize(self, self._socket.close)
        _LINES.add(self)
        try:
            self.answer = _exchange(self._socket, path, request, ASK_SECONDS)
        except BaseException:
            self.close()
            raise
        self._socket.setblocking(False)

    def is_open(self) -> bool:
        """Whether the server is still at the other end."""
        try:
            self._socket.recv(1)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False


_LINES: Final[weakref.WeakSet[Line]] = weakref.WeakSet()
os.register_at_fork(after_in_child=lambda: [line.close() for line in list(_LINES)])
