"""The watchers of a kind, grouped by what they want to see.

An event is matched and encoded once for each group, however many members that has. Groups are
indexed by what their selectors require, so the pod of one node costs nothing for the kubelets of
the others. The Dispatcher decides when they are served. Nothing here waits for a client.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from math import inf

from k8slite.apiserver.watching.dispatcher import Dispatcher
from k8slite.apiserver.watching.events import Attribute, Event, Interest, Pair, seen_as
from k8slite.apiserver.watching.subscription import Connection, Subscription
from k8slite.recovery import RECOVERABLE

SENT_BYTES_MAX = 64 * 1024
"""The most that is written to a client at a time, and so what one that does not read can hold."""

Place = tuple[str, Attribute | None, str | None]
"""A scope, and an attribute with its required value if there is one."""


def pieces(events: list[Pair]) -> Iterator[list[Pair]]:
    """Split events into pieces for one write each."""
    begin = size = 0
    for end, (_, event) in enumerate(events, 1):
        size += len(event.entry.body)
        if size >= SENT_BYTES_MAX or end == len(events):
            yield events[begin:end]
            begin, size = end, 0


class WatcherGroup:
    """Watchers with the same interest.

    In a round, each gets everything that arrived before its turn, in one write. Members that are
    busy (with the initial events, or a full socket) get the events in their own queue.
    """

    def __init__(self, dispatcher: Dispatcher, interest: Interest, place: Place) -> None:
        self.place = place
        self.members: dict[Subscription, int] = {}
        """Each with the number of the next event to send."""
        self.rests_until = -inf
        self._dispatcher = dispatcher
        self._filter = interest.filter
        self._news: list[Pair] = []
        """Events that some member has not yet got."""
        self._count = 0
        """The number of events so far."""
        self._bookmarks: dict[Subscription, int] = {}

    def join(self, member: Subscription) -> None:
        """Add a member. It gets all later events."""
        self.members[member] = self._count

    def leave(self, member: Subscription) -> None:
        del self.members[member]
        self._bookmarks.pop(member, None)

    def offer(self, event: Event) -> None:
        """Queue an event of the group's scope for the next round, if the members see it."""
        if seen := seen_as(self._filter, event):
            self._news.append((seen, event))
            self._count += 1
            self._dispatcher.add(self)

    def offer_bookmark(self, revision: int, members: Iterable[Subscription]) -> None:
        """Queue a bookmark for these members only, since later ones may have seen newer events."""
        self._bookmarks |= dict.fromkeys(members, revision)
        self._dispatcher.add(self)

    def tell(self) -> Iterator[None]:
        """Deliver pending events to each watcher in the group. See `Dispatchable`."""
        members, known_to_all = self.members, self._count
        parcel = _Parcel([])
        numbers = (0, 0)
        for member in list(members):
            end = self._count
            first = members.get(member, end)  # it may have left during this round
            if first < end:
                members[member] = end
                if numbers != (first, end):
                    parcel = _Parcel(self._news[first - end :])
                    numbers = (first, end)
                parcel.deliver(member)
            if member in self._bookmarks:
                member.offer_bookmark(self._bookmarks.pop(member))
            yield
        del self._news[: len(self._news) - (self._count - known_to_all)]


class _Parcel:
    """Consecutive events, which are encoded when the first member needs them."""

    def __init__(self, events: list[Pair]) -> None:
        self._events = events
        self._framed: list[tuple[int, bytes]] = []

    def deliver(self, member: Subscription) -> None:
        """Write as many events as the socket accepts, and queue the rest."""
        events, connection, sent = self._events, member.idle, 0
        if connection is not None and member.after < events[0][1].revision:
            for count, framed in self._framed or self._frame(connection):
                sent += count
                member.latest = events[sent - 1][1].revision
                if (unsent := connection.send_now(framed)) is not None:
                    member.hand_over(unsent)
                    break
        for pair in events[sent:]:
            member.put(pair)

    def _frame(self, connection: Connection) -> list[tuple[int, bytes]]:
        """Frame the events once for all watchers.

        If that fails, each watcher's task retries by itself, so an error ends only its connection.
        """
        with suppress(*RECOVERABLE):
            self._framed = [(len(each), connection.frame(each)) for each in pieces(self._events)]
        return self._framed


class WatcherGroups:
    """All watchers of one kind."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher = dispatcher
        self._all: dict[Interest, WatcherGroup] = {}
        self._index: defaultdict[Place, list[WatcherGroup]] = defaultdict(list)
        self._attributes: defaultdict[str, Counter[Attribute | None]] = defaultdict(Counter)
        """For each scope, the attributes by which groups are indexed."""

    def members(self) -> list[Subscription]:
        return [member for group in self._all.values() for member in group.members]

    @contextmanager
    def joined(self, interest: Interest, member: Subscription) -> Iterator[WatcherGroup]:
        """Subscribe to all new events of this interest for the duration of the block."""
        group = self._all.get(interest) or self._add(interest)
        group.join(member)
        try:
            yield group
        finally:
            group.leave(member)
            if not group.members:
                self._remove(interest)

    def _add(self, interest: Interest) -> WatcherGroup:
        scope = interest.scope
        required = () if interest.filter is None else interest.filter.required()
        places: list[Place] = [(scope, *each) for each in required] or [(scope, None, None)]
        # Of `app=db,instance=7`, the value that fewer others require is likely the rarer one.
        place = min(places, key=lambda each: len(self._index.get(each, ())))
        group = self._all[interest] = WatcherGroup(self._dispatcher, interest, place)
        self._index[place].append(group)
        self._attributes[scope][place[1]] += 1
        return group

    def _remove(self, interest: Interest) -> None:
        group = self._all.pop(interest)
        scope, attribute, _ = place = group.place
        self._index[place].remove(group)
        if not self._index[place]:
            del self._index[place]
        self._attributes[scope] -= Counter([attribute])
        if not self._attributes[scope]:
            del self._attributes[scope]

    def offer(self, event: Event) -> None:
        """Pass an event to the groups that selected the object before it, or select it now."""
        if not self._all:
            return
        for place in self._places(event):
            for group in self._index.get(place, ()):
                group.offer(event)

    def _places(self, event: Event) -> Iterator[Place]:
        for scope in event.entry.scopes:
            for attribute in self._attributes.get(scope, ()):
                if attribute is None:
                    yield scope, None, None
                    continue
                value = attribute.of(event.entry)
                yield scope, attribute, value
                if event.previous is not None and (old := attribute.of(event.previous)) != value:
                    yield scope, attribute, old

    def bookmark(self, revision: int) -> None:
        """Send a bookmark to all watchers that want them."""
        for group in self._all.values():
            group.offer_bookmark(revision, group.members)

    def close(self) -> None:
        """End all present watches."""
        for member in self.members():
            member.close()
