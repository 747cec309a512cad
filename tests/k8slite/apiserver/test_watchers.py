"""Watchers that join, leave or read slowly: each receives every event once and in order."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import ExitStack

import orjson
import pytest
import trio
import trio.lowlevel

from k8slite.api.kinds import PODS
from k8slite.api.selectors import fields_or_400, parse_labels
from k8slite.apiserver.request.options import Selection
from k8slite.apiserver.watching.cache import KindCache
from k8slite.apiserver.watching.dispatcher import Dispatcher
from k8slite.apiserver.watching.events import Interest, Pair, Written
from k8slite.apiserver.watching.subscription import Connection, Subscription
from k8slite.apiserver.watching.watcher_groups import WatcherGroup

pytestmark = pytest.mark.slow

OBJECT = b'{"metadata":{"name":"x"}}'


class Stage(ExitStack):
    """A cache whose Waker runs. Watchers stay until it is closed."""

    def __init__(self, nursery: trio.Nursery) -> None:
        super().__init__()
        self.waker, self.written = Dispatcher(), Written()
        self.cache = KindCache("", "pods", 10_000, self.waker, self.written)
        self.revision = 0
        self._nursery = nursery
        nursery.start_soon(self.waker.run)

    def write(self, key: str = "d/a", value: bytes | None = OBJECT) -> None:
        self.revision += 1
        self.cache.apply(key, self.revision, value)

    def join(self, subscription: Subscription, interest: Interest | None = None) -> Subscription:
        self.enter_context(self.cache.groups.joined(interest or Interest(), subscription))
        return subscription

    def start(self, client: Client, interest: Interest | None = None) -> Client:
        self.join(client.subscription, interest)
        self._nursery.start_soon(client.run)
        return client


@pytest.fixture
def stage(nursery: trio.Nursery) -> Stage:
    return Stage(nursery)


def wanting(scope: str = "", labels: str = "", fields: str = "") -> Interest:
    selection = Selection(parse_labels(labels), fields_or_400(PODS, fields))
    return Interest(scope, None if selection.empty else selection)


def pod(node: str, **labels: str) -> bytes:
    return orjson.dumps({"metadata": {"name": "x", "labels": labels}, "spec": {"nodeName": node}})


class Client:
    """A watcher with its own task. Its socket is full with the probability `full`."""

    def __init__(self, rng: random.Random | None = None, full: float = 0.0) -> None:
        self.subscription = Subscription(10_000, bookmarks=True)
        self._full = full
        self.seen: list[int] = []
        self.marks: list[tuple[int, int]] = []
        self.direct = 0
        self.clock: trio.testing.MockClock | None = None
        self._rng = rng or random.Random(1)

    def frame(self, events: list[Pair]) -> bytes:
        return b"".join(b"%d " % event.revision for _, event in events)

    def send_now(self, framed: bytes) -> bytes | None:
        self.direct += 1
        if self.clock is not None:
            self.clock.jump(1e-3)  # lets other tasks run before the next event is sent
        if self._rng.random() < self._full:
            return framed
        self._read(framed)
        return None

    def _read(self, framed: bytes) -> None:
        self.seen += map(int, framed.split())

    async def run(self) -> None:
        subscription = self.subscription
        while not subscription.closed:
            events = await subscription.take(Connection(self.frame, self.send_now))
            if subscription.unsent is not None:
                rest, subscription.unsent = subscription.unsent, None
                await trio.sleep(self._rng.random())
                self._read(rest)
            if events:
                await trio.sleep(self._rng.random())
                self._read(self.frame(events))
            elif revision := subscription.take_bookmark():
                self.marks.append((revision, self.seen[-1] if self.seen else 0))


@pytest.mark.mostly_long(1)
@pytest.mark.sampled(4)
@pytest.mark.parametrize("seed", range(20))
async def test_each_sees_what_it_selects_from_its_joining_on(
    seed: int, stage: Stage, autojump_clock: trio.testing.MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The twin is the history, filtered without an index."""
    monkeypatch.setattr("k8slite.apiserver.watching.watcher_groups.SENT_BYTES_MAX", 1000)
    rng = random.Random(seed)
    interests = [
        wanting(
            rng.choice(["", "", "d/", "d/1"]),
            rng.choice(["", "", "a=1", "a=1,b=2", "a in (1,2)", "a!=1", "!b"]),
            rng.choice(["", "", "spec.nodeName=n", "spec.nodeName=", "spec.nodeName!=n"]),
        )
        for _ in range(6)
    ]
    clients: list[tuple[Client, Interest, int]] = []
    visitors = ExitStack()
    for _ in range(400):
        chance, interest = rng.random(), rng.choice(interests)
        if chance < 0.1:
            client = stage.start(Client(rng, full=0.3), interest)
            client.clock = autojump_clock
            clients.append((client, interest, stage.revision))
        elif chance < 0.15:
            stage.cache.groups.bookmark(stage.revision)
        elif chance < 0.2:
            await trio.sleep(rng.random())
        elif chance < 0.3:
            visitors.close()
            visitors.enter_context(stage.cache.groups.joined(interest, Subscription(5)))
        else:
            for _ in range(rng.choice((1, 1, 3, 70))):
                labels = {key: rng.choice("12") for key in "ab" if rng.random() < 0.8}
                value = pod(rng.choice(["", "n", "m"]), **labels) if rng.random() < 0.8 else None
                stage.write(f"{rng.choice('de')}/{rng.randrange(3)}", value)
            await trio.lowlevel.checkpoint()
    await trio.sleep(100)
    assert any(client.direct for client, _, _ in clients)
    assert any(client.marks for client, _, _ in clients)
    for client, interest, joined in clients:
        wanted = [event.revision for _, event in interest.select(stage.cache.history(joined) or ())]
        assert client.seen == wanted
        for mark, last in client.marks:
            assert mark >= max(last, joined)
            assert not any(last < revision <= mark for revision in wanted)
    visitors.close()
    stage.close()
    assert not any(kept for kept in vars(stage.cache.groups).values() if kept is not stage.waker)


async def test_a_slow_member_is_closed_alone(
    stage: Stage, autojump_clock: trio.testing.MockClock
) -> None:
    fast, stuck = stage.start(Client()), stage.join(Subscription(3))
    for count in range(1, 9):
        stage.write()
        await trio.sleep(1)
        assert stuck.closed == (count > 3)
    assert fast.seen == list(range(1, 9))
    assert await stuck.take() == []


async def test_idle_watches_get_bookmarks_if_they_ask(
    stage: Stage, autojump_clock: trio.testing.MockClock
) -> None:
    asking, other = stage.start(Client()), stage.join(Subscription(1))
    stage.cache.groups.bookmark(7)
    await trio.sleep(1)
    assert (asking.marks, other.take_bookmark()) == ([(7, 0)], 0)


async def test_no_bookmark_follows_dropped_events(
    stage: Stage, autojump_clock: trio.testing.MockClock
) -> None:
    """The client would resume after events that it has never seen."""
    stuck = stage.join(Subscription(1, bookmarks=True))
    stage.write()
    stage.write()
    stage.cache.groups.bookmark(2)
    await trio.sleep(1)
    assert (await stuck.take(), stuck.take_bookmark()) == ([], 0)


async def test_who_holds_too_many_bytes_is_closed(
    stage: Stage, autojump_clock: trio.testing.MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Slow watchers of all kinds share the latest events, and the size of these is limited."""
    monkeypatch.setattr("k8slite.apiserver.watching.subscription.BACKLOG_BYTES_MAX", 100_000)
    maps, of_maps = KindCache("", "configmaps", 10, stage.waker, stage.written), Subscription(99)
    fast, of_pods = stage.start(Client()), stage.join(Subscription(99))
    with maps.groups.joined(Interest(), of_maps):
        maps.apply("d/a", 1, OBJECT)
        for _ in range(11):
            assert not of_pods.closed
            stage.write("d/a", pod("n" * 10_000))
            await trio.sleep(1)
        assert (of_pods.closed, of_maps.closed) == (True, False)
        maps.apply("d/a", 13, OBJECT)
        await trio.sleep(1)
    assert of_maps.closed
    assert fast.seen == list(range(1, 12))


async def test_only_a_large_audience_rests(
    stage: Stage, autojump_clock: trio.testing.MockClock
) -> None:
    """A write every millisecond; two hundred watchers are served every fifteen."""
    many = [stage.start(Client()) for _ in range(200)]
    single = stage.start(Client(), wanting("d/"))
    await trio.sleep(1)
    for count in range(1, 101):
        stage.write()
        await trio.sleep(1e-3)
        assert len(single.seen) == count
        assert len(many[-1].seen) >= max(1, count - 15)
    await trio.sleep(0.01)
    assert {(len(each.seen), each.direct) for each in many} == {(100, 8)}


async def test_news_are_told_at_once_or_together(autojump_clock: trio.testing.MockClock) -> None:
    """Sending takes 10 ms here; a write comes every 2 ms, followed by a long pause."""
    waker = Dispatcher()
    rounds: list[tuple[float, list[float]]] = []
    news: list[float] = []

    class Crowd:
        rests_until = 0.0

        def tell(self) -> Iterator[None]:
            rounds.append((trio.current_time(), news.copy()))
            news.clear()
            for _ in range(100):
                autojump_clock.jump(1e-4)
                yield

    crowd = Crowd()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(waker.run)
        for wait in (1.0, *[2e-3] * 500, 1.0, 1.0):
            if not news:
                waker.add(crowd)
            news.append(trio.current_time())
            await trio.sleep(wait)
        nursery.cancel_scope.cancel()
    for at, events in (rounds[0], rounds[-1]):
        assert events == [at]
    busy = rounds[1:-1]
    assert sum(len(events) for _, events in busy) == 501
    assert 3 <= sum(len(events) for _, events in busy) / len(busy) <= 10
    assert max(at - min(events) for at, events in busy) < 0.03


async def test_changes_of_others_cost_a_watch_nothing(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An event is offered once to equal watches, and not to those that require other values."""
    offered: list[WatcherGroup] = []
    monkeypatch.setattr(WatcherGroup, "offer", lambda audience, _: offered.append(audience))
    for n in [*range(20)] * 2:
        stage.join(Subscription(1), wanting(f"{n}/"))
        stage.join(Subscription(1), wanting(f"0/{n}"))
        stage.join(Subscription(1), wanting(fields=f"spec.nodeName={n}"))
        stage.join(Subscription(1), wanting(labels=f"app=db,instance={n}"))
    stage.write("0/0", pod("0", app="db", instance="0"))
    assert [len(each.members) for each in offered] == [2, 2, 2, 2]


async def test_a_wait_that_was_interrupted_does_not_forget_half_an_event(
    autojump_clock: trio.testing.MockClock,
) -> None:
    subscription = Subscription(10)
    subscription.hand_over(b"rest")
    with trio.fail_after(1):
        assert await subscription.take() == []
