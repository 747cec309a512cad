"""Sends HTTP requests to a Service at a fixed rate (the `http` workload)."""

from __future__ import annotations

import contextlib
import errno
import itertools
import os
from collections.abc import Iterator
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
from k8slite.lab.base.delivery import NO_ENDPOINT, Delivery, begin_delivery, current_delivery
from k8slite.lab.journal import FaultEnded, FaultStarted, LoadStarted, Op, Record
from k8slite.lab.journal.fault_records import propagation_delay
from k8slite.lab.journal.replies import Failure, Reply, error_text
from k8slite.lab.journal.service_records import LOST, REROUTED, STATUS, TRACKS_PODS
from k8slite.lab.workloads import workload as w
from k8slite.lab.workloads.connection_pool import POOL_SIZE, ConnectionPool
from k8slite.lab.world import NO_SERVICES, Connect
from raftkv.base.host import Address
from raftkv.base.http.client import STREAM_ERRORS, Connection, ConnectionLost, encode_request

__all__ = ["HttpLoad"]

GOOD_REQUESTS: Final = 10
"""How many requests must all succeed to show that the nodes' proxies know the Service."""
MIXED_PER_POD: Final = 2
"""How many idle connections a `mixed` load keeps to each pod."""
IDLE_RACE_SECONDS: Final = 0.05
UNREAD_SECONDS_MAX: Final = 1.0
"""See `_was_closed_as_idle`."""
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
    keep_alive: bool = option(BOOLEAN, "the same as `connections: reused`", False)
    connections: str = option(
        choice("new", "reused", "mixed"),
        "use a new connection for each request (default), reuse connections, or do both in turn",
        "new",
    )
    concurrency: int = w.concurrency_option(512)

    @property
    def _mode(self) -> str:
        return "reused" if self.keep_alive and self.connections == "new" else self.connections

    @property
    def address(self) -> tuple[str, str, str]:
        """The namespace, the name and the port of the Service. The port may be ""."""
        key, _, port = self.service.partition(":")
        namespace, _, name = key.rpartition("/")
        return namespace or "default", name, port

    def started(self, record: LoadStarted) -> LoadStarted:
        return record._replace(options={"service": "/".join(self.address[:2]), TRACKS_PODS: True})

    def why_not(self, cluster: w.Abilities) -> str:
        return "" if cluster.services else NO_SERVICES

    async def open(self, context: w.LoadContext) -> w.LoadClient:
        connect = await context.world.reach_service(*self.address)
        client = _Client(self, connect, self._request(), context.pod_at)
        if self._mode == "mixed":
            client.pool = ConnectionPool(least=1, per_pod=MIXED_PER_POD)
            client.reuses = itertools.cycle((False, True))
        elif self._mode == "reused":
            client.pool = ConnectionPool(least=POOL_SIZE, per_pod=2 * POOL_SIZE)
        context.journal.listeners.append(client.saw_record)
        context.stack.callback(context.journal.listeners.remove, client.saw_record)
        if client.pool:
            context.journal.listeners.append(client.pool.saw_record)
            context.stack.callback(context.journal.listeners.remove, client.pool.saw_record)
            context.stack.push_async_callback(client.pool.aclose)
        return client

    def _request(self) -> bytes:
        namespace, name, _ = self.address
        usual = [("Host", f"{name}.{namespace}.svc"), ("User-Agent", "k8slite-chaos")]
        usual += [("Connection", "close")] if self._mode == "new" else []
        (_, host), *headers = {each[0].lower(): each for each in (*usual, *self.headers)}.values()
        has_body = self.body or self.method in ("POST", "PUT", "PATCH")
        body = self.body.encode() if has_body else None
        return encode_request(self.method, self.path, host, headers, body)


class _ClosedAsIdle(Exception):
    """The request needs another connection. See `_was_closed_as_idle`."""


@attrs.define
class _Client(w.LoadClient):
    load: HttpLoad
    connect: Connect
    request: bytes
    pod_at: w.PodFinder | None
    pool: ConnectionPool | None = None
    reuses: Iterator[bool] = attrs.Factory(lambda: itertools.repeat(True))
    """For each request, whether it tries to reuse a connection."""
    delaying: set[int] = attrs.Factory(set)
    """The IDs of the running maintenance tasks that have a propagation delay."""

    def saw_record(self, record: Record) -> None:
        if type(record) is FaultStarted and propagation_delay(record.step):
            self.delaying.add(record.id)
        elif type(record) is FaultEnded:
            self.delaying.discard(record.id)

    async def prepare(self) -> None:
        """Send some requests. Slow ones overlap, but no more than they will under the load."""
        errors: list[Exception] = []

        async def send(done: trio.Event) -> None:
            try:
                with trio.fail_after(self.load.timeout):
                    await self._send(begin_delivery())
            except (w.Failed, w.NotSent, trio.TooSlowError) as error:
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
        reply = await self._send(current_delivery())
        return op._replace(error=error_text("", reply))

    async def _send(self, delivery: Delivery) -> Reply:
        if self.pool and next(self.reuses) and (idle := await self.pool.take()):
            delivery.pod = idle.pod
            delivery.reused = True
            with contextlib.suppress(_ClosedAsIdle):
                return await self._exchange(idle.connection, delivery)
            delivery.pod = None
            delivery.reused = False
        return await self._exchange(await self._dial(delivery), delivery)

    async def _exchange(self, connection: Connection, delivery: Delivery) -> Reply:
        """Send the request. Raises Failed and _ClosedAsIdle."""
        load = self.load
        sent = trio.current_time()
        try:
            head = await connection.request(self.request)
            while load.method != "HEAD" and await connection.receive():
                continue
        except ConnectionLost:
            if delivery.reused and await _was_closed_as_idle(connection, sent):
                raise _ClosedAsIdle from None
            is_safe = load.method in ("GET", "HEAD")
            raise w.Failed(LOST, certain=is_safe, reply=Reply(Failure.LOST)) from None
        finally:
            if self.pool:
                await self.pool.put(connection, delivery.pod)
            else:
                await connection.stream.aclose()
        if head.status not in (load.status or range(400)):
            reply = Reply(Failure.STATUS, head.status)
            raise w.Failed(f"{STATUS}{head.status}", certain=True, reply=reply)
        return Reply(status=head.status)

    async def _dial(self, delivery: Delivery) -> Connection:
        is_race_forced = bool(self.delaying)
        try:
            stream = await self.connect()
            if is_race_forced and delivery.rerouted_from:
                # Only luck saved it: a stopped pod refuses connections until its network is gone.
                delivery.destination = delivery.rerouted_from
                await stream.aclose()
                raise w.Failed(REROUTED, certain=True, reply=Reply(Failure.REROUTED))
            return Connection(stream, Address("", 0))
        except OSError as error:
            reason = os.strerror(error.errno) if error.errno else str(error) or "no connection"
            if error.errno in EXHAUSTED:
                raise w.NotSent(reason) from None
            failure = Failure.REFUSED if error.errno == errno.ECONNREFUSED else Failure.OTHER
            raise w.Failed(reason, certain=True, reply=Reply(failure)) from None
        finally:
            if delivery.destination == NO_ENDPOINT:
                delivery.pod = ""
            elif delivery.destination and self.pod_at:
                delivery.pod = self.pod_at(delivery.destination)


async def _was_closed_as_idle(connection: Connection, sent: float) -> bool:
    """Whether a request has crossed the server's closing of an idle connection, as HTTP allows.

    That is so if the connection ended at once, or if a busy server never read the request. Its
    kernel then resets the connection, so that a further write fails.
    """
    waited = trio.current_time() - sent
    if connection.heard_at >= sent or waited > UNREAD_SECONDS_MAX:
        return False
    try:
        await connection.stream.send_all(b"\r\n")
    except STREAM_ERRORS:
        return True
    return waited < IDLE_RACE_SECONDS
