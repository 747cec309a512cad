"""Shows a violation with its timeline: time runs downwards, and each party has a column."""

from __future__ import annotations

from typing import Final

from k8slite.lab.journal.verdict import Violation
from raftkv.base.page import Html, command, diff, tag

PARTIES: Final = ("The user and the cluster", "The operator", "The fault")
COLUMNS: Final = {"cluster": 0, "read": 1, "write": 1, "hit": 1, "fault": 2}
"""The column of each kind of row. Other kinds span all columns."""


def card(check: str, violation: Violation) -> Html:
    """Build the section of a report for one violation."""
    head = tag("tr", tag("th", "Time", class_="number"), (tag("th", each) for each in PARTIES))
    rows = tag("table", head, (_row(*each) for each in violation.timeline), class_="sequence")
    return tag(
        "section",
        tag("h2", f"Bug: {check}"),
        tag("p", violation.text),
        tag("div", rows, class_="scroll"),
        tag("h3", "Evidence: − is what was expected, + what happened"),
        diff(violation.details),
        command(violation.repeat) if violation.repeat else None,
        class_="card violation fail",
    )


def _row(t: float, kind: str, text: str) -> Html:
    what, _, result = text.partition(" -> ")
    box = tag("div", what, tag("span", f" → {result}") if result else None, class_=f"is-{kind}")
    if kind in COLUMNS:
        cells = [tag("td", box if n == COLUMNS[kind] else None) for n in range(len(PARTIES))]
    else:
        cells = [tag("td", box, colspan=len(PARTIES))]
    return tag("tr", tag("td", "" if kind == "gap" else f"{t:.3f}s", class_="number muted"), cells)
