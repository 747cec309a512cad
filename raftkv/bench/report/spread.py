"""Computes the spread between rounds, and tests whether two measurements differ. Pure."""

from __future__ import annotations

import math
from collections.abc import Sequence
from statistics import fmean, variance
from typing import Final

__all__ = ["NOISE", "difference", "margin", "with_spread"]

NOISE: Final = "within noise"
DISTANCE_MAX: Final = 0.5
"""Beyond this, ± misleads: one slow round would suggest that the figure can be near zero."""
_STUDENT: Final = (12.71, 4.3, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23)
"""Student's t for 95%, by degrees of freedom from 1 on. The last one stands for all further."""


def with_spread(value: float, rounds: Sequence[float | None]) -> str:
    """Format a figure with its distance to the furthest round: `27,488 ±4%`.

    Rounds that are far apart are shown as their range instead: `10.5 (9.12-329)`. There is no
    spread if a round lacks the figure.
    """
    known = [each for each in rounds if each is not None]
    if len(known) < max(len(rounds), 2) or not value:
        return _rounded(value)
    distance = max(abs(each / value - 1) for each in known)
    if distance > DISTANCE_MAX:
        return f"{_rounded(value)} ({_rounded(min(known))}-{_rounded(max(known))})"
    return f"{_rounded(value)} ±{distance:.0%}"


def _rounded(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def difference(rounds: Sequence[float], others: Sequence[float]) -> str:
    """Format the change, such as `-37%`, or return NOISE if Welch's test finds none."""
    if min(len(rounds), len(others)) < 2 or not fmean(others):
        return "unknown"
    if abs(fmean(rounds) - fmean(others)) <= margin(rounds, others):
        return NOISE
    return f"{fmean(rounds) / fmean(others) - 1:+.0%}"


def trimmed(values: Sequence[float], share: float) -> list[float]:
    """Sort the values, and drop this share of them at each end."""
    cut = int(share * len(values))
    return sorted(values)[cut : len(values) - cut]


def margin(rounds: Sequence[float], others: Sequence[float], *, trim: float = 0.0) -> float:
    """Half of Welch's 95% interval for the difference of the means. Each needs two values.

    With `trim`, it is Yuen's interval for the difference of the `trimmed` means.
    """
    parts = []
    for values in (rounds, others):
        kept = trimmed(values, trim)
        winsorized = [min(max(each, kept[0]), kept[-1]) for each in values]
        squares = variance(winsorized) * (len(values) - 1)
        parts.append((squares / (len(kept) * (len(kept) - 1)), len(kept) - 1))
    total = sum(part for part, _ in parts)
    freedom = total**2 / sum(part**2 / n for part, n in parts) if total else math.inf
    student = _STUDENT[max(int(min(freedom + 1e-9, len(_STUDENT))), 1) - 1]
    return student * math.sqrt(total)
