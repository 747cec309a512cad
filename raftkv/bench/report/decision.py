"""Formats the results of `raftkv bench --failures` as a decision table with advice. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

from raftkv.base.cli.table import format_table
from raftkv.bench.processes import SLOW_PAUSE_SECONDS, SLOW_RUN_SECONDS
from raftkv.bench.report import caveats
from raftkv.bench.report.caveats import WIDTH, paragraph
from raftkv.bench.report.sizes import Cost, count, describe_change, is_informative
from raftkv.bench.report.spread import with_spread

Row = dict[str, Any]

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
DEGRADED: Final = "one_down_one_slow"
TRIM: Final = 0.2
"""From five rounds on, a comparison ignores the best and the worst, as the medians do."""


class Line(NamedTuple):
    """A line of the table, with a cell for each size. A heading has empty cells."""

    label: str
    cells: Sequence[str]


class Question(NamedTuple):
    """A load that needs more rounds with these sizes of raftkv."""

    state: str
    is_latency: bool
    sizes: list[int]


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
        if "elections" in rows[0]["healthy"]:
            lines.append(Line("  unplanned elections", [_elections(r.get(state)) for r in rows]))
    lost = [f"{r['lost']:,} of {r['acknowledged']:,}" if r["acknowledged"] else "-" for r in rows]
    twice = [
        f"{r['duplicated']:,}" if r["acknowledged"] and "duplicated" in r else "-" for r in rows
    ]
    return [
        *lines,
        Line("Leader failure", blank),
        figure("outage when killed, ms", "leader_killed", "outage_ms"),
        figure("outage when frozen, ms", "leader_frozen", "outage_ms"),
        Line("  acknowledged writes lost", lost),
        Line("  writes applied twice", twice),
        Line("Leader's cost per write", blank),
        figure("CPU time, microseconds", "healthy", "leader_cpu_us"),
        figure("bytes to disk and network", "healthy", "leader_bytes"),
    ]


def _cell(figures: Row | None, field: str) -> str:
    return with_spread(figures[field], figures[f"{field}_by_round"]) if figures else "no quorum"


def _elections(figures: Row | None) -> str:
    return "-" if not figures or figures["elections"] is None else str(figures["elections"])


def _loads(results: dict[str, Any]) -> dict[str, Row]:
    return {
        f"{count(row['members'], row['store'] + ' member')} ({heading.lower()})": row[state]
        for row in results["results"]
        for state, heading in STATES.items()
        if state in row
    }


def warnings(results: dict[str, Any]) -> list[str]:
    return caveats.warnings(results, _loads(results))


def measured(results: dict[str, Any]) -> str:
    """State the fsync times, the round trips, and which hosts led."""
    return " ".join(caveats.measured(results, _loads(results)))


def conditions(results: dict[str, Any]) -> str:
    """Describe how the figures were measured."""
    rounds = min(row["rounds"] for row in results["results"])
    extra = any(row.get("extra_rounds") for row in results["results"])
    spread = (
        f"Figures are medians of {rounds} rounds{' (more for undecided comparisons)' * extra}, "
        "with the distance to the furthest round, or the range of the rounds if it is wide."
    )
    hosts = f"The members ran on {', '.join(results['hosts'])}, with TLS."
    where = {
        "hosts": hosts,
        "shared-hosts": hosts,
        "pinned": "Each member and the load had CPU cores of their own, but all shared one disk.",
        "shared": "All members and the load shared this machine's CPUs, which overstates the cost "
        "of more members. The estimate is the throughput at which the busiest member would fill "
        "one CPU; waiting for disk and network makes the real figure lower.",
    }
    return (
        f"Latency is measured at {results['rate']:,} writes/s and throughput with "
        f"{count(results['clients'], 'client')}, using {results['value_bytes']}-byte values and "
        f"{caveats.NO_DISK if caveats.in_memory(results) else 'fsync'}. "
        f"A slow follower is paused for {1000 * SLOW_PAUSE_SECONDS:g} ms of every "
        f"{1000 * (SLOW_PAUSE_SECONDS + SLOW_RUN_SECONDS):g} ms. The election timeout is "
        f"{results['election_seconds']:g} s. {where[results['isolation']]} "
        f"{spread if rounds > 1 or extra else 'With one round, the spread is unknown.'}"
    )


def advice(rows: Sequence[Row]) -> list[str]:
    """Report any wrong writes, then the benefit and cost of each larger raftkv cluster."""
    losses = [
        f"{row['store']} with {row['members']} members {field.upper()} {count(row[field], noun)}."
        for row in rows
        for field, noun in (("lost", "acknowledged write"), ("duplicated", "write"))
        if row.get(field)
    ]
    return losses + [_step_up(*pair) for pair in _steps(rows)]


def _steps(rows: Sequence[Row]) -> Iterator[tuple[Row, Row]]:
    return pairwise(by_store(rows).get("raftkv", []))


def _change(small: Row, large: Row, state: str, field: str) -> Row:
    return Cost(field, large[state], small[state], TRIM).estimate()


def _throughput_field(row: Row) -> str:
    return ESTIMATE if ESTIMATE in row["healthy"] else "per_second"


def _gains_a_spare(small: Row, large: Row) -> bool:
    """Whether only the larger cluster has a majority without the dead and the slow follower."""
    return bool(small["tolerates"] == 1 < large["tolerates"])


def next_question(rows: Sequence[Row]) -> Question | None:
    """Choose the load to repeat: first for what more members buy, then for what they cost."""
    steps = list(_steps(rows))
    for state, field, pairs in (
        (DEGRADED, "p50_ms", [pair for pair in steps if _gains_a_spare(*pair)]),
        ("healthy", _throughput_field(rows[0]), steps),
    ):
        undecided = [pair for pair in pairs if not _is_settled(_change(*pair, state, field))]
        if sizes := sorted({row["members"] for pair in undecided for row in pair}):
            return Question(state, field == "p50_ms", sizes)
    return None


def _is_settled(change: Row) -> bool:
    return bool(change["decided"]) and is_informative(change)


def _step_up(small: Row, large: Row) -> str:
    buys = f"tolerates {count(large['tolerates'], 'failure')} instead of {small['tolerates']}"
    if large["tolerates"] == small["tolerates"]:
        buys = "tolerates no additional failure"
    unsure = ""
    if small["tolerates"]:
        latency = _change(small, large, DEGRADED, "p50_ms")
        span = f"from {small[DEGRADED]['p50_ms']:.1f} to {large[DEGRADED]['p50_ms']:.1f} ms"
        if latency["decided"] and latency["interval"][1] < 1:
            buys += f", and cuts the p50 latency with one follower down and another slow {span}"
        elif _gains_a_spare(small, large):
            doubt = "" if latency["decided"] else ", but more rounds are needed to be sure"
            unsure = f" With one follower down and another slow, the p50 goes {span}{doubt}."
    return (
        f"Going from {small['members']} to {large['members']} members {buys}; "
        f"{', and '.join(_costs(small, large))}.{unsure}"
    )


def _costs(small: Row, large: Row) -> Iterator[str]:
    before, after = small["healthy"], large["healthy"]
    if 0 < before["leader_bytes"] < after["leader_bytes"]:
        more = after["leader_bytes"] / before["leader_bytes"] - 1
        yield f"the leader writes {more:.0%} more bytes"
    latency = _change(small, large, "healthy", "p50_ms")
    if latency["decided"] and latency["interval"][0] > 1:
        yield f"the healthy p50 rises from {before['p50_ms']:.1f} to {after['p50_ms']:.1f} ms"
    field = _throughput_field(large)
    what = (
        "the estimated throughput on separate hosts" if field == ESTIMATE else "healthy throughput"
    )
    if is_informative(change := _change(small, large, "healthy", field)):
        yield f"{what} changes by {describe_change(change)}"
    else:
        yield f"there were too few rounds to compare {what}"


def show(results: dict[str, Any]) -> str:
    """Format the conditions, a table for each store, the warnings, and the advice."""
    parts = [paragraph(each) for each in (conditions(results), measured(results)) if each]
    for store, rows in by_store(results["results"]).items():
        parts += _tables(store_name(store, results), rows)
    if results.get("incomplete"):
        parts.append("The run ended early, so these are only the rounds that finished.\n")
    parts += caveats.warning_paragraphs(warnings(results))
    return "\n".join([*parts, *map(paragraph, results["advice"])])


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
