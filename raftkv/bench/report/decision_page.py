"""Renders the results of `raftkv bench --failures` as a self-contained HTML page. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from raftkv.base import page
from raftkv.base.page import Html, tag
from raftkv.bench.report import decision
from raftkv.bench.report.decision import ESTIMATE, STATES, Row
from raftkv.bench.report.sizes import count
from raftkv.bench.report.spread import with_spread

Groups = Mapping[str, tuple[str, str]]
"""For the label of each group of bars, the cluster state and the field that it shows."""

CHARTS: Final[dict[str, Groups]] = {
    "p50 latency in ms (lower is better)": {v: (k, "p50_ms") for k, v in STATES.items()},
    "p99 latency in ms (lower is better)": {v: (k, "p99_ms") for k, v in STATES.items()},
    "Throughput in writes/s (higher is better)": {
        **{label: (state, "per_second") for state, label in STATES.items()},
        "Healthy, on separate hosts (estimate)": ("healthy", ESTIMATE),
    },
    "Client outage in ms (lower is better)": {
        "Leader killed": ("leader_killed", "outage_ms"),
        "Leader frozen": ("leader_frozen", "outage_ms"),
    },
}
STYLE: Final = """
.charts { display: grid; gap: 16px; grid-template-columns: repeat(2, minmax(0, 1fr)); }
@media (max-width: 800px) { .charts { grid-template-columns: minmax(0, 1fr); } }
.charts .card { align-content: start; }
.bars { display: grid; grid-template-columns: auto minmax(0, 1fr) auto; gap: 2px 12px;
  align-items: center; font-size: 13px; }
.bars strong { grid-column: 1 / -1; margin-top: 8px; }
.bars svg { width: 100%; height: 14px; fill: var(--series-0); }
.bars .etcd { fill: var(--series-1); }
.bars line { stroke: var(--text); stroke-width: 1.5; }
.indented { padding-left: 16px; }
"""


def render(results: dict[str, Any]) -> str:
    """Build the page: the advice, the decision table, bar charts, and the conditions."""
    stores = decision.by_store(results["results"])
    machine = results["machine"]
    rows = [row for each in stores.values() for row in each]
    first, *more = results["advice"] or ["Measure several --sizes to compare them."]
    more += ["The run ended early."] if results.get("incomplete") else []
    more += [f"Warning: {each}" for each in decision.warnings(results)]
    outcome = "fail" if any(row["lost"] or row.get("duplicated") for row in rows) else None
    facts = [
        ("CPUs", str(machine["cpus"])),
        ("System", machine["system"]),
        ("Load average before", str(results["run_queue"])),
        ("Stores", ", ".join(decision.store_name(store, results) for store in stores)),
    ]
    return page.page(
        "raftkv bench",
        page.banner(outcome, "How many members?", first, [tag("p", each) for each in more]),
        page.section("Decision table", _table(rows)),
        tag("div", [_chart(title, each, rows) for title, each in CHARTS.items()], class_="charts"),
        page.section(
            "Conditions",
            tag("p", decision.conditions(results), " The line on a bar spans all rounds."),
            tag("p", decision.measured(results)),
            page.facts(facts),
        ),
        product="raftkv",
        style=STYLE,
    )


def _name(row: Row) -> str:
    return f"{row['store']}, {count(row['members'], 'member')}"


def _table(rows: Sequence[Row]) -> Html:
    names = [_name(row) for row in rows]
    lines: list[list[page.Child]] = [
        [tag("span", label, class_="indented") if label[0] == " " else tag("strong", label), *cells]
        for label, cells in decision.lines_of(rows)
    ]
    return page.table(["", *names], lines, numeric=names)


def _chart(title: str, groups: Groups, rows: Sequence[Row]) -> page.Child:
    bars = {
        label: [(row, row[state][field], row[state][f"{field}_by_round"]) for row in measured]
        for label, (state, field) in groups.items()
        if (measured := [row for row in rows if field in row.get(state, ())])
    }
    scale = max((max(rounds) for each in bars.values() for *_, rounds in each), default=0)
    if not scale:
        return None
    parts = [
        [tag("strong", label), *(_bar(*bar, scale) for bar in each)] for label, each in bars.items()
    ]
    return page.section(title, tag("div", parts, class_="bars"))


def _bar(row: Row, value: float, rounds: Sequence[float], scale: float) -> page.Child:
    width, low, high = (f"{each / scale:.1%}" for each in (value, min(rounds), max(rounds)))
    bar = tag("rect", width=width, height="100%", rx=2)
    spread = tag("line", x1=low, x2=high, y1="50%", y2="50%")
    return [
        tag("span", _name(row), class_="muted"),
        tag("svg", bar, spread, class_=row["store"], aria_hidden="true"),
        tag("span", with_spread(value, ()), class_="number"),
    ]
