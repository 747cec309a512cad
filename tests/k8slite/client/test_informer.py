"""Informers converge to the apiserver's state, whatever happens to their watches."""

from __future__ import annotations

import random
from functools import partial

import pytest
import trio

from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj, name, resource_version
from k8slite.client.cache import ObjectCache
from k8slite.client.handler_errors import HandlerErrors
from k8slite.client.informer import STEP_ITEMS, open_informer, open_informers
from tests.k8slite.client.fake_api import FakeApi, unavailable
from tests.k8slite.client.world import MemoryHost


def pod(pod_name: str, node: str = "") -> Obj:
    return {"metadata": {"name": pod_name, "namespace": "n"}, "spec": {"nodeName": node}}


def by_node(obj: Obj) -> list[str]:
    return [obj["spec"].get("nodeName", "")]


def move(node: str, obj: Obj) -> None:
    obj["spec"]["nodeName"] = node


async def settle() -> None:
    await trio.testing.wait_all_tasks_blocked(0.01)


async def test_handlers_hear_of_every_change_and_late_ones_of_what_is_there(
    autojump_clock: trio.testing.MockClock,
) -> None:
    api, heard, late = FakeApi(), [], []
    api.add(PODS, pod("a"))
    async with open_informer(api, PODS, MemoryHost()) as informer:
        informer.add_handler(lambda old, new: heard.append((old and name(old), new and name(new))))
        await informer.wait_synced()
        api.add(PODS, pod("b"))
        api.change(PODS, "n/a", lambda o: o["spec"].update(nodeName="x"))
        await settle()
        api.remove(PODS, "n/b")
        await settle()
        informer.add_handler(lambda old, new: late.append((old, new and name(new))))
    assert heard == [(None, "a"), (None, "b"), ("a", "a"), ("b", None)]
    assert late == [(None, "a")]


async def test_indexes_follow_changes(autojump_clock: trio.testing.MockClock) -> None:
    api = FakeApi()
    api.add(PODS, pod("a", "x"))
    async with open_informer(api, PODS, MemoryHost(), indexes={"node": by_node}) as informer:
        await informer.wait_synced()
        api.add(PODS, pod("b", "x"))
        api.change(PODS, "n/a", lambda o: o["spec"].update(nodeName="y"))
        await settle()
        assert [name(o) for o in informer.by_index("node", "x")] == ["b"]
        assert [name(o) for o in informer.by_index("node", "y")] == ["a"]
        assert informer.by_index("node", "z") == []


@pytest.mark.parametrize("seed", range(10))
async def test_it_converges_over_broken_watches_and_dead_servers(
    seed: int, autojump_clock: trio.testing.MockClock
) -> None:
    rng = random.Random(seed)
    api, host = FakeApi(), MemoryHost(seed)
    handled: dict[str, str] = {}

    def handler(old: Obj | None, new: Obj | None) -> None:
        if new is None:
            assert old is not None
            del handled[name(old)]
        else:
            handled[name(new)] = resource_version(new)

    async with open_informer(api, PODS, host, indexes={"node": by_node}) as informer:
        informer.add_handler(handler)
        for _ in range(60):
            target = rng.choice("abcdef")
            if f"n/{target}" not in api.objects.get(PODS, {}):
                api.add(PODS, pod(target, rng.choice("xyz")))
            elif rng.random() < 0.3:
                api.remove(PODS, f"n/{target}")
            else:
                api.change(PODS, f"n/{target}", partial(move, rng.choice("xyz")))
            fault = rng.random()
            if fault < 0.15:
                api.break_watches(compact=fault < 0.08)
            elif fault < 0.2:
                api.fault = unavailable
                api.break_watches()
            elif fault < 0.5:
                api.fault = None
            await trio.sleep(rng.random())
        api.fault = None
        await trio.sleep(60)
        await settle()
        truth = {name(o): resource_version(o) for o in api.all(PODS)}
        assert {name(o): resource_version(o) for o in informer.list()} == truth
        assert handled == truth
        assert informer.version == str(api.version)


async def test_shared_informers_watch_a_kind_once(autojump_clock: trio.testing.MockClock) -> None:
    api = FakeApi()
    watches = []

    def count(verb: str, kind: object, key: str) -> None:
        if verb == "watch":
            watches.append(kind)

    api.fault = count
    async with open_informers(api, MemoryHost()) as informers:
        first = informers.of(PODS, {"node": by_node})
        assert informers.of(PODS, {"node": by_node}) is first
        await informers.wait_synced()
        await settle()
    assert watches == [PODS]


def test_a_replayed_event_tells_nothing() -> None:
    cache = ObjectCache()
    obj = {"metadata": {"name": "a", "resourceVersion": "1"}}
    assert cache.apply("ADDED", obj) == (None, obj)
    assert cache.apply("MODIFIED", dict(obj)) is None
    assert cache.apply("DELETED", obj) == (obj, None)
    assert cache.apply("DELETED", obj) is None


def test_an_index_may_return_a_value_twice() -> None:
    cache = ObjectCache({"claims": lambda obj: ["data", "data"]})
    obj = {"metadata": {"name": "a", "resourceVersion": "1"}}
    cache.apply("ADDED", obj)
    cache.apply("DELETED", obj)
    assert cache.by_index("claims", "data") == []


@pytest.mark.parametrize("when", ["list", "relist", "late handler"])
async def test_other_tasks_run_while_many_objects_are_handled(when, autojump_clock) -> None:
    api = FakeApi()
    handled = []
    progress = [0]

    def add_pods():
        for number in range(5 * STEP_ITEMS):
            api.add(PODS, pod(f"p{number}"))

    async def other_task():
        while len(handled) < 5 * STEP_ITEMS:
            await trio.lowlevel.checkpoint()
            progress.append(len(handled))

    def handler(old, new):
        if not handled:
            nursery.start_soon(other_task)
        handled.append(name(new))

    if when != "relist":
        add_pods()
    async with trio.open_nursery() as nursery, open_informer(api, PODS, MemoryHost()) as informer:
        if when == "late handler":
            await informer.wait_synced()
            await informer.add_handler_stepwise(handler)
        else:
            informer.add_handler(handler)
        if when == "relist":
            await settle()
            api.drop_events = lambda *_: True
            add_pods()
            api.break_watches(compact=True)
        await trio.sleep(5)
    assert len({*handled}) == len(handled) == 5 * STEP_ITEMS
    assert any(0 < count < len(handled) for count in progress)


async def test_a_late_handler_gets_each_change_once_while_it_catches_up(autojump_clock) -> None:
    api = FakeApi()
    known = {}
    count = 20 * STEP_ITEMS
    for number in range(count):
        api.add(PODS, pod(f"p{number}"))

    def handler(old, new):
        if not known:
            for number in (0, count - 1):
                api.change(PODS, f"n/p{number}", partial(move, "x"))
            for number in (1, count - 2):
                api.remove(PODS, f"n/p{number}")
        assert known.pop(name(new or old), None) is old
        if new is not None:
            known[name(new)] = new

    async with open_informer(api, PODS, MemoryHost()) as informer:
        await informer.wait_synced()
        await settle()
        await informer.add_handler_stepwise(handler)
        assert informer.version == str(api.version), "the changes came during the catch-up"
    assert known == {name(obj): obj for obj in api.all(PODS)}


async def test_a_failing_handler_or_index_affects_only_that_object(autojump_clock, unforeseen):
    api = FakeApi()
    shown = []
    heard = []
    attempts = []

    def fragile(old, new):
        attempts.append(name(new))
        if name(new) == "bad" and attempts.count("bad") < 3:
            raise KeyError("team")

    async with trio.open_nursery() as nursery, open_informers(api, MemoryHost()) as informers:
        informers.errors = HandlerErrors(nursery, lambda _, obj, text: shown.append(text))
        informer = informers.of(PODS, {"node": lambda obj: [obj["spec"]["nodeName"][0]]})
        informer.add_handler(fragile)
        informer.add_handler(lambda old, new: heard.append(name(new)))
        for obj in (pod("bad", "x"), pod("unindexed"), pod("good", "x")):
            api.add(PODS, obj)
        await trio.sleep(60)
    assert heard == ["bad", "unindexed", "good"]
    assert attempts.count("bad") == 3, "it is retried until it succeeds"
    assert [name(obj) for obj in informer.by_index("node", "x")] == ["bad", "good"]
    shown.sort()
    assert shown[0] == "a handler of pods failed on n/bad: KeyError: 'team'"
    assert shown[2].startswith("a handler of pods failed on n/unindexed: IndexError")
    assert len(unforeseen) == len(shown) == 3
    unforeseen.clear()
