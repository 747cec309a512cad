"""Client and server for the control socket: a request and its response, each a line of JSON.

    -> {"op": "restart", "component": "raftkv-2"}
    <- {}
    <- {"error": "restart: there is no 'raftkv-2'"}

A `messages.Request` gets its typed answer, and a plain JSON object gets one in return.
A `Line` stays open after its response, so that the server learns when its client is gone.
The socket is in the cluster's directory, to which only its owner has access.
"""

from __future__ import annotations

import contextlib
import json
import os
import socket
import weakref
from collections.abc import Awaitable, Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, Generic, TypeVar, cast, overload

import trio

from k8slite.cluster.control_socket.messages import Json, Request, as_line, parse, to_json
from k8slite.pinned_code import CodeChanged
from raftkv.base.nursery import first_leaf

LINE_BYTES_MAX: Final = 64 * 1024
ASK_SECONDS: Final = 60.0

T = TypeVar("T")
Handler = Callable[[Json], Awaitable[object]]
Routes = Mapping[type[Request[Any]], Callable[[Any], Awaitable[object]]]
"""The function that answers each kind of request."""


class NotRunning(Exception):
    """Raised when no supervisor answers on the control socket."""


class Refused(Exception):
    """The supervisor refused a request; the text is its message."""


class Malfunction(Refused):
    """A valid request failed halfway, because of an error in k8slite or on the machine."""


class OpenAnswer(dict[str, Any]):
    """A response after which the connection stays open. `on_close` is called when it ends."""

    def __init__(self, answer: object, on_close: Callable[[], None]) -> None:
        super().__init__(to_json(answer))
        self.on_close = on_close


@contextlib.contextmanager
def short_address(path: Path) -> Iterator[str]:
    """A short name of the path, since socket addresses have a limited length."""
    directory = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)


def listen(path: Path) -> trio.SocketListener:
    """Listen on a control socket that only its owner can use. Raises OSError."""
    path.unlink(missing_ok=True)
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    with short_address(path) as address:
        sock.bind(address)
    path.chmod(0o600)
    sock.listen()
    return trio.SocketListener(trio.socket.from_stdlib_socket(sock))


def is_listening(path: Path) -> bool:
    """Whether a server listens on a control socket. It does not wait for a paused server."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as sock:
        try:
            with short_address(path) as address:
                sock.connect(address)
        except OSError:
            return False
    return True


def route(routes: Routes, otherwise: Handler | None = None) -> Handler:
    """A handler that checks each request and passes it to its function, or else to `otherwise`."""

    async def handle(message: Json) -> object:
        try:
            typed = parse(message, routes)
        except ValueError as error:
            raise Refused(str(error)) from error
        if typed is not None:
            return await routes[type(typed)](typed)
        if otherwise is not None:
            return await otherwise(message)
        raise Refused(
            f"unknown request {message.get('op')!r}: the cluster runs an older k8slite; "
            "stop and start it"
        )

    return handle


async def serve(listener: trio.SocketListener, handle: Handler) -> None:
    """Serve forever. The handler raises Refused for error responses."""

    async def answer(stream: trio.SocketStream) -> None:
        async with stream:
            with contextlib.suppress(trio.BrokenResourceError):
                line = await _receive_line(stream)
                if line:
                    try:
                        reply = await handle(_request(line))
                    except* (Refused, CodeChanged) as refused:
                        error = first_leaf(refused)
                        mark = {"malfunction": True} if isinstance(error, Malfunction) else {}
                        reply = {"error": str(error), **mark}
                    await _send_reply(stream, reply)

    await trio.serve_listeners(answer, [listener])


async def _send_reply(stream: trio.SocketStream, reply: object) -> None:
    try:
        await stream.send_all(as_line(reply))
        if isinstance(reply, OpenAnswer):
            await stream.receive_some(1)
    finally:
        if isinstance(reply, OpenAnswer):
            reply.on_close()


def _request(line: bytes) -> Json:
    """Parse a line as a request. Raises Refused."""
    try:
        request = json.loads(line)
    except ValueError as error:
        raise Refused(f"a request is a line of JSON: {error}") from error
    if not isinstance(request, dict):
        raise Refused(f"a request is an object, not {line[:40]!r}")
    return request


async def _receive_line(stream: trio.SocketStream) -> bytes:
    """Receive one line; b"" if the peer disconnects before its end."""
    data = b""
    while not data.endswith(b"\n"):
        if len(data) > LINE_BYTES_MAX:
            return data  # too long, so it is refused
        chunk = await stream.receive_some(4096)
        if not chunk:
            return b""
        data += chunk
    return data


async def request(path: Path, message: Request[T] | Json) -> T:
    """Like `ask`, but under trio and without a time limit. Raises NotRunning and Refused."""
    data = b""
    try:
        with short_address(path) as address:
            stream = await trio.open_unix_socket(address)
        async with stream:
            await stream.send_all(as_line(message))
            async for chunk in stream:
                data += chunk
    except (OSError, trio.BrokenResourceError) as error:
        raise NotRunning(str(error)) from error
    if not data.endswith(b"\n"):
        raise NotRunning("it ended before it answered")
    return _answer(message, data)


def _answer(request: Request[T] | Json, data: bytes) -> T:
    answer: Json = json.loads(data)
    if "error" in answer:
        raise (Malfunction if answer.get("malfunction") else Refused)(answer["error"])
    return request.read_answer(answer) if isinstance(request, Request) else cast(T, answer)


@overload
def ask(path: Path, request: Request[T], *, seconds: float = ...) -> T: ...
@overload
def ask(path: Path, request: Json, *, seconds: float = ...) -> Json: ...
def ask(path: Path, request: Request[Any] | Json, *, seconds: float = ASK_SECONDS) -> Any:
    """Send a request from a program without an event loop.

    Raises NotRunning, Refused, and TimeoutError after `seconds` without an answer.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as sock:
        return _exchange(sock, path, request, seconds)


def _exchange(sock: socket.socket, path: Path, request: Request[T] | Json, seconds: float) -> T:
    sock.settimeout(seconds)
    try:
        with short_address(path) as address:
            sock.connect(address)
        sock.sendall(as_line(request))
        data = b""
        while not data.endswith(b"\n"):
            chunk = sock.recv(65536)
            if not chunk:
                raise NotRunning("the supervisor ended before it answered")
            data += chunk
    except (FileNotFoundError, ConnectionError) as error:
        raise NotRunning("it is starting or stopping") from error
    return _answer(request, data)


class Line(Generic[T]):
    """A request whose connection stays open after its `answer` arrives.

    The connection lasts until `close` is called or this process exits; child processes do not keep
    it open. Raises the same errors as `ask`.
    """

    def __init__(self, path: Path, request: Request[T] | Json) -> None:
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


_LINES: Final[weakref.WeakSet[Line[Any]]] = weakref.WeakSet()
os.register_at_fork(after_in_child=lambda: [line.close() for line in list(_LINES)])
