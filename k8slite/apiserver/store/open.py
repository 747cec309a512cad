"""Opens the configured store."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from k8slite.apiserver.config import EtcdConfig, StoreConfig
from k8slite.apiserver.store.base import Store
from k8slite.apiserver.store.memory import MemoryStore
from raftkv.base.host import Host


@asynccontextmanager
async def open_store(config: StoreConfig | EtcdConfig, host: Host) -> AsyncIterator[Store]:
    """Open etcd or raftkv; a StoreConfig without endpoints means memory."""
    if isinstance(config, EtcdConfig):
        from k8slite.apiserver.store.etcd.store import open_etcd_store

        async with open_etcd_store(config, host) as etcd:
            yield etcd
        return
    if not config.endpoints:
        yield MemoryStore()
        return
    from k8slite.apiserver.store.raftkv import open_raftkv_store

    async with open_raftkv_store(config, host) as store:
        yield store
