"""A gRPC channel to one server. Connects when needed, and reconnects after a failure.

Failed calls are never retried here; `NotSent` tells the caller that a retry is safe.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from math import inf
from typing import Any, Final

import trio

from raftkv.base.grpc.call import Call
from raftkv.base.grpc.connection import GONE, Connection
from raftkv.base.grpc.protocol import Metadata, Method, NotSent
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.base.host import Address, Net
from raftkv.base.nursery import open_background

Dial = Callable[[], Awaitable[trio.abc.Stream]]
"""Opens a stream to the server. Raises OSError."""

ANSWER_BYTES_MAX: Final = 16 * 1024 * 1024
DIAL_SECONDS: Final = 10.0


def unix(path: str) -> Dial:
    """Connects to a Unix socket."""

    async def dial() -> trio.abc.Stream:
        return await trio.open_unix_socket(path)

    return dial


def tcp(net: Net, address: Address, tls: ssl.SSLContext | None = None) -> Dial:
    """Connects over TCP; with a context, which must offer the ALPN protocol `h2`, over TLS."""

    async def dial() -> trio.abc.Stream:
        stream = await net.open_stream(address)
        if tls is None:
            return stream
        secure = trio.SSLStream(stream, tls, server_hostname=address.host, https_compatible=True)
        try:
            await secure.do_handshake()
        except BaseException:
            await trio.aclose_forcefully(stream)
            raise
        return secure

    return dial


class _Dialling:
    """One attempt to connect, shared by all calls that wait for it."""

    __slots__ = ("done", "error")

    def __init__(self) -> None:
        self.done = trio.Event()
        self.error = ""


class Channel:
    """Makes calls to one gRPC server. Created by `open_channel`."""

    def __init__(
        self,
        dial: Dial,
        nursery: trio.Nursery,
        *,
        authority: str,
        user_agent: str,
        answer_bytes_max: int,
        keepalive_seconds: float,
    ) -> None:
        self._dial = dial
        self._nursery = nursery
        self._authority = authority
        self._user_agent = user_agent
        self._answer_bytes_max = answer_bytes_max
        self._keepalive_seconds = keepalive_seconds
        self._connection: Connection | None = None
        self._dialling: _Dialling | None = None

    async def unary(self, method: Method, request: Any, metadata: Metadata = ()) -> Any:
        """Call a unary method and return its response. Raises GrpcError."""
        async with self.stream(method, request, metadata) as call:
            answers = [answer async for answer in call]
        if len(answers) != 1:
            raise GrpcError(Status.INTERNAL, f"{len(answers)} answers instead of one")
        return answers[0]

    @asynccontextmanager
    async def stream(
        self, method: Method, request: Any | None = None, metadata: Metadata = ()
    ) -> AsyncIterator[Call]:
        """Start a streaming call; leaving the block early cancels it. Raises GrpcError.

        `request`: the only request; without it, use `Call.send`.
        """
        connection = await self._connected()
        async with connection.call(method, metadata) as call:
            if request is not None:
                await call.send(request, last=True)
            yield call

    def renew(self, *, silent: bool = False) -> None:
        """Use a new connection for further calls; running calls continue.

        `silent`: only if the server does not respond to a ping. Requires a keepalive.
        """
        if self._connection is not None:
            self._connection.retire()
            if silent:
                self._connection.doubt()

    async def _connected(self) -> Connection:
        while (connection := self._connection) is None or connection.retired:
            if self._dialling is None:
                self._dialling = _Dialling()
                self._nursery.start_soon(self._connect, self._dialling)
            dialling = self._dialling
            await dialling.done.wait()
            if dialling.error:
                raise NotSent(Status.UNAVAILABLE, dialling.error)
        return connection

    async def _connect(self, dialling: _Dialling) -> None:
        """Connect, and run the connection."""
        dialling.error = f"no connection within {DIAL_SECONDS:g} s"
        connection = None
        with trio.move_on_after(DIAL_SECONDS):
            try:
                stream = await self._dial()
            except GONE as error:
                dialling.error = _reason(error)
            else:
                dialling.error = ""
                connection = self._connection = Connection(
                    stream,
                    authority=self._authority,
                    user_agent=self._user_agent,
                    answer_bytes_max=self._answer_bytes_max,
                )
        self._dialling = None
        dialling.done.set()
        if connection is not None:
            await connection.run(self._keepalive_seconds)


def _reason(error: BaseException) -> str:
    """The original error; trio wraps it, with one error for each address of a name."""
    while True:
        if isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        elif error.__cause__ is not None:
            error = error.__cause__
        else:
            break
    if isinstance(error, OSError) and error.errno and not isinstance(error, ssl.SSLError):
        return os.strerror(error.errno)
    return str(error)


@asynccontextmanager
async def open_channel(
    dial: Dial,
    *,
    authority: str = "localhost",
    user_agent: str = "k8slite",
    answer_bytes_max: int = ANSWER_BYTES_MAX,
    keepalive_seconds: float = inf,
) -> AsyncIterator[Channel]:
    """Open a channel. During calls, a server that is silent for `keepalive_seconds` is pinged."""
    async with open_background() as nursery:
        yield Channel(
            dial,
            nursery,
            authority=authority,
            user_agent=user_agent,
            answer_bytes_max=answer_bytes_max,
            keepalive_seconds=keepalive_seconds,
        )
