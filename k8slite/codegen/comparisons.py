"""Compares recorded rounds of k8slite with those of a peer, and formats them as Markdown. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from statistics import median

import attrs

from raftkv.bench.report.spread import DIFFERENCE_MIN, NOISE, compare, ratio_of


def _check_rounds(comparison: Comparison, _: object, values: Sequence[float]) -> None:
    if not values or not all(0 < value < math.inf for value in values):
        raise ValueError(f"{comparison.work}: every round needs a positive value, not {values}")
    if len(values) != len(comparison.ours):
        raise ValueError(f"{comparison.work}: the two sides have different numbers of rounds")


@attrs.frozen
class Comparison:
    """One measurement of both sides, with a value for each round."""

    work: str
    ours: Sequence[float] = attrs.field(validator=_check_rounds)
    theirs: Sequence[float] = attrs.field(validator=_check_rounds)
    higher_is_better: bool = attrs.field(kw_only=True)
    is_paired: bool = attrs.field(default=True, kw_only=True)
    """Whether the sides took turns, so that both values of a round saw a similar machine."""

    @property
    def ratio(self) -> float:
        ratio = ratio_of(self.ours, self.theirs)
        assert ratio is not None  # All rounds are positive.
        return ratio

    @property
    def verdict(self) -> str:
        direction = "better" if (self.ratio > 1) == self.higher_is_better else "worse"
        if len(self.ours) == 1 and abs(self.ratio - 1) >= DIFFERENCE_MIN:
            return f"{direction} in one run"
        is_real = compare(self.ours, self.theirs, is_paired=self.is_paired).is_real
        return direction if is_real else NOISE


def values_table(peer: str, comparisons: Iterable[Comparison]) -> list[str]:
    """Format the median and the range of each side, and say which is better."""
    lines = [f"| Median (range) | k8slite | {peer} | k8slite is |", "|---|--:|--:|---|"]
    for row in comparisons:
        ours = _values(row.ours)
        lines.append(f"| {row.work} | {ours} | {_values(row.theirs)} | {row.verdict} |")
    return lines


def _values(rounds: Sequence[float]) -> str:
    spread = f" ({_number(min(rounds))} to {_number(max(rounds))})" if len(rounds) > 1 else ""
    return _number(median(rounds)) + spread


def _number(value: float) -> str:
    if value < 0.1:
        return f"{value:.2g}"
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"
