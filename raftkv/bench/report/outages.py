"""Summarizes the outages of failovers, and checks simulated medians against real failovers."""

from __future__ import annotations

import itertools
import math
from collections.abc import Sequence
from statistics import fmean, median
from typing import Any, Final

from raftkv.base.words import pluralize
from raftkv.bench.latency import percentile, samples_needed
from raftkv.bench.report import labels, trust
from raftkv.bench.report.caveats import paragraph, warning_paragraphs
from raftkv.bench.report.columns import table

Row = dict[str, Any]

SHARE_TOLERANCE, MS_TOLERANCE = 0.1, 20
"""How far a simulated median may lie from the real median. The larger applies."""
COLUMNS: Final = {
    "FAULT": "fault",
    "STORE": "store",
    "MEMBERS": "members",
    "TIMEOUT": "timeout",
    "TRIALS": "trials",
    "MEDIAN MS": "median_ms",
    "MEAN MS": "mean_ms",
    "P90 MS": "p90_ms",
    "P99 MS": "p99_ms",
    "MIN MS": "min_ms",
    "MAX MS": "max_ms",
    "WRITES": "acknowledged",
    "LOST": "lost",
    "DUPLICATED": "duplicated",
}


def distribution(gaps_ms: Sequence[float]) -> Row:
    """Summarize outages. A percentile is None if there are too few trials for it."""
    ordered = sorted(gaps_ms)
    tails = {
        f"p{percent}_ms": percentile(ordered, percent / 100)
        if len(ordered) >= samples_needed(percent)
        else None
        for percent in (90, 99)
    }
    return {
        "trials": len(ordered),
        "median_ms": round(median(ordered)),
        "mean_ms": round(fmean(ordered)),
        **tails,
        "min_ms": ordered[0],
        "max_ms": ordered[-1],
        "gaps_ms": list(gaps_ms),
    }


def median_interval(values: Sequence[float]) -> tuple[float, float]:
    """Return two of the values that enclose the true median with 95% confidence, if any do."""
    ordered = sorted(values)
    size = len(values)
    chances = itertools.accumulate(math.comb(size, below) / 2**size for below in range(size))
    rank = max(sum(chance <= 0.025 for chance in chances) - 1, 0)
    return ordered[rank], ordered[-1 - rank]


def checks(rows: Sequence[Row]) -> list[Row]:
    """Compare each simulated line with the real failovers that have the same settings."""

    def settings(row: Row) -> Row:
        return {field: row[field] for field in ("fault", "members", "election_seconds")}

    found = []
    for simulated, real in itertools.product(rows, rows):
        if (
            simulated["simulated"]
            and not real["simulated"]
            and settings(simulated) == settings(real)
        ):
            low, high = median_interval(real["gaps_ms"])
            expected, measured = simulated["median_ms"], real["median_ms"]
            medians = {"simulated_ms": expected, "real_ms": measured, "interval_ms": [low, high]}
            agrees = _agrees(expected, measured, low, high)
            found.append(settings(real) | medians | {"agrees": agrees})
    return found


def _agrees(simulated: float, real: float, low: float, high: float) -> bool | None:
    """Return None if the medians differ, but the real failovers vary too much to be sure."""
    tolerance = max(SHARE_TOLERANCE * simulated, MS_TOLERANCE)
    if abs(real - simulated) <= tolerance:
        return True
    return None if low - tolerance <= simulated <= high + tolerance else False


def duration(seconds: float) -> str:
    return f"{seconds:g} s" if seconds >= 1 else f"{1000 * seconds:g} ms"


def _describe(check: Row) -> str:
    low, high = check["interval_ms"]
    return (
        f"{check['fault']}, {pluralize(check['members'], 'member')}, timeout "
        f"{duration(check['election_seconds'])}: the simulated median is {check['simulated_ms']:,} "
        f"ms, and the real median {check['real_ms']:,} ms (95% interval {low:,} to {high:,})"
    )


def warnings(results: Row) -> list[str]:
    found = trust.warnings(results)
    found += [
        f"The check is undecided for {_describe(check)}. Raise --check."
        if check["agrees"] is None
        else f"The simulation disagrees with real failovers for {_describe(check)}."
        for check in results.get("checks", ())
        if not check["agrees"]
    ]
    if min(len(row["gaps_ms"]) for row in results["results"]) < samples_needed(50):
        found.append(f"A median needs at least {samples_needed(50)} failovers: raise --kills.")
    return found


def notes(results: Row) -> list[str]:
    """Return the sentences that say what was measured, and what was only simulated."""
    rows = results["results"]
    said = []
    if model := results.get("simulation"):
        said.append(
            f"SIMULATED with seed {model['seed']}: the Raft core of raftkv {rows[0]['version']} "
            f"with a model of its native client, {model['sync_ms']:g} ms per fsync, "
            f"{model['hop_ms']:g} ms per message, and {model['exit_ms']:g} ms until a killed "
            "leader's sockets close."
        )
        said.append(
            "These outages do not apply to etcd. After a kill it is much slower, because its "
            "followers ignore the closed sockets and wait for the election timeout. To measure "
            "etcd, use --compare etcd without --simulate."
        )
        if not results["checks"]:
            said.append("Add --check 10 to compare each median with real failovers.")
    if real := [row for row in rows if not row.get("simulated")]:
        said.append(labels.stores(results | {"results": real}))
    if any(row["store"] == "raftkv-grpc" for row in rows):
        said.append("Compare etcd with raftkv-grpc, which uses the same protocol and client.")
    if latency := labels.latency(results):
        said.append(f"Messages take {latency}.")
    return said + trust.measured(results)


def show(results: Row) -> str:
    # The rows of version 1 leave their settings to the whole result.
    settings = {field: results[field] for field in ("members", "election_seconds")}
    rows = [settings | row for row in results["results"]]
    for row in rows:
        row["timeout"] = duration(row["election_seconds"])
        row["trials"] = len(row["gaps_ms"])
        row["store"] += " (simulated)" if row.get("simulated") else ""
    columns = {
        heading: field
        for heading, field in COLUMNS.items()
        if any(row.get(field) is not None for row in rows)
    }
    head = paragraph(" ".join(["Client outage after the leader fails.", *notes(results)]), "# ")
    agreeing = [check for check in results.get("checks", ()) if check["agrees"]]
    checked = "".join(paragraph(f"Agrees for {_describe(check)}.") for check in agreeing)
    parts = [head + table(columns, rows), checked, *warning_paragraphs(warnings(results))]
    return "\n".join(filter(None, parts))
