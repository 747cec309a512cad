"""Plots write latency against downtime, with a point for each candidate placement (pure).

Labels stand in a column beside the plot, each on a line of its own, so that none can overlap.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from raftkv.base.page import Html, tag
from raftkv.bench.report.plot import spread_out
from raftkv.plan.assessment import Assessment

STYLE: Final = """
.chart { font: 12px var(--mono); fill: var(--muted); }
.chart path { stroke: var(--line); fill: none; }
.chart .point { color: var(--series-0); fill: var(--text); }
.chart .point.pass { color: var(--pass); fill: var(--pass); font-weight: 600; }
.chart .point path { stroke: currentColor; stroke-dasharray: 2 3; opacity: .6; }
.chart circle { fill: currentColor; stroke: currentColor; stroke-width: 2; }
.chart .fragile circle { fill: var(--card); }
"""
LEFT, TOP, WIDTH, HEIGHT_MIN, BELOW = 64, 36, 480, 220, 48
LINE, GAP, CHARACTER = 20, 40, 7.5
TICKS_MAX: Final = 7

Ticks = Sequence[tuple[float, str]]
WRITES: Final = [
    (digit * 10.0**power / 1000, f"{digit * 10.0**power:g} ms")
    for power in range(-1, 5)
    for digit in (1, 2, 5)
]
DOWNTIMES: Final = [
    (count * seconds, f"{count} {unit}")
    for unit, seconds, counts in (
        ("s", 1, (1, 3, 10, 30)),
        ("min", 60, (1, 3, 10, 30)),
        ("h", 3600, (1, 3, 10)),
        ("d", 86_400, (1, 3, 10, 30, 100, 366)),
    )
    for count in counts
]


class _Axis(NamedTuple):
    """A logarithmic axis from the first tick to the last."""

    ticks: Ticks

    @classmethod
    def around(cls, values: Sequence[float], ladder: Ticks) -> _Axis:
        low = max([0, *(n for n, tick in enumerate(ladder[:-1]) if tick[0] < min(values))])
        above = (n for n, tick in enumerate(ladder) if n > low and tick[0] > max(values))
        return cls(ladder[low : next(above, len(ladder)) + 1])

    def share(self, value: float) -> float:
        low, high = self.ticks[0][0], self.ticks[-1][0]
        return math.log(min(max(value, low), high) / low) / math.log(high / low)

    def shown(self) -> Iterator[tuple[float, str]]:
        for value, text in self.ticks[:: math.ceil(len(self.ticks) / TICKS_MAX)]:
            yield self.share(value), text


def chart(assessments: Sequence[Assessment], best: Assessment | None) -> Html:
    """Draw the plot. An open point is a candidate that the loss of one site stops."""
    across = _Axis.around([each.commit for each in assessments], WRITES)
    up = _Axis.around([each.downtime for each in assessments], DOWNTIMES)
    height = max(HEIGHT_MIN, LINE * len(assessments))
    base, right = TOP + height, LEFT + WIDTH
    parts = [
        tag("text", "Down a year", x=0, y=14),
        tag("text", "Time of a write", x=LEFT + WIDTH // 2, y=base + 40, text_anchor="middle"),
    ]
    for share, text in across.shown():
        x = round(LEFT + share * WIDTH)
        parts += [tag("path", d=f"M{x} {TOP}V{base}")]
        parts += [tag("text", text, x=x, y=base + 20, text_anchor="middle")]
    for share, text in up.shown():
        y = round(base - share * height)
        parts += [tag("path", d=f"M{LEFT} {y}H{right}")]
        parts += [tag("text", text, x=LEFT - 8, y=y + 4, text_anchor="end")]
    ordered = sorted(assessments, key=lambda each: -each.downtime)
    heights = [round(base - up.share(each.downtime) * height) for each in ordered]
    labels = [
        f"{each.placement} (recommended)" if each is best else str(each.placement)
        for each in ordered
    ]
    lines = spread_out(heights, LINE, base)
    for each, label, y, line in zip(ordered, labels, heights, lines, strict=True):
        x = round(LEFT + across.share(each.commit) * WIDTH)
        point = (
            tag("path", d=f"M{x} {y}H{right}L{right + GAP - 6} {line}"),
            tag("circle", tag("title", label), cx=x, cy=y, r=5),
            tag("text", label, x=right + GAP, y=line + 4),
        )
        classes = "point"
        if each is best:
            classes += " pass"
        if each.fatal_sites:
            classes += " fragile"
        parts.append(tag("g", point, class_=classes))
    width = round(right + GAP + CHARACTER * max(map(len, labels)))
    words = "The time of a write against the downtime of each candidate"
    svg = tag(
        "svg", parts, class_="chart", width=width, height=base + BELOW, role="img", aria_label=words
    )
    return tag("div", svg, class_="scroll")
