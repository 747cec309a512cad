"""Handles watch requests: their starting revision, format and duration.

Events are encoded once per format and shared by all watches that use it. A watch that is too slow
is closed, and its client lists again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from math import inf

import orjson
import trio

from k8slite.api.encoding.protobuf_writer import encode, enveloped, watch_frame
from k8slite.api.kinds import KIND, Kind
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError, not_acceptable, too_old_resource_version
from k8slite.apiserver.http.message import StreamResponse, Writer, chunk
from k8slite.apiserver.request.accept import JSON_TYPE, PROTOBUF_TYPE, YAML_TYPE
from k8slite.apiserver.request.call import Call, Context
from k8slite.apiserver.request.custom_versions import prepare, with_current_schema
from k8slite.apiserver.request.negotiation import NegotiatedFormat, message, negotiate
from k8slite.apiserver.request.options import ListOptions, list_options
from k8slite.apiserver.streaming.watch_socket import over_websocket
from k8slite.apiserver.watching.cache import KindCache
from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.events import ADDED, DELETED, Event, Filter, Interest, Pair
from k8slite.apiserver.watching.subscription import Connection, Subscription
from k8slite.apiserver.watching.watcher_groups import WatcherGroup, pieces
from k8slite.streaming.upgrade import is_websocket

_INITIAL_EVENTS_END = "k8s.io/initial-events-end"
LAST_BOOKMARK_SECONDS = 2
"""So long before its timeout a watch gets a bookmark, from which the client's next one begins."""


async def watch(call: Call) -> StreamResponse:
    """Respond with a stream of events.

    Errors at the start are ordinary responses, but an unusable resourceVersion is an ERROR event.
    """
    form = negotiate(call)
    if call.request.answer_type == YAML_TYPE:  # YAML cannot be streamed
        own = form.style == "json" and call.kind.resource not in KIND
        streams = (JSON_TYPE,) if own else (JSON_TYPE, PROTOBUF_TYPE)
        raise not_acceptable([f"{media};stream=watch" for media in streams])
    options = list_options(call, call.kind, watch=True)
    watch_cache, context = call.context.watch_cache, call.context
    watch_cache.refuse_if_stale()
    version = options.resource_version
    too_new: ApiError | None = None
    if version is None:
        await watch_cache.wait_fresh()
    elif version and options.send_initial_events:
        try:
            await watch_cache.wait_at_least(version)
        except ApiError as error:
            too_new = error
    scope = _scope(call, options)
    watch_cache.cache(call.kind).check(scope)
    selection = None if options.selection.empty else options.selection
    late_selection = None
    if selection is not None and selection.converts is not None:
        selection, late_selection = None, selection
    seconds = options.timeout_seconds
    if not seconds:
        low = context.config.watch_seconds_min
        seconds = int(low + context.host.rng.random() * low)

    async def run(writer: Writer) -> None:
        if context.connections.closing or watch_cache.is_stale:
            return  # the other watches have just been ended
        # Subscribe only when the client has got the response's head, so that nothing leaks if it
        # left.
        cache = watch_cache.cache(call.kind)
        past = _past(call, cache, scope, options)
        if too_new is not None or past is None:
            refusal = too_new or too_old_resource_version(version or 0, cache.floor)
            await writer.send(_frame(form, "ERROR", orjson.dumps(refusal.to_status())))
            return
        subscription = Subscription(
            context.config.watch_queue_events_max, bookmarks=options.bookmarks
        )
        subscription.after = version or 0
        stream = _Stream(context, form, call.kind, writer, subscription, late_selection)
        interest = Interest(scope, selection, stream.look)
        marks_end = watch_cache.revision if options.send_initial_events and options.bookmarks else 0
        with cache.groups.joined(interest, subscription) as group:
            await stream.run(group, interest.select(past), marks_end, seconds)

    answer = StreamResponse(200, run, _BINARY if form.binary else b"application/json")
    if is_websocket(call.request.headers):
        answer = over_websocket(call.request.headers, answer, is_protobuf=form.binary)
    context.metrics.watches_started.add()
    return answer


def _scope(call: Call, options: ListOptions) -> str:
    """Return the narrowest scope that covers a watch. See `Entry.scopes`."""
    if call.kind.namespaced and not call.namespace:
        return ""
    prefix = f"{call.namespace}/" if call.kind.namespaced else ""
    return prefix + (call.info.name or options.selection.fields.required("metadata.name") or "")


def _past(call: Call, cache: KindCache, scope: str, options: ListOptions) -> Iterator[Event] | None:
    """Return the events to begin with, not yet filtered. None if the history is too short."""
    version, initial = options.resource_version, options.send_initial_events
    if initial or (initial is None and not version):
        return _as_added(call, cache, scope)
    return cache.history(version) if version else iter(())


def _as_added(call: Call, cache: KindCache, scope: str) -> Iterator[Event]:
    found: Iterable[Entry] = ()
    if not scope or scope.endswith("/"):
        found = cache.select(scope)
    elif scope in cache.entries:
        found = (cache.entries[scope],)
    for entry in with_current_schema(call.context, call.kind, found):
        event = Event(ADDED, entry, None)
        event.encoded = None  # no other watch gets it
        yield event


_BINARY = f"{PROTOBUF_TYPE};stream=watch".encode()


def _frame(form: NegotiatedFormat, type_: str, body: bytes) -> bytes:
    """Encode an event. `body` is the JSON of its object. Type ERROR ends the watch."""
    if form.binary:
        return chunk(watch_frame(type_, encode(orjson.loads(body)) or b""))
    return chunk(b'{"type":"%b","object":%b}\n' % (type_.encode(), body))


class _Stream:
    """Writes the events of a subscription to the response."""

    def __init__(
        self,
        context: Context,
        form: NegotiatedFormat,
        kind: Kind,
        writer: Writer,
        subscription: Subscription,
        late_selection: Filter | None,
    ) -> None:
        self._context = context
        self._now = context.now
        self._late_selection = late_selection
        self._form = form
        self._kind = kind
        self._writer = writer
        self._subscription = subscription
        self._first = form.style == "table"
        look: tuple[str | bool, ...] = (kind.group, kind.version, form.style, form.version)
        self.look = (*look, form.include_object, form.binary)
        """Watches with equal values share encoded events."""
        self._sending = False

    async def run(
        self, group: WatcherGroup, initial: list[Pair], marks_end: int, seconds: float
    ) -> None:
        """Send events for the given duration, or until the subscription is closed.

        Raises BrokenResourceError if that happens in the middle of a write.
        """
        deadline = trio.current_time() + seconds
        bookmark_at = deadline - LAST_BOOKMARK_SECONDS if seconds > LAST_BOOKMARK_SECONDS else inf
        try:
            with trio.move_on_at(deadline):
                await self._begin(initial, marks_end)
                await self._follow(until=bookmark_at)
                group.offer_bookmark(self._context.watch_cache.revision, (self._subscription,))
                await self._follow(until=inf)
        except ApiError as error:  # a conversion webhook failed
            await self._writer.send(_frame(self._form, "ERROR", orjson.dumps(error.to_status())))
        if self._sending or self._subscription.unsent is not None:
            raise trio.BrokenResourceError("the watch timed out in the middle of a write")

    async def _begin(self, initial: list[Pair], marks_end: int) -> None:
        await self._send_events(initial)
        initial.clear()  # or these objects would stay in memory as long as the watch
        if marks_end:
            await self._send(self._bookmark(marks_end, initial=True))

    async def _follow(self, until: float) -> None:
        """Send new events until the deadline, without interrupting a write in progress."""
        subscription = self._subscription
        connection = Connection(self._encode_all, self._writer.send_now)
        while not subscription.closed:
            # A table's first event has the columns, and a conversion may have to wait.
            shares_bytes = not (self._first or self._kind.stored_as)
            with trio.move_on_at(until) as waiting:
                events = await subscription.take(connection if shares_bytes else None)
            if waiting.cancelled_caught:
                return
            if subscription.unsent is not None:
                rest, subscription.unsent = subscription.unsent, None
                await self._send_rest(rest)
            if events:
                await self._send_events(events)
            elif revision := subscription.take_bookmark():
                await self._send(self._bookmark(revision))

    async def _send_events(self, events: list[Pair]) -> None:
        if self._kind.stored_as and events:
            events = await self._converted(events)
        for piece in pieces(events):
            await self._send(self._encode_all(piece))
            await trio.lowlevel.checkpoint()

    async def _converted(self, events: list[Pair]) -> list[Pair]:
        """Convert the events' objects to the requested version, then apply selectors that need it.

        Raises ApiError 500.
        """
        pairs = [(event.entry, event.previous) for _, event in events]
        await prepare(
            self._context, self._kind, [e for pair in pairs for e in pair if e is not None]
        )
        late = self._late_selection
        if late is None:
            return events
        return Interest(filter=late).select(event for _, event in events)

    async def _send(self, framed: bytes) -> None:
        """Write, but give up if the subscription is closed because the client is too slow."""
        subscription = self._subscription
        if subscription.closed:
            raise trio.BrokenResourceError("the watcher was too slow")
        rest = self._writer.send_now(framed)
        if rest is not None:
            await self._send_rest(rest)

    async def _send_rest(self, rest: bytes) -> None:
        subscription = self._subscription
        self._sending = True
        with trio.CancelScope() as subscription.sending:
            await self._writer.send(rest)
        self._sending = False
        if subscription.sending.cancelled_caught:
            raise trio.BrokenResourceError("the watcher was too slow")

    def _encode_all(self, events: list[Pair]) -> bytes:
        return b"".join([self._encode(*pair) for pair in events])

    def _encode(self, type_: str, event: Event) -> bytes:
        with_columns = self._first
        self._first = False
        key = self.look, type_
        encoded = None if with_columns else event.encoded
        if encoded is not None and (found := encoded.get(key)) is not None:
            return found
        form = self._form
        kind = self._kind
        entry = _shown(type_, event)
        if form.uses_messages(kind):
            body = enveloped(kind.api_version, kind.kind, message(kind, entry))
            framed = chunk(watch_frame(type_, body))
        else:
            body = form.event_object(kind, entry, self._now(), columns=with_columns)
            framed = _frame(form, type_, body)
        if encoded is not None:
            encoded[key] = framed
        return framed

    def _bookmark(self, revision: int, *, initial: bool = False) -> bytes:
        metadata: Obj = {"resourceVersion": str(revision)}
        if initial:
            metadata["annotations"] = {_INITIAL_EVENTS_END: "true"}
        body = self._form.bookmark(self._kind, metadata)
        return _frame(self._form, "BOOKMARK", orjson.dumps(body))


def _shown(type_: str, event: Event) -> Entry:
    """Return the object to send.

    If it no longer matches the selector, its previous state is sent.
    """
    previous = event.previous
    if type_ is not DELETED or event.type is DELETED or previous is None:
        return event.entry
    return previous.at(event.revision)
