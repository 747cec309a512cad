"""Compares recorded rounds of k8slite with those of a peer, and formats them as Markdown. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from statistics import fmean, median
from typing import Final

import attrs

from raftkv.bench.report.spread import NOISE, margin

DIFFERENCE_MIN: Final = 0.03
"""Memory use is so steady that a t-test would find differences that matter to nobody."""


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
        return median(self.ours) / median(self.theirs)

    @property
    def ratios(self) -> list[float]:
        """The ratio in each round or, without pairs, between any two runs."""
        if self.is_paired:
            return [ours / theirs for ours, theirs in zip(self.ours, self.theirs, strict=True)]
        return [ours / theirs for ours in self.ours for theirs in self.theirs]

    def advantage(self, ratio: float) -> float:
        """Turn a ratio so that above 1 always favors k8slite."""
        return ratio if self.higher_is_better else 1 / ratio

    @property
    def verdict(self) -> str:
        if abs(self.ratio - 1) < DIFFERENCE_MIN or min(self.ratios) <= 1 <= max(self.ratios):
            return NOISE
        direction = "better" if self.advantage(self.ratio) > 1 else "worse"
        if len(self.ours) == 1:
            return f"{direction} in one run"
        # Against a constant, Welch's test is the paired t-test.
        sides = (self.ratios, [1.0, 1.0]) if self.is_paired else (self.ours, self.theirs)
        ours, theirs = ([math.log(value) for value in side] for side in sides)
        return direction if abs(fmean(ours) - fmean(theirs)) > margin(ours, theirs) else NOISE


def summary_table(rows: Iterable[tuple[str, str, Comparison]]) -> list[str]:
    """Format k8slite's advantages. Each row has a subject, a peer and their comparison."""
    lines = ["| Work | Peer | Advantage | Range | k8slite is |", "|---|---|--:|---|---|"]
    for subject, peer, each in rows:
        typical, *rounds = map(each.advantage, (each.ratio, *each.ratios))
        spread = f"{_number(min(rounds))} to {_number(max(rounds))}"
        spread += f" ({len(each.ours)} {'pairs' if each.is_paired else 'runs each'})"
        spread = spread if len(each.ours) > 1 else "unknown"
        work = f"{subject}: {each.work}"
        lines.append(f"| {work} | {peer} | {_number(typical)} | {spread} | {each.verdict} |")
    return lines


def values_table(peer: str, comparisons: Iterable[Comparison]) -> list[str]:
    """Format the median and the range of each side."""
    return [
        f"| Median (range) | k8slite | {peer} |",
        "|---|--:|--:|",
        *(f"| {row.work} | {_values(row.ours)} | {_values(row.theirs)} |" for row in comparisons),
    ]


def _values(rounds: Sequence[float]) -> str:
    spread = f" ({_number(min(rounds))} to {_number(max(rounds))})" if len(rounds) > 1 else ""
    return _number(median(rounds)) + spread


def _number(value: float) -> str:
    if value < 0.1:
        return f"{value:.2g}"
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"
