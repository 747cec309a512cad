"""The shared HTTP server as the kubelet uses it: upgraded connections are `ByteStream`s, and a bug
in a handler ends only its connection.
"""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable
from functools import partial

import attrs
import trio

from k8slite.recovery import recover
from k8slite.streaming.bytes import ByteStream, wait_delivered
from raftkv.base.host import Listener
from raftkv.base.http import server
from raftkv.base.http.server import Answer, Request, Upgrade


@attrs.frozen
class Takeover:
    """An `Upgrade` whose `run` takes a `ByteStream`."""

    headers: tuple[tuple[bytes, bytes], ...]
    run: Callable[[ByteStream], Awaitable[None]]
    abandon: Callable[[], Awaitable[None]] | None = None


Handler = Callable[[Request], Awaitable[Answer | Takeover]]


async def serve(listener: Listener, handler: Handler, tls: ssl.SSLContext | None) -> None:
    """Serve connections until the listener is closed, in plain HTTP if `tls` is None."""

    async def handle(request: Request) -> Answer | Upgrade:
        answer = await handler(request)
        if isinstance(answer, Answer):
            return answer

        async def run(stream: trio.abc.Stream, early: bytes) -> None:
            await answer.run(ByteStream.over(stream, early))
            await wait_delivered(stream)

        return Upgrade(answer.headers, run, answer.abandon)

    await server.serve(listener, handle, tls, guard=partial(recover, "a connection"))
