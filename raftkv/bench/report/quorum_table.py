"""Formats the results of the quorum benchmark without failures, as text or as a page."""

from __future__ import annotations

import base64
from typing import Any, Final

from raftkv.base import page
from raftkv.base.page import Child, tag
from raftkv.base.words import pluralize
from raftkv.bench.report import caveats, labels, sizes, trust
from raftkv.bench.report.columns import cell, table
from raftkv.bench.report.quorum_plot import conditions, draw_panels
from raftkv.bench.report.spread import with_spread

COLUMNS: Final = {
    "STORE": "store",
    "PLACEMENT": "placement",
    "MEMBERS": "members",
    "CLIENTS": "clients",
    "OFFERED/S": "rate",
    "READS %": "reads_percent",
    "BYTES": "value_bytes",
    "PUT/S": "per_second",
    "P50 MS": "p50_ms",
    "PREDICTED": "predicted_ms",
    "P90 MS": "p90_ms",
    "P99 MS": "p99_ms",
    "P99.9 MS": "p999_ms",
    "CPU US/PUT": "cpu_us",
    "LEADER US": "leader_cpu_us",
    "LEADER BYTES": "leader_bytes",
    "MEMORY MB": "memory_mb",
    "ELECTIONS": "elections",
    "GAP MS": "gap_ms",
    "LOST": "lost",
    "RATIO": "ratio",
    "P50 RATIO": "p50_ratio",
    "VS OTHER STORE": "versus_store",
    "VS PREVIOUS": "versus_previous",
}
STYLE: Final = """
.panels { display: flex; flex-wrap: wrap; justify-content: space-evenly; gap: 16px; }
.panels img { width: min(100%, 460px); }
th, td { padding-right: 12px; }
.banner ul { margin: 0; padding-left: 20px; }
"""


def _columns(results: dict[str, Any]) -> dict[str, str]:
    rows = results["results"]
    hidden = {"clients", "ratio"} if rows[0]["rate"] else {"rate"}
    hidden |= {f for f in ("reads_percent", "value_bytes") if len({row[f] for row in rows}) == 1}
    hidden |= {"members", "cpu_us", "memory_mb"} if "endpoints" in results else set()
    mixed = any(row["reads_percent"] for row in rows)
    return {
        heading.replace("PUT", "REQUEST") if mixed else heading: field
        for heading, field in COLUMNS.items()
        if field not in hidden and any(row.get(field) is not None for row in rows)
    }


def _cells(row: dict[str, Any]) -> dict[str, Any]:
    """Add the spread to each figure. A percentile with too few samples becomes a dash."""
    return row | {
        field: "-" if row[field] is None else with_spread(row[field], row[f"{field}_by_round"])
        for field in COLUMNS.values()
        if f"{field}_by_round" in row and field != "gap_ms"
    }


def _loads(results: dict[str, Any]) -> caveats.Loads:
    columns = _columns(results)
    return {_name(row, columns): row for row in results["results"]}


def _name(row: dict[str, Any], columns: dict[str, str]) -> str:
    """Name a row for a warning."""
    load = f"{row['rate']:,}/s" if row["rate"] else pluralize(row["clients"], "client")
    for field, unit in (("reads_percent", "% reads"), ("value_bytes", " bytes")):
        load += f", {row[field]}{unit}" if field in columns.values() else ""
    if "placement" in row:
        return f"{row['store']} as {row['placement']} ({load})"
    return f"{pluralize(row['members'], row['store'] + ' member')} ({load})"


def warnings(results: dict[str, Any]) -> list[str]:
    return caveats.warnings(results, _loads(results))


def _notes(results: dict[str, Any]) -> list[str]:
    """Return the paragraphs that explain the table."""
    rows, fields = results["results"], _columns(results).values()
    legend = ["± is the distance to the furthest round"]
    if len(rows[0]["per_second_by_round"]) < 2:
        legend = ["one round, so the spread is unknown"]
    if "versus_previous" in fields or "versus_store" in fields:
        legend.append(f"VS compares {'the median latency' if rows[0]['rate'] else 'throughput'}")
    if "p50_ratio" in fields:
        legend.append("P50 RATIO is raftkv's median latency divided by etcd's")
    if "predicted_ms" in fields:
        legend.append("PREDICTED is the latency in ms of a lone write, from `raftkv plan`")
    return [
        conditions(results),
        " ".join([labels.stores(results), *labels.placements(rows), *labels.site_inputs(results)]),
        "; ".join(legend),
        " ".join(caveats.measured(results, _loads(results))),
    ]


def _table(results: dict[str, Any]) -> str:
    return table(_columns(results), [_cells(row) for row in results["results"]])


def show(results: dict[str, Any]) -> str:
    first, *notes = _notes(results)
    head = f"# {first}\n" + "".join(caveats.paragraph(note, "# ") for note in notes)
    parts = [head + _table(results), *caveats.warning_paragraphs(warnings(results))]
    summary = sizes.conclusion(results.get("sizes", ()), is_busy=trust.is_busy(results))
    return "\n".join(parts) + summary


def render(results: dict[str, Any]) -> str:
    """Build a self-contained page with the conclusion, the warnings, the charts and the table."""
    rows = results["results"]
    more = [tag("p", f"Warning: {each}") for each in warnings(results)]
    more += [tag("p", "The run ended early.")] if results.get("incomplete") else []
    charts = (_image(svg, heading) for heading, svg in draw_panels(rows).items())
    columns = _columns(results)
    cells = ([cell(row.get(field)) for field in columns.values()] for row in map(_cells, rows))
    return page.page(
        "raftkv bench",
        page.banner(
            None, "Throughput and latency", labels.stores(results), _summary(results), more
        ),
        page.section("Charts", tag("div", charts, class_="panels")),
        page.section("Results", page.table(list(columns), cells, numeric=list(columns)[1:])),
        page.section("Conditions", [tag("p", note) for note in _notes(results)]),
        product="raftkv",
        style=STYLE,
    )


def _image(svg: str, heading: str) -> Child:
    source = f"data:image/svg+xml;base64,{base64.b64encode(svg.encode()).decode()}"
    return tag("img", src=source, alt=f"A chart of the table below: {heading}")


def _summary(results: dict[str, Any]) -> Child:
    """State what more members cost, and that this is only one side of the decision."""
    if len({row["members"] for row in results["results"]}) < 2:
        return None
    items = results.get("sizes", ())
    lists = [
        [tag("strong", heading), tag("ul", (tag("li", line) for line in lines))]
        for heading, lines in sizes.comparisons(items)
    ]
    remarks = [] if results.get("hosts") else [caveats.SHARED_CPUS]
    remarks += sizes.remarks(items, is_busy=trust.is_busy(results))
    benefit: Child = [
        "These figures show only what more members cost while all are healthy. To see what they "
        "gain when members fail or are slow, run ",
        tag("code", "raftkv bench --failures"),
        ".",
    ]
    return [lists, tag("p", " ".join(remarks)), tag("p", benefit)]
