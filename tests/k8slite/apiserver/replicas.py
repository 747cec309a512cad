"""Simulates three API servers whose commits and watch caches lag by random amounts."""

from __future__ import annotations

from contextlib import asynccontextmanager
from functools import partial

import trio

from k8slite.apiserver.store.memory import MemoryStore
from k8slite.client.client import ClientConfig
from k8slite.lab.injection.api.hook import open_apiserver
from raftkv.base.host import Address
from tests.k8slite.apiserver.support import ADMIN, make_config


class _LaggingStore:
    def __init__(self, store, delay):
        self._store, self._delay = store, delay

    def __getattr__(self, name):
        return getattr(self._store, name)

    async def commit(self, writes, given=()):
        await trio.sleep(self._delay())
        return await self._store.commit(writes, given)

    @asynccontextmanager
    async def watch(self, prefix, start_revision):
        async with self._store.watch(prefix, start_revision) as watch:
            yield _LaggingWatch(watch, self._delay)


class _LaggingWatch:
    def __init__(self, watch, delay):
        self._watch, self._delay = watch, delay
        self.request_progress = watch.request_progress

    def __aiter__(self):
        return self

    async def __anext__(self):
        batch = await anext(self._watch)
        await trio.sleep(self._delay())
        return batch


async def start_replicas(world, lag_seconds_max=0.02) -> list[ClientConfig]:
    """Start the servers in a netsim world, and return a client configuration for each."""
    store, clients = MemoryStore(), []
    for number in (1, 2, 3):
        address = Address(f"10.0.0.{number}", 6443)
        host = world.host(f"apiserver-{number}", address.host)
        lagging = _LaggingStore(store, partial(host.rng.uniform, 0, lag_seconds_max))
        await host.enter(partial(open_apiserver, make_config(listen=(address,)), host, lagging))
        clients.append(ClientConfig(endpoints=(address,), token=ADMIN))
    return clients
