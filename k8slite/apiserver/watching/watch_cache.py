"""The watch cache: an in-memory copy of everything under /registry in the store.

One watch of the store serves all resources, so a single revision says how fresh the whole copy is.
(kube-apiserver has one watch for each resource, and needs progress requests for each.)

A read that must be up to date (`wait_fresh`) asks the store for its current revision, and waits
until the watch cache has reached it. Only one such query is sent at a time; reads that arrive
meanwhile share the next one. An API server without contact to a majority therefore refuses such
reads instead of answering from old data.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Container

import trio

from k8slite.api.kinds import Kind
from k8slite.api.status import ApiError, too_large_resource_version, too_many_requests
from k8slite.apiserver.objects import FAULTS_RESOURCE, ROOT, parse_key, storage_kind
from k8slite.apiserver.store.base import Batch, Store, Watch, prefix_end, store_unavailable
from k8slite.apiserver.watching.cache import KindCache
from k8slite.apiserver.watching.dispatcher import Dispatcher
from k8slite.apiserver.watching.events import Written
from raftkv.base.nursery import open_background
from raftkv.base.starvation import stretched
from raftkv.errors import Compacted, KvError

log = logging.getLogger(__name__)

PAGE_ITEMS = 2_000
PROGRESS_SECONDS = 0.05  # how long to wait for an event before asking for progress
REVISION_WAIT_SECONDS = 3.0  # as kube-apiserver: then 504 "Too large resource version"
RETRY_SECONDS = 0.5
PATIENCE_SECONDS = 0.02  # how long a revision request waits for the previous one
LAG_SECONDS = 2.0  # the maximum lag behind the store before the watch is restarted
STALE_SECONDS = 30.0  # as kube-apiserver: how long a cache that has lost its watch keeps serving
RETRY_AFTER_GROWTH = 0.06  # as kube-apiserver: Retry-After grows exponentially with the downtime
RETRY_AFTER_SECONDS_MAX = 30


class _Fresh:
    """One query for the store's current revision, shared by the reads that wait for it."""

    __slots__ = ("answered", "done", "error", "revision")

    def __init__(self) -> None:
        self.answered = trio.Event()
        self.done = trio.Event()
        self.error: ApiError | None = None
        self.revision = 0


class WatchCache:
    """An in-memory copy of the store. Only its `run` task changes the cached objects."""

    def __init__(self, store: Store, *, history_events: int, store_seconds: float) -> None:
        self.revision = 0
        self.compacted = 0
        """The revision up to which the store has deleted its history."""
        self.keeps_history = False
        """Whether events stay however old they are, as far as the caches have room."""
        self.store_error = ""
        """The store's last error, until the cache is known to be up to date again."""
        self.synced = trio.Event()
        self._dispatcher = Dispatcher()
        self._written = Written()
        self._store = store
        self._history_events = history_events
        self._store_seconds = store_seconds
        self._caches: dict[tuple[str, str], KindCache] = {}
        self._by_resource: dict[str, KindCache] = {}
        self._open: _Fresh | None = None
        self._asked: _Fresh | None = None
        self._advanced = trio.Event()
        self._watch: Watch | None = None
        self._following = trio.CancelScope()
        self._floor = 0
        self._stale_since: float | None = None

    # --- the caches -----------------------------------------------------------------------------

    def cache(self, kind: Kind) -> KindCache:
        """Return the cache of a kind; all versions share it."""
        cache = self._by_resource.get(kind.resource)
        if cache is None:
            stored = storage_kind(kind)
            cache = self._by_resource[kind.resource] = self.raw_cache(stored.group, stored.plural)
        return cache

    def raw_cache(self, group: str, plural: str) -> KindCache:
        """Return the cache for a group and a plural, even if no such kind exists."""
        cache = self._caches.get((group, plural))
        if cache is None:
            cache = KindCache(
                group, plural, self._history_events, self._dispatcher, self._written, self._floor
            )
            self._caches[group, plural] = cache
        return cache

    def caches(self) -> list[KindCache]:
        """Return all caches that have or had objects."""
        return list(self._caches.values())

    def forget_until(self, revision: int) -> None:
        """Drop the events up to a revision."""
        if not self.keeps_history:
            for cache in self._caches.values():
                cache.forget_until(revision)

    def forget_unserved(self, served: Container[tuple[str, str]], revision: int) -> None:
        """Drop the unused caches whose group and plural are not `served`, unless they have changed
        after `revision`.
        """
        if self.keeps_history:
            return
        for place, cache in list(self._caches.items()):
            if place in served or place == FAULTS_RESOURCE:
                continue
            if cache.unused and cache.revision <= revision:
                del self._caches[place]
                self._by_resource.clear()
                # If the kind is defined again, its new cache must not claim to know this past.
                self._floor = max(self._floor, cache.revision)

    # --- following the store --------------------------------------------------------------------

    async def run(self) -> None:
        """Follow the store forever; list everything again if history is missing."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._dispatcher.run)
            await self._list_until_done()
            while True:
                try:
                    await self._follow()
                except Compacted as error:
                    log.warning(
                        "history was compacted, listing again at=%s: %s", self.revision, error
                    )
                    async with open_background() as relisting:
                        relisting.start_soon(self._become_stale)
                        await self._list_until_done()
                    self._stale_since = None
                except KvError as error:
                    await self._pause_after(error)

    async def _pause_after(self, error: KvError) -> None:
        self.store_error = str(error)
        log.warning("lost the connection to the store, retrying: %s", error)
        await trio.sleep(RETRY_SECONDS)

    async def _become_stale(self) -> None:
        await trio.sleep(STALE_SECONDS)
        log.warning("the watch cache is stale, ending all watches at=%s", self.revision)
        self._stale_since = trio.current_time()
        for cache in self._caches.values():
            cache.groups.close()

    async def _list_until_done(self) -> None:
        while True:
            try:
                await self._list()
                return
            except Compacted as error:
                log.warning("history was compacted during a list, retrying: %s", error)
            except KvError as error:
                await self._pause_after(error)

    async def _list(self) -> None:
        pages = []
        start, revision = ROOT, 0
        while True:
            page = await self._store.page(start, prefix_end(ROOT), PAGE_ITEMS, revision)
            pages.append(page)
            revision = page.revision
            if page.remaining <= 0:
                break
            start = page.items[-1].key + b"\0"
        self._floor = revision
        for cache in self._caches.values():
            cache.reset(revision)
        for page in pages:
            for item in page.items:
                group, plural, rest = parse_key(item.key)
                self.raw_cache(group, plural).load(rest, item.revision, item.value)
        self._advance(revision)
        self.synced.set()

    async def _follow(self) -> None:
        with trio.CancelScope() as self._following:
            async with self._store.watch(ROOT, self.revision + 1) as watch:
                self._watch = watch
                try:
                    async for batch in watch:
                        self._apply(batch)
                finally:
                    self._watch = None

    def _apply(self, batch: Batch) -> None:
        caches = self._caches
        for change in batch.changes:
            if change.revision <= self.revision:
                continue
            group, plural, rest = parse_key(change.key)
            cache = caches.get((group, plural)) or self.raw_cache(group, plural)
            cache.apply(rest, change.revision, change.value)
        if batch.revision > self.revision:
            self._advance(batch.revision)

    def _advance(self, revision: int) -> None:
        assert revision >= self.revision, (revision, self.revision)
        self.revision = revision
        advanced, self._advanced = self._advanced, trio.Event()
        advanced.set()

    # --- freshness ------------------------------------------------------------------------------

    @property
    def is_stale(self) -> bool:
        """Whether the cache lost its watch long ago, and has not been able to list since."""
        return self._stale_since is not None

    def refuse_if_stale(self) -> None:
        """Raise ApiError 429 if the cache is stale."""
        if self._stale_since is not None:
            exponent = RETRY_AFTER_GROWTH * (trio.current_time() - self._stale_since)
            seconds = math.exp(min(exponent, math.log(RETRY_AFTER_SECONDS_MAX)))
            raise too_many_requests("storage is (re)initializing", round(seconds))

    async def wait_revision(self, revision: int) -> None:
        """Wait until the watch cache has everything up to `revision`."""
        while self.revision < revision:
            advanced = self._advanced
            with trio.move_on_after(stretched(PROGRESS_SECONDS)):
                await advanced.wait()
            if not advanced.is_set() and self._watch is not None:
                await self._watch.request_progress()

    async def wait_at_least(self, revision: int) -> None:
        """Wait for the resourceVersion that a client requested. Raises ApiError 504 on timeout."""
        if self.revision >= revision:
            return
        with trio.move_on_after(REVISION_WAIT_SECONDS):
            await self.wait_revision(revision)
        if self.revision < revision:
            raise too_large_resource_version(revision, self.revision)

    async def wait_fresh(self) -> int:
        """Wait until the cache has every commit that was acknowledged before this call, and return
        its revision.

        Raises ApiError 503 if the store does not answer in time.
        """
        while True:
            fresh = self._open
            if fresh is None:
                fresh = self._open = _Fresh()
                try:
                    await self._ask(fresh)
                finally:
                    # If this task is cancelled, one of the waiting readers must send a new request.
                    if self._open is fresh:
                        self._open = None
                    fresh.done.set()
            else:
                await fresh.done.wait()
            if fresh.error is not None:
                raise ApiError(503, fresh.error.reason, fresh.error.message, None, 1)
            if fresh.revision:
                return fresh.revision

    async def _ask(self, fresh: _Fresh) -> None:
        """Ask the store for its revision, for all reads that have joined until then."""
        before = self._asked
        if before is not None and not before.answered.is_set():
            with trio.move_on_after(stretched(PATIENCE_SECONDS)):
                await before.answered.wait()
        else:
            await trio.lowlevel.checkpoint()
        self._open = None  # later readers need a newer revision
        self._asked = fresh
        try:
            with trio.CancelScope(relative_deadline=self._store_seconds):
                try:
                    revision = await self._store.current_revision()
                finally:
                    fresh.answered.set()
                if self.revision < revision:
                    with trio.move_on_after(stretched(LAG_SECONDS)):
                        await self.wait_revision(revision)
                if self.revision < revision:
                    # The store answers, but the watch lags: it may be connected to a member that is
                    # cut off or stopped. Open a new one at the current revision.
                    log.warning("mirror is behind at=%s store=%s", self.revision, revision)
                    self._following.cancel()
                    await self.wait_revision(revision)
                fresh.revision = revision
                self.store_error = ""
                return
        except KvError as error:
            self.store_error = str(error)
            fresh.error = store_unavailable(error)
        else:
            fresh.error = store_unavailable("no answer in time")
