"""One suite for all stores. The etcd store runs against etcd and against raftkv's etcd API."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path

import pytest
import trio

from k8slite.apiserver.config import EtcdConfig, StoreConfig
from k8slite.apiserver.store.base import (
    Store,
    Write,
    revision_of,
)
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.apiserver.store.open import open_store
from k8slite.testing.store_backlog import check_backlog
from k8slite.testing.store_checks import CHECKS, changes_until
from k8slite.testing.store_race import check_race
from raftkv.base.host import Address, parse_address
from raftkv.base.linux.host import OsHost
from tests.raftkv.etcd.processes import etcd
from tests.raftkv.etcd.support import open_fronts


@asynccontextmanager
async def open_memory(tmp_path: Path) -> AsyncIterator[Store]:
    async with open_store(StoreConfig(), OsHost("test")) as store:
        yield store


@asynccontextmanager
async def open_raftkv(tmp_path: Path) -> AsyncIterator[Store]:
    from raftkv.server import ServerConfig, open_server

    free = Address("127.0.0.1", 0)
    config = ServerConfig(
        name="one",
        id=1,
        data_dir=str(tmp_path / "data"),
        client_address=free,
        peer_address=free,
        campaign_at_start=True,
        fsync=False,
    )
    host = OsHost("test")
    async with open_server(config, host) as server:
        async with open_store(StoreConfig((server.client_address,)), host) as store:
            yield store


@asynccontextmanager
async def open_etcd(tmp_path: Path) -> AsyncIterator[Store]:
    with etcd(tmp_path) as address:
        async with open_store(EtcdConfig((parse_address(address),)), OsHost("test")) as store:
            yield store


@asynccontextmanager
async def open_front(tmp_path: Path) -> AsyncIterator[Store]:
    async with open_fronts(tmp_path) as fronts:
        config = EtcdConfig((fronts.addresses[1],), prefix="/another")
        async with open_store(config, OsHost("test")) as store:
            yield store


OPENERS = {"memory": open_memory, "raftkv": open_raftkv, "etcd": open_etcd, "front": open_front}


@pytest.fixture(
    params=[
        "memory",
        "raftkv",
        pytest.param("etcd", marks=pytest.mark.tool("etcd")),
        "front",
    ]
)
async def store(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Store]:
    opened: AbstractAsyncContextManager[Store] = OPENERS[request.param](tmp_path)
    async with opened as running:
        yield running


@pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
async def test_every_store_follows_the_rules(store: Store, check) -> None:
    with trio.fail_after(60):
        await check(store)


async def test_racing_tasks_see_one_history_in_every_store(store: Store) -> None:
    with trio.fail_after(120):
        await check_race([store, store], lambda: None)


@pytest.mark.long
async def test_every_store_returns_a_long_history_whole(store: Store) -> None:
    with trio.fail_after(300):
        await check_backlog(store, lambda: None)


async def test_a_watch_from_revision_zero_reports_progress(store: Store) -> None:
    async with store.watch(b"/registry/", 0) as watch:
        await store.commit([Write(b"/elsewhere", b"0", 0)])
        revision = await store.current_revision()
        with trio.fail_after(10):
            await watch.request_progress()
            assert await changes_until(aiter(watch), revision) == []


async def test_an_equal_update_of_another_client_is_not_taken_for_ours() -> None:
    """Both increment a counter. The other one has won, and our refusal was lost."""
    store, creation = MemoryStore(), [Write(b"/registry/a", b"0", 0)]
    created = await store.commit(creation)
    assert await revision_of(store, creation) == created
    increment = [Write(b"/registry/a", b"1", created)]
    await store.commit(increment)
    assert await revision_of(store, increment) is None
