"""Sends HTTP requests to a Service at a fixed rate (the `http` workload)."""

from __future__ import annotations

import contextlib
import errno
import os
from collections import deque
from typing import Any, Final

import attrs
import trio

from k8slite.grammar.fields import (
    BOOLEAN,
    TEXT,
    Invalid,
    Type,
    at,
    integer,
    list_of,
    mapping,
    matching,
    option,
)
from k8slite.lab.journal import LoadStarted, Op
from k8slite.lab.journal.service_records import LOST, STATUS
from k8slite.lab.workloads import workload as w
from k8slite.lab.world import NO_SERVICES, Connect
from raftkv.base.host import Address
from raftkv.base.http.client import STREAM_ERRORS, Connection, ConnectionLost, encode_request

__all__ = ["HttpLoad"]

GOOD_REQUESTS: Final = 10
"""How many requests must succeed in a row to show that the nodes' proxies know the Service."""
POOL_SIZE: Final = 8
"""How many keep-alive connections take turns. A single connection would test only one pod."""
PEEK_SECONDS: Final = 0.001
OWN_HEADERS: Final = ("connection", "content-length", "transfer-encoding")
EXHAUSTED: Final = (errno.EMFILE, errno.ENFILE, errno.EADDRNOTAVAIL, errno.ENOMEM)
"""The errors for a runner without descriptors, ports or memory. They are not the Service's."""
_LABEL: Final = r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"

_HEADER_NAME: Final = matching(r"[-\w!#$%&'*+.^`|~]+", "the name of a header, such as Content-Type")
_CODE: Final = integer(200, 599)
_CODES: Final = list_of(_CODE, at_least=1)


def _read_headers(value: Any) -> tuple[tuple[str, str], ...]:
    for name, text in mapping(value).items():
        with at(name):
            if _HEADER_NAME.read(name).lower() in OWN_HEADERS:
                raise Invalid("the load sets this header itself, from `body` and `keepAlive`")
            if not isinstance(text, str) or not text.isprintable():  # it may be a credential
                raise Invalid("must be one line of text: put a number in quotes")
    return tuple(mapping(value).items())


_HEADERS: Final = Type(_read_headers, {"type": "object", "additionalProperties": TEXT.schema}, dict)
_STATUS: Final = Type(
    lambda value: _CODES.read(value) if isinstance(value, list | tuple) else (_CODE.read(value),),
    {"anyOf": [_CODE.schema, _CODES.schema]},
    list,
)


@attrs.frozen(kw_only=True)
class HttpLoad(w.Workload):
    """HTTP requests to a Service. A request that fails is not retried."""

    kind = "http"
    short = "service"
    service: str = option(
        matching(f"({_LABEL}/)?{_LABEL}(:{_LABEL})?", "a Service such as default/web or web:8080"),
        "the Service, as NAMESPACE/NAME or NAMESPACE/NAME:PORT",
    )
    path: str = option(matching(r"/.*", "a path that starts with /"), "default: /", "/")
    method: str = option(matching("[A-Z]+", "a method such as POST"), "default: GET", "GET")
    headers: tuple[tuple[str, str], ...] = option(_HEADERS, "request headers, by name", ())
    body: str = option(TEXT, "the request body", "")
    status: tuple[int, ...] = option(_STATUS, "the expected status codes (default: below 400)", ())
    keep_alive: bool = option(BOOLEAN, "reuse connections (default: one per request)", False)
    concurrency: int = w.concurrency_option(512)

    @property
    def address(self) -> tuple[str, str, str]:
        """The namespace, the name and the port of the Service. The port may be ""."""
        key, _, port = self.service.partition(":")
        namespace, _, name = key.rpartition("/")
        return namespace or "default", name, port

    def started(self, record: LoadStarted) -> LoadStarted:
        return record._replace(options={"service": "/".join(self.address[:2])})

    def why_not(self, cluster: w.Abilities) -> str:
        return "" if cluster.services else NO_SERVICES

    async def open(self, context: w.LoadContext) -> w.LoadClient:
        client = _Client(self, await context.world.reach_service(*self.address), self._request())
        context.stack.push_async_callback(client.aclose)
        return client

    def _request(self) -> bytes:
        namespace, name, _ = self.address
        usual = [("Host", f"{name}.{namespace}.svc"), ("User-Agent", "k8slite-chaos")]
        usual += [] if self.keep_alive else [("Connection", "close")]
        (_, host), *headers = {each[0].lower(): each for each in (*usual, *self.headers)}.values()
        has_body = self.body or self.method in ("POST", "PUT", "PATCH")
        body = self.body.encode() if has_body else None
        return encode_request(self.method, self.path, host, headers, body)


@attrs.define
class _Client(w.LoadClient):
    load: HttpLoad
    connect: Connect
    request: bytes
    idle: deque[Connection] = attrs.Factory(deque)

    async def prepare(self) -> None:
        for _ in range(GOOD_REQUESTS):
            with trio.fail_after(self.load.timeout):
                await self._send()

    async def invoke(self, op: Op) -> Op:
        await self._send()
        return op

    async def aclose(self) -> None:
        while self.idle:
            await self.idle.pop().aclose()

    async def _send(self) -> None:
        connection = await self._reuse() or await self._dial()
        load = self.load
        try:
            head = await connection.request(self.request)
            while load.method != "HEAD" and await connection.receive():
                continue
        except ConnectionLost:
            raise w.Failed(LOST, certain=load.method in ("GET", "HEAD")) from None
        finally:
            if load.keep_alive and connection.reusable and len(self.idle) < 2 * POOL_SIZE:
                self.idle.append(connection)
            else:  # plain TCP has nothing to flush, and a forced close costs more
                await connection.stream.aclose()
        if head.status not in (load.status or range(400)):
            raise w.Failed(f"{STATUS}{head.status}", certain=True)

    async def _reuse(self) -> Connection | None:
        """Take the oldest idle connection. A server may close one without failing a request."""
        if len(self.idle) < POOL_SIZE:
            return None
        connection = self.idle.popleft()
        async with contextlib.AsyncExitStack() as closing:
            closing.push_async_callback(connection.aclose)
            with contextlib.suppress(*STREAM_ERRORS), trio.move_on_after(PEEK_SECONDS) as silence:
                await connection.stream.receive_some(1)
            if silence.cancelled_caught:
                closing.pop_all()
                return connection
        return None

    async def _dial(self) -> Connection:
        try:
            return Connection(await self.connect(), Address("", 0))
        except OSError as error:
            reason = os.strerror(error.errno) if error.errno else str(error) or "no connection"
            if error.errno in EXHAUSTED:
                raise w.NotSent(reason) from None
            raise w.Failed(reason, certain=True) from None
