"""Decides whether a process is in a crash loop (pure).

A process that crashes soon after each start looks fine in between. So after several crashes in a
row, it counts as crash-looping until it has clearly outlived its recent runs. A fixed waiting time
would either miss slow loops, or delay `k8slite wait` after fast ones.
"""

from __future__ import annotations

import math
import shlex
from typing import Final

import attrs

from k8slite.cluster.health.reasons import Row, shortened

LOOP_CRASHES: Final = 3
"""This many crashes in a row are a crash loop."""
STABLE_SECONDS: Final = 60.0
"""A run of this length ends any series of crashes."""
MARGIN_SECONDS: Final = 2.0


@attrs.define
class CrashHistory:
    """The latest series of crashes of one process."""

    _uptimes: list[float | None] = attrs.field(factory=list)
    _error: str = ""

    def add(self, uptime: float | None, error: str) -> None:
        """Record a crash `uptime` seconds after the process was ready, or None if it never was."""
        if uptime is not None and uptime >= STABLE_SECONDS:
            self.clear()
        self._uptimes = [*self._uptimes, uptime][-LOOP_CRASHES:]
        self._error = error

    def clear(self) -> None:
        self._uptimes = []

    def loop_error(self, uptime: float | None) -> str:
        """Return the last error if the process is crash-looping at this uptime, and else ""."""
        if len(self._uptimes) < LOOP_CRASHES:
            return ""
        # The first run may have begun long before the trouble did.
        needed = [2 * each + MARGIN_SECONDS for each in self._uptimes[1:] if each is not None]
        has_recovered = uptime is not None and uptime >= min(max(needed, default=0), STABLE_SECONDS)
        return "" if has_recovered else self._error


def failed_upgrade(name: str, row: Row, flag: str) -> str:
    """Describe a component that crashes since its upgrade, with the way back. Else return ""."""
    error = row.get("crash_loop")
    if not (error and row.get("upgraded_from")):
        return ""
    directory = shlex.quote(row["upgraded_from"])
    return (
        f"{name} keeps crashing since its upgrade ({shortened(error)}); roll back with "
        f"`k8slite up --detach --upstream-dir {directory}{flag}`"
    )


class HelperCrashes:
    """The crashes of helper processes, by name.

    Helpers do not report readiness, and some are only restarted on demand. So the time since a
    helper's previous crash stands in for its uptime.
    """

    def __init__(self) -> None:
        self._helpers: dict[str, tuple[CrashHistory, float]] = {}

    def add(self, name: str, now: float, error: str) -> None:
        history, previous = self._helpers.get(name, (CrashHistory(), -math.inf))
        history.add(now - previous, error)
        self._helpers[name] = history, now

    def loops(self, now: float) -> dict[str, str]:
        """Return the last error of each helper that is crash-looping."""
        return {
            name: error
            for name, (history, crashed_at) in self._helpers.items()
            if (error := history.loop_error(now - crashed_at))
        }
