"""Detects when an application is serving again, so that the next fault can wait for that."""

from __future__ import annotations

from collections import deque
from typing import Final

from k8slite.lab.journal import FaultEnded, LoadStarted, Op, Record

REQUESTS: Final = 3
"""So many requests in a row must succeed."""
OF_CLUSTER: Final = ("api", "store")


class ServiceObserver:
    """A journal listener that tracks the loads of one application."""

    def __init__(self, app: str) -> None:
        self._app = app
        self._latest: dict[str, deque[Op]] = {}
        self._healed = 0.0

    def saw_record(self, record: Record) -> None:
        if type(record) is Op and record.load in self._latest:
            if record.sent >= self._healed:
                self._latest[record.load].append(record)
        elif type(record) is FaultEnded:
            self._healed = max(self._healed, record.t)
        elif type(record) is LoadStarted and self._is_own(record):
            self._latest[record.load] = deque(maxlen=REQUESTS)

    def _is_own(self, load: LoadStarted) -> bool:
        return load.kind not in OF_CLUSTER and load.app in ("", self._app)

    @property
    def has_loads(self) -> bool:
        return bool(self._latest)

    def problem(self) -> str:
        """Why the application is not seen to serve since the last healing; "" if it is."""
        for load, latest in self._latest.items():
            since = [op for op in latest if op.sent >= self._healed]
            if failed := [op for op in since if op.outcome != "ok"]:
                return f"{load} fails: {failed[-1].error}"
            if len(since) < REQUESTS:
                return f"{load} gets no answer"
        return ""
