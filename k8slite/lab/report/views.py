"""The sections that the viewer fills, and its script, for the report and the dashboard."""

from __future__ import annotations

import posixpath
import re
from importlib import resources
from typing import Final

from raftkv.base.page import Child, Html, tag

_IMPORT: Final = re.compile(r'^import \{[^}]*\} from "(.+)";\n', re.MULTILINE)
_KEYS: Final = (
    "Timeline. Arrow keys move the cursor, with Shift the view. Plus and minus zoom, 0 resets. "
    "N and P go to the next and the previous event."
)


def asset(path: str) -> str:
    """Read a file below `k8slite/lab`."""
    return resources.files("k8slite.lab").joinpath(path).read_text(encoding="utf-8")


def script(entry: str) -> str:
    """Join a JavaScript module and all that it imports, because a page must be a single file.

    The modules then share one scope, so the names at their top levels must differ.
    """
    sources: dict[str, str] = {}

    def add(path: str) -> None:
        if path not in sources:
            source = asset(path)
            for imported in _IMPORT.findall(source):
                add(posixpath.normpath(posixpath.join(posixpath.dirname(path), imported)))
            sources[path] = _IMPORT.sub("", source)

    add(entry)
    return "\n".join(sources.values())


def _card(anchor: str, title: str, beside: Child, *children: Child, hidden: bool = False) -> Html:
    heading = tag("div", tag("h2", title), beside, class_="heading")
    return tag("section", heading, children, class_="card", id=anchor, hidden=hidden)


def timeline(reset: str) -> Html:
    """The card of the timeline. `reset` is the text of the button that undoes zooming."""
    tools = tag(
        "div",
        tag("button", "−", id="zoom-out", aria_label="Zoom out"),
        tag("button", "+", id="zoom-in", aria_label="Zoom in"),
        tag("button", reset, id="zoom-reset"),
        class_="tools",
    )
    hint = tag("p", "Drag to zoom, click to see the cluster at that moment. Keys: ← → + − 0 n p")
    canvas = tag("canvas", id="canvas", tabindex=0, role="application", aria_label=_KEYS)
    return _card(
        "timeline",
        "Timeline",
        [hint, tools],
        tag("noscript", "The timeline needs JavaScript."),
        tag("div", canvas, tag("div", id="hairline", hidden=True), class_="plot"),
        tag("div", id="tooltip", role="tooltip", hidden=True),
        tag("div", id="spoken", class_="unseen", aria_live="polite"),
    )


def failovers() -> Html:
    body = tag("div", id="failover-list", class_="scroll stacked")
    return _card("failovers", "Failovers", None, body, hidden=True)


def cluster(*controls: Child) -> Html:
    view = tag("div", id="cluster-view")
    return _card("cluster", "Cluster", tag("p", id="cluster-time"), view, controls, hidden=True)


def events() -> Html:
    tools = tag(
        "div",
        tag("label", tag("input", type="checkbox", id="event-logs"), " log lines"),
        tag("input", type="search", id="event-filter", placeholder="Filter", aria_label="Filter"),
        class_="tools",
    )
    return _card("events", "Events", tools, tag("ol", id="event-list", tabindex=0))
