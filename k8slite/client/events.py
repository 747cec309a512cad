"""Kubernetes Events: reports for users about what happened to an object.

`EventCorrelator` is pure and works like client-go's: it counts repeated events, combines similar
ones, and limits the rate for each object and event type. `EventRecorder` writes the result. `event`
never blocks: if OUTBOX_EVENTS_MAX events are waiting, further ones are dropped and counted. If
writing an event fails, that is only logged.
"""

from __future__ import annotations

import logging
from collections import OrderedDict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TypeVar

import trio
from attrs import define, field

from k8slite.api.kinds import EVENTS
from k8slite.api.meta import Obj, format_time, name, namespace, resource_version, uid
from k8slite.api.status import NOT_FOUND, ignoring
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from raftkv.base.host import Host
from raftkv.base.nursery import open_background

log = logging.getLogger(__name__)

OUTBOX_EVENTS_MAX = 10_000
BATCH_EVENTS = 32
CACHE_EVENTS_MAX = 4096
SIMILAR_MAX = 10
SIMILAR_SECONDS = 600.0
BURST = 25
REFILL_SECONDS = 300.0
MESSAGE_BYTES_MAX = 1024
COMBINED = "(combined from similar events): "
V = TypeVar("V")


def object_reference(obj: Obj, field_path: str = "") -> Obj:
    """Return the ObjectReference of an object, for involvedObject."""
    reference: Obj = {"kind": obj["kind"], "apiVersion": obj["apiVersion"], "name": name(obj)}
    for key, value in (
        ("namespace", namespace(obj)),
        ("uid", uid(obj)),
        ("resourceVersion", resource_version(obj)),
        ("fieldPath", field_path),
    ):
        if value:
            reference[key] = value
    return reference


@define
class _Similar:
    """Events of one reason about one object, with different messages."""

    since: float
    messages: dict[str, None] = field(factory=dict)


@define
class _Bucket:
    """The token bucket of one event source."""

    tokens: float
    filled_at: float


class EventCorrelator:
    """Decides whether to create an event, update its count, or drop it (pure)."""

    def __init__(self) -> None:
        self._written: OrderedDict[tuple[str, ...], Obj] = OrderedDict()
        self._similar: OrderedDict[tuple[str, ...], _Similar] = OrderedDict()
        self._buckets: OrderedDict[tuple[str, ...], _Bucket] = OrderedDict()
        self._last_name = 0

    def observe(self, event: Obj, now: float) -> tuple[Obj, bool] | None:
        """Deduplicate, aggregate and rate-limit an event.

        Returns the event to write and whether it updates an existing one, or None to drop it.

        `event` has no name and count yet. `now` is the wall-clock time in seconds.
        """
        where = _where(event)
        event = self._combine(where, event, now)
        key = _key(event)
        before = _touch(self._written, key)
        # Retries of one error use up the rate, which must not hide the next error. Combining
        # limits the number of different warnings.
        is_new_warning = before is None and event["type"] == "Warning"
        if not self._admit((*where, event["type"]), now) and not is_new_warning:
            return None
        stamp = format_time(now)
        if before is not None:
            again = {
                **before,
                "message": event["message"],
                "count": before["count"] + 1,
                "lastTimestamp": stamp,
            }
            self._written[key] = again
            return again, True
        target = event["involvedObject"]
        # Nanoseconds, as in client-go, but unique even with a coarse clock.
        self._last_name = max(self._last_name + 1, int(now * 1e9))
        event["metadata"]["name"] = f"{target['name']}.{self._last_name:x}"
        event.update(count=1, firstTimestamp=stamp, lastTimestamp=stamp)
        _store(self._written, key, event)
        return event, False

    def forget(self, event: Obj) -> None:
        """Forget an event that no longer exists, so that its next occurrence creates a new one."""
        self._written.pop(_key(event), None)

    def _admit(self, where: tuple[str, ...], now: float) -> bool:
        bucket = _touch(self._buckets, where)
        if bucket is None:
            bucket = _store(self._buckets, where, _Bucket(BURST, now))
        bucket.tokens = min(BURST, bucket.tokens + (now - bucket.filled_at) / REFILL_SECONDS)
        bucket.filled_at = now
        if bucket.tokens < 1:
            return False
        bucket.tokens -= 1
        return True

    def _combine(self, where: tuple[str, ...], event: Obj, now: float) -> Obj:
        group = (*where, event["type"], event["reason"])
        similar = _touch(self._similar, group)
        if similar is None or now - similar.since > SIMILAR_SECONDS:
            similar = _store(self._similar, group, _Similar(now))
        similar.messages[event["message"]] = None
        if len(similar.messages) < SIMILAR_MAX:
            return event
        del similar.messages[next(iter(similar.messages))]
        return {**event, "message": COMBINED + event["message"]}


def _key(event: Obj) -> tuple[str, ...]:
    """Return the key by which events are counted as equal; combined ones share it."""
    message: str = event["message"]
    told = COMBINED if message.startswith(COMBINED) else message
    return (*_where(event), event["type"], event["reason"], told)


def _where(event: Obj) -> tuple[str, ...]:
    target = event["involvedObject"]
    source = event["source"]
    return (
        source.get("component", ""),
        source.get("host", ""),
        target["kind"],
        target.get("namespace", ""),
        target["name"],
        target.get("uid", ""),
        target.get("fieldPath", ""),
    )


def _touch(entries: OrderedDict[tuple[str, ...], V], key: tuple[str, ...]) -> V | None:
    value = entries.get(key)
    if value is not None:
        entries.move_to_end(key)
    return value


def _store(entries: OrderedDict[tuple[str, ...], V], key: tuple[str, ...], value: V) -> V:
    entries[key] = value
    entries.move_to_end(key)
    if len(entries) > CACHE_EVENTS_MAX:
        entries.popitem(last=False)
    return value


class EventRecorder:
    """Writes the Events of one component.

    `node` is the node on which it runs, if it runs on one.
    """

    def __init__(self, api: Api, host: Host, component: str, node: str = "") -> None:
        self._api = api
        self._host = host
        self._source = {"component": component, "host": node} if node else {"component": component}
        self._component = component
        self._correlator = EventCorrelator()
        self._send, self._receive = trio.open_memory_channel[tuple[Obj, float]](OUTBOX_EVENTS_MAX)
        self.dropped = 0

    def event(
        self, obj: Obj, type_: str, reason: str, message: str, *, field_path: str = ""
    ) -> None:
        """Report an event. `type_` is Normal or Warning, `reason` one word in CamelCase."""
        self.event_for(object_reference(obj, field_path), type_, reason, message)

    def event_for(self, reference: Obj, type_: str, reason: str, message: str) -> None:
        """Record an event about the object that an ObjectReference names."""
        event = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"namespace": reference.get("namespace") or "default"},
            "involvedObject": reference,
            "type": type_,
            "reason": reason,
            "message": message[:MESSAGE_BYTES_MAX].encode(errors="backslashreplace").decode(),
            "source": self._source,
            "reportingComponent": self._component,
            "reportingInstance": self._source.get("host", ""),
        }
        try:
            self._send.send_nowait((event, self._host.now()))
        except trio.WouldBlock:
            self.dropped += 1

    async def run(self) -> None:
        """Write recorded events to the API server until cancelled.

        While new events keep coming, the component is busy with work that matters more, and they
        are written one at a time. Afterwards the backlog is written in concurrent batches.
        """
        left = 0
        async for first in self._receive:
            waiting = self._receive.statistics().current_buffer_used
            more = min(waiting, BATCH_EVENTS) if waiting < left else 0
            left = waiting - more
            by_object: dict[str, list[tuple[Obj, float]]] = {}
            for each in (first, *(self._receive.receive_nowait() for _ in range(more))):
                by_object.setdefault(each[0]["involvedObject"]["name"], []).append(each)
            async with trio.open_nursery() as nursery:
                for events in by_object.values():
                    nursery.start_soon(self._record, events)

    async def _record(self, events: list[tuple[Obj, float]]) -> None:
        """Write the events of one object in order, each with the time at which it happened."""
        for event, happened_at in events:
            decision = self._correlator.observe(event, happened_at)
            if decision is None:
                self.dropped += 1
                continue
            try:
                await self._write(*decision)
            except REQUEST_ERRORS as error:
                log.info("event not written reason=%s error=%s", event["reason"], error)

    async def _write(self, event: Obj, again: bool) -> None:
        space = event["metadata"]["namespace"]
        if again:
            fields = ("message", "count", "lastTimestamp")
            patch = {field: event[field] for field in fields}
            with ignoring(NOT_FOUND):
                await self._api.patch(EVENTS, name(event), space, patch)
                return
            # The event has expired on the server, so counting starts again.
            event = {**event, "metadata": {**event["metadata"]}}
        try:
            await self._api.create(EVENTS, event)
        except REQUEST_ERRORS:
            self._correlator.forget(event)
            raise


@asynccontextmanager
async def open_event_recorder(
    api: Api, host: Host, component: str, node: str = ""
) -> AsyncIterator[EventRecorder]:
    """Run an event recorder. Events still queued at the end of the block are dropped."""
    recorder = EventRecorder(api, host, component, node)
    async with open_background() as nursery:
        nursery.start_soon(recorder.run, name=f"events {component}")
        yield recorder
