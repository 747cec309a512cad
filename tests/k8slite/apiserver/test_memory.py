"""An API server's memory follows the data: old events and deleted definitions leave nothing."""

from __future__ import annotations

import tracemalloc

import trio

from k8slite.api.caches import Memo, json_to_keep
from k8slite.api.cel.program import compile_expression
from k8slite.api.kinds import CONFIG_MAPS
from k8slite.api.openapi import v2
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.apiserver.watching.cache import OLDER_LISTS_MAX, KindCache
from k8slite.apiserver.watching.dispatcher import Dispatcher
from k8slite.apiserver.watching.events import Written
from tests.k8slite.apiserver.support import (
    config_map,
    open_session,
    open_test_apiserver,
    open_watch,
)
from tests.k8slite.apiserver.test_custom import definition
from tests.waiting import until

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
FOOS = "/apis/rec.io/v1/namespaces/default/foos"
MAPS = "/api/v1/namespaces/default/configmaps"


async def create_foo(session):
    """Define the kind and make an object. Returns its resourceVersion."""
    assert (await session.call("POST", DEFINITIONS, definition()))[0] == 201
    foo = {"apiVersion": "rec.io/v1", "kind": "Foo", "metadata": {"name": "a"}}
    with trio.fail_after(30):
        while (answer := await session.call("POST", FOOS, foo))[0] == 404:
            await trio.sleep(0.01)
    return answer[1]["metadata"]["resourceVersion"]


async def test_a_deleted_definition_leaves_no_cache_series_or_result():
    async with open_test_apiserver(compact_seconds=0.1) as server, open_session(server) as session:
        core = server.core
        version = await create_foo(session)
        assert 'resource="foos"' in core.metrics.registry.text()
        v2.swagger([b'{"components": {"schemas": {}}, "paths": {}}'])
        compile_expression("true", ())
        memo = Memo(10)
        memo.keep("foos", 1)
        requests = core.metrics.requests
        await session.call("DELETE", f"{DEFINITIONS}/foos.rec.io")
        await until(lambda: all(cache.group != "rec.io" for cache in core.watch_cache.caches()))
        assert "foos" not in core.metrics.registry.text()
        assert core.metrics.requests == requests + 1
        assert v2.part.others.cache_info().currsize == 0
        assert compile_expression.cache_info().currsize == 0
        assert not memo

        # A watch from the time of the former definition must not miss the deletion silently.
        await create_foo(session)
        async with open_watch(server, f"{FOOS}?watch=1&resourceVersion={version}") as watcher:
            assert (await watcher.next())["object"]["code"] == 410


async def test_old_events_go_but_watches_continue():
    async with open_test_apiserver(compact_seconds=0.1) as server, open_session(server) as session:
        cache = server.core.watch_cache.cache(CONFIG_MAPS)
        _, made = await session.call("POST", MAPS, config_map("a"))
        version = int(made["metadata"]["resourceVersion"])
        await until(lambda: cache.floor == version)
        assert cache.history(version - 1) is None
        async with open_watch(server, f"{MAPS}?watch=1&resourceVersion={version}") as watcher:
            await session.call("GET", MAPS)
            await session.call("POST", MAPS, config_map("b"))
            assert await watcher.brief() == ("ADDED", "b")


async def test_events_stay_for_a_reader_of_all_changes():
    async with open_test_apiserver(compact_seconds=0.05) as server, open_session(server) as session:
        watch_cache = server.core.watch_cache
        changes = f"/k8slite/changes?after={watch_cache.revision}"
        await session.call("GET", changes)
        _, made = await session.call("POST", MAPS, config_map("a"))
        version = int(made["metadata"]["resourceVersion"])
        await until(lambda: watch_cache.compacted >= version)
        _, answer = await session.call("GET", changes)
        assert version in [change["revision"] for change in answer["changes"]]


def test_json_that_is_kept_has_no_spare_room():
    tracemalloc.start()
    try:
        kept = [json_to_keep({"a": number}) for number in range(100)]
        assert tracemalloc.get_traced_memory()[0] < 1_000 * len(kept)
    finally:
        tracemalloc.stop()


def test_the_history_keeps_no_decoded_objects():
    cache = KindCache("", "things", 10, Dispatcher(), Written())
    cache.apply("a", 1, b'{"metadata":{"name":"a"}}')
    first = cache.entries["a"]
    decoded = first.parsed()
    cache.apply("a", 2, b'{"metadata":{"name":"a"}}')
    assert first._obj is None
    assert first.parsed() == decoded


async def test_lists_at_an_old_revision_take_turns():
    class SlowStore(MemoryStore):
        reading = most = 0

        async def page(self, *arguments):
            self.reading += 1
            self.most = max(self.most, self.reading)
            await trio.sleep(0.02)
            self.reading -= 1
            return await super().page(*arguments)

    store, found = SlowStore(), []

    async def read(path):
        async with open_session(server) as own:
            status, answer = await own.call("GET", path)
            found.append((status, len(answer["items"])))

    async with open_test_apiserver(store) as server, open_session(server) as session:
        _, made = await session.call("POST", MAPS, config_map("a"))
        await session.call("POST", MAPS, config_map("b"))
        await session.call("GET", MAPS)
        exact = f"{MAPS}?resourceVersionMatch=Exact&resourceVersion="
        async with trio.open_nursery() as nursery:
            for _ in range(10):
                nursery.start_soon(read, exact + made["metadata"]["resourceVersion"])
    assert found == [(200, 1)] * 10
    assert store.most <= OLDER_LISTS_MAX
