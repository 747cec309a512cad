"""Computes the spread between rounds, and compares two measurements. Pure.

Every benchmark takes its ratios from `ratio_of`, and its verdicts from `compare`.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from statistics import fmean, median, variance
from typing import Final, NamedTuple

NOISE: Final = "within noise"
DISTANCE_MAX: Final = 0.5
"""Beyond this, ± misleads: one slow round would suggest that the figure can be near zero."""
DIFFERENCE_MIN: Final = 0.03
"""Memory use is so steady that a t-test would find differences that matter to nobody."""
NEGLIGIBLE: Final = math.log(1.1)
"""If the whole interval is this close to 1, more rounds would show nothing of interest."""
TRIM: Final = 0.15
"""From seven rounds on, the test ignores the best and the worst rounds, as the medians do."""
CAUTION: Final = 1.15
"""Two tests give chance two tries. With this wider margin, about 5% of equal pairs differ."""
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


class Difference(NamedTuple):
    """The result of `compare`. What the rounds cannot tell is None."""

    ratio: float | None = None
    interval: tuple[float, float] | None = None
    """The 95% confidence interval of the ratio."""
    is_real: bool = False

    @property
    def is_decided(self) -> bool:
        """Whether the difference is real, or else certainly small."""
        if self.interval is None:
            return False
        return self.is_real or all(abs(math.log(end)) < NEGLIGIBLE for end in self.interval)


def ratio_of(rounds: Sequence[float], others: Sequence[float]) -> float | None:
    """Divide the median of the rounds by that of the others. None if that is not defined."""
    if not (rounds and others and median(others)):
        return None
    return median(rounds) / median(others)


def compare(
    rounds: Sequence[float], others: Sequence[float], *, is_paired: bool = True
) -> Difference:
    """Decide whether two measurements differ by more than their noise.

    It is a t-test on logarithms, since a disturbed round is slower by a factor. `is_paired` says
    that the sides took turns, so that rounds with the same number saw a similar machine.
    """
    ratio = ratio_of(rounds, others)
    if ratio is None or min(len(rounds), len(others)) < 2 or min(*rounds, *others) <= 0:
        return Difference(ratio)
    ours = [math.log(value) for value in rounds]
    theirs = [math.log(value) for value in others]
    tests = [_estimate(ours, theirs)]
    if is_paired and len(ours) == len(theirs):
        # Against a constant, the test for two samples is the paired test. Pairing removes a drift
        # of the machine's speed, but without one it only costs degrees of freedom.
        changes = [one - other for one, other in zip(ours, theirs, strict=True)]
        tests.append(_estimate(changes, [0.0, 0.0]))
    error, change = min(tests)
    # A disturbed round can move the tested mean away from the ratio of the medians. The interval
    # then covers both, and nothing is real while they point in opposite directions.
    shown = math.log(ratio)
    interval = math.exp(min(change - error, shown)), math.exp(max(change + error, shown))
    is_significant = abs(change) > CAUTION * error and change * shown > 0
    return Difference(ratio, interval, is_significant and abs(ratio - 1) >= DIFFERENCE_MIN)


def _estimate(ours: Sequence[float], theirs: Sequence[float]) -> tuple[float, float]:
    """Return the margin of error, and the difference of the trimmed means."""
    change = fmean(trimmed(ours, TRIM)) - fmean(trimmed(theirs, TRIM))
    return margin(ours, theirs, trim=TRIM), change


def difference(rounds: Sequence[float], others: Sequence[float]) -> str:
    """Format the result of `compare`: a change such as `-37%`, NOISE, or `unknown`."""
    found = compare(rounds, others)
    if found.ratio is None or found.interval is None:
        return "unknown"
    return f"{found.ratio - 1:+.0%}" if found.is_real else NOISE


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
