"""The proxy of a node: watches Services and endpoints, and passes the resulting table to a writer.

A change of a Service recomputes its rows of the table, and the writer applies the differences.
Periodically everything is compared with the informers' caches, in case a change was missed. Changes
are collected, so that a rollout of a thousand pods does not cause a thousand writes.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Final

import attrs
import trio

from k8slite.api.helpers.propagation import delay_of
from k8slite.api.kinds import ENDPOINT_SLICES, NODES, SERVICES
from k8slite.api.meta import Obj
from k8slite.client.api import Api
from k8slite.client.build_info import export_build_info
from k8slite.client.client import ClientConfig, open_client
from k8slite.client.informer import Informer, SharedInformers, open_informer, open_informers
from k8slite.proxy.metrics import ProxyMetrics
from k8slite.proxy.propagation import StaleEndpoints
from k8slite.proxy.table import Endpoint, TableBuilder
from k8slite.proxy.writer import PostSyncHook, RetryingWriter, WriteFailed, Writer
from raftkv.base.host import Host
from raftkv.base.nursery import open_background
from raftkv.base.prometheus import Metrics

log = logging.getLogger(__name__)

ZONE_LABEL: Final = "topology.kubernetes.io/zone"


@attrs.frozen
class ProxyConfig:
    """The configuration of the Service proxy.

    `min_sync_seconds` is the minimum interval between writes (kube-proxy's minSyncPeriod).
    `retry_seconds` is the delay after a failure, or while a part could not be done. `look_seconds`
    says how often the writer checks whether its rules were removed, and gets the table again.
    """

    client: ClientConfig
    node_name: str
    min_sync_seconds: float = 1.0
    retry_seconds: float = 5.0
    look_seconds: float = 30.0
    api_balancer: Endpoint | None = None
    """If set, it gets the connections to the Service `kubernetes` in place of the endpoints, in
    which a failed API server stays ready until its Lease expires."""


class Proxy:
    """A running proxy, created by `open_proxy`."""

    def __init__(
        self,
        config: ProxyConfig,
        services: Informer,
        slices: Informer,
        writer: Writer,
        followers: Sequence[PostSyncHook] = (),
        node: Informer | None = None,
        clock: Callable[[], float] | None = None,
    ) -> None:
        self._config = config
        self._clock = clock
        self._node: Obj | None = None
        self._stale = StaleEndpoints()
        self._services = services
        self._slices = slices
        self._writer = writer
        self._followers = followers
        self._builder = TableBuilder(config.node_name, api_balancer=config.api_balancer)
        self._dirty = trio.Event()
        self._synced = trio.Event()
        self.metrics = Metrics()
        export_build_info(self.metrics)
        self._measured = ProxyMetrics(self.metrics)
        self.syncs = 0
        self.ports = 0
        self.problems: list[str] = []
        """What the last sync could not do, one sentence for each problem."""
        services.add_handler(self._service_changed)
        slices.add_handler(self._slice_changed)
        if node is not None:
            node.add_handler(self._node_changed)

    async def wait_synced(self) -> None:
        """Wait until the first table was written."""
        await self._synced.wait()

    def _service_changed(self, old: Obj | None, new: Obj | None) -> None:
        self._builder.service_changed(old, new)
        self._measured.service_changed()
        self._dirty.set()

    def _slice_changed(self, old: Obj | None, new: Obj | None) -> None:
        self._builder.slice_changed(old, new)
        delay = delay_of(self._node, self._clock()) if self._clock else 0.0
        if old and delay and (stale := self._stale.keep(old, new, trio.current_time() + delay)):
            self._builder.slice_changed(None, stale)
        self._measured.slice_changed()
        self._dirty.set()

    def _node_changed(self, old: Obj | None, new: Obj | None) -> None:
        self._node = new
        labels = ((new or {}).get("metadata") or {}).get("labels") or {}
        if self._builder.set_zone(labels.get(ZONE_LABEL) or ""):
            self._dirty.set()

    async def run(self) -> None:
        await self._services.wait_synced()
        await self._slices.wait_synced()
        config = self._config
        self._compare()
        looked = trio.current_time()
        while True:
            self._dirty = trio.Event()
            for stale in self._stale.expire(trio.current_time()):
                self._builder.slice_changed(stale, None)
            again = config.look_seconds if await self._sync() else config.retry_seconds
            # As in kube-proxy, the pause counts from the end of a sync. But a stated propagation
            # delay must not grow by it.
            rested = trio.current_time() + config.min_sync_seconds
            await trio.sleep_until(min(rested, self._stale.next_expiry))
            with trio.move_on_at(self._stale.next_expiry), trio.move_on_after(again) as patience:
                await self._dirty.wait()
            if patience.cancelled_caught or trio.current_time() - looked >= config.look_seconds:
                await self._writer.check()
                self._compare()
                looked = trio.current_time()

    def _compare(self) -> None:
        """Compare the table with the caches, in case a change was missed."""
        self._builder.replace(self._services.list(), [*self._slices.list(), *self._stale.slices])

    async def _sync(self) -> bool:
        """Write the table. Returns whether everything succeeded."""
        started = trio.current_time()
        table = self._builder.table()
        if isinstance(self._writer, RetryingWriter):
            # Retries would hide the errors that a propagation delay is meant to provoke.
            self._writer.set_retrying(not self._stale.slices)
        try:
            problems = await self._writer.sync(table)
        except WriteFailed as error:
            problems = [str(error)]
        else:
            self._measured.synced(trio.current_time() - started)
            self.syncs += 1
            self.ports = len(table)
            self._synced.set()
            for follower in self._followers:
                problems = [*problems, *await follower.sync(table)]
        done = not problems  # trying again would not help a Service that is too large
        problems = [*problems, *sorted(self._builder.problems.values())]
        if problems != self.problems:
            for problem in problems:
                log.warning("node=%s problem=%s", self._config.node_name, problem)
        self.problems = problems
        return done


def open_own_node(api: Api, name: str, host: Host) -> AbstractAsyncContextManager[Informer]:
    """Open an informer for a single Node."""
    return open_informer(api, NODES, host, fields=f"metadata.name={name}")


@asynccontextmanager
async def open_proxy(config: ProxyConfig, host: Host, writer: Writer) -> AsyncIterator[Proxy]:
    """Run a proxy. Its rules remain on exit, as with kube-proxy, so connections survive a restart.
    `writer.cleanup` removes them.
    """
    async with (
        open_client(config.client, host) as client,
        open_informers(client, host) as informers,
        open_own_node(client, config.node_name, host) as node,
        open_proxy_over(informers, config, writer, node=node, clock=host.now) as proxy,
    ):
        yield proxy


@asynccontextmanager
async def open_proxy_over(
    informers: SharedInformers,
    config: ProxyConfig,
    writer: Writer,
    followers: Sequence[PostSyncHook] = (),
    node: Informer | None = None,
    clock: Callable[[], float] | None = None,
) -> AsyncIterator[Proxy]:
    """Run a proxy like `open_proxy`, but with shared informers.

    `node` is an informer for this node (see `open_own_node`). Without it, the node's zone is
    unknown and zone hints are ignored. With `clock`, which returns the Unix time, the proxy also
    applies the node's propagation delay.
    """
    async with open_background() as nursery:
        services = informers.of(SERVICES)
        slices = informers.of(ENDPOINT_SLICES)
        proxy = Proxy(config, services, slices, writer, followers, node, clock)
        nursery.start_soon(proxy.run, name="proxy")
        yield proxy
