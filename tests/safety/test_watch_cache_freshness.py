"""The watch cache equals the store at one revision, and consistent reads wait for that."""

from contextlib import asynccontextmanager

import pytest
import trio

from k8slite.api.kinds import PODS, SECRETS
from k8slite.api.status import ApiError
from k8slite.apiserver.objects import FAULTS_RESOURCE
from k8slite.apiserver.store.base import ANY, Write
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.apiserver.watching import watch_cache
from k8slite.apiserver.watching.events import Interest
from k8slite.apiserver.watching.subscription import Subscription
from raftkv.errors import NoLeader
from tests.safety.test_watch_cache import lines, value

POD = value()


class SlowStore(MemoryStore):
    """Answers take a second to arrive. Watches repeat a revision, and can hang or stay quiet."""

    def __init__(self):
        super().__init__()
        self.is_down = False
        self.answer_seconds = 1
        self.repeats = 0
        self.open = None

    async def write(self, **pods):
        writes = [Write(f"/registry/pods/n/{n}".encode(), pod, ANY) for n, pod in pods.items()]
        return await self.commit(writes)

    async def _late(self, answer):
        await trio.sleep(self.answer_seconds)
        if self.is_down:
            raise NoLeader
        return answer

    async def page(self, *arguments):
        return await self._late(await super().page(*arguments))

    async def current_revision(self):
        return await self._late(await super().current_revision())

    @asynccontextmanager
    async def watch(self, prefix, start_revision):
        async with super().watch(prefix, start_revision - self.repeats) as self.open:
            yield self.open

    def silence_watch(self):
        self.open.wake = lambda: None

    def hang_watch(self):
        self.silence_watch()
        self.open.request_progress = trio.lowlevel.checkpoint


@pytest.fixture
def store():
    return SlowStore()


@pytest.fixture
async def cache(store, nursery, monkeypatch):
    """A cache that is about to list the pods a, b and c at revision 2, one in each page."""
    monkeypatch.setattr(watch_cache, "PAGE_ITEMS", 1)
    await store.write(a=POD, b=POD, c=POD)
    cache = watch_cache.WatchCache(store, history_events=99, store_seconds=10)
    nursery.start_soon(cache.run)
    return cache


def pods(cache):
    return {entry.name: entry.revision for entry in cache.cache(PODS).select("")}


def events_after(cache, revision):
    return lines(Interest().select(cache.cache(PODS).history(revision)))


@pytest.mark.parametrize("moment", [0.5, 1.5, 2.5])
async def test_a_write_between_two_pages_arrives_as_events(store, cache, moment, autojump_clock):
    await trio.sleep(moment)
    await store.write(a=POD, c=None, d=POD)
    assert not cache.synced.is_set()
    await trio.sleep(5)
    assert (cache.synced.is_set(), pods(cache)) == (True, {"a": 3, "b": 2, "d": 3})
    assert events_after(cache, 2) == ["MODIFIED n/a 3", "DELETED n/c 3", "ADDED n/d 3"]
    assert cache.cache(SECRETS).history(1) is None


@pytest.mark.parametrize("is_down", [False, True])
async def test_an_interrupted_list_starts_again(store, cache, is_down, autojump_clock):
    await trio.sleep(1.5)
    await store.compact(await store.write(a=None))
    store.is_down = is_down
    await trio.sleep(2)
    store.is_down = False
    await trio.sleep(5)
    assert (cache.revision, pods(cache)) == (3, {"b": 2, "c": 2})


async def test_missed_history_ends_the_watches_and_removes_deleted_objects(
    store, cache, autojump_clock
):
    await trio.sleep(5)
    with cache.cache(PODS).groups.joined(Interest(), queue := Subscription(9)):
        store.hang_watch()
        await store.write(a=None)
        await store.compact(await store.write(b=POD))
        assert await cache.wait_fresh() == 4
    assert (queue.closed, pods(cache)) == (True, {"b": 4, "c": 2})
    assert cache.cache(PODS).history(3) is None


@pytest.mark.parametrize("repeats", [0, 1, 2])
async def test_a_hanging_watch_is_replaced_without_losing_or_repeating_events(
    store, cache, repeats, autojump_clock
):
    await store.write(a=POD)
    await trio.sleep(5)
    with cache.cache(PODS).groups.joined(Interest(), queue := Subscription(9)):
        store.repeats = repeats
        store.hang_watch()
        await store.write(a=None)
        await store.write(a=POD)
        assert await cache.wait_fresh() == cache.revision == 5
        with trio.fail_after(1):
            assert lines(await queue.take()) == ["DELETED n/a 4", "ADDED n/a 5"]


async def test_a_consistent_read_never_shares_a_question_that_was_asked_before_it(
    store, cache, autojump_clock
):
    async def read_own_write():
        revision = await store.write(a=POD)
        assert revision <= await cache.wait_fresh() <= cache.revision

    await trio.sleep(5)
    store.silence_watch()
    watch = store.open
    async with trio.open_nursery() as readers:
        for pause in (0, 0.001, 0.001, 0.5, 0.001, 0.6, 0):
            readers.start_soon(read_own_write)
            await trio.sleep(pause)
    assert store.open is watch


@pytest.mark.parametrize("patience", [0.005, 0.5])
async def test_a_read_survives_the_cancellation_of_the_read_that_it_joined(
    cache, nursery, patience, autojump_clock
):
    async def give_up():
        with trio.move_on_after(patience):
            await cache.wait_fresh()

    await trio.sleep(5)
    for reader in (cache.wait_fresh, give_up):
        nursery.start_soon(reader)
        await trio.sleep(0.001)
    with trio.fail_after(5):
        assert await cache.wait_fresh() == 2


@pytest.mark.parametrize("fault", [{"is_down": True}, {"answer_seconds": 99}])
async def test_consistent_reads_are_refused_without_a_quorum(store, cache, fault, autojump_clock):
    async def read():
        with pytest.raises(ApiError) as raised, trio.fail_after(50):
            await cache.wait_fresh()
        assert raised.value.code == 503

    await trio.sleep(5)
    vars(store).update(fault)
    async with trio.open_nursery() as readers:
        readers.start_soon(read)
        readers.start_soon(read)


async def test_a_read_at_a_resource_version_waits_for_it_or_fails(store, cache, autojump_clock):
    await trio.sleep(5)
    store.silence_watch()
    for _ in range(2):
        await store.write(a=POD)
    for revision in (3, 4, 2):
        await cache.wait_at_least(revision)
        assert pods(cache)["a"] == 4
    await cache.wait_at_least(await store.write(a=POD))
    with pytest.raises(ApiError) as raised:
        await cache.wait_at_least(6)
    assert raised.value.code == 504


async def test_a_kind_is_forgotten_only_when_unused_and_then_claims_no_history(
    store, cache, autojump_clock
):
    faults = cache.raw_cache(*FAULTS_RESOURCE)
    await trio.sleep(5)
    old = cache.cache(PODS)
    cache.forget_unserved((), 9)
    await cache.wait_at_least(await store.write(a=None, b=None, c=None))
    cache.forget_unserved([("", "pods")], 9)
    cache.forget_unserved((), 2)
    with old.groups.joined(Interest(), Subscription(9)):
        cache.forget_unserved((), 9)
    cache.keeps_history = True
    cache.forget_unserved((), 9)
    cache.forget_until(9)
    assert len(events_after(cache, 2)) == 3
    cache.keeps_history = False
    cache.forget_unserved((), 3)
    assert (cache.caches(), cache.cache(PODS).history(2)) == ([faults], None)
    await cache.wait_at_least(await store.write(a=POD))
    assert events_after(cache, 3) == ["ADDED n/a 4"]
    cache.forget_until(4)
    assert cache.cache(PODS).history(3) is None


@pytest.mark.parametrize("share", [0.5, 1.5])
async def test_a_cache_that_cannot_list_again_stops_serving(store, cache, share, autojump_clock):
    await trio.sleep(5)
    store.silence_watch()
    for _ in range(2):
        await store.compact(await store.write(a=POD))
    store.is_down = True
    with cache.cache(PODS).groups.joined(Interest(), queue := Subscription(9)):
        await store.open.request_progress()
        await trio.sleep(share * watch_cache.STALE_SECONDS)
    assert cache.is_stale == queue.closed == (share > 1)
    if share > 1:
        with pytest.raises(ApiError) as raised:
            cache.refuse_if_stale()
        assert raised.value.code == 429
    store.is_down = False
    await trio.sleep(2 * watch_cache.STALE_SECONDS)
    cache.refuse_if_stale()
    assert pods(cache)["a"] == 4
