"""Formats the results of `raftkv bench --failures` as a decision table with advice. Pure."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

from raftkv.base.cli.table import format_table
from raftkv.bench.processes import SLOW_PAUSE_SECONDS, SLOW_RUN_SECONDS
from raftkv.bench.report.sizes import Cost, count, describe_change, is_informative
from raftkv.bench.report.spread import with_spread

Row = dict[str, Any]

WIDTH: Final = 100
STATES: Final = {
    "healthy": "Healthy",
    "one_down": "One follower down",
    "one_down_one_slow": "One down, another slow",
}
LOAD_FIGURES: Final = {
    "p50_ms": "p50 latency, ms",
    "p99_ms": "p99 latency, ms",
    "per_second": "throughput, writes/s",
}
ESTIMATE: Final = "estimated_per_second"


class Line(NamedTuple):
    """A line of the table, with a cell for each size. A heading has empty cells."""

    label: str
    cells: Sequence[str]


def by_store(rows: Sequence[Row]) -> dict[str, list[Row]]:
    return {row["store"]: [each for each in rows if each["store"] == row["store"]] for row in rows}


def store_name(store: str, results: dict[str, Any]) -> str:
    return f"etcd {results['machine']['etcd']}" if store == "etcd" else store


def lines_of(rows: Sequence[Row]) -> list[Line]:
    """Lay out the decision table, with one column for each row of results."""

    def figure(label: str, state: str, field: str) -> Line:
        return Line(f"  {label}", [_cell(row.get(state), field) for row in rows])

    blank = [""] * len(rows)
    lines = [Line("Failures tolerated", [str(row["tolerates"]) for row in rows])]
    for state, heading in STATES.items():
        lines.append(Line(heading, blank))
        lines += [figure(label, state, field) for field, label in LOAD_FIGURES.items()]
        if ESTIMATE in rows[0].get(state, ()):
            lines.append(figure("on separate hosts (estimate)", state, ESTIMATE))
    lost = [f"{r['lost']:,} of {r['acknowledged']:,}" if r["acknowledged"] else "-" for r in rows]
    return [
        *lines,
        Line("Leader failure", blank),
        figure("outage when killed, ms", "leader_killed", "outage_ms"),
        figure("outage when frozen, ms", "leader_frozen", "outage_ms"),
        Line("  acknowledged writes lost", lost),
        Line("Leader's cost per write", blank),
        figure("CPU time, microseconds", "healthy", "leader_cpu_us"),
        figure("bytes to disk and network", "healthy", "leader_bytes"),
    ]


def _cell(figures: Row | None, field: str) -> str:
    return with_spread(figures[field], figures[f"{field}_by_round"]) if figures else "no quorum"


def conditions(results: dict[str, Any]) -> str:
    """Describe how the figures were measured."""
    rounds = min(row["rounds"] for row in results["results"])
    spread = f"Figures are medians of {rounds} rounds, and ± is the distance to the furthest round."
    where = {
        "hosts": f"The members ran on {', '.join(results['hosts'])}, with TLS.",
        "pinned": "Each member and the load had CPU cores of their own, but all shared one disk.",
        "shared": "All members and the load shared this machine's CPUs, which overstates the cost "
        "of more members. The estimate is the throughput at which the busiest member would fill "
        "one CPU; waiting for disk and network makes the real figure lower.",
    }
    return (
        f"Latency is measured at {results['rate']:,} writes/s and throughput with "
        f"{count(results['clients'], 'client')}, using {results['value_bytes']}-byte values and "
        f"fsync. A slow follower is paused for {1000 * SLOW_PAUSE_SECONDS:g} ms of every "
        f"{1000 * (SLOW_PAUSE_SECONDS + SLOW_RUN_SECONDS):g} ms. The election timeout is "
        f"{results['election_seconds']:g} s. {where[results['isolation']]} "
        f"{spread if rounds > 1 else 'With one round, the spread is unknown.'}"
    )


def advice(rows: Sequence[Row]) -> list[str]:
    """Report any lost writes, then the benefit and cost of each larger raftkv cluster."""
    losses = [
        f"{row['store']} with {row['members']} members LOST "
        f"{count(row['lost'], 'acknowledged write')}."
        for row in rows
        if row["lost"]
    ]
    return losses + [_step_up(*pair) for pair in pairwise(by_store(rows).get("raftkv", []))]


def _step_up(small: Row, large: Row) -> str:
    buys = f"tolerates {count(large['tolerates'], 'failure')} instead of {small['tolerates']}"
    if large["tolerates"] == small["tolerates"]:
        buys = "tolerates no additional failure"
    if small["tolerates"]:
        before, after = (row["one_down_one_slow"] for row in (small, large))
        latency = Cost("p50_ms", after, before).estimate()
        if latency["decided"] and latency["interval"][1] < 1:
            buys += (
                ", and cuts the p50 latency with one follower down and another slow from "
                f"{before['p50_ms']:.1f} to {after['p50_ms']:.1f} ms"
            )
    field, what = "per_second", "healthy throughput"
    if ESTIMATE in large["healthy"]:
        field, what = ESTIMATE, "the estimated throughput on separate hosts"
    before, after = small["healthy"], large["healthy"]
    change = Cost(field, after, before).estimate()
    costs = [f"there were too few rounds to compare {what}"]
    if is_informative(change):
        costs = [f"{what} changes by {describe_change(change)}"]
    if 0 < before["leader_bytes"] < after["leader_bytes"]:
        more = after["leader_bytes"] / before["leader_bytes"] - 1
        costs.insert(0, f"the leader writes {more:.0%} more bytes")
    return (
        f"Going from {small['members']} to {large['members']} members {buys}; "
        f"{', and '.join(costs)}."
    )


def show(results: dict[str, Any]) -> str:
    """Format the conditions, a table for each store, and the advice."""
    parts = [_paragraph(conditions(results))]
    for store, rows in by_store(results["results"]).items():
        parts += _tables(store_name(store, results), rows)
    if results.get("incomplete"):
        parts.append("The run ended early, so these are only the rounds that finished.\n")
    return "\n".join([*parts, *map(_paragraph, results["advice"])])


def _tables(title: str, rows: Sequence[Row]) -> list[str]:
    """Format one table, or several if there are more sizes than fit side by side."""
    lines = lines_of(rows)
    width = max(len(line.label) for line in lines)
    headings = [title.ljust(width), *(count(row["members"], "member") for row in rows)]
    cells = [[line.label.ljust(width), *line.cells] for line in lines]
    text = format_table(headings, cells, right=True)
    if len(rows) == 1 or text.index("\n") <= WIDTH:
        return [text]
    half = (len(rows) + 1) // 2
    return _tables(title, rows[:half]) + _tables(title, rows[half:])


def _paragraph(text: str) -> str:
    return textwrap.fill(text, WIDTH, break_on_hyphens=False) + "\n"
