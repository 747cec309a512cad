"""Draws the results of the quorum benchmark, with a bar for the range of the rounds. Pure.

For clients: requests per second and their latency by size, with the majority and the number of
members that may fail below it. For rates: latency against the offered load.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from raftkv.bench.report import labels, trust
from raftkv.bench.report.caveats import NO_DISK, in_memory
from raftkv.bench.report.plot import PANEL_WIDTH, Panel, Series, render

Row = dict[str, Any]


class _Chart(NamedTuple):
    title: str
    categories: dict[str, list[str]]
    panels: list[Panel]


def draw(results: dict[str, Any]) -> str:
    """Create an SVG file from the result of `raftkv.bench.scenarios.grid.measure`."""
    rows: list[Row] = results["results"]
    title, categories, panels = _chart(rows)
    notes = [labels.stores(results), *trust.measured(results)]
    notes += [f"Warning: {each}" for each in results.get("warnings", ())]
    return render(title, conditions(results), categories, panels, _legend(rows), notes)


def draw_panels(rows: Sequence[Row]) -> dict[str, str]:
    """Create a narrow SVG file for each panel, by its heading. A page adds the title and notes."""
    _, categories, panels = _chart(rows)
    return {
        panel.heading: render("", "", categories, [panel], _legend(rows), (), PANEL_WIDTH)
        for panel in panels
    }


def _legend(rows: Sequence[Row]) -> list[tuple[str, bool]]:
    stores = list(dict.fromkeys(row["store"] for row in rows))
    return [(store, store != stores[0]) for store in stores]


def _chart(rows: Sequence[Row]) -> _Chart:
    median = ("median latency in ms, less is better", "p50_ms")
    if rows[0].get("rate"):
        rates = sorted({row["rate"] for row in rows})
        panels = [
            Panel(heading, _series(rows, rates, lambda row: row["rate"], _cluster, field))
            for heading, field in (median, ("99th percentile in ms", "p99_ms"))
        ]
        offered = {
            "offered/s": [f"{rate / 1000:g}k" if rate > 999 else str(rate) for rate in rates]
        }
        return _Chart("Latency against offered load", offered, panels)
    clusters = {_cluster(row): row for row in rows}
    sizes = [row["members"] for row in clusters.values()]
    categories = {
        "members": [row.get("placement") or str(row["members"]) for row in clusters.values()],
        "majority": [str(size // 2 + 1) for size in sizes],
        "may fail": [str((size - 1) // 2) for size in sizes],
    }
    what = "requests" if any(row.get("reads_percent") for row in rows) else "writes"
    panels = [
        Panel(heading, _series(rows, list(clusters), _cluster, _clients, field))
        for heading, field in ((f"{what} per second, more is better", "per_second"), median)
    ]
    return _Chart("What a larger quorum costs", categories, panels)


def conditions(results: dict[str, Any]) -> str:
    """The conditions of the measurement: value size, mix, durability, latency, machine."""
    rows, parts = results["results"], []
    if len({row["value_bytes"] for row in rows}) == 1:
        parts.append(f"{rows[0]['value_bytes']}-byte values")
    if rows[0].get("op") == "kubernetes":
        parts.append("Kubernetes-style writes")
    if len({row.get("reads_percent") for row in rows}) == 1 and rows[0].get("reads_percent"):
        parts.append(f"{rows[0]['reads_percent']}% reads")
    if "endpoints" in results:
        return ", ".join([*parts, f"the cluster at {', '.join(results['endpoints'])}"])
    synced = NO_DISK if in_memory(results) else "every write synced by a majority"
    parts.append(synced if results["fsync"] else "WITHOUT fsync")
    if latency := labels.latency(results):
        parts.append(latency)
    hosts = ", ".join(results.get("hosts", ()))
    parts.append(f"members on {hosts}" if hosts else "all members and the load on one machine")
    parts += [f"{' = '.join(each)} (one machine)" for each in results.get("shared_machines", ())]
    return ", ".join(parts)


def _series(
    rows: Sequence[Row],
    places: Sequence[Any],
    place_of: Callable[[Row], Any],
    name_of: Callable[[Row], str],
    field: str,
) -> list[Series]:
    """A line for each store, name and mix."""
    varied = [
        (name, unit)
        for name, unit in (("value_bytes", " B"), ("reads_percent", "% reads"))
        if len({row.get(name) for row in rows}) > 1
    ]
    lines: dict[tuple[str, str], dict[Any, Row]] = {}
    for row in rows:
        label = ", ".join([name_of(row), *(f"{row[name]}{unit}" for name, unit in varied)])
        lines.setdefault((row["store"], label), {})[place_of(row)] = row
    names = list(dict.fromkeys(label for _, label in lines))
    return [
        Series(
            f"{store}, {label}",
            [line.get(place, {}).get(field) for place in places],
            colour=names.index(label),
            label=label if store == rows[0]["store"] else "",
            second=store != rows[0]["store"],
            rounds=[line.get(place, {}).get(f"{field}_by_round", ()) for place in places],
        )
        for (store, label), line in lines.items()
    ]


def _cluster(row: Row) -> str:
    noun = "members" if row["members"] > 1 else "member"
    return row.get("placement") or f"{row['members']} {noun}"


def _clients(row: Row) -> str:
    return "1 client" if row["clients"] == 1 else f"{row['clients']} clients"
