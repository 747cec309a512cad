"""Models the transmission time and faults of a one-way link between two hosts.

Pure: time and randomness are passed in. Owns the link's faults, which are counted or listed, so
that each can be removed again.

Streams never lose bytes: a lost segment is retransmitted, which takes time. A blocked link delivers
nothing; the stream decides whether to retry or give up.
"""

from __future__ import annotations

import math
import random
from typing import NamedTuple

RETRANSMIT_MIN = 0.2
"""Seconds before the first retransmission, the minimum of Linux. Doubled each time."""
_LOSSES_MAX = 8


class LinkSettings(NamedTuple):
    """Properties of a link. Times in seconds, bandwidth in bytes per second, backlog in bytes."""

    latency: float = 0.0005
    jitter: float = 0.0005
    loss: float = 0.0
    bandwidth: float = math.inf
    backlog: float = math.inf


class Link:
    """The link from `source` to `target`. The opposite direction is another Link."""

    __slots__ = (
        "_bandwidth",
        "_busy_until",
        "_caps",
        "_delays",
        "_jitter",
        "_latency",
        "_loss",
        "_losses",
        "blocks",
        "lost",
        "rng",
        "sent",
        "settings",
        "source",
        "target",
    )

    def __init__(
        self, source: str, target: str, settings: LinkSettings, rng: random.Random
    ) -> None:
        self.source = source
        self.target = target
        self.settings = settings
        self.rng = rng
        self.blocks = 0
        self.sent = 0
        """How many segments were sent."""
        self.lost = 0
        """How many transmissions were lost, by chance or because the link was blocked."""
        self._delays: list[tuple[float, float]] = []
        self._losses: list[float] = []
        self._caps: list[float] = []
        self._busy_until = 0.0
        self._recompute()

    @property
    def blocked(self) -> bool:
        return self.blocks > 0

    @property
    def lossy(self) -> bool:
        return self._loss > 0

    def add_delay(self, seconds: float, jitter: float) -> None:
        self._delays.append((seconds, jitter))
        self._recompute()

    def remove_delay(self, seconds: float, jitter: float) -> None:
        self._delays.remove((seconds, jitter))
        self._recompute()

    def add_loss(self, probability: float) -> None:
        self._losses.append(probability)
        self._recompute()

    def remove_loss(self, probability: float) -> None:
        self._losses.remove(probability)
        self._recompute()

    def add_cap(self, bandwidth: float) -> None:
        """Limit the bandwidth (bytes per second)."""
        self._caps.append(bandwidth)
        self._recompute()

    def remove_cap(self, bandwidth: float) -> None:
        self._caps.remove(bandwidth)
        self._recompute()

    def change(self, settings: LinkSettings) -> None:
        self.settings = settings
        self._recompute()

    def _recompute(self) -> None:
        self._latency = self.settings.latency + sum(delay for delay, _ in self._delays)
        self._jitter = self.settings.jitter + sum(jitter for _, jitter in self._delays)
        survival = 1.0 - self.settings.loss
        for probability in self._losses:
            survival *= 1.0 - probability
        self._loss = 1.0 - survival
        self._bandwidth = min(self.settings.bandwidth, *self._caps, math.inf)

    def transit(self, now: float, size: int) -> float:
        """Transmission time of `size` bytes sent at `now`, in seconds, with retransmissions."""
        self.sent += 1
        seconds = self._latency
        rng = self.rng
        if self._jitter:
            seconds += self._jitter * rng.random()
        if self._bandwidth != math.inf:
            seconds += self._queue(now, size, self._bandwidth)
        if self._loss:
            again = RETRANSMIT_MIN
            for _ in range(_LOSSES_MAX):
                if rng.random() >= self._loss:
                    break
                self.lost += 1
                seconds += again
                again *= 2
        return seconds

    def fast_retransmit(self, now: float, size: int) -> float:
        """Compute the delay from a later segment's arrival until the lost one is redelivered.

        The later segment's ACK reveals the gap to the sender. If that ACK is lost too, the delay is
        infinite.
        """
        if self.rng.random() < self._loss:
            return math.inf
        return self._latency + self.transit(now, size)

    def _queue(self, now: float, size: int, bandwidth: float) -> float:
        """Seconds until the data is sent. A full queue drops it, which costs a retransmission."""
        wait = max(0.0, self._busy_until - now)
        if wait * bandwidth > self.settings.backlog:
            return wait + RETRANSMIT_MIN
        self._busy_until = now + wait + size / bandwidth
        return wait + size / bandwidth
