"""Records the work of pods: their API writes, and the log lines that a leader rule marks."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable
from typing import Final

import trio

from k8slite.api import meta
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.work_records import LeaseUpdated, WorkLogged
from k8slite.lab.runner.observers.sources import Tails
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.world import PodInspector
from raftkv.base.host import Host

POLL_SECONDS: Final = 0.1


class WorkObserver:
    """Reads audit logs and pod logs from their files, which no fault keeps from us."""

    def __init__(self, inspector: PodInspector, journal: JournalWriter, host: Host) -> None:
        self.inspector = inspector
        self._journal = journal
        self.wall_origin = host.now() - journal.now()

    def record_writes(self) -> None:
        """Record the API writes that pods have made since the last call."""
        origin = self.wall_origin
        for write in self.inspector.new_records():
            if isinstance(write, LeaseUpdated) and write.stamp is not None:
                write = write._replace(stamp=round(write.stamp - origin, 6))
            self._journal.write(write._replace(t=write.t - origin, end=write.end - origin))

    async def follow_writes(self) -> None:
        try:
            while True:
                self.record_writes()
                await trio.sleep(POLL_SECONDS)
        finally:
            self.record_writes()

    async def follow_logs(
        self, app: str, pod: PodInfo, pattern: str, exists: Callable[[], bool]
    ) -> None:
        """Record a pod's log lines that match the pattern, for as long as the pod `exists`."""
        logs = Tails(self.inspector.logs_of(pod), "*/*.log", from_end=False)
        with contextlib.closing(logs):
            while exists():
                await trio.sleep(POLL_SECONDS)
                for line in logs.lines():
                    with contextlib.suppress(ValueError):  # a kill has cut the line off
                        stamp, _, _, text = line.decode(errors="replace").split(" ", 3)
                        if re.search(pattern, text):
                            self._record_line(app, pod, meta.parse_time(stamp) - self.wall_origin)

    def _record_line(self, app: str, pod: PodInfo, t: float) -> None:
        if t >= 0:
            self._journal.write(WorkLogged(t, app, pod.key))
