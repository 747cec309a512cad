"""Watches whether the components lack CPU time, and whether a fault is in force.

A realistic cluster keeps Kubernetes' timeouts, which assume that each component has a machine of
its own. So while no fault is in force, starvation excuses a silence (`processes/excuses.py`).
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Collection
from typing import Final

import trio

from k8slite.cluster.processes.excuses import PERIOD_SECONDS, Outlook, publish
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.cluster.state.layout import Layout
from raftkv.base.starvation import Meter, Times, state_of, times_of

AFTERMATH_SECONDS: Final = 3.0
"""A component that a fault has held up finds out within this time that a peer is silent."""


class _Process:
    """The waits of one process for a CPU."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._times = times_of(pid)
        self._meter = Meter(lambda: self._times)
        self.is_starved = self.is_stopped = False

    def look(self) -> None:
        before, self._times = self._times, times_of(self._pid)
        # Linux counts a wait only when it has ended.
        state = state_of(self._pid) if self._times == before != Times() else ""
        self.is_starved = self._meter() > 1 or state == "R"
        self.is_stopped = state == "T"


class StarvationWatch:
    """Publishes the `Outlook` of a cluster. `has_faults` says whether an injected one is in force.

    A component that has died or was stopped by other means counts as a fault too.
    """

    def __init__(
        self,
        layout: Layout,
        components: Callable[[], Collection[SupervisedProcess]],
        has_faults: Callable[[], bool],
    ) -> None:
        self._layout = layout
        self._components = components
        self._has_faults = has_faults
        self._processes: dict[int, _Process] = {}
        self._faultless_since = 0.0

    async def run(self) -> None:
        """Measure and publish periodically, until cancelled."""
        while True:
            pids = [each.process.pid for each in self._components() if each.process is not None]
            self._processes = {pid: self._processes.get(pid) or _Process(pid) for pid in pids}
            self.update()
            await trio.sleep(PERIOD_SECONDS)
            for process in self._processes.values():
                process.look()

    def update(self) -> None:
        """Publish at once. Call it when a fault begins, so that no timeout is postponed for it."""
        now = time.monotonic()
        processes = self._processes.values()
        is_stopped = any(each.is_stopped for each in processes)
        if is_stopped or any(map(_is_down, self._components())) or self._has_faults():
            self._faultless_since = math.inf
        else:
            self._faultless_since = min(self._faultless_since, now + AFTERMATH_SECONDS)
        is_starved = any(each.is_starved for each in processes)
        publish(self._layout, Outlook(now, self._faultless_since, is_starved))


def _is_down(child: SupervisedProcess) -> bool:
    """Whether a component has stopped working, or is about to. Its first start does not count."""
    return child.became_ready.is_set() and (child.has_to_be_dead or not child.ready)
