"""Computes the spread between rounds, and tests whether two measurements differ. Pure."""

from __future__ import annotations

import math
from collections.abc import Sequence
from statistics import fmean, variance
from typing import Final

__all__ = ["NOISE", "difference", "margin", "with_spread"]

NOISE: Final = "within noise"
_STUDENT: Final = (12.71, 4.3, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23)
"""Student's t for 95%, by degrees of freedom from 1 on. The last one stands for all further."""


def with_spread(value: float, rounds: Sequence[float]) -> str:
    """Format a figure with its distance to the furthest round: `27,488 ±4%`."""
    shown = f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"
    if len(rounds) < 2 or not value:
        return shown
    return f"{shown} ±{max(abs(each / value - 1) for each in rounds):.0%}"


def difference(rounds: Sequence[float], others: Sequence[float]) -> str:
    """Format the change, such as `-37%`, or return NOISE if Welch's test finds none."""
    if min(len(rounds), len(others)) < 2 or not fmean(others):
        return "unknown"
    if abs(fmean(rounds) - fmean(others)) <= margin(rounds, others):
        return NOISE
    return f"{fmean(rounds) / fmean(others) - 1:+.0%}"


def margin(rounds: Sequence[float], others: Sequence[float]) -> float:
    """Half of Welch's 95% interval for the difference of the means. Each needs two values."""
    parts = [(variance(each) / len(each), len(each) - 1) for each in (rounds, others)]
    total = sum(part for part, _ in parts)
    freedom = total**2 / sum(part**2 / n for part, n in parts) if total else math.inf
    student = _STUDENT[max(int(min(freedom + 1e-9, len(_STUDENT))), 1) - 1]
    return student * math.sqrt(total)
