"""Accepts the connections of an API server, and ends them when it is taken out of rotation.

Out of rotation, the server leaves connections to the shared addresses to the other servers. At its
own addresses it still accepts them, to answer health checks and to refuse other requests.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from functools import partial
from typing import Final

import trio

from k8slite.api.status import ApiError
from k8slite.apiserver.audit.log import AuditLog
from k8slite.apiserver.core import Core
from k8slite.apiserver.http.connection import serve_connection
from k8slite.apiserver.http.message import (
    Handler,
    Request,
    Response,
    StreamResponse,
    UpgradeResponse,
    json_response,
)
from k8slite.apiserver.http.request_info import request_info
from k8slite.recovery import recover
from raftkv.base.host import Address, Listener

log = logging.getLogger(__name__)

ACCEPT_RETRY_SECONDS: Final = 0.1
LAST_RESPONSES_SECONDS: Final = 0.1
"""The time for sending refusals and the ends of watches before connections are closed."""


class Listeners:
    """The listeners of one server, in the order of `config.listen`, and their connections."""

    def __init__(self, core: Core, handler: Handler, listeners: Sequence[Listener]) -> None:
        self._core = core
        self._handler = handler
        self._listeners = listeners
        self._connections: dict[trio.CancelScope, None] = {}
        if core.config.http2 and core.config.tls is not None:
            core.config.tls.set_alpn_protocols(["h2", "http/1.1"])
        if core.config.http2 and core.audit is not None:
            self._handler = partial(_audit_if_cancelled, core.audit, handler)

    async def run(self) -> None:
        """Serve each connection in its own task, until cancelled."""
        config = self._core.config
        async with trio.open_nursery() as nursery:
            for address, listener in zip(config.listen, self._listeners, strict=True):
                accept = self._accept_in_rotation if address in config.shared else self._accept
                nursery.start_soon(accept, listener, nursery)
            await self._end_connections_out_of_rotation()

    async def _end_connections_out_of_rotation(self) -> None:
        core = self._core
        while True:
            await core.availability.wait_rotation(False)
            log.warning("out of rotation, closing connections=%d", core.connections.open)
            connections = list(self._connections)
            core.connections.go_away()
            for cache in core.watch_cache.caches():
                cache.groups.close()
            await trio.sleep(LAST_RESPONSES_SECONDS)
            for connection in connections:
                connection.cancel()
            await core.availability.wait_rotation(True)
            log.warning("in rotation again")

    async def _accept_in_rotation(self, listener: Listener, connections: trio.Nursery) -> None:
        availability = self._core.availability
        while True:
            await availability.wait_rotation(True)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._accept, listener, connections)
                await availability.wait_rotation(False)
                nursery.cancel_scope.cancel()

    async def _accept(self, listener: Listener, connections: trio.Nursery) -> None:
        """Accept connections until the listener is closed."""
        core = self._core
        while True:
            try:
                stream = await listener.accept()
            except trio.ClosedResourceError:
                return
            except OSError as error:
                log.warning("accept failed: %s", error)
                core.connections.make_room()  # the process may have run out of file descriptors
                await trio.sleep(ACCEPT_RETRY_SECONDS)
                continue
            core.metrics.connections.add()
            if core.connections.enter():
                connections.start_soon(self._serve, stream)
            else:
                log.warning("too many connections, refused one open=%d", core.connections.open)
                await trio.aclose_forcefully(stream)

    async def _serve(self, stream: trio.abc.Stream) -> None:
        core = self._core
        scope = trio.CancelScope()
        self._connections[scope] = None
        try:
            with scope, recover("a connection"):
                await serve_connection(
                    stream,
                    self._handler,
                    tls=core.config.tls,
                    body_bytes_max=core.config.body_bytes_max,
                    address=_address_of(stream),
                    crowd=core.connections,
                    h2c=core.config.http2,
                    cancels_abandoned=core.config.http2,  # so that both protocols behave alike
                )
        finally:
            del self._connections[scope]
            core.connections.leave()


async def _audit_if_cancelled(
    audit: AuditLog, handler: Handler, request: Request
) -> Response | StreamResponse | UpgradeResponse:
    """Call the handler. A client must not hide a write from the audit log by cancelling it."""
    try:
        return await handler(request)
    except* trio.Cancelled:
        status = ApiError(504, "Timeout", "Timeout: the request was cancelled", {}).to_status()
        audit.end(request, request_info(request), json_response(504, status))
        raise


def _address_of(stream: trio.abc.Stream) -> Address | None:
    """Return the address of the peer."""
    if not isinstance(stream, trio.SocketStream):
        return None
    try:
        host, port = stream.socket.getpeername()[:2]
    except OSError:  # already disconnected
        return None
    return Address(host, port)
