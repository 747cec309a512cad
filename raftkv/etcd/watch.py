"""The Watch service. One call can have many watches.

Each call has its own session with the member. If the client does not read, the member notices that
as with its own clients: the watches fall behind, read history later, and end if it was compacted.
So events are not buffered here.

One task handles requests of the client, another the messages of the member. The latter sends
responses in the member's order: created before events, and progress after the events that it
covers. While it has nothing to do, the member sends small responses itself, which is sooner.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Any, Final

import attrs
import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import PREFIX, Parts
from raftkv.base.grpc.server_call import Call
from raftkv.base.grpc.service import Method
from raftkv.base.kv import thresholds
from raftkv.base.kv.results import KEY, MOD_REVISION, VALUE, Event, revision_of
from raftkv.base.nursery import only_error
from raftkv.errors import AuthError, Compacted, KvError, NoLeader, Unavailable
from raftkv.etcd.member import Member, Session
from raftkv.etcd.translate import event
from raftkv.wire.grpc_errors import rpc_error
from raftkv.wire.protocol import (
    ALL_WATCHES,
    CANCELED,
    EVENTS,
    NO_DELETE,
    NO_PUT,
    PREV_KV,
    PROGRESS,
    error_of,
    is_error,
)

NO_WATCH: Final = -1
"""Watch id in responses that concern no watch, or all of them."""
DUPLICATE_ID: Final = "mvcc: duplicate watch ID provided on the WatchStream"
EMPTY_RANGE: Final = "mvcc: watcher range is empty"
UNKNOWN_FILTER: Final = "etcdserver: unknown filter of a watch"
FILTERS: Final = {0: NO_PUT, 1: NO_DELETE}
EVENT_BYTES: Final = 128
"""An upper bound for the encoding of an event without its keys and values."""
EVENT_BYTES_MIN: Final = 8
ID_BYTES_MAX: Final = 11
WatchResponse: Final = MESSAGES["WatchResponse"]


def watch_methods(member: Member) -> dict[str, Method]:
    encoder = EventEncoder()

    async def watch(call: Call) -> None:
        await member.in_time(member.wait_started())
        await member.caught_up()
        with member.local.sessions.direct() as session:
            await WatchCall(call, member, session, encoder).run()

    return {
        "/etcdserverpb.Watch/Watch": Method(
            MESSAGES["WatchRequest"], member.led(watch, streams=True), streams=True
        )
    }


@attrs.define(eq=False, slots=True)
class Watching:
    """An active watch, with the `id` that the client knows it by."""

    id: int
    fragment: bool
    id_field: bytes = attrs.field(init=False)
    """The id, encoded as a field of a response."""

    def __attrs_post_init__(self) -> None:
        self.id_field = WatchResponse(watch_id=self.id).SerializeToString()


class EventEncoder:
    """Encodes events as fields of a response. It keeps the latest, since many streams need them."""

    def __init__(self) -> None:
        self._known: dict[tuple[str, bytes, int, bool], bytes] = {}
        self._size = 0

    def encode(self, rows: Sequence[Event]) -> bytes:
        if self._size > thresholds.current.batch_bytes:
            self._known.clear()
            self._size = 0
        return b"".join(map(self._field, rows))

    def _field(self, row: Event) -> bytes:
        kind, pair, previous = row
        identity = kind, pair[KEY], pair[MOD_REVISION], previous is None
        field = self._known.get(identity)
        if field is None:
            field = self._known[identity] = WatchResponse(events=[event(row)]).SerializeToString()
            self._size += len(field) + EVENT_BYTES
        return field


class WatchCall:
    """One call of the service.

    Watches have separate numbers in the session with the member, since a client may choose any id,
    and may reuse ids.
    """

    def __init__(self, call: Call, member: Member, session: Session, encoder: EventEncoder) -> None:
        self._encoder = encoder
        self._call = call
        self._session = session
        self._member = member
        self._watches: dict[int, Watching] = {}  # by number
        self._numbers: dict[int, int] = {}  # client's id -> number
        self._asked: dict[int, tuple[str, int]] = {}  # request id -> operation, number
        self._requests = 1
        self._watch_numbers = 0
        self._next_id = 0
        self._revision = member.local.revision
        session.deliver = self._send_at_once

    async def run(self) -> None:
        """Run until the client ends the call or the member stops. Raises GrpcError."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._take_requests)
                nursery.start_soon(self._tell)
        except BaseExceptionGroup as group:
            raise only_error(group) from None

    # --- requests of the client -----------------------------------------------------------------

    async def _take_requests(self) -> None:
        while (request := await self._call.receive()) is not None:
            kind = request.WhichOneof("request_union")
            if kind != "cancel_request":
                await self._member.caught_up()
            if kind == "create_request":
                await self._create(request.create_request)
            elif kind == "cancel_request":
                number = self._numbers.pop(request.cancel_request.watch_id, None)
                if number is not None:
                    await self._ask(number, "watch_cancel", number)
            elif kind == "progress_request":
                await self._ask(ALL_WATCHES, "watch_progress", ALL_WATCHES)

    async def _create(self, request: Any) -> None:
        key, end, id_ = request.key or b"\0", request.range_end or None, request.watch_id
        refusal = ""
        if request.start_revision < 0:
            refusal = Compacted.text
        elif end is not None and end != b"\0" and key >= end:
            refusal = EMPTY_RANGE
        elif any(each not in FILTERS for each in request.filters):
            refusal = UNKNOWN_FILTER
        elif id_ and id_ in self._numbers:
            refusal = DUPLICATE_ID
        if refusal:
            await self._refuse(refusal)
            return
        await self._session.send([1, "token", await self._member.identify(self._call)])
        if not id_:
            id_ = self._free_id()
        options = (PREV_KV if request.prev_kv else 0) | (PROGRESS if request.progress_notify else 0)
        for each in request.filters:
            options |= FILTERS[each]
        self._watch_numbers += 1
        number = self._watch_numbers
        self._watches[number] = Watching(id_, request.fragment)
        self._numbers[id_] = number
        await self._ask(number, "watch", number, key, end, request.start_revision, options)

    def _free_id(self) -> int:
        while self._next_id in self._numbers:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    async def _ask(self, number: int, *request: Any) -> None:
        self._requests += 1
        self._asked[self._requests] = (request[0], number)
        await self._session.send([self._requests, *request])

    # --- messages of the member -----------------------------------------------------------------

    async def _tell(self) -> None:
        while message := await self._session.receive():
            if message[0]:
                await self._answered(message[0], message[1])
            else:
                await self._pushed(message)
        raise rpc_error(Unavailable())

    async def _answered(self, request: int, result: Any) -> None:
        asked, number = self._asked.pop(request, ("", 0))
        if asked == "watch":
            watching = self._watches[number]
            error = error_of(result) if is_error(result) else None
            if error is None or isinstance(error, Compacted):
                if error is None:
                    self._seen(result[0])
                await self._send(watch_id=watching.id, created=True)
            else:
                await self._refuse(_reason(error))
            if error is not None:
                await self._end(number, error)
        elif asked == "watch_cancel":
            self._seen(result[0])
            watching = self._watches.pop(number)
            await self._send(watch_id=watching.id, canceled=True)

    async def _pushed(self, message: Sequence[Any]) -> None:
        _, numbers, kind, what, *rest = message
        if kind == CANCELED:
            await self._end(numbers, error_of(what))
            return
        if kind == EVENTS:
            (rows,) = rest
            if _fit_one_response(rows):
                await self._send_to_all(numbers, rows)
            else:
                for number in numbers:
                    await self._send_events(self._watches[number], rows)
            return
        self._seen(what)
        if numbers == ALL_WATCHES:
            await self._send(watch_id=NO_WATCH)
        else:
            await self._send(watch_id=self._watches[numbers].id)

    async def _end(self, number: int, error: KvError) -> None:
        """Handle the member ending a watch. Raises GrpcError if that ends the whole call."""
        if isinstance(error, NoLeader):
            raise rpc_error(error)
        watching = self._watches[number]
        if isinstance(error, Compacted):
            # As in etcd, the id is free again only after the client has cancelled the watch, too.
            oldest = error.compact_revision
            await self._send(watch_id=watching.id, canceled=True, compact_revision=oldest)
            return
        del self._watches[number]
        if self._numbers.get(watching.id) == number:
            del self._numbers[watching.id]

    def _seen(self, revision: int) -> None:
        """Update the revision for headers.

        It never decreases, and comes only from this session: a revision whose events are still to
        come would be taken for progress.
        """
        self._revision = max(self._revision, revision)

    async def _refuse(self, reason: str) -> None:
        await self._send(watch_id=NO_WATCH, created=True, canceled=True, cancel_reason=reason)

    async def _send(self, **fields: Any) -> None:
        header = self._member.header(self._revision)
        await self._call.send(WatchResponse(header=header, **fields))

    def _send_at_once(self, numbers: Sequence[int], rows: Sequence[Event]) -> bool:
        """Send each watch one response, if that takes neither waiting nor several steps."""
        room = self._call.room()
        if len(numbers) * len(rows) * EVENT_BYTES_MIN > room or not _fit_one_response(rows):
            return False
        head, events = self._shared_fields(rows)
        if len(numbers) * (len(head) + len(events) + ID_BYTES_MAX + PREFIX.size) > room:
            return False
        self._seen(revision_of(rows[-1]))
        self._call.send_nowait(self._responses(numbers, head, events))
        return True

    def _shared_fields(self, rows: Sequence[Event]) -> tuple[bytes, bytes]:
        """Encode the header and the events, which are the same for all watches."""
        header = self._member.header(max(self._revision, revision_of(rows[-1])))
        return WatchResponse(header=header).SerializeToString(), self._encoder.encode(rows)

    def _responses(self, numbers: Sequence[int], head: bytes, events: bytes) -> list[bytes]:
        return [head + self._watches[number].id_field + events for number in numbers]

    async def _send_to_all(self, numbers: Sequence[int], rows: Sequence[Event]) -> None:
        """Send each watch one response. They differ only in the id, and share their writes."""
        await self._call.wait_room()
        self._seen(revision_of(rows[-1]))
        head, events = self._shared_fields(rows)
        step = max(thresholds.current.batch_bytes // (len(head) + len(events)), 1)
        step = min(step, thresholds.current.step_watches)
        for start in range(0, len(numbers), step):
            some = numbers[start : start + step]
            await self._call.send_encoded(self._responses(some, head, events))

    async def _send_events(self, watching: Watching, rows: Sequence[Event]) -> None:
        """Send whole revisions, in responses that gRPC clients accept by default.

        As in etcd, a single revision is split only if the watch allows fragments. Any other client
        would resume after that revision if its connection broke, and so lose events.
        """
        start = 0
        while start < len(rows):
            stop = _response_end(rows, start, watching.fragment)
            revision = revision_of(rows[stop - 1])
            is_fragment = watching.fragment and stop < len(rows)
            await self._call.wait_room()
            self._seen(revision)
            header = self._member.header(self._revision)
            head = WatchResponse(header=header, watch_id=watching.id, fragment=is_fragment)
            await self._call.send(await _with_events(head, rows[start:stop]))
            start = stop


def _fit_one_response(rows: Sequence[Event]) -> bool:
    return len(rows) <= thresholds.current.step_keys and _response_end(rows, 0, True) == len(rows)


def _response_end(rows: Sequence[Event], start: int, may_fragment: bool) -> int:
    """Return the index after the last event of the response that begins at `start`."""
    room = thresholds.current.message_bytes
    for place in range(start, len(rows)):
        _, (key, value, _, revision, _, _), previous = rows[place]
        room -= EVENT_BYTES + len(key) + len(value)
        room -= len(key) + len(previous[VALUE]) if previous else 0
        if room < 0 and place > start:
            if revision != revision_of(rows[start]):
                return bisect_left(rows, revision, start, place, key=revision_of)
            return place if may_fragment else bisect_right(rows, revision, place, key=revision_of)
    return len(rows)


async def _with_events(head: Any, rows: Sequence[Event]) -> Any:
    """Add events to a response. Many events are encoded in parts, between which others run."""
    step = thresholds.current.step_keys
    if len(rows) <= step:
        head.events.extend(map(event, rows))
        return head
    parts = Parts([head.SerializeToString()])
    for start in range(0, len(rows), step):
        part = WatchResponse(events=map(event, rows[start : start + step]))
        parts.append(part.SerializeToString())
        await trio.lowlevel.checkpoint()
    return parts


def _reason(error: KvError) -> str:
    """Why a watch is refused. Go's client logs in again if it finds its own form of the error."""
    if not isinstance(error, AuthError):
        return str(error)
    code = rpc_error(error).status.name.title().replace("_", "")
    return f"rpc error: code = {code} desc = {error}"
