"""Informers: a local copy of all objects of a kind, kept up to date by list and watch.

What readers can rely on: the copy lags behind the API server, but never goes back while the same
server is asked. A deletion followed by a re-creation may appear as one update, so compare uids.
Handlers are called for each change in order, after the copy has it. They must not block, and must
not modify the objects. A lost watch resumes from the last resourceVersion, or lists again if that
is too old.

Errors of the API server are logged and retried forever, with increasing pauses. Never writes.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager

import trio

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj, resource_version
from k8slite.api.status import NOT_FOUND, ApiError
from k8slite.client.api import Api
from k8slite.client.cache import Change, Index, ObjectCache
from k8slite.client.errors import ClientError
from raftkv.base.host import Host
from raftkv.base.nursery import open_background

__all__ = [
    "Handler",
    "Informer",
    "SharedInformers",
    "metadata_only",
    "open_informer",
    "open_informers",
]

log = logging.getLogger(__name__)

Trim = Callable[[Obj], Obj]
"""Reduces an object to what the cache keeps; may modify it in place."""
OWNERSHIP_FIELDS = (
    "name",
    "namespace",
    "uid",
    "resourceVersion",
    "ownerReferences",
    "finalizers",
    "deletionTimestamp",
)
Handler = Callable[[Obj | None, Obj | None], None]
PAGE_ITEMS = 500
WATCH_SECONDS_MIN = 300
"""The server ends a watch after one to two times this, so that watches are distributed over the API
servers.
"""
BACKOFF_SECONDS_MIN = 0.2
BACKOFF_SECONDS_MAX = 10.0
HEALTHY_SECONDS = 1.0
"""A watch that lasts this much longer than the pause before it ends the series of failures."""
GONE = 410


class Informer:
    """The local copy of one kind: of all namespaces or one, optionally limited by selectors."""

    def __init__(
        self,
        api: Api,
        kind: Kind,
        host: Host,
        namespace: str | None = None,
        *,
        labels: str = "",
        fields: str = "",
        indexes: Mapping[str, Index] | None = None,
        trim: Trim | None = None,
    ) -> None:
        self.kind = kind
        self._api = api
        self._host = host
        self._namespace = namespace
        self._labels = labels
        self._fields = fields
        self._trim = trim or without_managed_fields
        self._cache = ObjectCache(indexes)
        self._handlers: list[Handler] = []
        self._synced = trio.Event()
        self._version = ""
        self._listed = False

    @property
    def synced(self) -> bool:
        """Whether the first list has arrived."""
        return self._synced.is_set()

    @property
    def version(self) -> str:
        """The resourceVersion up to which the copy is complete, or "" before the first list."""
        return self._version

    def seen(self, resource_version: str) -> bool:
        """Return whether the copy includes the write that returned this resourceVersion."""
        return bool(self._version) and int(resource_version) <= int(self._version)

    def __len__(self) -> int:
        return len(self._cache)

    def get(self, key: str) -> Obj | None:
        """Return the object with the key "namespace/name" (or "name"), or None.

        Do not modify it.
        """
        return self._cache.get(key)

    def list(self) -> Sequence[Obj]:
        """Return all objects. Do not modify them."""
        return self._cache.list()

    def by_index(self, index: str, value: str) -> Sequence[Obj]:
        """Return the objects for which the index function returned this value."""
        return self._cache.by_index(index, value)

    def add_index(self, index: str, function: Index) -> None:
        """Find objects by the values that `function` returns for them, with `by_index`."""
        self._cache.add_index(index, function)

    def add_handler(self, handler: Handler) -> None:
        """Call `handler(old, new)` for each change, and first `handler(None, obj)` for existing
        objects."""
        self._handlers.append(handler)
        for obj in self._cache.list():
            handler(None, obj)

    def keep_all(self) -> None:
        """Keep whole objects instead of trimmed ones. Call this before the first list has
        arrived."""
        assert self._trim is without_managed_fields or not self.synced
        self._trim = without_managed_fields

    async def wait_synced(self) -> None:
        """Wait until the first list has arrived."""
        await self._synced.wait()

    async def run(self) -> None:
        """List and watch until cancelled."""
        backoff = BACKOFF_SECONDS_MIN
        while True:
            began = trio.current_time()
            try:
                if not self._listed:
                    await self._list()
                    backoff = BACKOFF_SECONDS_MIN
                await self._watch()
                backoff = BACKOFF_SECONDS_MIN
                continue
            except ApiError as error:
                log.info("retry kind=%s error=%s", self.kind.resource, error)
                if error.code == GONE:
                    self._listed = False
                elif error.code == NOT_FOUND:  # not served (yet), so there are no objects
                    self._tell(self._cache.replace(()))
                    self._listed = False
                    self._synced.set()
                    backoff = BACKOFF_SECONDS_MAX
            except ClientError as error:
                log.warning("retry kind=%s error=%s", self.kind.resource, error)
                if trio.current_time() - began > backoff + HEALTHY_SECONDS:
                    backoff = BACKOFF_SECONDS_MIN
            await trio.sleep(backoff * (0.5 + self._host.rng.random()))
            backoff = min(backoff * 2, BACKOFF_SECONDS_MAX)

    async def _list(self) -> None:
        items: list[Obj] = []
        continue_ = ""
        while True:
            page = await self._api.list(
                self.kind,
                self._namespace,
                labels=self._labels,
                fields=self._fields,
                limit=PAGE_ITEMS,
                continue_=continue_,
            )
            items += page.items
            continue_ = page.continue_
            if not continue_:
                break
        self._tell(self._cache.replace(map(self._trim, items)))
        self._version = page.resource_version
        self._listed = True
        self._synced.set()

    async def _watch(self) -> None:
        seconds = WATCH_SECONDS_MIN + int(self._host.rng.random() * WATCH_SECONDS_MIN)
        async with self._api.watch(
            self.kind,
            self._namespace,
            resource_version=self._version,
            labels=self._labels,
            fields=self._fields,
            bookmarks=True,
            timeout_seconds=seconds,
        ) as events:
            async for event_type, obj in events:
                if event_type != "BOOKMARK":
                    change = self._cache.apply(event_type, self._trim(obj))
                    if change is not None:
                        self._tell((change,))
                self._version = resource_version(obj)

    def _tell(self, changes: Sequence[Change]) -> None:
        for old, new in changes:
            for handler in self._handlers:
                handler(old, new)


class SharedInformers:
    """One informer for each kind, shared by all controllers of a process."""

    def __init__(self, api: Api, host: Host, nursery: trio.Nursery) -> None:
        self._api = api
        self._host = host
        self._nursery = nursery
        self._informers: dict[Kind, Informer] = {}

    def of(
        self, kind: Kind, indexes: Mapping[str, Index] | None = None, *, trim: Trim | None = None
    ) -> Informer:
        """Return the informer of a kind, started if necessary, with these indexes added.

        `trim` reduces what is kept of each object. It has no effect if anybody needs whole objects
        of this kind.
        """
        informer = self._informers.get(kind)
        if informer is not None and trim is None:
            informer.keep_all()
        if informer is None:
            informer = self._informers[kind] = Informer(self._api, kind, self._host, trim=trim)
            self._nursery.start_soon(informer.run, name=f"informer {kind.resource}")
        for index, function in (indexes or {}).items():
            informer.add_index(index, function)
        return informer

    async def wait_synced(self) -> None:
        """Wait until the first list of every informer has arrived."""
        for informer in [*self._informers.values()]:
            await informer.wait_synced()


@asynccontextmanager
async def open_informers(api: Api, host: Host) -> AsyncIterator[SharedInformers]:
    """Open a set of shared informers, which stop at the end of the block."""
    async with open_background() as nursery:
        yield SharedInformers(api, host, nursery)


@asynccontextmanager
async def open_informer(
    api: Api,
    kind: Kind,
    host: Host,
    namespace: str | None = None,
    *,
    labels: str = "",
    fields: str = "",
    indexes: Mapping[str, Index] | None = None,
) -> AsyncIterator[Informer]:
    """Run an informer. Call `wait_synced` before concluding that an object does not exist."""
    informer = Informer(api, kind, host, namespace, labels=labels, fields=fields, indexes=indexes)
    async with open_background() as nursery:
        nursery.start_soon(informer.run, name=f"informer {kind.resource}")
        yield informer


def without_managed_fields(obj: Obj) -> Obj:
    """Return the object without `managedFields`, which no component reads and which may be half of
    it.
    """
    obj["metadata"].pop("managedFields", None)
    return obj


def metadata_only(obj: Obj) -> Obj:
    """Return the object reduced to the fields that the garbage collector uses."""
    return {
        "apiVersion": obj["apiVersion"],
        "kind": obj["kind"],
        "metadata": {k: v for k, v in obj["metadata"].items() if k in OWNERSHIP_FIELDS},
    }
