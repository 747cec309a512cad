"""Sends HTTP, HTTPS or gRPC requests to a Service at a fixed rate (the `http` workload)."""

from __future__ import annotations

import contextlib
import itertools
import re
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Final

import attrs
import trio

from k8slite.grammar.fields import (
    BOOLEAN,
    TEXT,
    Invalid,
    Type,
    at,
    choice,
    integer,
    list_of,
    mapping,
    matching,
    option,
)
from k8slite.lab.base.delivery import Delivery, begin_delivery, current_delivery
from k8slite.lab.journal import LoadStarted, Op, Record
from k8slite.lab.journal.replies import Failure, Reply, error_text
from k8slite.lab.journal.service_records import STATUS, TRACKS_PODS
from k8slite.lab.targets.addresses import ADDRESS, split_address
from k8slite.lab.workloads import workload as w
from k8slite.lab.workloads.connection_pool import POOL_SIZE, ConnectionPool
from k8slite.lab.workloads.dialing import Dialer, broken_connection
from k8slite.lab.world import NO_ADDRESSES, NO_SERVICES, HasAddresses, WorldError
from raftkv.base.host import Address
from raftkv.base.http.client import STREAM_ERRORS, Connection, ConnectionLost, encode_request
from raftkv.base.nursery import open_background
from raftkv.base.tls import TlsStream, unverified_context

GOOD_REQUESTS: Final = 10
"""How many requests must all succeed to show that the nodes' proxies know the Service."""
MIXED_PER_POD: Final = 2
"""How many idle connections a `mixed` load keeps to each pod."""
IDLE_RACE_SECONDS: Final = 0.05
UNREAD_SECONDS_MAX: Final = 1.0
"""See `_was_closed_as_idle`."""
OWN_HEADERS: Final = ("connection", "content-length", "transfer-encoding")
PROTOCOLS: Final = {
    "http": "plain HTTP",
    "https": "HTTPS",
    "grpc": "gRPC",
    "grpcs": "gRPC with TLS",
}
NO_WEBSOCKETS: Final = (
    "the load cannot use WebSockets, so request a plain HTTP --path of the same server, "
    "or run your own client in a scenario "
    "(see `WebSockets and workers` in docs/testing/services.md)"
)
HEALTH_CHECK: Final = "grpc.health.v1.Health/Check"
_LABEL: Final = r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"

_Send = Callable[[Delivery], Awaitable[Reply]]
"""Sends one request. Raises Failed and NotSent."""

_SERVICE: Final = matching(
    f"({_LABEL}/)?{_LABEL}(:{_LABEL})?", "a Service such as default/web or web:8080"
)
_GRPC_METHOD: Final = matching(r"/?[\w.]+/\w+", "a gRPC method such as shop.Orders/List")
_SERVER_NAME: Final = re.compile(r"([-\w]{1,63}\.)*[-\w]{1,63}\.?|\[[\da-f:]{2,39}\]", re.ASCII)
_HEADER_NAME: Final = matching(r"[-\w!#$%&'*+.^`|~]+", "the name of a header, such as Content-Type")
_CODE: Final = integer(200, 599)
_CODES: Final = list_of(_CODE, at_least=1)


def _read_headers(value: Any) -> tuple[tuple[str, str], ...]:
    for name, text in mapping(value).items():
        with at(name):
            if _HEADER_NAME.read(name).lower() in OWN_HEADERS:
                raise Invalid("the load sets this header itself, from `body` and `connections`")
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
    """HTTP or gRPC requests to a Service or address. A request that fails is not retried."""

    kind = "http"
    short = "service"
    service: str = option(_SERVICE, "the Service, as NAMESPACE/NAME or NAMESPACE/NAME:PORT", "")
    virtual_address: str = option(
        ADDRESS, "instead of a Service, a virtual address as IP:PORT", "", key="address"
    )
    path: str = option(matching(r"/.*", "a path that starts with /"), "default: /", "/")
    method: str = option(matching("[A-Z]+", "a method such as POST"), "default: GET", "GET")
    headers: tuple[tuple[str, str], ...] = option(_HEADERS, "request headers, by name", ())
    body: str = option(TEXT, "the request body", "")
    status: tuple[int, ...] = option(_STATUS, "the expected status codes (default: below 400)", ())
    keep_alive: bool = option(BOOLEAN, "the same as `connections: reused`", False)
    connections: str = option(
        choice("new", "reused", "mixed"),
        "use a new connection for each request (default), reuse connections, or do both in turn",
        "new",
    )
    concurrency: int = w.concurrency_option(512)
    via: str = option(_SERVICE, "the Service of a proxy through which the requests go", "")
    protocol: str = option(choice(*PROTOCOLS), "default: http; grpcs is gRPC over TLS", "http")
    grpc_method: str = option(_GRPC_METHOD, "default: the standard health check", HEALTH_CHECK)
    depends_on: tuple[str, ...] = option(
        list_of(_SERVICE), "the Services to suspect first if several were down at once", ()
    )

    def __attrs_post_init__(self) -> None:
        if not (self.service or self.virtual_address):
            raise Invalid("'service' is missing")
        if self.virtual_address and (self.service or self.via or self.depends_on):
            raise Invalid("cannot be combined with a Service: give only one of them", "address")
        if self.virtual_address and not split_address(self.virtual_address)[1]:
            raise Invalid(
                "must be IP:PORT, such as 10.89.0.200:80. The `api` load uses the endpoint",
                "address",
            )
        if self.via and self.entry[:2] == self.address[:2]:
            raise Invalid("must be the proxy's Service, and not the Service behind it", "via")
        if self.is_secure and not (_SERVER_NAME.fullmatch(self.host) and len(self.host) < 256):
            raise Invalid("for TLS, the Host header must be a DNS name", "headers")
        if self.is_grpc:
            from k8slite.lab.workloads.grpc_requests import encode_offline

            for name, usual in (("path", "/"), ("method", "GET"), ("status", ())):
                if getattr(self, name) != usual:
                    raise Invalid("does not apply to gRPC: name a gRPC method instead", name)
            encode_offline(self.grpc_path, self.body)
        elif self.grpc_method != HEALTH_CHECK:
            raise Invalid("must be grpc or grpcs for a gRPC method", "protocol")

    @property
    def _mode(self) -> str:
        return "reused" if self.keep_alive and self.connections == "new" else self.connections

    @property
    def address(self) -> tuple[str, str, str]:
        """The namespace, the name and the port of the Service. The port may be ""."""
        return _split(self.service, "default")

    @property
    def entry(self) -> tuple[str, str, str]:
        """The `address` of the Service to which the load connects."""
        return _split(self.via, self.address[0]) if self.via else self.address

    @property
    def is_grpc(self) -> bool:
        return self.protocol in ("grpc", "grpcs")

    @property
    def is_secure(self) -> bool:
        return self.protocol in ("https", "grpcs")

    @property
    def grpc_path(self) -> str:
        return f"/{self.grpc_method.removeprefix('/')}"

    @property
    def host(self) -> str:
        """The name in the Host header, without a port."""
        return re.sub(r":\d+$", "", self._headers["host"][1])

    @property
    def _headers(self) -> dict[str, tuple[str, str]]:
        """All headers, by their names in lower case. Host is the first."""
        namespace, name, _ = self.entry
        host = self.virtual_address or f"{name}.{namespace}.svc"
        usual = [("Host", host), ("User-Agent", "k8slite-chaos")]
        usual += [("Connection", "close")] if self._mode == "new" and not self.is_grpc else []
        return {header[0].lower(): header for header in (*usual, *self.headers)}

    def started(self, record: LoadStarted) -> LoadStarted:
        options: dict[str, Any] = {"service": "/".join(self.address[:2]), TRACKS_PODS: True}
        if port := self.address[2]:
            options["port"] = port
        if self.virtual_address:
            options = {"address": self.virtual_address}
        if self.via:
            options["via"] = "/".join(self.entry[:2])
        if self.depends_on:
            addresses = (_split(service, self.address[0]) for service in self.depends_on)
            options["dependsOn"] = ["/".join(address[:2]) for address in addresses]
        if self.status:
            options["status"] = list(self.status)
        return record._replace(options=options)

    def why_not(self, cluster: w.Abilities) -> str:
        if cluster.simulated and self.protocol != "http":
            return f"simulated pods serve only plain HTTP, and not {PROTOCOLS[self.protocol]}"
        if cluster.simulated and self.via:
            return "simulated pods run no programs, so a proxy cannot forward requests"
        return "" if cluster.services or self.virtual_address else NO_SERVICES

    async def open(self, context: w.LoadContext) -> w.LoadClient:
        world = context.world
        if not self.virtual_address:
            connect = await world.reach_service(*self.entry)
        elif isinstance(world, HasAddresses):
            connect = world.reach_address(self.virtual_address)
        else:
            raise WorldError(NO_ADDRESSES)
        # Behind a proxy, nothing tells which of the Service's pods gets a request.
        dialer = Dialer(connect, None if self.via or self.virtual_address else context.pod_at)
        _listen(context, dialer.saw_record)
        if self.is_secure:
            dialer.tls = unverified_context()
            dialer.tls.set_alpn_protocols(["h2" if self.is_grpc else "http/1.1"])
            dialer.server_name = self.host
        reuses = itertools.cycle((False, True) if self._mode == "mixed" else (True,))
        if self.is_grpc:
            return _Client(self, await self._open_grpc(context, dialer, reuses))
        requester = _Requester(self, dialer, self._request(), reuses)
        if self._mode == "mixed":
            requester.pool = ConnectionPool(least=1, per_pod=MIXED_PER_POD)
        elif self._mode == "reused":
            requester.pool = ConnectionPool(least=POOL_SIZE, per_pod=2 * POOL_SIZE)
        if requester.pool:
            _listen(context, requester.pool.saw_record)
            context.stack.push_async_callback(requester.pool.aclose)
        return _Client(self, requester.send)

    async def _open_grpc(
        self, context: w.LoadContext, dialer: Dialer, reuses: Iterator[bool]
    ) -> _Send:
        from k8slite.lab.workloads.grpc_calls import GrpcCaller  # few runs need protobuf

        caller = GrpcCaller(
            dialer=dialer,
            nursery=await context.stack.enter_async_context(open_background()),
            path=self.grpc_path,
            body=self.body,
            headers={name: value for name, (_, value) in self._headers.items()},
            mode=self._mode,
            reuses=reuses,
        )
        _listen(context, caller.saw_record)
        return caller.send

    def _request(self) -> bytes:
        (_, host), *headers = self._headers.values()
        has_body = self.body or self.method in ("POST", "PUT", "PATCH")
        body = self.body.encode() if has_body else None
        return encode_request(self.method, self.path, host, headers, body)


def _split(service: str, usual_namespace: str) -> tuple[str, str, str]:
    key, _, port = service.partition(":")
    namespace, _, name = key.rpartition("/")
    return namespace or usual_namespace, name, port


def _listen(context: w.LoadContext, listener: Callable[[Record], None]) -> None:
    context.journal.listeners.append(listener)
    context.stack.callback(context.journal.listeners.remove, listener)


class _ClosedAsIdle(Exception):
    """The request needs another connection. See `_was_closed_as_idle`."""


@attrs.define
class _Client(w.LoadClient):
    load: HttpLoad
    send: _Send

    async def prepare(self) -> None:
        """Send some requests. Slow ones overlap, but no more than they will under the load."""
        errors: list[Exception] = []

        async def send(done: trio.Event) -> None:
            try:
                with trio.fail_after(self.load.timeout):
                    await self.send(begin_delivery())
            except (w.Failed, w.NotSent, trio.TooSlowError, Invalid) as error:
                errors.append(error)
                nursery.cancel_scope.cancel()
            finally:
                slots.release()
                done.set()

        slots = trio.Semaphore(self.load.concurrency)
        async with trio.open_nursery() as nursery:
            for _ in range(GOOD_REQUESTS):
                await slots.acquire()
                done = trio.Event()
                nursery.start_soon(send, done)
                with trio.move_on_after(1 / self.load.rate):
                    await done.wait()
        if errors:
            raise errors[0]

    async def invoke(self, op: Op) -> Op:
        reply = await self.send(current_delivery())
        return op._replace(error=error_text("", reply))


@attrs.define
class _Requester:
    """Sends HTTP/1.1 requests."""

    load: HttpLoad
    dialer: Dialer
    request: bytes
    reuses: Iterator[bool]
    """For each request, whether it tries to reuse a connection."""
    pool: ConnectionPool | None = None

    async def send(self, delivery: Delivery) -> Reply:
        if self.pool and next(self.reuses) and (idle := await self.pool.take()):
            delivery.pod = idle.pod
            delivery.reused = True
            with contextlib.suppress(_ClosedAsIdle):
                return await self._exchange(idle.connection, delivery)
        stream = await self.dialer.dial(delivery)
        return await self._exchange(Connection(stream, Address("", 0)), delivery)

    async def _exchange(self, connection: Connection, delivery: Delivery) -> Reply:
        """Send the request. Raises Failed and _ClosedAsIdle."""
        load = self.load
        sent = trio.current_time()
        try:
            head = await connection.request(self.request)
            while load.method != "HEAD" and await connection.receive():
                continue
        except ConnectionLost as error:
            if delivery.reused and await _was_closed_as_idle(connection, sent):
                raise _ClosedAsIdle from None
            raise broken_connection(error, certain=load.method in ("GET", "HEAD")) from None
        finally:
            if self.pool:
                await self.pool.put(connection, delivery.pod)
            else:
                await connection.stream.aclose()
        if head.status not in (load.status or range(400)):
            reply = Reply(Failure.STATUS, head.status)
            raise w.Failed(f"{STATUS}{head.status}", certain=True, reply=reply)
        return Reply(status=head.status)


async def _was_closed_as_idle(connection: Connection, sent: float) -> bool:
    """Whether a request has crossed the server's closing of an idle connection, as HTTP allows.

    That is so if the connection ended at once, or if a busy server never read the request. Its
    kernel then resets the connection, so that a further write fails.
    """
    waited = trio.current_time() - sent
    if connection.heard_at >= sent or waited > UNREAD_SECONDS_MAX:
        return False
    stream = connection.stream
    if isinstance(stream, TlsStream):  # OpenSSL refuses to write after any end of the connection
        stream = stream.transport_stream
    try:
        await stream.send_all(b"\r\n")
    except STREAM_ERRORS:
        return True
    return waited < IDLE_RACE_SECONDS
