"""API priority and fairness of one server, configured by objects in the cluster."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

import attrs

from k8slite.api.kinds import KIND
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.apiserver.flow.classify import Classifier
from k8slite.apiserver.flow.levels import Level
from k8slite.apiserver.http.request_info import RequestInfo
from k8slite.apiserver.kind_table import KindTable
from k8slite.apiserver.user import User
from k8slite.apiserver.watching.watch_cache import WatchCache

FLOW_SCHEMAS = KIND["flowschemas.flowcontrol.apiserver.k8s.io"]
LEVELS = KIND["prioritylevelconfigurations.flowcontrol.apiserver.k8s.io"]

_ENDLESS = frozenset(("connect",))
_STREAMS = frozenset(("log", "exec", "attach", "portforward", "proxy"))
"""Long-running subresources, which take no seat. The kubelets limit them."""
OBJECTS_PER_SEAT = 1_000
WIDTH_MAX = 10
BYTES_PER_SEAT = 64 * 1024
"""Of a body, which can take fifty times its size while it is decoded."""


@attrs.define
class Tally:
    """The requests of one FlowSchema in one priority level. `rejected` counts them by reason."""

    seats: int = 0
    waiting: int = 0
    dispatched: int = 0
    rejected: Counter[str] = attrs.field(factory=Counter)


class Seat(NamedTuple):
    """Seats taken in a priority level."""

    level: Level
    width: int
    tally: Tally
    told: tuple[tuple[bytes, bytes], ...] = ()
    """Response headers with the uids of FlowSchema and priority level."""

    def leave(self) -> None:
        """Release the seats. Call it exactly once."""
        self.tally.seats -= self.width
        self.level.leave(self.width)


class FlowControl:
    """Admits requests. Without any configuration, as at the first start, all are admitted."""

    def __init__(self, watch_cache: WatchCache, kinds: KindTable, requests_max: int) -> None:
        self._watch_cache = watch_cache
        self._kinds = kinds
        self._requests_max = requests_max
        self._schemas = watch_cache.cache(FLOW_SCHEMAS)
        self._configurations = watch_cache.cache(LEVELS)
        self._built_at: tuple[int, ...] = ()
        self._classifier = Classifier(())
        self._levels: dict[str, Level] = {}
        self._seats: dict[tuple[str, Level, int], Seat] = {}
        self.tallies: dict[tuple[str, str], Tally] = {}
        """By the names of FlowSchema and priority level."""

    async def take_seat(self, user: User, info: RequestInfo, body_bytes: int) -> Seat | None:
        """Wait for a seat; None if the request needs none. Call `leave` when the request has ended.
        Raises ApiError 429.
        """
        if info.subresource in _STREAMS or info.verb in _ENDLESS:
            return None
        self._refresh()
        flow = self._classifier.classify(user, info)
        level = self._levels.get(flow.level)
        if level is None:
            return None
        width = self._width(info) if info.verb == "list" else 1 + body_bytes // BYTES_PER_SEAT
        schema = flow.name[0]
        seat = self._seats.get((schema, level, width))
        if seat is None:
            tally = self.tallies.setdefault((schema, flow.level), Tally())
            seat = Seat(level, width, tally, self._headers(schema, flow.level))
            self._seats[schema, level, width] = seat
        if not level.try_enter(width):
            await _wait(seat, flow.name)
        seat.tally.seats += width
        seat.tally.dispatched += 1
        return seat

    def _headers(self, schema: str, level: str) -> tuple[tuple[bytes, bytes], ...]:
        return tuple(
            (header, entry.parsed()["metadata"]["uid"].encode())
            for header, cache, name in (
                (b"X-Kubernetes-Pf-Flowschema-Uid", self._schemas, schema),
                (b"X-Kubernetes-Pf-Prioritylevel-Uid", self._configurations, level),
            )
            if (entry := cache.get("", name)) is not None
        )

    def levels(self) -> Iterator[Level]:
        """Return all priority levels, for metrics."""
        self._refresh()
        return iter(self._levels.values())

    def _width(self, info: RequestInfo) -> int:
        """Return the number of seats for a list, which grows with the number of objects."""
        kind = self._kinds.find(info.group, info.version, info.resource)
        if kind is None:
            return 1
        count = len(self._watch_cache.cache(kind).entries)
        return max(1, min(WIDTH_MAX, math.ceil(count / OBJECTS_PER_SEAT)))

    def _refresh(self) -> None:
        schemas, configurations = self._schemas, self._configurations
        at = schemas.revision, configurations.revision
        if at == self._built_at:
            return
        self._built_at, self._seats = at, {}
        self.tallies = {
            (schema, level): tally
            for (schema, level), tally in self.tallies.items()
            if schema in schemas.entries and level in configurations.entries
        }
        self._classifier = Classifier(
            entry.parsed()
            for entry in schemas.entries.values()
            if entry.field("spec.priorityLevelConfiguration.name") in configurations.entries
        )
        wanted = [entry.parsed() for entry in configurations.entries.values()]
        shares = sum(_shares(level) for level in wanted) or 1
        before, self._levels = self._levels, {}
        for configuration in wanted:
            name = configuration["metadata"]["name"]
            seats = None
            if (configuration.get("spec") or {}).get("type") != "Exempt":
                seats = math.ceil(self._requests_max * _shares(configuration) / shares)
            level = before.get(name) or Level(name, seats, 0)
            level.seats, level.waiting_max = seats, _waiting_max(configuration)
            self._levels[name] = level


async def _wait(seat: Seat, flow: tuple[str, str]) -> None:
    """Queue for a seat, and count a refusal under upstream's reason. Raises ApiError 429."""
    level, tally, reason = seat.level, seat.tally, "time-out"
    if level.is_full(flow):
        reason = "queue-full" if level.waiting_max else "concurrency-limit"
    tally.waiting += 1
    try:
        await level.enter(flow, seat.width)
    except ApiError:
        tally.rejected[reason] += 1
        raise
    finally:
        tally.waiting -= 1


def _shares(configuration: Obj) -> int:
    limited = (configuration.get("spec") or {}).get("limited") or {}
    return int(limited.get("nominalConcurrencyShares") or 0)


def _waiting_max(configuration: Obj) -> int:
    """Return the most requests that a flow can have waiting: the total length of its queues."""
    limited = (configuration.get("spec") or {}).get("limited") or {}
    response = limited.get("limitResponse") or {}
    if response.get("type") != "Queue":
        return 0
    queuing = response.get("queuing") or {}
    return int(queuing.get("handSize", 8)) * int(queuing.get("queueLengthLimit", 50))
