"""The building blocks of a report, which `page.css` styles. Pure."""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from typing import Final

from raftkv.base.page.markup import Child, Html, tag

# Each outcome has a shape of its own, for those who cannot tell the colours apart.
_ICONS: Final = {
    "pass": "M3.5 8.5l3 3 6-7",
    "fail": "M4.5 4.5l7 7m0-7l-7 7",
    "inconclusive": "M5.5 6a2.5 2.5 0 1 1 3.6 2.2c-.8.4-1.1.8-1.1 1.5m0 2.8v0",
    "error": "M8 3.5v5.5m0 3.5v0",
}
_OTHER_ICON: Final = "M4.5 8h7"
_DIFF_CLASSES: Final = {"+": "added", "-": "removed", "@": "muted"}


def _icon(outcome: str) -> Html:
    path = tag("path", d=_ICONS.get(outcome, _OTHER_ICON))
    return tag("svg", path, viewBox="0 0 16 16", class_="icon", aria_hidden="true")


def _tone(outcome: str) -> str:
    return outcome if outcome in _ICONS else "neutral"


def badge(outcome: str, text: str | None = None) -> Html:
    """Show pass, fail, inconclusive or error as a small label. Any other outcome is grey."""
    return tag("span", _icon(outcome), text or outcome, class_=f"badge {_tone(outcome)}")


def banner(outcome: str | None, title: str, sentence: Child, *more: Child) -> Html:
    """Build the head of a report: the outcome, if it has one, the title, and one sentence."""
    words = tag("div", tag("h1", title), tag("p", sentence), more, class_="words")
    if outcome is None:
        return tag("header", words, class_="banner neutral")
    stamp = tag("div", _icon(outcome), tag("span", outcome, id="outcome"), class_="stamp")
    return tag("header", stamp, words, class_=f"banner {_tone(outcome)}")


def section(title: str, *children: Child, note: Child = None, anchor: str | None = None) -> Html:
    """Build a card with a heading, and optionally a remark beside it."""
    head = tag("div", tag("h2", title), tag("p", note) if note else None, class_="heading")
    return tag("section", head, children, class_="card", id=anchor)


def table(
    columns: Sequence[str], rows: Iterable[Sequence[Child]], *, numeric: Container[str] = ()
) -> Html:
    """Build a table. `numeric` columns are aligned to the right.

    At a phone's width each row becomes a block, in which every cell is labelled with its column.
    """
    classes = ["number" if column in numeric else None for column in columns]

    def row(cells: Sequence[Child]) -> Html:
        described = zip(cells, columns, classes, strict=True)
        return tag("tr", (tag("td", c, class_=k, data_label=n or None) for c, n, k in described))

    head = tag("tr", (tag("th", n, class_=k) for n, k in zip(columns, classes, strict=True)))
    whole = tag("table", tag("thead", head), tag("tbody", map(row, rows)))
    return tag("div", whole, class_="scroll stacked")


def facts(pairs: Iterable[tuple[str, Child]]) -> Html:
    """Build a row of names and values."""
    items = (tag("div", tag("dt", name), tag("dd", value)) for name, value in pairs)
    return tag("dl", items, class_="facts")


def command(line: str) -> Html:
    """Show a command line with a button that copies it."""
    button = tag("button", "Copy", type="button", data_copy=True)
    return tag("div", tag("code", line), button, class_="command")


def code(text: str) -> Html:
    """Show log lines or a file."""
    return tag("pre", text, tabindex=0)


def diff(lines: Iterable[str]) -> Html:
    """Show the lines of a unified diff."""
    spans = (
        tag("span", line.rstrip("\n") + "\n", class_=_DIFF_CLASSES.get(line[:1])) for line in lines
    )
    return tag("pre", spans, class_="diff", tabindex=0)
