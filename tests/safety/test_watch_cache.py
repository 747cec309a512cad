"""The API server's cache of a kind, and what its watchers receive."""

import random
from contextlib import ExitStack
from typing import NamedTuple
from unittest.mock import Mock

import pytest
import trio
import trio.testing

from k8slite.api.status import ApiError
from k8slite.apiserver.objects import encode
from k8slite.apiserver.store.base import Sealed
from k8slite.apiserver.watching import cache as caching
from k8slite.apiserver.watching import subscription, watcher_groups
from k8slite.apiserver.watching.cache import KindCache
from k8slite.apiserver.watching.dispatcher import Dispatcher
from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.events import Attribute, Event, Interest, Written
from k8slite.apiserver.watching.index import Index
from k8slite.apiserver.watching.subscription import Connection, Subscription

KEYS = ["a-b/x", "a/x", "a/y", "a0/x", "b/x"]
APP, NODE = Attribute("app", is_label=True), Attribute("spec.nodeName")


def value(app="1", node="1"):
    return encode({"metadata": {"name": "x", "labels": {"app": app}}, "spec": {"nodeName": node}})


def kind_cache(history=5, dispatcher=None):
    dispatcher = Dispatcher() if dispatcher is None else dispatcher
    return KindCache("", "pods", history, dispatcher, Written())


class Changes:
    """Changes a cache at random, and keeps each change as (revision, key, before, after)."""

    def __init__(self, rng, cache):
        self.rng, self.cache = rng, cache
        self.revision = 0
        self.state = {}
        self.log = []

    def commit(self):
        rng = self.rng
        self.revision += 1
        for key in rng.sample(KEYS, rng.randint(1, 2)):
            old = self.state.pop(key, None)
            new = {APP: rng.choice("12"), NODE: rng.choice("12")} if rng.random() < 0.7 else None
            self.cache.apply(key, self.revision, new and value(*new.values()))
            if new:
                self.state[key] = new
            if old or new:
                self.log.append((self.revision, key, old, new))


@pytest.mark.parametrize("seed", range(4))
def test_lists_indexes_and_history_follow_every_change(seed):
    rng = random.Random(seed)
    cache = kind_cache()
    changes = Changes(rng, cache)
    apps = Index(cache, lambda entry: {APP.of(entry): entry.key})
    for _ in range(40):
        for _ in range(rng.choice([1, 1, 2, 8])):
            changes.commit()
        state = dict(sorted(changes.state.items()))
        prefix = rng.choice(["", "a/", "b/"])
        start = rng.choice(["", "", *KEYS])
        keys = [key for key in state if key.startswith(prefix) and key >= start]
        assert [entry.key for entry in cache.select(prefix, start)] == keys
        assert cache.count(prefix, start) == len(keys)
        assert [key for key in KEYS if cache.get(*key.split("/"))] == [*state]
        on_node = [key for key in state if state[key][NODE] == "1"]
        assert [entry.key for entry in cache.having(NODE.name, "1")] == on_node
        assert ("1" in apps) == any(pod[APP] == "1" for pod in state.values())
        for since in range(max(0, changes.revision - 6), changes.revision + 1):
            owed = [change[:2] for change in changes.log[-9:] if change[0] > since]
            history = cache.history(since)
            found = history and [(event.revision, event.entry.key) for event in history]
            assert found == (owed if len(owed) <= 5 else None)


class Selector(NamedTuple):
    terms: tuple

    def matches(self, entry):
        return all(attribute.of(entry) == wanted for attribute, wanted in self.terms)

    def required(self):
        return self.terms


def lines(pairs):
    return [
        f"{type_} {event.entry.key} {event.entry.peek()['metadata']['resourceVersion']}"
        for type_, event in pairs
    ]


class Watcher:
    """A client whose socket is often full."""

    def __init__(self, rng, changes):
        self.rng, self.changes = rng, changes
        self.scope = rng.choice(["", "", "a/", "a/x"])
        self.terms = rng.choice([(), (), ((APP, "1"),), ((NODE, "2"),), ((APP, "1"), (NODE, "2"))])
        self.queue = Subscription(1000, bookmarks=True)
        self.queue.after = changes.revision + rng.choice([0, 0, 2])
        self.received = []
        self.bookmark = 0
        self.stack = ExitStack()
        interest = Interest(self.scope, Selector(self.terms) if self.terms else None)
        self.interest = interest
        self.stack.enter_context(changes.cache.groups.joined(interest, self.queue))

    def owed(self, until):
        found = []
        for revision, key, *states in self.changes.log:
            if self.queue.after < revision <= until and key.startswith(self.scope):
                was, is_ = (pod and pod.items() >= set(self.terms) for pod in states)
                if was or is_:
                    type_ = "MODIFIED" if was and is_ else "ADDED" if is_ else "DELETED"
                    found.append(f"{type_} {key} {revision}")
        return found

    def send_now(self, frame):
        if self.rng.random() < 0.3:
            return frame
        self.received += frame
        return None

    async def run(self):
        while True:
            pairs = await self.queue.take(Connection(lines, self.send_now))
            self.received += [*(self.queue.unsent or ()), *lines(pairs)]
            self.queue.unsent = None
            await trio.lowlevel.checkpoint()
            if bookmark := self.queue.take_bookmark():
                assert self.received == self.owed(bookmark)
                self.bookmark = bookmark


class Rounds(dict):
    """A dispatcher that stops after each watcher."""

    def add(self, group):
        self[group] = None

    def steps(self):
        while True:
            for group in [*self]:
                del self[group]
                yield from group.tell()
            yield


@pytest.mark.parametrize("seed", range(8))
async def test_changes_during_a_round_reach_each_watcher_once(
    seed, monkeypatch, nursery, autojump_clock
):
    monkeypatch.setattr("trio._core._run._r", random.Random(seed))
    monkeypatch.setattr(watcher_groups, "SENT_BYTES_MAX", 150)
    rng = random.Random(seed)
    rounds = Rounds()
    steps = rounds.steps()
    cache = kind_cache(1000, rounds)
    changes = Changes(rng, cache)
    watchers = []
    for number in range(40):
        if number < 8 or rng.random() < 0.2:
            watchers.append(Watcher(rng, changes))
            nursery.start_soon(watchers[-1].run)
        elif rng.random() < 0.15:
            watchers.pop(rng.randrange(len(watchers))).stack.close()
        changes.commit()
        if number % 13 == 0:
            cache.groups.bookmark(changes.revision)
        for _ in range(rng.randrange(8)):
            next(steps)
        await trio.lowlevel.checkpoint()
    for _ in range(100):
        next(steps)
    await trio.sleep(1)
    for watcher in watchers:
        assert (watcher.received, watcher.bookmark) == (watcher.owed(40), 40)
        assert (
            lines(watcher.interest.select(cache.history(watcher.queue.after))) == watcher.received
        )
        watcher.stack.close()
    assert cache.groups.members() == []


@pytest.mark.parametrize(
    ("offsets", "is_closed"),
    [
        ([500, 501, 600], False),
        ([500, 550, 601], True),
        ([1, 2, 3, 4], True),
        ([1, 200, 201], True),
    ],
)
async def test_a_slow_watcher_is_closed_instead_of_skipping_events(monkeypatch, offsets, is_closed):
    monkeypatch.setattr(subscription, "BACKLOG_BYTES_MAX", 100)
    queue = Subscription(3, bookmarks=True)
    for revision, offset in enumerate(offsets, 1):
        queue.put(("ADDED", Event("ADDED", Entry.of("x", revision, value()), None, offset)))
    queue.offer_bookmark(2)
    assert queue.take_bookmark() == 0
    assert (queue.closed, queue.sending.cancel_called) == (is_closed, is_closed)
    assert len(await queue.take()) == queue.take_bookmark() == (0 if is_closed else 3)
    assert queue.take_bookmark() == 0


@pytest.mark.parametrize("is_early", [False, True])
@pytest.mark.parametrize("call", [("close",), ("hand_over", b""), ("offer_bookmark", 1)])
async def test_a_watcher_wakes_for_news_other_than_events(call, is_early, autojump_clock):
    queue = Subscription(3, bookmarks=True)
    with trio.fail_after(9):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(queue.take)
            if not is_early:
                await trio.sleep(1)
            getattr(queue, call[0])(*call[1:])


async def test_a_watcher_is_written_to_only_while_it_waits(autojump_clock):
    queue = Subscription(3)
    queue.offer_bookmark(5)
    with pytest.raises(trio.TooSlowError), trio.fail_after(1):
        await queue.take(Connection(lines, None))
    assert (queue.idle, queue.take_bookmark()) == (None, 0)


def test_history_that_was_dropped_for_its_size_or_age_is_not_claimed(monkeypatch):
    monkeypatch.setattr(caching, "HISTORY_BYTES_MAX", 3 * len(Entry.of("x", 1, value()).body))
    cache = kind_cache()
    cache.apply("x", 1, value())
    cache.reset(1)
    for revision in range(2, 8):
        cache.apply("x", revision, value())
    assert [n for n in range(8) if cache.history(n)] == [4, 5, 6, 7]
    cache.forget_until(6)
    assert [n for n in range(8) if cache.history(n)] == [6, 7]


@pytest.mark.parametrize("repair", [None, value()])
async def test_an_undecryptable_object_is_an_error_instead_of_absent_or_stale(repair):
    cache = kind_cache()
    cache.apply("a/x", 1, value())
    assert cache.having(NODE.name, "1")
    with cache.groups.joined(Interest(), queue := Subscription(9)):
        cache.apply("a/x", 2, Sealed(b"no key"))
    assert (queue.closed, cache.history(1), cache.unused) == (True, None, False)
    assert cache.having(NODE.name, "1") == []
    cache.load("b/x", 2, Sealed(b"no key"))
    for namespace in "ab":
        with pytest.raises(ApiError):
            cache.get(namespace, "x")
        with pytest.raises(ApiError):
            cache.check(f"{namespace}/")
    cache.apply("a/x", 3, repair)
    cache.check("a/")
    cache.reset(4)
    assert cache.unused
    with pytest.raises(ApiError):
        Entry.of("x", 1, Sealed(b"no key"))


def test_selectors_follow_a_schema_change_and_its_reversal():
    entry = Entry.of("a/x", 1, value())
    for text in "1231":
        if text == "1":
            entry.restore()
        else:
            entry.reshape(value(text, text))
        assert [APP.of(entry), NODE.of(entry), entry.parsed()["spec"]["nodeName"]] == [text] * 3
        assert entry.reshaped == (text != "1")


def test_a_deletion_has_its_own_revision_in_every_version():
    entry = Entry.of("a/x", 1, value())
    entry.converted = {version: (None, entry.parsed()) for version in ("v1", "v2")}
    for found, revision in ((entry.at(7), "7"), (entry, "1")):
        objects = [found.parsed(), *(obj for _, obj in found.converted.values())]
        assert [obj["metadata"]["resourceVersion"] for obj in objects] == [revision] * 3
        assert (found.namespace, found.name) == ("a", "x")


@pytest.mark.parametrize("is_broken", [False, True])
async def test_events_are_encoded_once_or_else_left_to_each_watcher(
    is_broken, nursery, autojump_clock
):
    dispatcher = Dispatcher()
    cache = kind_cache(9, dispatcher)
    frame = Mock(side_effect=ValueError if is_broken else lines)
    written, queued = [], []

    async def watch():
        with cache.groups.joined(Interest(), queue := Subscription(9)):
            queued.extend(lines(await queue.take(Connection(frame, written.extend))))

    for task in (dispatcher.run, watch, watch):
        nursery.start_soon(task)
    await trio.sleep(1)
    cache.apply("x", 1, value())
    await trio.sleep(1)
    assert (queued if is_broken else written) == queued + written == ["ADDED x 1"] * 2
    assert is_broken or frame.call_count == 1


async def test_a_busy_watcher_lets_other_tasks_run():
    queue = Subscription(1, bookmarks=True)
    queue.offer_bookmark(1)
    with trio.testing.assert_checkpoints():
        await queue.take()
