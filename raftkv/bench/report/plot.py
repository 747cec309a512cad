"""Line plots as SVG. Pure.

Panels share the categories of the horizontal axis. Vertical axes are logarithmic. Colours follow
the light or dark setting of the reader. The picture grows with its labels, so that none overlap.
"""

from __future__ import annotations

import math
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from xml.sax.saxutils import escape, quoteattr

import attrs

WIDTH, HEIGHT = 960, 494
TOP, BOTTOM = 110, 84
MARGIN = 16
LEFT, RIGHT, BETWEEN = 74, 76, 76
LABEL_HEIGHT, LINE_HEIGHT = 15, 18
CHARACTER, BOLD_CHARACTER = 7.7, 9.2
"""The width of a digit in the widest of the fonts. Words are narrower on average."""
LEGEND_WIDTH = 110
NOTE_CHARACTERS = 135
"""How many characters of a note fit into `WIDTH`."""
PANEL_WIDTH = 380
"""The width of a picture with one panel, whose text can still be read on a phone."""

BASE = """
  svg { font: 12px system-ui, -apple-system, "Segoe UI", "DejaVu Sans", sans-serif }
  .title { font-size: 18px; font-weight: 600 } .heading { font-size: 13px; font-weight: 600 }
  .line { fill: none; stroke-width: 2.25; stroke-linejoin: round } .dot { stroke-width: 1.75 }
  .range { fill: none; stroke-width: 1 }
  .second .line { stroke-dasharray: 5 4; stroke-width: 1.75 }
"""
LIGHT = {"paper": "#ffffff", "ink": "#1f2328", "soft": "#59636e", "grid": "#d8dee4"}
DARK = {"paper": "#0d1117", "ink": "#e6edf3", "soft": "#9198a1", "grid": "#2a313c"}
LIGHT_LINES = ("#8a5a00", "#1a7f5a", "#0a69da", "#8250df", "#bf3989", "#57606a")
DARK_LINES = ("#e3a43b", "#4ac78f", "#6cb1ff", "#bb92ff", "#ff8cc6", "#9ea7b3")
COLOURS = len(LIGHT_LINES)
NEUTRAL = COLOURS - 1


def _colours(names: dict[str, str], lines: Sequence[str]) -> str:
    """CSS rules with literal colours, as some SVG viewers do not support CSS variables."""
    rules = [f"  .{name} {{ fill: {names[name]} }}" for name in ("paper", "ink", "soft")]
    rules += [f"  .grid {{ stroke: {names['grid']} }} .axis {{ stroke: {names['soft']} }}"]
    for number, colour in enumerate(lines):
        mark = f".c{number}"
        rules.append(f"  {mark} .line, {mark} .dot, {mark} .range {{ stroke: {colour} }}")
        rules.append(f"  {mark} .dot, text{mark} {{ fill: {colour} }}")
    rules.append(f"  .second .dot {{ fill: {names['paper']} }}")
    return "\n".join(rules)


STYLE = (
    f"{BASE}{_colours(LIGHT, LIGHT_LINES)}\n"
    f"  @media (prefers-color-scheme: dark) {{\n{_colours(DARK, DARK_LINES)}\n  }}\n"
)


@attrs.frozen
class Series:
    """One line of a plot.

    `values` has one entry per category, or None if it is missing. `colour` ranges from 0 to 5.
    `second` selects a dashed line with open dots. `rounds` holds each category's individual values,
    whose range is drawn as a bar.
    """

    name: str
    values: Sequence[float | None]
    colour: int
    label: str = ""
    second: bool = False
    rounds: Sequence[Sequence[float]] = ()


@attrs.frozen
class Panel:
    """One plot within an image. `heading` names the vertical axis's quantity and unit."""

    heading: str
    series: Sequence[Series]


@attrs.frozen
class _Area:
    """The position of a panel, and the conversion of values to coordinates."""

    left: float
    width: float
    low: float
    high: float
    categories: int
    base: float

    def x(self, place: int) -> float:
        step = self.width / max(self.categories, 1)
        return self.left + step * (place + 0.5)

    def y(self, value: float) -> float:
        share = math.log(value / self.low) / math.log(self.high / self.low)
        return self.base - share * (self.base - TOP)


def render(
    title: str,
    subtitle: str,
    categories: Mapping[str, Sequence[str]],
    panels: Sequence[Panel],
    legend: Sequence[tuple[str, bool]] = (),
    notes: Sequence[str] = (),
    whole_width: int = WIDTH,
) -> str:
    """Render the panels as an SVG document.

    `categories` maps each name to a row of labels below the horizontal axis. Each `legend` entry is
    a text and whether its lines are dashed. `notes` are paragraphs below the panels.
    """
    width = (whole_width - LEFT - RIGHT - (len(panels) - 1) * (BETWEEN + RIGHT)) / len(panels)
    places = max(map(len, categories.values()))
    labels = [[series.label for series in panel.series if series.label] for panel in panels]
    longest = max((len(label) for each in labels for label in each), default=0)
    right = max(RIGHT, math.ceil(longest * CHARACTER) - 4)
    base = max(HEIGHT - BOTTOM, TOP + LABEL_HEIGHT * max(map(len, labels)))
    categories, keys = _shortened(categories, width / max(places, 1))
    parts: list[str] = [*_legend(legend, whole_width)]
    for number, panel in enumerate(panels):
        low, high = _range(panel)
        area = _Area(LEFT + number * (width + right + BETWEEN), width, low, high, places, base)
        parts += [*_frame(area, panel, categories), *_lines(area, panel)]
    size = whole_width + (right - RIGHT) * len(panels), base + BOTTOM
    return document(title, subtitle, size, parts, [*keys, *notes])


def document(
    title: str, subtitle: str, size: tuple[float, float], parts: Sequence[str], notes: Sequence[str]
) -> str:
    """Wrap SVG elements into a document of this width and height, and add notes below them."""
    characters = int(NOTE_CHARACTERS * min(1, size[0] / WIDTH))
    lines = [line for note in notes for line in textwrap.wrap(note, characters)]
    width, height = size[0], size[1] + LINE_HEIGHT * len(lines)
    elements = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" role="img">',
        f"<title>{escape(title)}</title><desc>{escape(subtitle)}</desc>",
        f"<style>{STYLE}</style>",
        f'<rect class="paper" width="{width}" height="{height}"/>',
        text(MARGIN, 30, title, "ink title"),
        text(MARGIN, 50, subtitle, "soft"),
        *parts,
        *(text(MARGIN, size[1] + LINE_HEIGHT * n, line, "ink") for n, line in enumerate(lines)),
        "</svg>",
    ]
    return "\n".join(elements) + "\n"


def is_chart(head: bytes) -> bool:
    """Whether a file that begins like this was written by `document`."""
    return head.startswith(b"<svg ") and b'</style>\n<rect class="paper" width=' in head


def _shortened(
    categories: Mapping[str, Sequence[str]], room: float
) -> tuple[Mapping[str, Sequence[str]], list[str]]:
    """Replace long category names with numbers, and return a legend for them."""
    (name, words), *_ = categories.items()
    longest = max(map(len, words), default=0)
    if longest <= len("12.5k") or longest * BOLD_CHARACTER < room:
        return categories, []
    numbers = [f"#{number}" for number, _ in enumerate(words, 1)]
    keys = [f"{number}: {each}" for number, each in zip(numbers, words, strict=True)]
    return {**categories, name: numbers}, keys


def text(x: float, y: float, words: str, classes: str, anchor: str = "start") -> str:
    return (
        f'<text x="{x:.1f}" y="{y:.1f}" class="{classes}" text-anchor="{anchor}">'
        f"{escape(words)}</text>"
    )


def _legend(legend: Sequence[tuple[str, bool]], width: int) -> Iterator[str]:
    x = width - MARGIN - LEGEND_WIDTH * len(legend)
    for words, second in legend:
        yield f'<g class="c{NEUTRAL}{" second" if second else ""}">'
        yield f'<path class="line" d="M{x} 26h34"/>'
        yield f'<circle class="dot" cx="{x + 17}" cy="26" r="4"/>'
        yield text(x + 42, 30, words, "ink") + "</g>"
        x += LEGEND_WIDTH


def _range(panel: Panel) -> tuple[float, float]:
    """Limits of the axis: the nearest 1, 2 or 5 times a power of ten around all values."""
    values = [value for series in panel.series for value in series.values if value]
    values += [
        value for series in panel.series for each in series.rounds for value in each if value
    ]
    low, high = min(values, default=1.0), max(values, default=10.0)
    steps = list(_steps(low / 10, high * 10))
    low = max(each for each in steps if each <= low)
    high = min(each for each in steps if each >= high and each > low)
    return low, high


def _steps(low: float, high: float) -> Iterator[float]:
    for power in range(math.floor(math.log10(low)), math.ceil(math.log10(high)) + 1):
        yield from (digit * 10.0**power for digit in (1, 2, 5))


def _frame(area: _Area, panel: Panel, categories: Mapping[str, Sequence[str]]) -> Iterator[str]:
    right, base = area.left + area.width, area.base
    yield text(area.left - LEFT + MARGIN, TOP - 34, panel.heading, "ink heading")
    yield text(area.left - LEFT + MARGIN, TOP - 17, "logarithmic scale", "soft")
    lowest = math.inf
    for step in _steps(area.low, area.high):
        if area.low <= step <= area.high and (y := area.y(step)) <= lowest - LABEL_HEIGHT:
            lowest = y
            yield f'<path class="grid" d="M{area.left:.1f} {y:.1f}H{right:.1f}"/>'
            yield text(area.left - 8, y + 4, f"{step:,.10g}", "soft", "end")
    yield f'<path class="axis" d="M{area.left:.1f} {base}H{right:.1f}"/>'
    longest = max((len(each) for words in categories.values() for each in words), default=0)
    stride = max(1, math.ceil(longest * BOLD_CHARACTER * area.categories / area.width))
    for line, (name, words) in enumerate(categories.items()):
        y = base + 22 + LINE_HEIGHT * line
        yield text(area.left - 8, y, name, "soft", "end")
        for place, each in list(enumerate(words))[::stride]:
            yield text(area.x(place), y, each, "soft" if line else "ink heading", "middle")


def _lines(area: _Area, panel: Panel) -> Iterator[str]:
    labels: list[tuple[float, float, Series]] = []
    for series in panel.series:
        points = [
            (area.x(place), area.y(value), value)
            for place, value in enumerate(series.values)
            if value
        ]
        if not points:
            continue
        classes = f"c{series.colour % COLOURS}{' second' if series.second else ''}"
        path = "L".join(f"{x:.1f} {y:.1f}" for x, y, _ in points)
        yield f'<g class="series {classes}" data-series={quoteattr(series.name)}>'
        yield f'<path class="line" d="M{path}"/>'
        for place, rounds in enumerate(series.rounds):
            if len(rounds) > 1 and all(rounds):
                x = area.x(place)
                top = area.y(max(rounds))
                bottom = area.y(min(rounds))
                bar = f"M{x - 4:.1f} {top:.1f}h8m-4 0V{bottom:.1f}m-4 0h8"
                yield f'<path class="range" d="{bar}"/>'
        for x, y, value in points:
            tip = f"<title>{escape(series.name)}: {value:,.10g}</title>"
            yield f'<circle class="dot" cx="{x:.1f}" cy="{y:.1f}" r="3.5">{tip}</circle>'
        yield "</g>"
        if series.label:
            labels.append((points[-1][1], points[-1][0], series))
    labels.sort(key=lambda label: label[0])
    heights = spread_out([y for y, _, _ in labels], LABEL_HEIGHT, area.base)
    for y, (_, x, series) in zip(heights, labels, strict=True):
        yield text(x + 10, y + 4, series.label, f"label c{series.colour % COLOURS}")


def spread_out(heights: Sequence[float], gap: float, bottom: float) -> list[float]:
    """Adjust sorted heights so that they are at least `gap` apart and not below `bottom`."""
    placed: list[float] = []
    for y in heights:
        placed.append(max(y, placed[-1] + gap) if placed else y)
    return [min(y, bottom - gap * (len(placed) - 1 - n)) for n, y in enumerate(placed)]
