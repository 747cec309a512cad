"""Forwards a request to a backend, and its response to the client.

Owns the backend connection until the end of the response. Only one chunk is buffered in each
direction, so a slow reader slows down the sender.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

import trio

from k8slite.apiserver.http.message import Response, StreamResponse, UpgradeResponse, Writer, chunk
from k8slite.apiserver.outbound.connection import Backend, Header, unreachable
from k8slite.apiserver.streaming.links import LinkRewriter
from k8slite.streaming.bytes import BROKEN, ByteStream, relay
from k8slite.streaming.upgrade import split_protocols

BODILESS = frozenset((204, 304))
HOP_BY_HOP = frozenset(
    (
        b"connection",
        b"keep-alive",
        b"proxy-authenticate",
        b"proxy-authorization",
        b"proxy-connection",
        b"te",
        b"trailer",
        b"transfer-encoding",
        b"upgrade",
    )
)
_OUR_OWN = HOP_BY_HOP | {b"content-length", b"content-type", b"date"}
Answer = Response | StreamResponse | UpgradeResponse


def upgrade_headers(headers: Mapping[bytes, bytes]) -> list[Header]:
    """Return the headers that request the same upgrade from the backend."""
    passed: list[Header] = [(b"Connection", b"Upgrade")]
    for name, value in headers.items():
        if name == b"sec-websocket-protocol":
            _, protocols = split_protocols(headers)  # the token is for the API server only
            if protocols:
                passed.append((name, ", ".join(protocols).encode("latin-1")))
        elif name.startswith(b"sec-websocket-") or name in (
            b"upgrade",
            b"x-stream-protocol-version",
        ):
            passed.append((name, value))
    return passed


async def pass_on(
    backend: Backend,
    method: str,
    target: str,
    headers: list[Header],
    body: bytes = b"",
    *,
    change: Callable[[bytes, bytes], bytes] = lambda name, value: value,
    links: Callable[[], LinkRewriter] | None = None,
) -> Answer:
    """Send the request and return the response. `change` may modify its header values.

    `links` rewrites uncompressed HTML pages.

    Raises ApiError 503 if the backend disconnects before its response.
    """
    try:
        await backend.request(method, target, headers, body)
        if backend.status != 101 and (method == "HEAD" or backend.status in BODILESS):
            await backend.aclose()
            return Response(
                backend.status, b"", backend.header(b"content-type"), _passed(backend, change)
            )
    except BROKEN as error:
        await backend.aclose()
        raise unreachable(backend.address, error) from None
    except BaseException:
        await backend.aclose()
        raise
    if backend.status == 101:
        return UpgradeResponse(_relaying(backend), tuple(backend.headers), backend.aclose)
    turner = None
    if links is not None and not backend.header(b"location"):
        media = backend.header(b"content-type").partition(b";")[0].strip()
        if media == b"text/html" and not backend.header(b"content-encoding"):
            turner = links()
    return StreamResponse(
        backend.status,
        copying(backend, turner),
        backend.header(b"content-type"),
        _passed(backend, change),
        abandon=backend.aclose,
    )


def _passed(backend: Backend, change: Callable[[bytes, bytes], bytes]) -> tuple[Header, ...]:
    return tuple(
        (name, change(name.lower(), value))
        for name, value in backend.headers
        if name.lower() not in _OUR_OWN
    )


def _relaying(
    backend: Backend,
) -> Callable[
    [Callable[[], Awaitable[bytes]], Callable[[bytes], Awaitable[None]]], Awaitable[None]
]:
    async def run(
        receive: Callable[[], Awaitable[bytes]], send: Callable[[bytes], Awaitable[None]]
    ) -> None:
        try:
            await relay(ByteStream(receive, send), backend.byte_stream())
        finally:
            await backend.aclose()

    return run


def copying(
    backend: Backend, turner: LinkRewriter | None = None
) -> Callable[[Writer], Awaitable[None]]:
    """Return a function that streams the backend's body and then closes the connection."""

    async def run(writer: Writer) -> None:
        try:
            while True:
                data = backend.take()
                if turner is not None:
                    data = turner.feed(data) + (turner.end() if backend.is_complete else b"")
                if data:
                    await writer.send(chunk(data))
                if backend.is_complete:
                    return
                if not await backend.read() and not backend.is_complete:
                    raise trio.BrokenResourceError("the client must not take a part for the whole")
        finally:
            await backend.aclose()

    return run
