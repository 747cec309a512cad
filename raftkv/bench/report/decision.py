"""Formats the results of `raftkv bench --failures` as a decision table. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from raftkv.base.cli.table import format_table
from raftkv.base.words import pluralize
from raftkv.bench.processes import SLOW_PAUSE_SECONDS, SLOW_RUN_SECONDS
from raftkv.bench.report import caveats, labels
from raftkv.bench.report.caveats import WIDTH, paragraph
from raftkv.bench.report.rounds import ESTIMATE, STATES, TWO_DOWN, site_state, states_of
from raftkv.bench.report.spread import with_spread

Row = dict[str, Any]

FIGURES: Final = {
    "p50_ms": "p50 latency, ms",
    "predicted_ms": "  predicted",
    "p99_ms": "p99 latency, ms",
    "per_second": "throughput, writes/s",
    ESTIMATE: "on separate hosts (estimate)",
    "outage_ms": "outage, ms",
    "worst_outage_ms": "  worst",
    "predicted_outage_ms": "  predicted",
    "elections": "unplanned elections",
}


class Line(NamedTuple):
    """A line of the table, with a cell for each row of results. A heading has empty cells."""

    label: str
    cells: Sequence[str]


def lines_of(rows: Sequence[Row]) -> list[Line]:
    """Lay out the decision table, with one column for each row of results."""

    def figure(label: str, state: str, field: str) -> Line:
        return Line(f"  {label}", [_cell(row, state, field) for row in rows])

    def if_known(label: str, state: str, field: str) -> Iterator[Line]:
        known = any(row.get(state, {}).get(field) is not None for row in rows)
        if known or field in ("p50_ms", "p99_ms"):
            yield figure(label, state, field)

    blank = [""] * len(rows)
    lines = [Line("Failures tolerated", [str(row["tolerates"]) for row in rows])]
    for state, heading in states_of(rows).items():
        lines.append(Line(heading, blank))
        for field, label in FIGURES.items():
            lines += if_known(label, state, field)
    lost = [f"{r['lost']:,} of {r['acknowledged']:,}" if r["acknowledged"] else "-" for r in rows]
    twice = [
        f"{r['duplicated']:,}" if r["acknowledged"] and "duplicated" in r else "-" for r in rows
    ]
    return [
        *lines,
        Line("Leader failure", blank),
        figure("outage when killed, ms", "leader_killed", "outage_ms"),
        *if_known("  worst", "leader_killed", "worst_outage_ms"),
        figure("outage when frozen, ms", "leader_frozen", "outage_ms"),
        *if_known("  worst", "leader_frozen", "worst_outage_ms"),
        *if_known("  predicted", "leader_frozen", "predicted_outage_ms"),
        Line("  acknowledged writes lost", lost),
        Line("  writes applied twice", twice),
        Line("Leader's cost per write", blank),
        figure("CPU time, microseconds", "healthy", "leader_cpu_us"),
        figure("bytes to disk and network", "healthy", "leader_bytes"),
    ]


def _cell(row: Row, state: str, field: str) -> str:
    if state not in row:
        applies = state in {*STATES, TWO_DOWN, "leader_killed", "leader_frozen"}
        applies = applies or state in map(site_state, row.get("sites", ()))
        return "no quorum" if applies and field != "elections" else "-"
    value = row[state].get(field)
    if value is None:
        return "-"
    if field == "elections":
        return str(value)
    if field in ("outage_ms", "worst_outage_ms") and not row[state].get("failover", True):
        return "no failover" if field == "outage_ms" else "-"
    rounds = "gaps_ms" if field == "outage_ms" else f"{field}_by_round"
    return with_spread(value, row[state].get(rounds, ()))


def _loads(results: dict[str, Any]) -> dict[str, Row]:
    rows = results["results"]
    return {
        f"{name.replace(' ', ' ' + row['store'] + ' ', 1)} ({heading.lower()})": row[state]
        for name, row in zip(labels.cluster_names(rows), rows, strict=True)
        for state, heading in states_of(rows).items()
        if state in row
    }


def warnings(results: dict[str, Any]) -> list[str]:
    return caveats.warnings(results, _loads(results))


def measured(results: dict[str, Any]) -> str:
    """State the fsync times, the round trips, which hosts led, and the other work."""
    return " ".join(caveats.measured(results, _loads(results)))


def setup(results: dict[str, Any]) -> str:
    """State the stores, their protocols, and the network between the members."""
    sentences = [labels.stores(results)]
    if latency := labels.latency(results):
        sentences.append(f"Relays added {latency}.")
    if placements := labels.placements(results["results"]):
        sentences += [*placements, *labels.site_inputs(results)]
        sentences.append(
            "Relays delay the links between sites. Predictions come from the formulas of `raftkv "
            "plan`, for a lone write to the leader. After the loss of the leader's site, latency "
            "is measured with the leader in the best site that is left."
        )
    return " ".join(sentences)


def conditions(results: dict[str, Any]) -> str:
    """Describe how the figures were measured."""
    rounds = min(row["rounds"] for row in results["results"])
    extra = any(row.get("extra_rounds") for row in results["results"])
    spread = (
        f"Figures are medians of {rounds} rounds{' (more for undecided comparisons)' * extra}, "
        "with the distance to the furthest round, or the range of the rounds if it is wide."
    )
    estimate = (
        " The estimate is the throughput at which the busiest member would fill one CPU; waiting "
        "for disk and network makes the real figure lower."
    )
    has_estimate = any(ESTIMATE in row["healthy"] for row in results["results"])
    seconds = results.get("load_seconds")  # Releases up to 1.7 did not record it.
    duration = f"Each load is timed for {seconds:g} s. " if seconds else ""
    hosts = f"The members ran on {', '.join(results['hosts'])}, with TLS."
    where = {
        "hosts": hosts,
        "shared-hosts": hosts,
        "pinned": "Each member and the load had CPU cores of their own, but all shared one disk.",
        "shared": f"{caveats.SHARED_CPUS}{estimate if has_estimate else ''}",
    }
    return (
        f"Latency is measured at {results['rate']:,} writes/s and throughput with "
        f"{pluralize(results['clients'], 'client')}, using {results['value_bytes']}-byte values "
        f"and {caveats.NO_DISK if caveats.in_memory(results) else 'fsync'}. {duration}"
        f"A slow follower is paused for {1000 * SLOW_PAUSE_SECONDS:g} ms of every "
        f"{1000 * (SLOW_PAUSE_SECONDS + SLOW_RUN_SECONDS):g} ms. The election timeout is "
        f"{results['election_seconds']:g} s. {where[results['isolation']]} "
        f"{spread if rounds > 1 or extra else 'With one round, the spread is unknown.'}"
    )


def show(results: dict[str, Any]) -> str:
    """Format the conditions, the table, the warnings, and the advice."""
    texts = setup(results), conditions(results), measured(results)
    parts = [paragraph(each) for each in texts if each]
    rows = results["results"]
    columns: dict[str, list[Row]] = {}
    for name, row in zip(labels.cluster_names(rows), rows, strict=True):
        columns.setdefault(name, []).append(row)
    parts += _tables(list(columns.items()), results)
    if results.get("incomplete"):
        parts.append("The run ended early, so these are only the rounds that finished.\n")
    parts += caveats.warning_paragraphs(warnings(results))
    return "\n".join([*parts, *map(paragraph, results["advice"])])


def _tables(clusters: Sequence[tuple[str, list[Row]]], results: Row) -> list[str]:
    """Format one table, or several if the clusters do not fit. Their stores stay side by side."""
    rows = [row for _, each in clusters for row in each]
    names = [name for name, each in clusters for _ in each]
    stores = [labels.store_name(row, results) for row in rows]
    title, lines = stores[0], lines_of(rows)
    if len(set(stores)) > 1:
        title = ""
        lines = [Line("", stores), *lines]
    width = max(len(line.label) for line in lines)
    cells = [[line.label.ljust(width), *line.cells] for line in lines]
    text = format_table([title.ljust(width), *names], cells, right=True)
    if len(clusters) == 1 or max(map(len, text.splitlines())) <= WIDTH:
        return [text]
    half = (len(clusters) + 1) // 2
    return _tables(clusters[:half], results) + _tables(clusters[half:], results)
