"""A watch of the store gets each of its events once and in order, or is told that it cannot."""

import random
from itertools import product
from types import SimpleNamespace

import pytest
import trio

from raftkv.base.streams import Flusher
from raftkv.errors import Compacted, InvalidRequest, TooManyRequests
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.steps import LargeRevision, finish
from raftkv.mvcc.watchers import WatchHub
from raftkv.outbox import DirectOutbox
from raftkv.server.client_sessions import DirectSession, Session
from raftkv.server.watch_streams import WatchStreams
from raftkv.wire import protocol
from raftkv.wire.framing import unpack
from raftkv.wire.protocol import ALL_WATCHES, BOOKMARKS, NO_DELETE, NO_PUT, PREV_KV, PROGRESS
from tests.raftkv.mvcc.twin import inside
from tests.raftkv.thresholds import shrink
from tests.safety.store_model import RandomStore
from tests.safety.test_mvcc import put


class Client(DirectOutbox):
    """Takes the place of a connection's outbox, and keeps its messages."""

    crowded = False

    def __init__(self, is_direct=True):
        super().__init__()
        self.session = DirectSession(1, None) if is_direct else Session(1, None, Flusher())
        self.session.outbox = self
        self.messages = []

    def add(self, message, size=0):
        self.messages.append(message)

    def add_packed(self, message):
        self.add(unpack(message))

    def pushes(self):
        messages, self.messages = self.messages, []
        return [tuple(message[1:4]) for message in messages if message[0] == 0]


class CheckingClient(Client):
    def __init__(self, model, is_direct):
        super().__init__(is_direct)
        self.model = model
        self.watches = {}

    def owed(self, watch, revision):
        return [
            (kind, pair, previous)
            for kind, pair, previous in self.model.events
            if watch.position < pair[3] <= revision
            and inside(pair[0], *watch.span)
            and not watch.options & (NO_PUT if kind == "put" else NO_DELETE)
        ]

    def add(self, message, size=0):
        if message[0]:
            return
        _, ids, kind, revision, *rest = message
        if ids == ALL_WATCHES:
            ids = [*self.watches]
        for number in [ids] if isinstance(ids, int) else ids:
            if kind == protocol.CANCELED:
                assert self.watches.pop(number).position + 1 < self.model.compacted
            else:
                self.advance(self.watches[number], revision, rest[0] if rest else [])

    def advance(self, watch, revision, rows):
        """A client resumes after this revision, so it must neither skip nor repeat an event."""
        assert watch.position <= revision <= self.model.revision
        for row, (kind, pair, previous) in zip(rows, self.owed(watch, revision), strict=True):
            assert (row[0], tuple(row[1])) == (kind, pair)
            if row[2] or pair[3] > self.model.compacted:
                assert (row[2] and tuple(row[2])) == (previous if watch.options & PREV_KV else None)
        watch.position = revision


def disturb(store, streams, client):
    rng = store.rng
    number = rng.randrange(4)
    match rng.choice(["watch", "watch", "watch", "cancel", "progress", "crowd", "tick"]):
        case "watch" if number not in client.watches:
            start = rng.choice([0, store.revision(), store.revision() + 3])
            options = rng.randrange(32) & rng.choice([31, PREV_KV | BOOKMARKS])
            span = store.span()
            try:
                streams.create(client.session, 1, [1, "watch", number, *span, start, options])
            except Compacted:
                assert 0 < start < store.model.compacted
            else:
                position = start - 1 if start else store.model.revision
                client.watches[number] = SimpleNamespace(
                    span=span, options=options, position=position
                )
        case "cancel":
            streams.cancel(client.session, 1, [1, "watch_cancel", number])
            client.watches.pop(number, None)
        case "progress":
            streams.ask_progress(client.session, 1, [1, "", rng.choice([number, ALL_WATCHES])])
        case "crowd":
            client.crowded = store.chance(0.4)
        case "tick":
            streams.tick()
            streams.progress_round()


@pytest.mark.parametrize("seed", range(20))
async def test_no_message_skips_or_repeats_an_event(seed, monkeypatch, nursery, autojump_clock):
    monkeypatch.setattr("trio._core._run._r", random.Random(seed))
    store = RandomStore(seed, monkeypatch)
    streams = WatchStreams(store.machine)
    clients = [CheckingClient(store.model, is_direct) for is_direct in (False, True)]
    nursery.start_soon(streams.tell)
    nursery.start_soon(streams.catch_up)

    async def pause():
        for client in clients:
            disturb(store, streams, client)
        if store.chance():
            await trio.lowlevel.checkpoint()

    for _ in range(60):
        if store.chance(0.06):
            store.machine = Machine.restore(store.machine.snapshot())
            for _ in range(store.rng.randrange(3)):
                finish(store.write())
            streams.replace_machine(store.machine)
        events = finish(store.write())
        if isinstance(events, LargeRevision):
            for _ in streams.notify_in_steps(events):
                await pause()
        elif events:
            streams.notify([*events])
        else:
            streams.compacted(store.model.compacted)
        await pause()
    for client in clients:
        client.crowded = False
    streams.tick()
    await trio.sleep(1)
    assert streams.behind == 0
    for client in clients:
        assert not any(client.owed(w, store.model.revision) for w in client.watches.values())
        streams.forget(client.session)
    assert len(streams) == len(streams.hub) == 0


class Member:
    def __init__(self):
        self.machine = Machine()
        self.streams = WatchStreams(self.machine)
        self.client = Client()

    def watch(self, number, key=b"a", start=0, options=0):
        self.streams.create(self.client.session, 1, [1, "watch", number, key, None, start, options])

    def put(self, key=b"a"):
        self.streams.notify(self.machine.execute(put(key))[1])


@pytest.mark.parametrize("asked", [7, ALL_WATCHES])
async def test_progress_of_a_slow_watch_is_sent_once_after_its_events(
    asked, nursery, autojump_clock
):
    member = Member()
    nursery.start_soon(member.streams.catch_up)
    member.watch(7)
    member.client.crowded = True
    member.put()
    member.put(b"b")
    member.streams.ask_progress(member.client.session, 1, [1, "watch_progress", asked])
    for expected in ([], [([7], "events", 2), (asked, "progress", 3)], []):
        member.streams.tick()
        await trio.sleep(1)
        assert member.client.pushes() == expected
        member.client.crowded = False


@pytest.mark.parametrize(("option", "kind"), [(PROGRESS, "progress"), (BOOKMARKS, "bookmark")])
def test_only_idle_watches_that_asked_for_it_are_told_the_revision(option, kind):
    member = Member()
    member.watch(1, b"a", options=option)
    member.watch(2, b"b", options=option)
    member.watch(3, b"b")
    member.put()
    member.streams.progress_round()
    assert member.client.pushes() == [([1], "events", 2), (2, kind, 2)]
    member.put(b"c")
    for crowded, expected in ((True, []), (False, [(1, kind, 3), (2, kind, 3)])):
        member.client.crowded = crowded
        member.streams.progress_round()
        assert member.client.pushes() == expected


def test_a_compaction_moves_only_the_bookmarks_that_it_has_passed():
    member = Member()
    for number in (1, 2, 3):
        member.watch(number, b"b", options=BOOKMARKS)
        member.put()
    member.streams.compacted(2)
    assert member.client.pushes() == [(1, "bookmark", 4)]
    member.streams.progress_round()
    assert member.client.pushes() == [(2, "bookmark", 4), (3, "bookmark", 4)]


def test_a_member_without_a_leader_ends_every_watch():
    member = Member()
    member.watch(1)
    member.watch(2, start=2)
    member.streams.no_leader()
    member.put()
    assert [push[:2] for push in member.client.pushes()] == [(1, "canceled"), (2, "canceled")]


@pytest.mark.parametrize(
    ("method", "arguments"),
    [
        *(("create", [n, b"a", None, s, 0]) for n, s in ((0, 0), (-1, 0), (1, -1), (1, "1"))),
        *((name, bad) for name in ("cancel", "ask_progress") for bad in ([], ["0"], [0, 0])),
    ],
)
def test_an_invalid_request_leaves_the_other_watches_alone(method, arguments):
    member = Member()
    member.watch(0)
    with pytest.raises(InvalidRequest):
        getattr(member.streams, method)(member.client.session, 1, [1, method, *arguments])
    member.put()
    assert member.client.pushes() == [([0], "events", 2)]


def test_every_request_is_answered():
    member = Member()
    member.watch(0)
    member.streams.cancel(member.client.session, 2, [2, "watch_cancel", 0])
    member.streams.ask_progress(member.client.session, 3, [3, "watch_progress", 0])
    assert [message[0] for message in member.client.messages] == [1, 2, 3]


async def test_history_and_rounds_are_sent_without_a_tick(monkeypatch, nursery, autojump_clock):
    shrink(monkeypatch, few_watches=1, history_revisions=1)
    member = Member()
    member.client = Client(is_direct=False)
    nursery.start_soon(member.streams.catch_up)
    nursery.start_soon(member.streams.tell)
    member.put()
    member.put()
    member.watch(1, start=2)
    member.watch(2)
    member.streams.ask_progress(member.client.session, 1, [1, "watch_progress", 1])
    await trio.sleep(1)
    assert member.client.pushes() == [(1, "events", 2), (1, "events", 3), (1, "progress", 3)]
    member.put()
    await trio.sleep(1)
    assert member.client.pushes() == [([2, 1], "events", 4)]


def test_a_connection_has_a_limit_on_its_open_watches(monkeypatch):
    monkeypatch.setattr("raftkv.server.watch_streams.WATCHES_PER_SESSION_MAX", 2)
    member = Member()
    member.watch(1)
    member.watch(2)
    with pytest.raises(TooManyRequests):
        member.watch(3)
    member.streams.cancel(member.client.session, 1, [1, "watch_cancel", 1])
    member.watch(3)
    assert len(member.streams) == 2


@pytest.mark.parametrize("asked", [7, ALL_WATCHES])
@pytest.mark.parametrize("is_closed", [False, True])
def test_progress_waits_for_a_future_start_unless_the_connection_closes(asked, is_closed):
    member = Member()
    member.watch(7, start=3)
    member.streams.ask_progress(member.client.session, 1, [1, "watch_progress", asked])
    if is_closed:
        member.streams.forget(member.client.session)
    member.put()
    member.streams.tick()
    assert member.client.pushes() == ([] if is_closed else [(asked, "progress", 2)])


def test_a_watch_without_options_gets_every_later_event_whoever_leaves():
    spans = [(b"ab",), (b"a", b"b"), (b"ab", b"ac"), (b"", b"\0"), (b"a", b"z")]
    for staying, leaving in product(spans, spans):
        machine = Machine()
        machine.execute(put(b"ab"))
        hub = WatchHub(machine)
        hub.add(1, *leaving)
        hub.add(2, *staying)
        hub.remove(1)
        hub.remove(1)
        assert hub.notify([]) == {}
        for command in (put(b"ab"), ["delete", b"ab", None, False]):
            (event,) = machine.execute(command)[1]
            assert hub.notify([event]) == {2: [event]}


@pytest.mark.parametrize(("revisions", "events"), [(2, 9), (9, 2)])
def test_history_comes_in_bounded_pieces(monkeypatch, revisions, events):
    shrink(monkeypatch, history_events=events)
    member = Member()
    for _ in range(5):
        member.put()
    hub = WatchHub(member.machine)
    hub.add(1, b"a", start_revision=2)
    pieces = [hub.history(1, revisions) for _ in range(3)]
    assert [(len(found), done) for found, done in pieces] == [(2, False), (2, False), (1, True)]


@pytest.mark.parametrize("options", [0, PREV_KV])
def test_a_stalled_reader_is_charged_for_the_values_that_it_keeps_alive(monkeypatch, options):
    shrink(monkeypatch, step_keys=2)
    sizes = []
    monkeypatch.setattr(Client, "add_large", lambda _, __, size: sizes.append(size))
    for is_stalled in (False, True):
        monkeypatch.setattr(Client, "holds_large", is_stalled, raising=False)
        member = Member()
        for key in b"abcde":
            member.streams.notify(
                member.machine.execute(["put", bytes([key]), b"xyz", 0, False])[1]
            )
        member.streams.create(member.client.session, 1, [1, "watch", 1, b"a", b"z", 0, options])
        _, events = member.machine.execute(["delete", b"a", b"z", False])
        finish(member.streams.notify_in_steps(events))
    assert sizes[1] - sizes[0] == (15 if options else 0)
