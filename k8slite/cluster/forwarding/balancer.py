"""The health checks of a load balancer: decides which API servers take connections.

API servers accept from a shared socket, so no traffic passes through here. A server that lacks the
store cannot tell whether it is cut off or the store is electing a leader. The balancer sees all
servers: it takes one out of rotation only if another reaches the store meanwhile. If none does,
all stay, so that clients keep their connections in an election and get an error in an outage.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, Protocol

import trio

from k8slite.cluster.settings.timings import Timings
from raftkv.base.alarm import until_beat
from raftkv.base.starvation import is_starved, stretched

log = logging.getLogger(__name__)

LEAD_ANSWERS: Final = 3
"""How many checks another server must have passed while one waits. After an election, all servers
find the new leader at slightly different times."""


class Backend(Protocol):
    """The balancer's view of an API server. `status` returns {} if the server does not answer."""

    async def status(self) -> dict[str, Any]: ...
    async def set_rotation(self, in_rotation: bool) -> None: ...


class Report(NamedTuple):
    """An API server's report on its store health checks."""

    answers: int
    silent_seconds: float
    in_rotation: bool


class Rotation:
    """Decides from consecutive reports which API servers take connections (pure)."""

    def __init__(self, withdrawal_seconds: float) -> None:
        self._withdrawal_seconds = withdrawal_seconds
        self._last_answered: dict[str, Mapping[str, Report]] = {}
        """For each server, all reports from when it had last passed a check."""

    def decide(self, reports: Mapping[str, Report]) -> dict[str, bool]:
        """Decide which of the reporting servers should be in rotation."""
        for name, report in reports.items():
            before = self._last_answered.get(name)
            if before is None or before[name].answers != report.answers:
                self._last_answered[name] = reports
        wanted = {name: self._may_serve(name, reports) for name in reports}
        return wanted if any(wanted.values()) else dict.fromkeys(reports, True)

    def _may_serve(self, name: str, reports: Mapping[str, Report]) -> bool:
        own = reports[name]
        if not own.in_rotation:
            return own.silent_seconds == 0
        if own.silent_seconds < self._withdrawal_seconds:
            return True
        before = self._last_answered[name]
        return not any(
            _answers_since(before.get(other), report) >= LEAD_ANSWERS
            and report.silent_seconds < self._withdrawal_seconds
            for other, report in reports.items()
        )


def _answers_since(before: Report | None, now: Report) -> int:
    if before is None or now.answers < before.answers:  # it has started since then
        return now.answers
    return now.answers - before.answers


async def balance(
    backends: Callable[[], Mapping[str, Backend]],
    timings: Timings,
    now: Callable[[], float] = trio.current_time,
) -> None:
    """Health-check the backends periodically until cancelled. `now` gives wall-clock time.

    While all is well, it asks them only when they wake for their own checks of the store.
    """
    rotation = Rotation(timings.withdrawal)
    is_well = False
    while True:
        if is_well and not is_starved():
            await trio.sleep(until_beat(now(), 2 * timings.store_check))
        else:
            await trio.sleep(stretched(timings.store_check))
        current = backends()
        reports = await _reports(current)
        well = [each for each in reports.values() if each.in_rotation and not each.silent_seconds]
        is_well = len(well) == len(current)
        for name, wanted in rotation.decide(reports).items():
            if wanted != reports[name].in_rotation:
                log.warning("%s is %s", name, "in rotation again" if wanted else "out of rotation")
                await current[name].set_rotation(wanted)


async def _reports(backends: Mapping[str, Backend]) -> dict[str, Report]:
    """The reports of the servers that answer and are not shutting down."""
    statuses: dict[str, dict[str, Any]] = {name: {} for name in backends}

    async def ask(name: str) -> None:
        statuses[name] = await backends[name].status()

    async with trio.open_nursery() as nursery:
        for name in backends:
            nursery.start_soon(ask, name)
    return {
        name: Report(status["store_answers"], status["store_silent_seconds"], status["serving"])
        for name, status in statuses.items()
        if status and not status["leaving"]
    }
