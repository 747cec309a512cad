"""Passes requests on to the pipeline, or to the injector while there are faults.

Without faults, a request costs three comparisons here, and a write to a watch one.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from functools import cached_property, partial
from math import inf
from typing import TYPE_CHECKING

import trio

from k8slite.apiserver.config import ApiserverConfig
from k8slite.apiserver.core import Core
from k8slite.apiserver.http.message import Request, StreamResponse, Writer
from k8slite.apiserver.http.request_info import request_info
from k8slite.apiserver.objects import FAULTS_RESOURCE
from k8slite.apiserver.pipeline import Pipeline
from k8slite.apiserver.server import Apiserver, serve_api
from k8slite.apiserver.store.base import Store
from k8slite.apiserver.watching.events import Interest
from k8slite.apiserver.watching.subscription import Subscription
from k8slite.lab.injection.api.gate import Gate
from k8slite.lab.injection.api.server_access import CONTROL_PATH, Answer, ServerAccess
from k8slite.recovery import recover
from raftkv.base.host import Host

if TYPE_CHECKING:
    from k8slite.lab.injection.api.injector import ApiInjector

QUEUE_EVENTS_MAX = 1_000


def open_apiserver(
    config: ApiserverConfig, host: Host, store: Store | None = None
) -> AbstractAsyncContextManager[Apiserver]:
    """Like `serve_api`, for a server into which faults of the API can be injected."""
    return serve_api(config, host, store, intercept)


def intercept(core: Core, pipeline: Pipeline) -> FaultHook:
    """Make the interceptor that applies the faults of the API in one server."""
    return FaultHook(
        ServerAccess(
            core.host,
            core.store,
            core.watch_cache,
            core.kinds,
            core.authenticator,
            core.authorizer,
            pipeline.handle,
            pipeline.serve_as,
        )
    )


class FaultHook:
    """Applies the stored faults to the requests and watches of a server. `run` must be running."""

    def __init__(self, parts: ServerAccess) -> None:
        self._parts = parts
        self._cache = parts.watch_cache.raw_cache(*FAULTS_RESOURCE)
        self._faults = self._cache.entries
        self._handle = parts.handle
        self._gates: dict[Gate, None] = {}

    @cached_property
    def _injector(self) -> ApiInjector:
        from k8slite.lab.injection.api.injector import ApiInjector

        return ApiInjector(self._parts, self._gates)

    def handle(self, request: Request) -> Awaitable[Answer]:
        """Return the response. Raises BrokenResourceError if a fault resets the connection."""
        if self._faults or request.path.startswith(CONTROL_PATH):
            return self._with_gate(request, self._injector.handle(request))
        if "watch" in request.query_string or "/watch/" in request.path:
            return self._with_gate(request, self._handle(request))
        return self._handle(request)

    async def run(self) -> None:
        """Notify the injector whenever a fault changes or expires. Runs forever."""
        while True:
            subscription = Subscription(QUEUE_EVENTS_MAX)
            with self._cache.groups.joined(Interest(), subscription):
                while not subscription.closed:
                    seconds = inf
                    if self._faults or "_injector" in vars(self):
                        with recover("faults of the API"):
                            seconds = await self._injector.review()
                    with trio.move_on_after(seconds):
                        await subscription.take()

    def may_hold(self, gate: Gate) -> bool:
        return self._injector.watches.may_hold(gate)

    async def hold(self, gate: Gate) -> None:
        await self._injector.watches.hold(gate)

    async def _with_gate(self, request: Request, coming: Awaitable[Answer]) -> Answer:
        """The answer, with a gate if it is a watch, so that later faults can hit that watch."""
        answer = await coming
        if isinstance(answer, StreamResponse) and request_info(request).verb == "watch":
            answer.run = partial(self._watch, request, answer.content_type, answer.run)
        return answer

    async def _watch(
        self,
        request: Request,
        content_type: bytes,
        run: Callable[[Writer], Awaitable[None]],
        writer: Writer,
    ) -> None:
        gate = Gate(writer, request, self._parts.watch_cache.revision, self._faults, self)
        self._gates[gate] = None
        try:
            with gate.scope:
                await run(gate)
        except trio.BrokenResourceError:
            if not gate.holding:  # else its time was up between two events
                raise
        finally:
            del self._gates[gate]
        if gate.ending or self._faults:
            await self._injector.watches.finish(gate, writer, content_type)
