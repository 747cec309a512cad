"""Plots the cumulative distribution of outages, as chapter 9 of the Raft dissertation does. Pure.

Each fault has a panel. Colours tell sizes and election timeouts apart, and dashes the stores. If
the colours do not suffice, each size gets panels of its own.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple
from xml.sax.saxutils import quoteattr

from raftkv.base.words import pluralize
from raftkv.bench.report import labels
from raftkv.bench.report.outages import duration, notes
from raftkv.bench.report.plot import COLOURS, LINE_HEIGHT, MARGIN, NEUTRAL, WIDTH, document, text

Row = dict[str, Any]

TOP, LEFT, PLOT_WIDTH, PLOT_HEIGHT, BETWEEN = 100, 64, 630, 220, 92
LEGEND_LEFT: Final = LEFT + PLOT_WIDTH + 28
DASHES: Final = ("none", "7 4", "2 4")
LINE_WIDTH, LINE_WIDTH_MAX = 2.0, 7.0
LOGARITHMIC_RATIO: Final = 8
FAULTS: Final = {"kill": "killed", "freeze": "frozen", "partition": "partitioned"}


class _Axis(NamedTuple):
    """The horizontal axis, which reaches from its first tick to its last."""

    ticks: Sequence[float]
    is_logarithmic: bool

    def x(self, value: float) -> float:
        scale = math.log if self.is_logarithmic else float
        low = scale(self.ticks[0])
        high = scale(self.ticks[-1])
        return LEFT + PLOT_WIDTH * (scale(max(value, self.ticks[0])) - low) / (high - low)


def draw(results: Row) -> str:
    """Create an SVG file from the results of `raftkv bench failover`."""
    rows = results["results"]
    splits_sizes = len({_setting(row) for row in rows}) > COLOURS
    panels: dict[str, list[Row]] = {}
    for row in rows:
        size = f", {pluralize(row['members'], 'member')}" if splits_sizes else ""
        panels.setdefault(f"Leader {FAULTS[row['fault']]}{size}", []).append(row)
    parts: list[str] = []
    top = TOP
    for heading, lines in panels.items():
        legend = _legend(lines, results, splits_sizes)
        parts += _panel(heading, lines, legend, top)
        parts += _draw_legend(legend, top)
        top += max(PLOT_HEIGHT, LINE_HEIGHT * len({*legend[0], *legend[1]})) + BETWEEN
    title = f"Client outage after the leader fails{' (simulated)' * ('simulation' in results)}"
    subtitle = "The share of failovers that had ended after a given time. Further left is better."
    below = [" ".join(notes(results)), *(f"Warning: {each}" for each in results["warnings"])]
    return document(title, subtitle, (WIDTH, top - 24), parts, below)


def _setting(row: Row, *, with_size: bool = True) -> str:
    size = f"{pluralize(row['members'], 'member')}, " if with_size else ""
    return f"{size}timeout {duration(row['election_seconds'])}"


def _source(row: Row, results: Row) -> str:
    if "simulation" in results:
        return f"{'simulated' if row['simulated'] else 'real'}, {pluralize(row['trials'], 'trial')}"
    protocol = "native" if labels.protocol_of(row) == "raftkv" else "gRPC"
    return f"{labels.store_name(row, results)}, {protocol}, n={row['trials']}"


def _legend(rows: Sequence[Row], results: Row, splits_sizes: bool) -> tuple[list[str], list[str]]:
    """Name the colour and the dashes of each row."""
    settings = [_setting(row, with_size=not splits_sizes) for row in rows]
    return settings, [_source(row, results) for row in rows]


def _axis(values: Sequence[float]) -> _Axis:
    low, high = max(min(values), 1), max(*values, 2)
    rounded = [digit * 10.0**power for power in range(8) for digit in (1, 2, 5)]
    if high / low > LOGARITHMIC_RATIO:
        first = max(each for each in rounded if each <= low)
        last = min(each for each in rounded if each >= high)
        return _Axis([each for each in rounded if first <= each <= last], is_logarithmic=True)
    step = min(each for each in rounded if each >= (high - low) / 8)
    steps = range(math.ceil(low / step) - 1, math.floor(high / step) + 2)
    return _Axis([step * number for number in steps], is_logarithmic=False)


def _panel(
    heading: str, rows: Sequence[Row], legend: tuple[list[str], list[str]], top: float
) -> Iterator[str]:
    axis = _axis([gap for row in rows for gap in row["gaps_ms"]])
    base = top + PLOT_HEIGHT
    yield text(MARGIN, top - 16, heading, "ink heading")
    for percent in range(0, 101, 25):
        y = base - PLOT_HEIGHT * percent / 100
        yield f'<path class="{"grid" if percent else "axis"}" d="M{LEFT} {y:.1f}h{PLOT_WIDTH}"/>'
        yield text(LEFT - 8, y + 4, f"{percent}%", "soft", "end")
    for tick in axis.ticks:
        yield f'<path class="grid" d="M{axis.x(tick):.1f} {top}V{base}"/>'
        yield text(axis.x(tick), base + 18, f"{tick:,.0f}", "soft", "middle")
    scale = " (logarithmic)" if axis.is_logarithmic else ""
    yield text(LEFT + PLOT_WIDTH / 2, base + 38, f"outage in ms{scale}", "soft", "middle")
    colours, dashes = (list(dict.fromkeys(names)) for names in legend)
    sizes = list(dict.fromkeys(row["members"] for row in rows))
    for row, setting, source in zip(rows, *legend, strict=True):
        path = _staircase(sorted(row["gaps_ms"]), axis, base)
        # Sizes often have the same outages, so the lines below the last size are wider.
        width = LINE_WIDTH * (len(sizes) - sizes.index(row["members"]))
        line = _line(path, colours.index(setting), dashes.index(source), min(width, LINE_WIDTH_MAX))
        yield f"<g data-series={quoteattr(f'{heading}: {setting}, {source}')}>{line}</g>"


def _staircase(ordered: Sequence[float], axis: _Axis, base: float) -> str:
    shares = {gap: rank / len(ordered) for rank, gap in enumerate(ordered, 1)}
    steps = (
        f"H{axis.x(gap):.1f}V{base - PLOT_HEIGHT * share:.1f}" for gap, share in shares.items()
    )
    return f"M{axis.x(ordered[0]):.1f} {base}{''.join(steps)}"


def _line(path: str, colour: int, dashes: int, width: float = LINE_WIDTH) -> str:
    pattern = DASHES[dashes % len(DASHES)]
    style = f"stroke-width: {width:.1f}; stroke-dasharray: {pattern}"
    line = f'<path class="line" style="{style}" d="{path}"/>'
    return f'<g class="c{colour % COLOURS}">{line}</g>'


def _draw_legend(legend: tuple[list[str], list[str]], top: float) -> Iterator[str]:
    colours, dashes = (list(dict.fromkeys(names)) for names in legend)
    entries = [(name, number, 0) for number, name in enumerate(colours)]
    entries += [(name, NEUTRAL, number) for number, name in enumerate(dashes)]
    for place, (name, colour, pattern) in enumerate(entries):
        y = top + 4 + LINE_HEIGHT * place + 10 * (place >= len(colours))
        if place < len(colours) or len(dashes) > 1:
            yield _line(f"M{LEGEND_LEFT} {y}h29", colour, pattern)
        yield text(LEGEND_LEFT + 37, y + 4, name, "ink")
