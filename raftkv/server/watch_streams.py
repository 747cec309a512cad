"""Watches of clients: sends new events, and history to watches that are behind.

Owns: the streams and the `WatchHub`. New events gather (`notify`) and one task sends them in rounds
(`tell`), unless there are only a few watches. Another task serves those that are behind
(`catch_up`).

An event is encoded once, and each connection gets it once for all its watches. After a round there
is a pause in proportion to the number of connections written to: writing to a thousand sockets
costs far more than the events themselves, so under load events are sent in fewer, larger messages.

A connection gets messages in the order of its outbox: created, then events by revision, then
progress. So a progress notification never precedes the events that it covers.

If the outbox of a connection is crowded, its watches fall behind. They then need only a cursor, and
read history when there is room again. If that history has been compacted, they end with Compacted.
No event is ever skipped. A large revision is encoded in steps before the next command is applied,
so its size alone never makes a watch fall behind.

The watches of closed connections are removed in steps, because any number may end at once.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from math import inf
from typing import Any

import attrs
import trio

from raftkv.base.kv import thresholds
from raftkv.base.kv.results import KIND, PAIR, VALUE, Event, revision_of
from raftkv.base.streams import Wakeup
from raftkv.errors import Compacted, InvalidRequest, KvError, NoLeader, TooManyRequests
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.steps import LargeRevision, Steps, slices
from raftkv.mvcc.watchers import Watch, WatchHub
from raftkv.server.arguments import WATCH_ARGUMENTS, only_argument
from raftkv.server.client_sessions import DirectSession, Session
from raftkv.server.steps import finish_steps
from raftkv.wire.framing import pack, pack_array_header
from raftkv.wire.protocol import (
    ALL_WATCHES,
    BOOKMARK_PUSH,
    BOOKMARKS,
    CANCELED,
    EVENTS,
    NO_DELETE,
    NO_PUT,
    PREV_KV,
    PROGRESS,
    PROGRESS_PUSH,
    error_result,
)

log = logging.getLogger(__name__)

WATCHES_PER_SESSION_MAX = 10_000
REFERENCE_BYTES = 8
RECEIVER_SECONDS = 0.0001
"""The pause after a round, per connection written to: 100 ms for a thousand.

It leaves CPU time for requests, and lets the next round send more events per write."""
IDLE_SECONDS = 0.002
"""Events that are further apart gain nothing from being gathered."""
PUSH_HEAD = b"\x95\x00"  # an array of 5 whose first item is 0
PACKED_EVENTS = pack(EVENTS)


@attrs.define(eq=False, slots=True)
class Stream:
    """One watch of one client."""

    watch: Watch
    session: Session
    client_id: int
    prev_kv: bool
    wants_progress: bool
    active: bool = False  # got events since the last progress notification was due
    bookmark: int | None = None  # the last one that was sent; None if the client wants none


Pushes = dict[tuple[Session, int, bool], tuple[Sequence[Event], list[Stream]]]
"""(connection, identity of the event list, prev_kv) -> the events and the watches that get them."""


class WatchStreams:
    """Serves the watches of all clients of one member."""

    def __init__(self, machine: Machine) -> None:
        self.hub = WatchHub(machine)
        self._streams: dict[int, Stream] = {}
        self._numbers = 0
        self._behind: dict[int, None] = {}
        self._progress_asked: dict[int, None] = {}
        self._common_asked: dict[Session, None] = {}
        self._abandoned: list[int] = []  # the watches of closed connections
        self._news: list[Event] = []  # applied, but not sent yet
        self._is_notifying = False  # The hub is ahead of what was sent, so progress must wait.
        self._news_came = Wakeup()
        self._idle_from = inf
        self._wakeup = Wakeup()

    def __len__(self) -> int:
        return len(self._streams)

    @property
    def behind(self) -> int:
        return len(self._behind)

    # --- requests of clients --------------------------------------------------------------------

    def create(self, session: Session, request_id: int, message: list[Any]) -> None:
        """Start a watch: `[id, "watch", watch id, key, end, start, options]`. Raises KvError."""
        if len(message) != 7:
            raise InvalidRequest(WATCH_ARGUMENTS)
        _, _, client_id, key, end, start, options = message
        if not (type(client_id) is type(start) is type(options) is int) or start < 0:
            raise InvalidRequest(WATCH_ARGUMENTS)
        if client_id in session.watches or client_id < 0:
            raise InvalidRequest(f"watch id {client_id} is in use on this connection")
        if len(session.watches) >= WATCHES_PER_SESSION_MAX:
            raise TooManyRequests(f"more than {WATCHES_PER_SESSION_MAX} watches on a connection")
        self._remove_abandoned(2)  # so that no client abandons watches faster than they are removed
        self._tell()  # a watch without start revision begins after all applied events
        self._numbers += 1
        watch = self.hub.add(
            self._numbers,
            key,
            end,
            start,
            prev_kv=bool(options & PREV_KV),
            no_put=bool(options & NO_PUT),
            no_delete=bool(options & NO_DELETE),
        )
        stream = Stream(
            watch, session, client_id, bool(options & PREV_KV), bool(options & PROGRESS)
        )
        if options & BOOKMARKS:
            stream.bookmark = watch.next_revision - 1
        self._streams[watch.id] = stream
        session.watches[client_id] = watch.id
        session.reply(request_id, [self.hub.revision])
        if not watch.synced:
            session.unsynced[watch.id] = None
        if watch.next_revision <= self.hub.revision:
            self._lag(watch.id)

    def cancel(self, session: Session, request_id: int, message: list[Any]) -> None:
        watch_id = session.watches.get(only_argument(message, int, "a watch id"))
        if watch_id is not None:
            self._remove(watch_id)
        session.reply(request_id, [self.hub.revision])

    def ask_progress(self, session: Session, request_id: int, message: list[Any]) -> None:
        client_id = only_argument(message, int, "a watch id")
        self._tell()
        watch_id = session.watches.get(client_id)
        session.reply(request_id, [self.hub.revision])
        if client_id == ALL_WATCHES:
            if not self._send_common_progress(session):
                self._common_asked[session] = None
        elif watch_id is not None and not self._send_progress(watch_id):
            self._progress_asked[watch_id] = None

    def forget(self, session: Session) -> None:
        self._common_asked.pop(session, None)
        self._abandoned += session.watches.values()
        if len(self._streams) <= thresholds.current.step_watches:
            self._remove_abandoned(len(self._abandoned))
        elif self._abandoned:
            self._wakeup.set()

    def _remove_abandoned(self, count: int) -> None:
        for _ in range(min(count, len(self._abandoned))):
            if (watch_id := self._abandoned.pop()) in self._streams:
                self._remove(watch_id)

    # --- sending --------------------------------------------------------------------------------

    def notify(self, events: Sequence[Event]) -> None:
        """Add new events after applying them. Revisions are complete and in order."""
        self._news += events
        if len(self._streams) <= thresholds.current.few_watches:
            self._tell()
        elif len(self._streams) <= thresholds.current.step_watches and self._is_idle():
            self._run_round()
        else:
            self._news_came.set()

    def _is_idle(self) -> bool:
        return self._idle_from < inf and trio.current_time() >= self._idle_from

    async def tell(self) -> None:
        """Send gathered events in rounds, until cancelled."""
        while True:
            await self._news_came.wait()
            await trio.sleep(self._run_round() * RECEIVER_SECONDS)

    def _run_round(self) -> int:
        """Send one round. If it was small, the next one after a pause need not wait for a task."""
        receivers = self._tell()
        self._idle_from = inf
        if receivers <= thresholds.current.few_watches:
            self._idle_from = trio.current_time() + IDLE_SECONDS
        return receivers

    def _tell(self) -> int:
        """Send one round. Returns the number of connections that got events."""
        if not self._news:
            return 0
        news, self._news = self._news, []
        pushes = self._route(self.hub.notify(news))
        packed: dict[tuple[int, bool], bytes] = {}
        singles: dict[tuple[int, bool], bytes] = {}
        for (session, identity, prev_kv), (matched, streams) in pushes.items():
            client_ids = [stream.client_id for stream in streams]
            if isinstance(session, DirectSession):
                session.push(client_ids, matched, prev_kv)
                continue
            body = packed.get((identity, prev_kv))
            if body is None:
                body = packed[identity, prev_kv] = _pack_events(matched, prev_kv, singles)
            session.outbox.add_packed(_push(client_ids, body))
        return len(pushes)

    def _route(self, matches: dict[int, Sequence[Event]]) -> Pushes:
        """Group watches that get the same message. Those of crowded connections fall behind."""
        pushes: Pushes = {}
        for watch_id, matched in matches.items():
            stream = self._streams.get(watch_id)
            if stream is None:
                continue
            if stream.session.outbox.crowded:
                self.hub.fall_behind(watch_id, revision_of(matched[0]))
                self._lag(watch_id)
                continue
            stream.active = True
            place = (stream.session, id(matched), stream.prev_kv)
            push = pushes.get(place)
            if push is None:
                pushes[place] = (matched, [stream])
            else:
                push[1].append(stream)
        return pushes

    def notify_in_steps(self, events: LargeRevision) -> Steps[None]:
        """Send a large revision. No command may be applied between the steps."""
        assert not self._is_notifying  # The applier runs the steps of one command at a time.
        self._tell()
        self._is_notifying = True
        yield from self._send_in_steps(self._route((yield from self.hub.notify_in_steps(events))))
        self._is_notifying = False
        self._answer_askers()

    def _send_in_steps(self, pushes: Pushes) -> Steps[None]:
        """Send long lists of events, except to watches that are cancelled between the steps."""
        stripped: dict[int, list[Event]] = {}
        packed: dict[int, bytes] = {}
        value_bytes: dict[int, int] = {}
        # Rows only refer to the store's values, but unread rows keep them alive after a compaction.
        stalled = {
            session
            for session, _, _ in pushes
            if isinstance(session, DirectSession) and session.outbox.holds_large
        }
        for (session, identity, prev_kv), (matched, streams) in pushes.items():
            if not prev_kv and identity not in stripped:
                stripped[identity] = yield from _without_previous(matched)
            rows = matched if prev_kv else stripped[identity]
            if not isinstance(session, DirectSession) and id(rows) not in packed:
                packed[id(rows)] = yield from _pack_in_steps(rows)
            if session in stalled and id(rows) not in value_bytes:
                value_bytes[id(rows)] = yield from _count_value_bytes(rows)
            client_ids = [each.client_id for each in streams if each.watch.id in self._streams]
            if not client_ids:
                continue
            if isinstance(session, DirectSession):
                message = [0, client_ids, EVENTS, revision_of(rows[-1]), rows]
                retained = value_bytes[id(rows)] if session in stalled else 0
                session.outbox.add_large(message, REFERENCE_BYTES * len(rows) + retained)
            else:
                session.outbox.add_packed(_push(client_ids, packed[id(rows)]))
                yield

    def replace_machine(self, machine: Machine) -> None:
        """Switch to an installed snapshot. Watches continue at their revision."""
        assert not self._is_notifying  # A snapshot is installed only between two commands.
        self._tell()
        for watch in self.hub.replace_machine(machine):
            self._lag(watch.id)
        # The hub syncs a watch that has read all history, but `_step` may still be sending that.
        for watch_id in self._behind:
            self.hub.fall_behind(watch_id, self._streams[watch_id].watch.next_revision)

    def _lag(self, watch_id: int) -> None:
        self._behind[watch_id] = None
        self._streams[watch_id].session.unsynced[watch_id] = None
        self._wakeup.set()

    async def catch_up(self) -> None:
        """Remove abandoned watches and serve those that are behind, in steps, until cancelled."""
        while True:
            await self._wakeup.wait()
            moved = True
            while moved:
                moved = False
                while self._abandoned:
                    self._remove_abandoned(thresholds.current.step_watches)
                    await trio.lowlevel.checkpoint()
                for watch_id in list(self._behind):
                    if watch_id in self._behind and await finish_steps(self._step(watch_id)):
                        moved = True
                        await trio.lowlevel.checkpoint()

    def _step(self, watch_id: int) -> Steps[bool]:
        """Send one piece of history to a watch. False if its connection has no room."""
        stream = self._streams[watch_id]
        if stream.session.outbox.crowded:
            return False
        try:
            events, synced = self.hub.history(watch_id, thresholds.current.history_revisions)
        except Compacted as error:
            self._end(watch_id, error)
            return True
        if len(events) > thresholds.current.history_events:
            # The watch stays behind, so that newer events cannot overtake these.
            self.hub.fall_behind(watch_id, stream.watch.next_revision)
            yield from self._send_in_steps(self._route({watch_id: events}))
            return True
        if events:
            stream.active = True
            if isinstance(stream.session, DirectSession):
                stream.session.push([stream.client_id], events, stream.prev_kv)
            else:
                body = _pack_events(events, stream.prev_kv, {})
                stream.session.outbox.add_packed(_push([stream.client_id], body))
        if synced or stream.watch.next_revision > self.hub.revision:
            self._behind.pop(watch_id, None)
            self._send_asked_progress([watch_id], [stream.session])
        return True

    def _answer_askers(self) -> None:
        self._send_asked_progress(list(self._progress_asked), list(self._common_asked))

    def _send_asked_progress(self, watch_ids: list[int], sessions: list[Session]) -> None:
        for watch_id in watch_ids:
            if watch_id in self._progress_asked and self._send_progress(watch_id):
                del self._progress_asked[watch_id]
        for session in sessions:
            if session in self._common_asked and self._send_common_progress(session):
                del self._common_asked[session]

    def _send_progress(self, watch_id: int) -> bool:
        """Send a watch's progress. False if it is behind, so that events are still missing."""
        revision = self.hub.progress((watch_id,))
        if revision is None or self._is_notifying:
            return False
        stream = self._streams[watch_id]
        stream.session.outbox.add([0, stream.client_id, PROGRESS_PUSH, revision])
        return True

    def _send_common_progress(self, session: Session) -> bool:
        """Send the common progress of all watches of a connection.

        False if any of them is behind, or starts at a future revision. etcd's Go client resumes
        after the last progress that it got, even if that is before the watch's start (etcd#20221).
        """
        while session.unsynced:
            watch_id, _ = session.unsynced.popitem()
            if not self._streams[watch_id].watch.synced:
                session.unsynced[watch_id] = None
                return False
        if self._is_notifying:
            return False
        session.outbox.add([0, ALL_WATCHES, PROGRESS_PUSH, self.hub.revision])
        return True

    # --- time -----------------------------------------------------------------------------------

    def tick(self) -> None:
        """Retry watches that are behind, as their connections may have room again."""
        if self._behind:
            self._wakeup.set()
        self._answer_askers()

    def progress_round(self) -> None:
        """Send progress to all idle watches that requested it."""
        for watch_id, stream in self._streams.items():
            if stream.wants_progress and not stream.active and not stream.session.outbox.crowded:
                self._send_progress(watch_id)
            if not stream.active:
                self._send_bookmark(stream)
            stream.active = False

    def compacted(self, revision: int) -> None:
        """Move watches past a compaction, so that they can still resume at another member."""
        self._tell()
        assert revision <= self.hub.revision  # It is applied, and `_tell` has sent all up to it.
        for stream in self._streams.values():
            if stream.bookmark is not None and stream.bookmark < revision:
                self._send_bookmark(stream)

    def _send_bookmark(self, stream: Stream) -> None:
        if stream.bookmark is None or self._is_notifying or stream.session.outbox.crowded:
            return
        revision = self.hub.progress((stream.watch.id,))
        if revision is not None and revision > stream.bookmark:
            assert stream.watch.synced  # The hub reports no progress while events are missing.
            stream.bookmark = revision
            stream.session.outbox.add([0, stream.client_id, BOOKMARK_PUSH, revision])

    def no_leader(self) -> None:
        """End all watches, so that their clients connect to another member."""
        if self._streams:
            log.warning("no leader, ending watches=%d", len(self._streams))
        for watch_id in list(self._streams):
            self._end(watch_id, NoLeader())

    def _end(self, watch_id: int, error: KvError) -> None:
        stream = self._streams[watch_id]
        stream.session.outbox.add([0, stream.client_id, CANCELED, error_result(error)])
        self._remove(watch_id)

    def _remove(self, watch_id: int) -> None:
        stream = self._streams.pop(watch_id)
        # `create` refuses a client's ID while it is in use, so the two tables mirror each other.
        assert stream.session.watches[stream.client_id] == watch_id
        del stream.session.watches[stream.client_id]
        stream.session.unsynced.pop(watch_id, None)
        self.hub.remove(watch_id)
        self._behind.pop(watch_id, None)
        self._progress_asked.pop(watch_id, None)


def _push(client_ids: list[int], body: bytes) -> bytes:
    """A message with events for one watch, or for several of the same connection."""
    return PUSH_HEAD + pack(client_ids if client_ids[1:] else client_ids[0]) + PACKED_EVENTS + body


def _without_previous(events: Sequence[Event]) -> Steps[list[Event]]:
    rows: list[Event] = []
    for part in slices(events):
        if rows:
            yield
        rows += [(kind, pair, None) for kind, pair, _ in part]
    return rows


def _count_value_bytes(events: Sequence[Event]) -> Steps[int]:
    size = 0
    for part in slices(events):
        size += sum(len(pair[VALUE]) + (len(old[VALUE]) if old else 0) for _, pair, old in part)
        yield
    return size


def _pack_in_steps(events: Sequence[Event]) -> Steps[bytes]:
    """Encode events in steps, in the format of `_pack_events`."""
    parts = [pack(revision_of(events[-1])), pack_array_header(len(events))]
    for part in slices(events):
        parts.append(b"".join(map(pack, part)))
        yield
    return b"".join(parts)


def _pack_events(
    events: Sequence[Event], prev_kv: bool, singles: dict[tuple[int, bool], bytes]
) -> bytes:
    """The last revision and the array of events, as encoded in a push message.

    `singles`: cache of encoded events, shared by several lists.
    """
    parts = [pack(revision_of(events[-1])), pack_array_header(len(events))]
    for event in events:
        place = (id(event), prev_kv)
        single = singles.get(place)
        if single is None:
            single = pack(event if prev_kv else (event[KIND], event[PAIR], None))
            singles[place] = single
        parts.append(single)
    return b"".join(parts)
