"""Draws a transaction anomaly as a dependency cycle and a timeline with the faults (pure)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from k8slite.lab.journal import Journal
from k8slite.lab.journal.anomaly import Anomaly, Dependency, Participant
from k8slite.lab.journal.verdict import Cause, Check, seconds
from raftkv.base.page import Child, Html, tag

DRAWN_MAX: Final = 8
"""The most transactions in a cycle that is drawn. A longer one is only described in words."""
FITTED_MAX: Final = 4
"""A cycle of more transactions scrolls, instead of shrinking to the width of the page."""
TOLD_MAX: Final = 100
CHARACTERS_MAX: Final = 46
FAULTS_MAX: Final = 4
VERBS: Final = {
    "rw": "did not see",
    "wr": "was read by",
    "ww": "came before",
    "process": "ended before",
    "realtime": "ended before",
}
OUTCOMES: Final = {"ok": "committed", "fail": "failed", "info": "no answer"}

# Lengths in pixels.
CHARACTER: Final = 7.9
ROW: Final = 26
HEAD: Final = 36
PLATE: Final = 126
GAP: Final = 216
MARGIN: Final = 44
BEND: Final = 14
AXIS_LEFT: Final = 34
AXIS_RIGHT: Final = 610


class Box(NamedTuple):
    """The position and contents of a transaction's box in the diagram."""

    left: float
    width: float
    title: str
    rows: Sequence[int | None]
    """The index of the operation in each row, or None for those that are left out."""

    @property
    def right(self) -> float:
        return self.left + self.width

    @property
    def height(self) -> int:
        return HEAD + ROW * len(self.rows) + 8

    def middle_of(self, operation: int | None) -> float:
        """The height of an operation's row, or else of the title."""
        if operation is None:
            return HEAD / 2 + 2
        return HEAD + ROW * (self.rows.index(operation) + 0.5)


def card(journal: Journal, check: Check, anomaly: Anomaly, facts: Child, more: Child) -> Html:
    """Build the report section for a violation. `facts` describes its time and faults."""
    sentences = [tag("li", f"{each.text}.") for each in anomaly.dependencies[:TOLD_MAX]]
    conclusion = f"{anomaly.conclusion[:1].upper()}{anomaly.conclusion[1:]}."
    why = [
        tag("ol", sentences) if sentences else None,
        tag("p", conclusion, class_="conclusion"),
        tag("p", check.text, class_="muted") if check.cause is Cause.LOST else None,
    ]
    is_drawn = len(anomaly.transactions) <= DRAWN_MAX
    when = [_moment(journal, anomaly.transactions) if is_drawn else None, facts]
    columns = (
        tag("div", tag("h3", title), parts, class_="details")
        for title, parts in (("What is wrong", why), ("When it happened", when))
    )
    about = tag("span", f" {anomaly.kind}, in the check {check.name}", class_="muted")
    return tag(
        "section",
        tag("h2", anomaly.name.capitalize(), about),
        tag("div", _cycle(anomaly), class_="scroll") if is_drawn else None,
        tag("div", columns, class_="two"),
        more,
        class_="card violation anomaly fail",
    )


def _cycle(anomaly: Anomaly) -> Html:
    boxes: list[Box] = []
    for each in anomaly.transactions:
        left = boxes[-1].right + (GAP if anomaly.dependencies else MARGIN) if boxes else MARGIN
        boxes.append(_box(each, left))
    width = round(boxes[-1].right + MARGIN)
    bottom = max(box.height for box in boxes) + (36 if anomaly.dependencies else 0)
    return tag(
        "svg",
        map(_transaction, anomaly.transactions, boxes),
        (_arrow(n, each, boxes, bottom) for n, each in enumerate(anomaly.dependencies, 1)),
        viewBox=f"0 0 {width} {bottom + 18}",
        width=width,
        class_="fitted" if len(boxes) <= FITTED_MAX else None,
        role="img",
        aria_label=f"The transactions of the {anomaly.name}",
    )


def _box(transaction: Participant, left: float) -> Box:
    rows = transaction.abridged
    title = _clipped(f"{OUTCOMES[transaction.outcome]}, process {transaction.process}")
    texts = [_clipped(transaction.operations[index]) for index in rows if index is not None]
    return Box(left, round(CHARACTER * max(map(len, [f"T1 {title}", *texts])) + 32), title, rows)


def _clipped(text: str) -> str:
    return text if len(text) <= CHARACTERS_MAX else f"{text[: CHARACTERS_MAX - 1]}…"


def _transaction(transaction: Participant, box: Box) -> Iterator[Html]:
    x, y = box.left + 16, box.middle_of(None)
    yield tag("rect", x=box.left, y=1, width=box.width, height=box.height, rx=10, class_="box")
    yield tag("text", transaction.name, x=x, y=y, class_="strong")
    yield tag("text", box.title, x=box.right - 16, y=y, class_="quiet end")
    for row, index in enumerate(box.rows):
        top, is_involved = HEAD + ROW * row, index in transaction.involved
        if is_involved:
            size = {"width": box.width - 12, "height": ROW - 4}
            yield tag("rect", x=box.left + 6, y=top + 2, rx=6, class_="involved", **size)
        text = "…" if index is None else _clipped(transaction.operations[index])
        style = "operation strong" if is_involved else "operation quiet"
        yield tag("text", text, x=x, y=top + ROW / 2, class_=style)


def _arrow(number: int, edge: Dependency, boxes: Sequence[Box], bottom: int) -> Iterator[Html]:
    """Draw an arrow to the next box, or from the last box back to the first beneath the rest."""
    source, target = boxes[edge.source], boxes[edge.target]
    earlier, later = edge.operations or (None, None)
    x1 = source.right
    y1 = source.middle_of(earlier)
    x2 = target.left
    y2 = target.middle_of(later)
    x, y = (x1 + x2) / 2, (y1 + y2) / 2
    if edge.source < edge.target:
        left, right = x - PLATE / 2, x + PLATE / 2
        first, second = (x1 + left) / 2, (right + x2 - 9) / 2
        path = (
            f"M{x1},{y1} C{first},{y1} {first},{y} {left},{y} "
            f"H{right} C{second},{y} {second},{y2} {x2 - 9},{y2}"
        )
    else:
        y, b = bottom, BEND
        path = (
            f"M{x1},{y1} h{b} q{b},0 {b},{b} V{y - b} q0,{b} {-b},{b} "
            f"H{x2 - b - 6} q{-b},0 {-b},{-b} V{y2 + b} q0,{-b} {b},{-b} h12"
        )
    yield tag("path", d=path, class_="arrow" if edge.operations else "arrow timed")
    yield tag("path", d=f"M{x2},{y2} l-11,-5.5 v11 z", class_="solid")
    yield tag("rect", x=x - PLATE / 2, y=y - 13, width=PLATE, height=26, rx=13, class_="plate")
    yield tag("circle", cx=x - PLATE / 2 + 13, cy=y, r=10, class_="solid")
    yield tag("text", str(number), x=x - PLATE / 2 + 13, y=y, class_="number strong middle")
    yield tag("text", VERBS[edge.kind], x=x + 10, y=y, class_="middle")


def _moment(journal: Journal, transactions: Sequence[Participant]) -> Child:
    """A bar for each transaction, and for each fault of that time."""
    first = min(each.t for each in transactions)
    last = max(each.end for each in transactions)
    if first == last:
        return None  # The history has no times.
    start, end = first - (last - first) / 8, last + (last - first) / 8

    def x(t: float) -> float:
        share = min(max((t - start) / (end - start), 0), 1)
        return round(AXIS_LEFT + share * (AXIS_RIGHT - AXIS_LEFT), 1)

    def bar(row: int, since: float, until: float, style: str) -> Html:
        width = max(x(until) - x(since), 3)
        return tag("rect", x=x(since), y=ROW * row + 4, width=width, height=18, rx=4, class_=style)

    def label(row: int, text: str, at: float, style: str) -> Html:
        return tag("text", text, x=at, y=ROW * (row + 0.5), class_=style)

    faults = [span for span in journal.faults if span.start <= end and span.end >= start]
    parts = []
    bottom = len(transactions) + len(faults[:FAULTS_MAX])
    for t in (first, last):
        line = tag("line", x1=x(t), x2=x(t), y1=0, y2=ROW * bottom + 3, class_="axis")
        parts += [line, label(bottom, f"{t:.3f}s", x(t), "quiet middle")]
    parts.append(
        label(bottom, f"← {seconds(last - first)} →", x((first + last) / 2), "quiet middle")
    )
    for row, each in enumerate(transactions):
        parts += [label(row, each.name, 0, "strong"), bar(row, each.t, each.end, "ran")]
    for row, span in enumerate(faults[:FAULTS_MAX], len(transactions)):
        is_left = x(span.start) < (AXIS_LEFT + AXIS_RIGHT) / 2
        at, style = (x(span.start) + 8, "") if is_left else (x(span.start) - 8, "end")
        parts += [
            bar(row, span.start, span.end, "struck"),
            label(row, _clipped(span.text), at, style),
        ]
    size = f"0 0 {AXIS_RIGHT + 10} {ROW * (bottom + 1)}"
    return tag("svg", parts, viewBox=size, class_="moment", role="img", aria_label="When they ran")
