"""Tells whether a leader's work is periodic. Pure."""

from __future__ import annotations

from itertools import pairwise
from statistics import median
from typing import Final

STEADY_BURSTS_MIN: Final = 3
STEADY_SECONDS_MIN: Final = 1.9
"""Three rounds of a loop that runs once a second count as steady work."""
MISSED_PERIODS_MAX: Final = 5


def steady_period(bursts: list[float], end: float) -> float | None:
    """Return the usual pause between these bursts, if they were regular until `end`."""
    if len(bursts) < STEADY_BURSTS_MIN or bursts[-1] - bursts[0] < STEADY_SECONDS_MIN:
        return None
    period = median(b - a for a, b in pairwise(bursts))
    is_regular = all(b - a <= max(2 * period, 1.0) for a, b in pairwise([*bursts, end]))
    return period if is_regular else None
