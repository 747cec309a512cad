"""Turns the results of a benchmark into raw rows, and formats them as CSV. Pure.

Each row has one round or one trial, and repeats the conditions, so that files can be concatenated.
"""

from __future__ import annotations

import csv
import io
from collections.abc import Iterable, Iterator
from typing import Any, Final

from raftkv.bench.report.rounds import ESTIMATE, states_of

Row = dict[str, Any]

STORE: Final = ("store", "version", "protocol", "target", "members", "placement")
LOAD: Final = ("op", "clients", "rate", "reads_percent", "value_bytes")
LOAD_FIGURES: Final = (
    *("samples", "per_second", "p50_ms", "p90_ms", "p99_ms", "p999_ms"),
    *("cpu_us", "leader_cpu_us", "leader_bytes", "memory_mb"),
)
STATE_FIGURES: Final = ("p50_ms", "p99_ms", "per_second", ESTIMATE, "leader_cpu_us", "leader_bytes")
PREDICTIONS: Final = {"p50_ms": "predicted_ms", "outage_ms": "predicted_outage_ms"}


def _pick(row: Row, fields: Iterable[str]) -> Row:
    return {field: row.get(field) for field in fields}


def _conditions(results: Row) -> Row:
    disturbance = results.get("disturbance", {})
    return _pick(results, ("latency_ms", "jitter_ms")) | {
        "other_cpu_share": disturbance.get("others"),
        "steal_share": disturbance.get("steal"),
    }


def loads(results: Row) -> Iterator[Row]:
    """Yield a row for each round of each load."""
    for row in results["results"]:
        series = {field: row.get(f"{field}_by_round") for field in LOAD_FIGURES}
        series["gap_ms"] = row.get("gap_ms_by_round")
        for number in range(len(row["per_second_by_round"])):
            yield {
                **_pick(row, (*STORE, *LOAD)),
                "round": number + 1,
                **{field: values and values[number] for field, values in series.items()},
                **_pick(row, ["predicted_ms"]),
                **_pick(results, ("fsync", "election_seconds")),
                **_conditions(results),
            }


def failures(results: Row) -> Iterator[Row]:
    """Yield a row for each figure of each round, and for each outage."""
    conditions = _pick(results, ("clients", "rate", "value_bytes", "election_seconds"))
    conditions |= _conditions(results)
    for row in results["results"]:
        for state in (*states_of([row]), "leader_killed", "leader_frozen"):
            figures = row.get(state, {})
            series = {field: figures.get(f"{field}_by_round", ()) for field in STATE_FIGURES}
            if None in series["p99_ms"]:  # The rounds were too short, so the table pools them.
                series |= {"p99_ms": (), "pooled_p99_ms": [figures["p99_ms"]]}
            series["outage_ms"] = figures.get("gaps_ms", ())
            for metric, values in series.items():
                for number, value in enumerate(values, 1):
                    measured = {"state": state, "metric": metric, "sample": number, "value": value}
                    predicted = {"predicted": figures.get(PREDICTIONS.get(metric))}
                    audit = _pick(row, ("lost", "duplicated"))
                    yield _pick(row, STORE) | measured | predicted | audit | conditions


def failovers(results: Row) -> Iterator[Row]:
    """Yield a row for each failover."""
    seed = results.get("simulation", {}).get("seed")
    for row in results["results"]:
        for number, gap in enumerate(row["gaps_ms"], 1):
            yield {
                **_pick(row, ("store", "version", "protocol", "members", "fault")),
                **_pick(row, ("election_seconds", "simulated")),
                "seed": seed if row["simulated"] else None,
                "trial": number,
                "outage_ms": gap,
                **_pick(row, ("lost", "duplicated")),
                **_conditions(results),
            }


def as_csv(rows: Iterable[Row]) -> str:
    """Format rows with the same fields, below a line of their names. None is an empty field."""
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    for number, row in enumerate(rows):
        if not number:
            writer.writerow(row)
        writer.writerow(row.values())
    return text.getvalue()
