"""Informers: a local copy of all objects of a kind, kept up to date by list and watch.

What readers can rely on: the copy lags behind the API server, but never goes back while the same
server is asked. A deletion followed by a re-creation may appear as one update, so compare uids.
Handlers are called for each change in order, after the copy has it. They must not block, and must
not modify the objects. A lost watch resumes from the last resourceVersion, or lists again if that
is too old. Handlers get a long list in steps, between which other tasks run.

Errors of the API server are logged and retried forever, with increasing pauses. Never writes.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial

import trio

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj, key, resource_version
from k8slite.api.selectors import LabelSelector
from k8slite.api.status import NOT_FOUND, ApiError
from k8slite.client.api import Api
from k8slite.client.cache import Among, Change, Index, ObjectCache, SelectorOf, any_object
from k8slite.client.errors import ClientError
from k8slite.client.handler_errors import HandlerErrors
from raftkv.base.host import Host
from raftkv.base.nursery import open_background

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
STEP_ITEMS = 100
"""The most objects that are handled before other tasks run, such as the renewal of a Lease."""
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
        errors: HandlerErrors | None = None,
    ) -> None:
        """Without `errors`, an exception in a handler or an index ends `run`."""
        self.kind = kind
        self._errors = errors
        self._api = api
        self._host = host
        self._namespace = namespace
        self._labels = labels
        self._fields = fields
        self._trim = trim or without_managed_fields
        on_error = None if errors is None else partial(errors.report, kind.resource)
        self._cache = ObjectCache(indexes, on_error)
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

    def select(
        self, namespace: str, selector: LabelSelector, among: Among = any_object
    ) -> Sequence[Obj]:
        """Return the objects of a namespace that match a label selector, without scanning it.

        `among` limits the search to some objects. The first call with each function builds an
        index that is kept up to date, so pass the same function every time.
        """
        return self._cache.select(namespace, selector, among)

    def selecting(self, selector_of: SelectorOf, selected: Obj) -> Sequence[Obj]:
        """Return the objects whose selector matches `selected`, in its namespace.

        `selector_of` returns an object's selector. As with `select`, pass the same function every
        time.
        """
        return self._cache.selecting(selector_of, selected)

    def add_index(self, index: str, function: Index) -> None:
        """Find objects by the values that `function` returns for them, with `by_index`."""
        self._cache.add_index(index, function)

    def add_handler(self, handler: Handler) -> None:
        """Call `handler(old, new)` for each change, and first `handler(None, obj)` for existing
        objects."""
        self._handlers.append(handler)
        for obj in self._cache.list():
            self._call(handler, None, obj)

    async def add_handler_stepwise(self, handler: Handler) -> None:
        """Like `add_handler`, but other tasks run while the existing objects are handled."""
        waiting = dict.fromkeys(map(key, self._cache.list()))

        def unless_waiting(old: Obj | None, new: Obj | None) -> None:
            if not waiting or key(new or old or {}) not in waiting:
                handler(old, new)

        self._handlers.append(unless_waiting)
        for count, object_key in enumerate([*waiting], 1):
            del waiting[object_key]
            if (obj := self._cache.get(object_key)) is not None:
                self._call(handler, None, obj)
            await _pace(count)

    def keep_all(self) -> None:
        """Keep whole objects instead of trimmed ones. Call this before the first list has
        arrived."""
        assert self._trim is without_managed_fields or not (self.synced or len(self))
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
                    await self._replace(())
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
        await self._replace(map(self._trim, items))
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
                        self._tell(change)
                self._version = resource_version(obj)

    async def _replace(self, objects: Iterable[Obj]) -> None:
        """Replace the copy at once, since half a list is a state that never existed."""
        handlers = [*self._handlers]  # a later one starts with the new copy
        for count, change in enumerate(self._cache.replace(objects), 1):
            for handler in handlers:
                self._call(handler, *change)
            await _pace(count)

    def _tell(self, change: Change) -> None:
        for handler in self._handlers:
            self._call(handler, *change)

    def _call(self, handler: Handler, old: Obj | None, new: Obj | None) -> None:
        try:
            handler(old, new)
        except Exception as error:
            obj = new or old
            if self._errors is None or obj is None:
                raise
            resource = self.kind.resource
            self._errors.report(resource, obj, error)
            again = partial(handler, old, new)
            self._errors.retry(resource, obj, again, lambda: self.get(key(obj)) is new)


async def _pace(count: int) -> None:
    if count % STEP_ITEMS == 0:
        await trio.lowlevel.checkpoint()


class SharedInformers:
    """One informer for each kind, shared by all controllers of a process."""

    def __init__(self, api: Api, host: Host, nursery: trio.Nursery) -> None:
        self._api = api
        self._host = host
        self._nursery = nursery
        self._informers: dict[Kind, Informer] = {}
        self.errors: HandlerErrors | None = None
        """If set before the first informer, an exception in a handler fails only that object."""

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
            informer = Informer(self._api, kind, self._host, trim=trim, errors=self.errors)
            self._informers[kind] = informer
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
