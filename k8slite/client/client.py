"""The REST client, over a limited pool of HTTP/1.1 connections.

It decides what is repeated. A request that was certainly not executed (no connection, an incomplete
request, status 429, a server that is out of rotation) is repeated, whatever its method. Reads are
repeated after any failure. A write whose response was lost raises UnknownOutcome at once.
"""

from __future__ import annotations

import copy
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext
from ssl import SSLContext
from typing import Any
from urllib.parse import quote, urlencode

import orjson
import trio
from attrs import frozen

from k8slite.api.fencing import CLAIM_HEADER, Claim
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj, name, namespace
from k8slite.api.status import ApiError, not_found
from k8slite.client.api import ObjList
from k8slite.client.dialler import Dialler
from k8slite.client.endpoints import CONNECT_SECONDS_MAX, PING_PATH, Endpoints
from k8slite.client.errors import UnknownOutcome, Unreachable
from k8slite.client.pool import Pool
from k8slite.client.responses import (
    TRANSIENT_STATUSES,
    error_of,
    is_out_of_rotation,
    may_repeat,
    retry_after,
)
from k8slite.client.rest_metrics import RestMetrics
from k8slite.client.watch import Stream, Watch
from raftkv.base.host import Address, Host
from raftkv.base.http.client import Connection, ConnectionLost, Response, encode_request
from raftkv.base.nursery import open_background
from raftkv.base.prometheus import Metrics
from raftkv.base.starvation import stretched

JSON = "application/json"
PATCH_TYPES = {
    "merge": "application/merge-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "json": "application/json-patch+json",
    "apply": "application/apply-patch+yaml",
}
RETRY_ROUNDS_MAX = 3
RETRY_SECONDS_MIN = 0.05
STREAMS_MAX = 256
"""Open watches and followed logs of one client; further ones wait."""
SLOW_SECONDS = 1.0
"""If a caller is cancelled after waiting this long, the next request uses another endpoint."""


@frozen(kw_only=True)
class ClientConfig:
    """The API server addresses, credentials and timeouts of a client.

    A connection counts as dead if a request gets no response for `patience_seconds`, or a watch
    gets not even a bookmark for `silence_seconds`. To fail over sooner, the client pings a server
    that is silent for `ping_seconds` (0 disables this). `connect_seconds` limits each connection
    attempt. `spare_endpoints` lists addresses where more servers may appear. If `ordered` is true,
    the client starts with the first endpoint instead of a random one.
    """

    endpoints: tuple[Address, ...]
    tls: SSLContext | None = None
    token: str | None = None
    user_agent: str = "k8slite"
    connections_max: int = 32
    patience_seconds: float = 30.0
    silence_seconds: float = 90.0
    ping_seconds: float = 0.0
    spare_endpoints: tuple[Address, ...] = ()
    ordered: bool = False
    connect_seconds: float = CONNECT_SECONDS_MAX
    ping_path: str = PING_PATH


class Client:
    """Reads and writes objects over HTTP. `Api` describes the arguments and errors in full."""

    def __init__(self, config: ClientConfig, host: Host) -> None:
        self._config = config
        self.metrics = Metrics()
        self._requests = RestMetrics(self.metrics)
        self._claim = ""
        self._rng = host.rng
        first = 0 if config.ordered else host.rng.randrange(len(config.endpoints))
        addresses = config.endpoints[first:] + config.endpoints[:first]
        self._endpoints = Endpoints(
            Dialler(host.net, config.tls),
            addresses,
            config.spare_endpoints,
            config.connect_seconds,
            config.ping_path,
        )
        self._pool = Pool(self._endpoints, connections_max=config.connections_max)
        self._leases = Pool(self._endpoints, connections_max=config.connections_max)
        """The renewal of a Lease must not wait behind the lists of a leader that starts."""
        self._streams = Pool(self._endpoints, connections_max=STREAMS_MAX, donor=self._pool)

    async def monitor(self) -> None:
        """Ping silent servers until cancelled. `open_client` runs this."""
        await self._endpoints.monitor(self._config.ping_seconds, self._headers(None, JSON, "*/*"))

    async def aclose(self) -> None:
        """Close all connections. `open_client` does this at the end of its block."""
        for pool in (self._pool, self._leases, self._streams):
            await pool.aclose()
        await self._endpoints.aclose()

    def claiming(self, claim: Claim) -> Client:
        """Return a client that shares the connections of this one, and need not be closed."""
        other = copy.copy(self)
        other._claim = claim.encode()
        return other

    async def get(
        self,
        kind: Kind,
        name: str,
        namespace: str | None = None,
        *,
        subresource: str = "",
        resource_version: str | None = None,
    ) -> Obj:
        """Return one object, or its `subresource`. A missing one raises ApiError 404."""
        path = _path(kind, namespace, name, subresource)
        return await self._objects("GET", with_query(path, {"resourceVersion": resource_version}))

    async def list(
        self,
        kind: Kind,
        namespace: str | None = None,
        *,
        labels: str = "",
        fields: str = "",
        limit: int = 0,
        continue_: str = "",
        resource_version: str | None = None,
        query: Mapping[str, str] | None = None,
    ) -> ObjList:
        """Return a page of at most `limit` objects (0: all) that match the selectors."""
        parameters: dict[str, str | int | None] = {
            "labelSelector": labels,
            "fieldSelector": fields,
            "limit": limit,
            "continue": continue_,
            "resourceVersion": resource_version,
            **(query or {}),
        }
        page = await self._objects("GET", with_query(_path(kind, namespace), parameters))
        items = page.get("items") or []
        for item in items:  # list items have no kind and apiVersion
            item.setdefault("apiVersion", kind.api_version)
            item.setdefault("kind", kind.kind)
        metadata = page["metadata"]
        return ObjList(items, metadata.get("resourceVersion", ""), metadata.get("continue", ""))

    async def create(
        self,
        kind: Kind,
        obj: Obj,
        *,
        namespace: str | None = None,
        name: str = "",
        subresource: str = "",
    ) -> Obj:
        """Create an object, by default in its own namespace, and return it as stored."""
        where = namespace or obj.get("metadata", {}).get("namespace")
        path = _path(kind, where, name, subresource)
        return await self._objects("POST", path, obj)

    async def update(self, kind: Kind, obj: Obj, *, subresource: str = "") -> Obj:
        """Replace an object, and return it as stored. A stale one raises ApiError 409."""
        path = _path(kind, namespace(obj), name(obj), subresource)
        return await self._objects("PUT", path, obj)

    async def patch(
        self,
        kind: Kind,
        name: str,
        namespace: str | None,
        patch: Any,
        *,
        type: str = "merge",  # noqa: A002 - the API's own word
        subresource: str = "",
    ) -> Obj:
        """Patch an object, and return it as stored. `type` is merge, strategic or json."""
        path = _path(kind, namespace, name, subresource)
        return await self._objects("PATCH", path, patch, content_type=PATCH_TYPES[type])

    async def delete(
        self,
        kind: Kind,
        name: str,
        namespace: str | None = None,
        *,
        grace_period_seconds: int | None = None,
        propagation: str | None = None,
        uid: str | None = None,
        resource_version: str | None = None,
    ) -> Obj:
        """Delete an object, and return the server's answer. Finalizers are not awaited."""
        options = _delete_options(grace_period_seconds, propagation, uid, resource_version)
        return await self._objects("DELETE", _path(kind, namespace, name), options)

    async def delete_collection(
        self,
        kind: Kind,
        namespace: str | None = None,
        *,
        labels: str = "",
        fields: str = "",
        grace_period_seconds: int | None = None,
        propagation: str | None = None,
    ) -> Obj:
        """Delete the objects that match the selectors, and return the server's answer."""
        path = with_query(
            _path(kind, namespace), {"labelSelector": labels, "fieldSelector": fields}
        )
        options = _delete_options(grace_period_seconds, propagation, None, None)
        return await self._objects("DELETE", path, options)

    @asynccontextmanager
    async def watch(
        self,
        kind: Kind,
        namespace: str | None = None,
        *,
        resource_version: str = "",
        labels: str = "",
        fields: str = "",
        bookmarks: bool = True,
        timeout_seconds: int = 0,
    ) -> AsyncIterator[Watch]:
        """Open a `Watch` of the changes after `resource_version`, for the length of the block."""
        query: dict[str, str | int] = {
            "watch": True,
            "resourceVersion": resource_version,
            "labelSelector": labels,
            "fieldSelector": fields,
            "allowWatchBookmarks": bookmarks,
            "timeoutSeconds": timeout_seconds,
        }
        path = with_query(_path(kind, namespace), query)
        async with self.stream(
            "GET", path, silence_seconds_max=self._config.silence_seconds
        ) as stream:
            yield Watch(stream)

    async def raw(
        self,
        method: str,
        target: str,
        body: bytes | None = None,
        *,
        content_type: str = JSON,
        accept: str = JSON,
    ) -> Response:
        """Send any request. A response with an error status is returned, not raised.

        `target` is the path with its query. Raises Unreachable or, for methods other than GET,
        UnknownOutcome.
        """
        headers = self._headers(body, content_type, accept)
        backoff = RETRY_SECONDS_MIN
        for round_ in range(RETRY_ROUNDS_MAX):
            last = round_ == RETRY_ROUNDS_MAX - 1
            wait = 0.0
            try:
                response = await self._round(method, target, headers, body)
            except Unreachable:
                if last:
                    raise
            else:
                if last or not may_repeat(method, response.status):
                    return response
                wait = retry_after(response)
            await trio.sleep(wait or backoff * (1 + self._rng.random()))
            backoff *= 2
        raise AssertionError("the last round returns or raises")

    @asynccontextmanager
    async def stream(
        self, method: str, target: str, *, silence_seconds_max: float | None = None
    ) -> AsyncIterator[Stream]:
        """Open a response whose body is read as it arrives, for logs and watches.

        `silence_seconds_max` is the idle timeout, or None for no timeout. Raises ApiError for an
        error status, or Unreachable if no server responds.
        """
        connection = await self._acquire(self._streams, method)
        stream = None
        suspect = True
        try:
            try:
                stream = await self._open_stream(connection, method, target, silence_seconds_max)
            except ApiError as error:
                suspect = error.code in TRANSIENT_STATUSES
                raise
            yield stream
        finally:
            with trio.CancelScope(shield=True):  # closing is quick, as nothing is flushed
                if suspect if stream is None else stream.failed:
                    await self._streams.avoid(connection.address)
                await self._streams.release(connection)

    async def dial(self) -> tuple[Connection, Sequence[tuple[str, str]]]:
        """Return a new connection for the caller to close, and its headers. Raises Unreachable."""
        return await self._endpoints.connect(), self._headers(None, JSON, "*/*")

    async def _acquire(self, pool: Pool, method: str, *, fresh: bool = False) -> Connection:
        try:
            return await pool.acquire(fresh=fresh)
        except Unreachable:
            self._requests.observe(self._config.endpoints[0], method, 0, None)
            raise

    async def _open_stream(
        self, connection: Connection, method: str, target: str, silence: float | None
    ) -> Stream:
        headers = self._headers(None, JSON, "*/*")
        data = encode_request(method, target, str(connection.address), headers, None)
        status = 0
        with trio.move_on_after(stretched(self._config.patience_seconds)):
            try:
                head = await connection.request(data)
                status = head.status
                if status >= 300:
                    body = await connection.receive_all()
                    raise error_of(Response(head.status, head.headers, body))
            except ConnectionLost as error:
                raise Unreachable(f"{method} {target}: {error}") from error
            finally:
                self._requests.observe(connection.address, method, status, None)
            return Stream(head, connection, silence)
        raise Unreachable(
            f"{method} {target}: no answer within {self._config.patience_seconds:g} s"
        )

    async def _objects(
        self, method: str, target: str, body: Any = None, *, content_type: str = JSON
    ) -> Obj:
        data = None if body is None else orjson.dumps(body)
        response = await self.raw(method, target, data, content_type=content_type)
        if response.status >= 300:
            raise error_of(response)
        answer: Obj = orjson.loads(response.body)
        return answer

    async def _round(
        self, method: str, target: str, headers: Sequence[tuple[str, str]], body: bytes | None
    ) -> Response:
        """Try each endpoint once, and again if a reused connection had died. Raises ClientError."""
        reasons, refusal = [], None
        pool = self._leases if "/leases/" in target else self._pool
        for attempt in range(len(self._config.endpoints) + 1):
            connection = await self._acquire(pool, method, fresh=attempt > 0)
            try:
                response = await self._exchange(pool, connection, method, target, headers, body)
            except ConnectionLost as error:
                if error.sent and method != "GET":
                    raise UnknownOutcome(f"{method} {target}: {error}") from error
                reasons.append(f"{connection.address}: {error}")
                continue
            if not is_out_of_rotation(response):
                return response
            refusal = response
            await pool.avoid(connection.address)
        if refusal is not None:
            return refusal
        raise Unreachable(f"{method} {target}: " + "; ".join(reasons))

    async def _exchange(
        self,
        pool: Pool,
        connection: Connection,
        method: str,
        target: str,
        headers: Sequence[tuple[str, str]],
        body: bytes | None,
    ) -> Response:
        """Send a request and read the response. Raises ConnectionLost."""
        data = encode_request(method, target, str(connection.address), headers, body)
        started = trio.current_time()
        status = 0
        try:
            with trio.move_on_after(stretched(self._config.patience_seconds)):
                head = await connection.request(data)
                content = await connection.receive_all()
                status = head.status
                return Response(head.status, head.headers, content)
            raise ConnectionLost(f"silent for {self._config.patience_seconds:g} s", sent=True)
        finally:
            seconds = trio.current_time() - started
            self._requests.observe(connection.address, method, status, seconds)
            is_kept = status and connection.reusable  # else it is closed, which is quick
            with nullcontext() if is_kept else trio.CancelScope(shield=True):
                if not status and self._is_suspect(connection, started):
                    await pool.avoid(connection.address)
                await pool.release(connection)

    def _is_suspect(self, connection: Connection, started: float) -> bool:
        """Return whether a request without a response indicates a problem of the endpoint.

        A request to a hanging server usually ends with the caller's own timeout. If the caller was
        cancelled shortly after the start, the endpoint is not to blame.
        """
        return connection.lost or trio.current_time() - started >= SLOW_SECONDS

    def _headers(
        self, body: bytes | None, content_type: str, accept: str
    ) -> Sequence[tuple[str, str]]:
        headers = [("User-Agent", self._config.user_agent), ("Accept", accept)]
        if self._config.token:
            headers.append(("Authorization", f"Bearer {self._config.token}"))
        if self._claim:
            headers.append((CLAIM_HEADER, self._claim))
        if body is not None:
            headers.append(("Content-Type", content_type))
        return headers


@asynccontextmanager
async def open_client(config: ClientConfig, host: Host) -> AsyncIterator[Client]:
    """Open a client; its connections are closed at the end of the block."""
    client = Client(config, host)
    try:
        if config.ping_seconds:
            async with open_background() as nursery:
                nursery.start_soon(client.monitor)
                yield client
        else:
            yield client
    finally:
        with trio.CancelScope(shield=True):
            await client.aclose()


def _path(kind: Kind, space: str | None, own: str = "", subresource: str = "") -> str:
    """The encoded path. Names may be any text, as they come from references in users' objects.

    Raises ApiError 404 for names that no object can have, which would lead to another path.
    """
    space = space or ""
    if any("/" in part or part in (".", "..") for part in (space, own)):
        raise not_found(kind, own)
    return kind.path(quote(space, ":"), quote(own, ":"), subresource)


def with_query(path: str, query: Mapping[str, str | int | bool | None]) -> str:
    """The path with the given query parameters, except those that are None, "", 0 or False."""
    pairs = [(key, "true" if value is True else value) for key, value in query.items() if value]
    return f"{path}?{urlencode(pairs)}" if pairs else path


def _delete_options(
    grace_period_seconds: int | None,
    propagation: str | None,
    uid: str | None,
    resource_version: str | None,
) -> Obj:
    options: Obj = {"kind": "DeleteOptions", "apiVersion": "v1"}
    if grace_period_seconds is not None:
        options["gracePeriodSeconds"] = grace_period_seconds
    if propagation is not None:
        options["propagationPolicy"] = propagation
    preconditions = {"uid": uid, "resourceVersion": resource_version}
    held = {key: value for key, value in preconditions.items() if value}
    if held:
        options["preconditions"] = held
    return options
