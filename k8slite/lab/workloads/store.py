"""The `store` workload, which uses store keys under a dedicated prefix as registers."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable
from typing import Final, TypeVar

import trio

from k8slite.cluster.settings.store_backends import find_store
from k8slite.lab.workloads.api import ApiLoad
from k8slite.lab.workloads.registers import HistoryGone, Items, OnChange, RegisterLoad, Registers
from k8slite.lab.workloads.workload import Abilities, Failed
from k8slite.lab.world import NoStoreAccess, World
from raftkv.client import KvClient
from raftkv.client.types import compare, prefix_end, put_op
from raftkv.errors import Compacted, KvError, NoSpace, NotApplied

T = TypeVar("T")

CLIENTS: Final = 2
CLEAN_SECONDS: Final = 5.0


async def _answer(request: Awaitable[T]) -> T:
    try:
        return await request
    except KvError as error:
        raise Failed(error.code, certain=isinstance(error, NotApplied | NoSpace)) from None


class _Keys:
    def __init__(self, client: KvClient, prefix: bytes) -> None:
        self._client, self._prefix = client, prefix

    def _name(self, key: bytes) -> str:
        return key.removeprefix(self._prefix).decode(errors="replace")

    async def create(self, key: str, value: str) -> None:
        await self.cas(key, value, 0)

    async def get(self, key: str) -> tuple[str | None, int]:
        found = await _answer(self._client.get(self._prefix + key.encode()))
        return (found.value.decode(errors="replace"), found.mod_revision) if found else (None, 0)

    async def put(self, key: str, value: str) -> int:
        return await _answer(self._client.put(self._prefix + key.encode(), value.encode()))

    async def cas(self, key: str, value: str, expected: int) -> int:
        whole = self._prefix + key.encode()
        condition = compare(whole, "mod", "=", expected)
        write = put_op(whole, value.encode())
        result = await _answer(self._client.txn([condition], [write]))
        return result.revision if result.succeeded else 0

    async def list(self) -> tuple[int, Items]:
        found = await _answer(self._client.range(self._prefix, prefix_end(self._prefix)))
        return found.revision, [
            (self._name(kv.key), kv.value.decode(errors="replace"), kv.mod_revision)
            for kv in found.kvs
        ]

    async def watch(self, after: int, on_change: OnChange) -> None:
        end = prefix_end(self._prefix)
        try:
            async with self._client.watch(self._prefix, end, start_revision=after + 1) as watch:
                async for batch in watch:
                    for kind, kv, _ in batch.events:
                        value = None if kind == "delete" else kv.value.decode(errors="replace")
                        on_change(kv.mod_revision, self._name(kv.key), value)
        except Compacted:
            raise HistoryGone from None
        except KvError as error:
            raise Failed(error.code, certain=True) from None


class StoreLoad(RegisterLoad):
    """Writes, reads and a watch of keys, directly at the store."""

    kind = "store"

    def why_not(self, cluster: Abilities) -> str:
        if find_store(cluster.store).backend.has_members:
            return ""
        return f"needs raftkv, but the store is {cluster.store}"

    @contextlib.asynccontextmanager
    async def connect(self, world: World, name: str) -> AsyncIterator[list[Registers]]:
        prefix = f"/{name}/".encode()
        async with contextlib.AsyncExitStack() as stack:
            try:
                opened = [world.open_store() for _ in range(CLIENTS)]
            except NoStoreAccess:
                yield await stack.enter_async_context(ApiLoad().connect(world, name))
                return
            clients = [await stack.enter_async_context(each) for each in opened]
            try:
                yield [_Keys(client, prefix) for client in clients]
            finally:
                with trio.move_on_after(CLEAN_SECONDS, shield=True), contextlib.suppress(KvError):
                    await clients[0].delete(prefix, prefix_end(prefix))
