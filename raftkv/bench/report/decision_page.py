"""Renders the results of `raftkv bench --failures` as a self-contained HTML page. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from raftkv.base import page
from raftkv.base.page import Html, tag
from raftkv.bench.report import decision, labels
from raftkv.bench.report.decision import Row
from raftkv.bench.report.rounds import ESTIMATE, states_of
from raftkv.bench.report.spread import with_spread

Groups = Mapping[str, tuple[str, str]]
"""For the label of each group of bars, the cluster state and the field that it shows."""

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
.indented { padding-left: 16px; white-space: pre; }
"""


def render(results: dict[str, Any]) -> str:
    """Build the page: the advice, the decision table, bar charts, and the conditions."""
    rows = results["results"]
    machine = results["machine"]
    first, *more = results["advice"] or ["Measure several --sizes to compare them."]
    more += ["The run ended early."] if results.get("incomplete") else []
    more = [*(f"Warning: {each}" for each in decision.warnings(results)), *more]
    outcome = "fail" if any(row["lost"] or row.get("duplicated") for row in rows) else None
    facts = [
        ("CPUs", str(machine["cpus"])),
        ("System", machine["system"]),
        ("Load average before", str(results["run_queue"])),
        ("Stores", ", ".join(dict.fromkeys(labels.store_name(row, results) for row in rows))),
    ]
    return page.page(
        "raftkv bench",
        page.banner(outcome, "How many members?", first, [tag("p", each) for each in more]),
        page.section("Decision table", tag("p", decision.setup(results)), _table(rows)),
        tag("div", [_chart(*each, rows) for each in _charts(rows).items()], class_="charts"),
        page.section(
            "Conditions",
            tag("p", decision.conditions(results), " The line on a bar spans all rounds."),
            tag("p", decision.measured(results)),
            page.facts(facts),
        ),
        product="raftkv",
        style=STYLE,
    )


def _names(rows: Sequence[Row]) -> list[str]:
    names = labels.cluster_names(rows)
    return [f"{row['store']}, {name}" for row, name in zip(rows, names, strict=True)]


def _charts(rows: Sequence[Row]) -> dict[str, Groups]:
    def in_all_states(field: str) -> dict[str, tuple[str, str]]:
        return {heading: (state, field) for state, heading in states_of(rows).items()}

    return {
        "p50 latency in ms (lower is better)": in_all_states("p50_ms"),
        "p99 latency in ms (lower is better)": in_all_states("p99_ms"),
        "Throughput in writes/s (higher is better)": {
            **in_all_states("per_second"),
            "Healthy, on separate hosts (estimate)": ("healthy", ESTIMATE),
        },
        "Client outage in ms (lower is better)": {
            "Leader killed": ("leader_killed", "outage_ms"),
            "Leader frozen": ("leader_frozen", "outage_ms"),
            **in_all_states("outage_ms"),
        },
    }


def _table(rows: Sequence[Row]) -> Html:
    names = _names(rows)
    lines: list[list[page.Child]] = [
        [
            tag("span", label[2:], class_="indented") if label[0] == " " else tag("strong", label),
            *cells,
        ]
        for label, cells in decision.lines_of(rows)
    ]
    return page.table(["", *names], lines, numeric=names)


class _Bar(NamedTuple):
    name: str
    store: str
    value: float
    rounds: Sequence[float]


def _chart(title: str, groups: Groups, rows: Sequence[Row]) -> page.Child:
    bars = {label: list(_bars(rows, *figure)) for label, figure in groups.items()}
    scale = max((max(bar.rounds) for each in bars.values() for bar in each), default=0)
    if not scale:
        return None
    parts = [
        [tag("strong", label), *(_draw(bar, scale) for bar in each)]
        for label, each in bars.items()
        if each
    ]
    return page.section(title, tag("div", parts, class_="bars"))


def _bars(rows: Sequence[Row], state: str, field: str) -> Iterator[_Bar]:
    for name, row in zip(_names(rows), rows, strict=True):
        value = row.get(state, {}).get(field)
        is_outage = field == "outage_ms"
        if value is not None and (not is_outage or row[state].get("failover", True)):
            rounds = row[state]["gaps_ms" if is_outage else f"{field}_by_round"]
            yield _Bar(name, row["store"], value, [value] if None in rounds else rounds)


def _draw(bar: _Bar, scale: float) -> page.Child:
    ends = bar.value, min(bar.rounds), max(bar.rounds)
    width, low, high = (f"{each / scale:.1%}" for each in ends)
    box = tag("rect", width=width, height="100%", rx=2)
    spread = tag("line", x1=low, x2=high, y1="50%", y2="50%")
    return [
        tag("span", bar.name, class_="muted"),
        tag("svg", box, spread, class_=bar.store, aria_hidden="true"),
        tag("span", with_spread(bar.value, ()), class_="number"),
    ]
