"""Decides for each packet whether it is dropped, and how long it is delayed. Pure."""

from __future__ import annotations

import random
from typing import Final

from k8slite.lab.faults.pod_faults import CORRELATION_MAX, Chance, Shaping

QUEUE_SECONDS: Final = 0.5
QUEUE_BYTES_MIN: Final = 16 * 1024
"""By default, a limited link queues what it carries in QUEUE_SECONDS, but at least this."""
MTU: Final = 1500
"""The size of a packet on the link. A larger one stands for several that are not split yet."""


class PacketShaper:
    """Applies one fault to either the egress or the ingress packets of one pod."""

    def __init__(self, shaping: Shaping, rng: random.Random) -> None:
        self._shaping = shaping
        self._rng = rng
        self._draws: dict[str, float] = {}
        self._full_at = [0.0] * len(shaping.buckets)
        """When each bucket will have all its tokens again."""
        self._since_overtaking = 0

    def delay_of(self, size: int, now: float) -> float | None:
        """The seconds for which a packet of this many bytes is held; None if it is dropped."""
        shaping = self._shaping
        # The receiver would discard a corrupt packet because of its checksum.
        if self._happens("loss", shaping.loss) or self._happens("corruption", shaping.corruption):
            return None
        waiting = self._wait_for_tokens(size, now)
        if waiting is None or self._overtakes():
            return waiting
        spread = 2 * self._draw("delay", shaping.delay_correlation) - 1
        return waiting + max(0.0, shaping.delay + spread * shaping.jitter)

    def _draw(self, purpose: str, correlation: float) -> float:
        """Draw a number from 0 to 1, sometimes repeating the last for unbiased correlation."""
        if purpose not in self._draws or self._rng.random() >= min(correlation, CORRELATION_MAX):
            self._draws[purpose] = self._rng.random()
        return self._draws[purpose]

    def _happens(self, purpose: str, chance: Chance) -> bool:
        return chance.share > 0 and self._draw(purpose, chance.correlation) < chance.share

    def _overtakes(self) -> bool:
        self._since_overtaking += 1
        may_overtake = self._since_overtaking >= self._shaping.reordering_gap
        if may_overtake and self._happens("reordering", self._shaping.reordering):
            self._since_overtaking = 0
            return True
        return False

    def _wait_for_tokens(self, size: int, now: float) -> float | None:
        """Compute the delay until every token bucket admits a packet; None if the queue is full."""
        buckets = self._shaping.buckets
        if not buckets:
            return 0.0
        rate, burst = buckets[0].rate, buckets[0].burst
        limit = self._shaping.queue_bytes or max(QUEUE_BYTES_MIN, rate * QUEUE_SECONDS)
        waiting = max(0.0, (self._full_at[0] - now) * rate - burst)
        # As in tc's tbf, a packet must fit into the queue, even an empty one, and into each bucket.
        frame = min(size, MTU)
        if waiting + frame > limit or any(0 < each.burst < frame for each in buckets):
            return None
        leaves_at = now
        for index, bucket in enumerate(buckets):
            self._full_at[index] = max(self._full_at[index], leaves_at) + size / bucket.rate
            leaves_at = max(leaves_at, self._full_at[index] - bucket.burst / bucket.rate)
        return leaves_at - now
