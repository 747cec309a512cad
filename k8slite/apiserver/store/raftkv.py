"""The store on raftkv. Every call is one request to the cluster."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from k8slite.apiserver.config import StoreConfig
from k8slite.apiserver.store.base import (
    ANY,
    Batch,
    Change,
    Changed,
    Item,
    Page,
    Unchanged,
    Watch,
    Write,
    prefix_end,
    revision_of,
)
from raftkv.base.host import Host
from raftkv.client.client import KvClient, open_client
from raftkv.client.local_member import open_local_client
from raftkv.client.types import KeyValue, compare, delete_op, get_op, put_op
from raftkv.client.watch import Watch as KvWatch
from raftkv.errors import UnknownOutcome

RETRY_SECONDS = 30.0
"""For how long a commit whose response was lost is repeated; the store applies it at most once."""


@asynccontextmanager
async def open_raftkv_store(config: StoreConfig, host: Host) -> AsyncIterator[RaftkvStore]:
    """Open a store on raftkv. It connects on first use, so raftkv need not be running yet."""
    if config.local_member is not None:
        async with open_local_client(config.local_member, config.tls, host) as client:
            yield RaftkvStore(client)
        return
    async with open_client(
        config.endpoints,
        host.net,
        tls=config.tls,
        rng=host.rng,
        quiet_seconds=config.quiet_seconds,
        idle_seconds=config.idle_seconds,
        silence_seconds=config.silence_seconds,
        connect_seconds=config.connect_seconds,
        retry_seconds=RETRY_SECONDS,
    ) as client:
        yield RaftkvStore(client)


class RaftkvStore:
    """A `Store` backed by a raftkv cluster."""

    def __init__(self, client: KvClient) -> None:
        self._client = client

    async def current_revision(self) -> int:
        return await self._client.current_revision()

    async def get(self, key: bytes) -> Item | None:
        found = await self._client.get(key)
        return None if found is None else _item(found)

    async def page(self, start: bytes, end: bytes, limit: int = 0, revision: int = 0) -> Page:
        found = await self._client.range(start, end, limit=limit, revision=revision)
        items = [_item(kv) for kv in found.kvs]
        return Page(items, revision or found.revision, found.count - len(items))

    async def commit(self, writes: Sequence[Write], given: Sequence[Unchanged] = ()) -> int:
        guarded = [w for w in writes if w.expected != ANY]
        compares = [compare(w.key, "mod", "=", w.expected) for w in guarded]
        if given:
            compares += [compare(key, "mod", "=", revision) for key, revision in given]
        try:
            result = await self._client.txn(
                compares,
                [delete_op(w.key) if w.value is None else put_op(w.key, w.value) for w in writes],
                [get_op(w.key) for w in guarded],
            )
        except UnknownOutcome:
            revision = await revision_of(self, writes)
            if revision is None:
                raise
            return revision
        if result.succeeded:
            return result.revision
        raise Changed(
            {
                w.key: _item(found.kvs[0]) if found.kvs else None
                for w, found in zip(guarded, result.results, strict=True)
            }
        )

    async def compact(self, revision: int) -> None:
        await self._client.compact(revision)

    @asynccontextmanager
    async def watch(self, prefix: bytes, start_revision: int) -> AsyncIterator[Watch]:
        async with self._client.watch(
            prefix, prefix_end(prefix), start_revision=start_revision, progress=True
        ) as watch:
            yield _RaftkvWatch(watch)


class _RaftkvWatch:
    def __init__(self, watch: KvWatch) -> None:
        self._watch = watch

    def __aiter__(self) -> AsyncIterator[Batch]:
        return self

    async def __anext__(self) -> Batch:
        batch = await self._watch.__anext__()
        return Batch(
            batch.revision,
            [
                Change(kv.key, kv.value if kind == "put" else None, kv.mod_revision)
                for kind, kv, _ in batch.events
            ],
        )

    async def request_progress(self) -> None:
        self._watch.request_progress()


def _item(kv: KeyValue) -> Item:
    return Item(kv.key, kv.value, kv.mod_revision)
