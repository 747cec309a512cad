"""Decides when a probe runs, as the ticker of Kubernetes' kubelet does. Pure.

Probes start every period, however long each takes. If one outlasts its period, the next follows at
once, and the ticks that it has missed beyond that are dropped.
"""

from __future__ import annotations

import math

import attrs


@attrs.define
class Ticker:
    """The ticks of one probe, on any clock that counts seconds."""

    period: float
    due: float
    """The time of the next tick. It is in the past if that tick has not been taken yet."""

    def take(self, now: float) -> None:
        """Consume all ticks until `now`."""
        self.due += self.period * max(1, math.floor((now - self.due) / self.period) + 1)

    def skip(self, now: float) -> None:
        """Drop the ticks before `now`, at which there was no container to probe."""
        self.due += self.period * max(0, math.ceil((now - self.due) / self.period))
