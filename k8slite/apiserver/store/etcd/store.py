"""The store on etcd. Every call is one request to a member.

Keys `/registry/...` are stored below the configured prefix (kube-apiserver's --etcd-prefix). Keys
that end with a zero byte are markers (see `_touch`), which readers do not get.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final

from k8slite.apiserver.config import EtcdConfig
from k8slite.apiserver.store.base import (
    ANY,
    Changed,
    Item,
    Page,
    Unchanged,
    Watch,
    Write,
    revision_of,
)
from k8slite.apiserver.store.etcd.endpoints import Endpoints, open_endpoints
from k8slite.apiserver.store.etcd.messages import COMPACT, MOD, RANGE, TXN, VERSION
from k8slite.apiserver.store.etcd.watch import EtcdWatch
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.host import Host
from raftkv.errors import UnknownOutcome

ROOT: Final = b"/registry"


@asynccontextmanager
async def open_etcd_store(config: EtcdConfig, host: Host) -> AsyncIterator[EtcdStore]:
    """Open a store on etcd. It connects on first use, so etcd need not be running yet."""
    async with open_endpoints(config.endpoints, host.net, config.tls, host.rng) as endpoints:
        yield EtcdStore(endpoints, config.prefix.encode())


class EtcdStore:
    """A `Store` backed by etcd's gRPC API."""

    def __init__(self, endpoints: Endpoints, prefix: bytes = ROOT) -> None:
        self._endpoints = endpoints
        self._prefix = prefix

    def _there(self, key: bytes) -> bytes:
        """Translate a store key to its key in etcd."""
        return self._prefix + key[len(ROOT) :] if key.startswith(ROOT) else key

    def _here(self, key: bytes) -> bytes:
        return ROOT + key[len(self._prefix) :] if key.startswith(self._prefix) else key

    def _item(self, kv: Any) -> Item:
        return Item(self._here(kv.key), kv.value, kv.mod_revision)

    async def alarms(self) -> list[str]:
        """List etcd's active alarms. Under any of them, it refuses writes."""
        return await self._endpoints.alarms()

    async def current_revision(self) -> int:
        request = MESSAGES["RangeRequest"](key=self._prefix + b"/", count_only=True)
        return int((await self._endpoints.read(RANGE, request)).header.revision)

    async def get(self, key: bytes) -> Item | None:
        request = MESSAGES["RangeRequest"](key=self._there(key))
        found = (await self._endpoints.read(RANGE, request)).kvs
        return self._item(found[0]) if found else None

    async def page(self, start: bytes, end: bytes, limit: int = 0, revision: int = 0) -> Page:
        request = MESSAGES["RangeRequest"](
            key=self._there(start), range_end=self._there(end), limit=limit, revision=revision
        )
        found = await self._endpoints.read(RANGE, request)
        items = [self._item(kv) for kv in found.kvs if kv.key[-1]]
        remaining = found.count - len(found.kvs)
        revision = revision or found.header.revision
        if remaining and not items:  # only a marker
            return await self.page(self._here(found.kvs[-1].key) + b"\0", end, limit, revision)
        return Page(items, revision, remaining)

    async def commit(self, writes: Sequence[Write], given: Sequence[Unchanged] = ()) -> int:
        guarded = [w for w in writes if w.expected != ANY]
        request = MESSAGES["TxnRequest"]()
        for w in guarded:
            key = self._there(w.key)
            request.compare.add(target=MOD, key=key, mod_revision=w.expected)
            request.failure.add().request_range.key = key
        for same in given:
            request.compare.add(target=MOD, key=self._there(same.key), mod_revision=same.revision)
        for w in writes:
            operation = request.success.add()
            if w.value is None:
                operation.request_delete_range.key = self._there(w.key)
            else:
                operation.request_put.key = self._there(w.key)
                operation.request_put.value = w.value
        try:
            result = await self._endpoints.write(TXN, request)
        except UnknownOutcome:
            revision = await revision_of(self, writes)
            if revision is None:
                raise
            return revision
        if result.succeeded:
            return int(result.header.revision)
        current = [response.response_range.kvs for response in result.responses]
        raise Changed(
            {
                w.key: self._item(kvs[0]) if kvs else None
                for w, kvs in zip(guarded, current, strict=True)
            }
        )

    async def compact(self, revision: int) -> None:
        await self._endpoints.read(COMPACT, MESSAGES["CompactionRequest"](revision=revision))

    @asynccontextmanager
    async def watch(self, prefix: bytes, start_revision: int) -> AsyncIterator[Watch]:
        watch = EtcdWatch(
            self._endpoints, self._there(prefix), start_revision, self._here, self._touch
        )
        try:
            await watch.open()
            yield watch
        finally:
            await watch.close()

    async def _touch(self, prefix: bytes) -> None:
        """Write a marker key below the prefix. A watch that sees it has seen all earlier events.

        The marker is created if missing, else deleted. Both cause an event, also with concurrent
        callers.
        """
        key = prefix + b"\0"
        request = MESSAGES["TxnRequest"]()
        request.compare.add(target=VERSION, key=key, version=0)
        request.success.add().request_put.key = key
        request.failure.add().request_delete_range.key = key
        await self._endpoints.write(TXN, request)
