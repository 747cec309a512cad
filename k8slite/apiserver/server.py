"""Runs an API server: listeners, connections, the watch cache, and background loops.

`async with serve_api(config, host) as server:` enters when the server answers requests and its
bootstrap objects exist. It exits when all connections are closed.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any, Protocol

import trio

from k8slite.api.status import ApiError
from k8slite.apiserver.admission_plugins import open_plugins
from k8slite.apiserver.aggregation.availability import run_availability
from k8slite.apiserver.aggregation.registrations import register_built_in, run_registrations
from k8slite.apiserver.audit.log import open_audit
from k8slite.apiserver.auth.jwt import Signer
from k8slite.apiserver.auth.open import make_authenticator, make_authorizer
from k8slite.apiserver.availability import Availability
from k8slite.apiserver.bootstrap.identity import Membership
from k8slite.apiserver.bootstrap.objects import bootstrap, keep_objects
from k8slite.apiserver.bootstrap.trust import publish_trust
from k8slite.apiserver.config import ApiserverConfig, EtcdConfig, StoreConfig
from k8slite.apiserver.controllers.crd_invalidation import end_former_watches
from k8slite.apiserver.controllers.crds import run_definitions
from k8slite.apiserver.controllers.event_ttl import expire_events
from k8slite.apiserver.controllers.token_secrets import run_account_secrets
from k8slite.apiserver.controllers.token_usage import run_token_uses
from k8slite.apiserver.core import Core
from k8slite.apiserver.flow.control import FlowControl
from k8slite.apiserver.flow.dangling import run_dangling
from k8slite.apiserver.housekeeping import run_housekeeping
from k8slite.apiserver.http.connection_tracker import ConnectionTracker
from k8slite.apiserver.http.message import Handler
from k8slite.apiserver.kind_table import KindTable
from k8slite.apiserver.listeners import Listeners
from k8slite.apiserver.observability.gauges import add_gauges
from k8slite.apiserver.outbound.aggregated import Remotes
from k8slite.apiserver.outbound.backends import Backends
from k8slite.apiserver.pipeline import Pipeline
from k8slite.apiserver.shutdown import Shutdown
from k8slite.apiserver.store.base import Store
from k8slite.apiserver.store.encrypted import open_encrypted
from k8slite.apiserver.store.open import open_store
from k8slite.apiserver.watching.watch_cache import WatchCache
from raftkv.base.host import Address, Host
from raftkv.errors import KvError

log = logging.getLogger(__name__)


class Interceptor(Protocol):
    """Gets all requests in place of the pipeline. `run` runs as long as the server."""

    @property
    def handle(self) -> Handler: ...
    async def run(self) -> None: ...


Intercept = Callable[[Core, Pipeline], Interceptor]


class Apiserver:
    """A running server."""

    def __init__(
        self,
        core: Core,
        shutdown: Shutdown,
        interceptor: Interceptor | None = None,
        store: Store | None = None,
    ) -> None:
        self.core = core
        self.store = store
        """The store itself, without the encryption that `core` may add."""
        self.interceptor = interceptor
        self._shutdown = shutdown

    @property
    def addresses(self) -> tuple[Address, ...]:
        """The addresses it listens on, with actual ports, in the order of the configuration."""
        return self.core.addresses

    @property
    def address(self) -> Address:
        """The first address."""
        return self.core.addresses[0]

    @property
    def url(self) -> str:
        """The URL of the first address."""
        scheme = "https" if self.core.config.tls is not None else "http"
        return f"{scheme}://{self.address}"

    async def leave(self, delay_seconds: float, drain_seconds: float) -> None:
        """Shut down with longer delays than on exit of the context; see `Shutdown`."""
        await self._shutdown.leave(delay_seconds, drain_seconds)

    def set_rotation(self, in_rotation: bool) -> None:
        """Take the server out of rotation, or put it back; see `Listeners`."""
        self.core.availability.set_rotation(in_rotation)

    def status(self) -> dict[str, Any]:
        """Return a flat map of counters and states."""
        core = self.core
        availability = core.availability
        return {
            "revision": core.watch_cache.revision,
            "requests": core.metrics.requests,
            "connections": core.connections.open,
            "ready": core.ready["bootstrap"] and not (availability.problem or core.leaving),
            "leaving": core.leaving,
            "serving": availability.in_rotation,
            "reason": availability.problem,
            "store_error": core.watch_cache.store_error,
            "store_answers": availability.answers,
            "store_silent_seconds": availability.silent_seconds,
        }


@asynccontextmanager
async def serve_api(
    config: ApiserverConfig,
    host: Host,
    store: Store | None = None,
    intercept: Intercept | None = None,
) -> AsyncIterator[Apiserver]:
    """Serve the Kubernetes API. Servers in one process can share a `store`.

    Raises OSError if an address is not available, and ValueError for invalid keys.
    """
    async with AsyncExitStack() as stack:
        if store is None:
            store = await stack.enter_async_context(open_store(config.store, host))
        encrypted = open_encrypted(config.encryption_config, store)
        core = _make_core(config, host, encrypted or store)
        core.encrypted = encrypted
        core.started_at = core.now()
        add_gauges(core)
        if config.audit_policy:
            core.audit = open_audit(config, host)
            stack.callback(core.audit.close)
        stack.push_async_callback(core.backends.aclose)
        listeners = []
        for address in config.listen:
            listener = await host.net.listen(address)
            stack.push_async_callback(listener.aclose)
            listeners.append(listener)
        core.addresses = tuple(listener.address for listener in listeners)
        pipeline = Pipeline(core)
        interceptor = None if intercept is None else intercept(core, pipeline)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(core.watch_cache.run)
            await core.watch_cache.synced.wait()
            if config.start_seconds:
                await trio.sleep(config.start_seconds)
            nursery.start_soon(core.connections.run)
            nursery.start_soon(core.availability.run)
            if interceptor is not None:
                nursery.start_soon(interceptor.run)
            nursery.start_soon(Listeners(core, (interceptor or pipeline).handle, listeners).run)
            nursery.start_soon(_bookmarks, core)
            nursery.start_soon(run_definitions, core)
            nursery.start_soon(end_former_watches, core)
            nursery.start_soon(run_availability, core)
            nursery.start_soon(run_housekeeping, core)
            nursery.start_soon(expire_events, core)
            nursery.start_soon(run_account_secrets, core)
            nursery.start_soon(run_token_uses, core)
            membership = Membership(core)
            if config.bootstrap:
                await _bootstrap(core)
                await membership.step()
                nursery.start_soon(membership.run)
                nursery.start_soon(run_registrations, core)
                nursery.start_soon(run_dangling, core)
                nursery.start_soon(keep_objects, core)
            core.ready["bootstrap"] = True
            shutdown = Shutdown(core, listeners, membership)
            yield Apiserver(core, shutdown, interceptor, store)
            await shutdown.leave(config.shutdown_delay_seconds, config.drain_seconds)
            nursery.cancel_scope.cancel()


def _make_core(config: ApiserverConfig, host: Host, store: Store) -> Core:
    watch_cache = WatchCache(
        store,
        history_events=config.watch_history_events,
        store_seconds=config.store_seconds,
    )
    backends = Backends(
        host, watch_cache, config.kubelet_tls, config.proxy_client, config.egress_guard
    )
    signer = None
    if config.service_account_private_key:
        signer = Signer(config.service_account_private_key)
    kinds = KindTable(watch_cache)
    return Core(
        config,
        host,
        store,
        watch_cache,
        kinds,
        make_authenticator(config, watch_cache, backends, signer),
        make_authorizer(config, watch_cache, backends),
        signer,
        backends,
        ConnectionTracker(config.connections_max),
        FlowControl(watch_cache, kinds, config.requests_max),
        Remotes(watch_cache, kinds, host),
        Availability(
            watch_cache.wait_fresh,
            config.store_check_seconds,
            config.store_outage_seconds,
            host.now,
            None if _has_members(config.store) else lambda: watch_cache.store_error,
        ),
        open_plugins(config),
    )


def _has_members(store: StoreConfig | EtcdConfig) -> bool:
    """Return whether the store is raftkv or etcd. A plugin gets a configuration without any."""
    return isinstance(store, EtcdConfig) or bool(store.endpoints or store.local_member)


async def _bootstrap(core: Core) -> None:
    """Create missing objects. Retries while the store has no quorum."""
    while True:
        try:
            await bootstrap(core)
            await register_built_in(core)
            await publish_trust(core)
            await core.watch_cache.wait_fresh()
            return
        except (KvError, ApiError) as error:
            log.warning("bootstrap waits for the store: %s", error)
            await trio.sleep(BOOTSTRAP_RETRY_SECONDS)


async def _bookmarks(core: Core) -> None:
    """Send bookmarks to idle watches, so that they can resume from a recent revision."""
    while True:
        await trio.sleep(core.config.bookmark_seconds)
        for cache in core.watch_cache.caches():
            cache.groups.bookmark(core.watch_cache.revision)


BOOTSTRAP_RETRY_SECONDS = 0.5
