"""Graceful shutdown of an API server.

The server first reports that it is not ready and removes itself from the endpoints of `kubernetes`,
but keeps serving, so that load balancers and clients can switch to another one. Meanwhile every
response closes its connection, so that no busy client is left with one that is about to be closed.
Then it accepts no more connections, closes watches between two events, and finishes the requests of
the connections that it has accepted. It does not wait for requests without an end, such as exec or
a followed log.

HTTP/2 connections stay in use until the listeners close. Then they get a GOAWAY, which tells the
client exactly which requests to repeat elsewhere.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

import trio

from k8slite.apiserver.bootstrap.identity import Membership
from k8slite.apiserver.core import Core
from raftkv.base.host import Listener

log = logging.getLogger(__name__)

RESIGN_SECONDS = 1.0
"""The timeout for removing the endpoint, as the store may already be stopped."""


class Shutdown:
    """Coordinates a server's graceful shutdown, which happens at most once."""

    def __init__(self, core: Core, listeners: Sequence[Listener], membership: Membership) -> None:
        self._core = core
        self._listeners = listeners
        self._membership = membership

    async def leave(self, delay_seconds: float, drain_seconds: float) -> None:
        """Return when all requests are answered, or after both delays."""
        core = self._core
        if core.leaving:
            return
        core.leaving, core.connections.keep_alive = True, False
        with trio.move_on_after(max(delay_seconds, RESIGN_SECONDS)):
            if core.config.bootstrap:
                await self._membership.leave()
            await trio.sleep(delay_seconds)
        for listener in self._listeners:
            await listener.aclose()
        await trio.lowlevel.checkpoint()  # a connection that was just accepted is counted
        for cache in core.watch_cache.caches():
            cache.groups.close()
        with trio.move_on_after(drain_seconds) as patience:
            await core.connections.drain(grace_seconds=delay_seconds)
        if patience.cancelled_caught:
            log.warning(
                "stopped while requests were in progress connections=%d", core.connections.open
            )
