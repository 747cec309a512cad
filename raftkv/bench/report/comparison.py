"""Compares result rows against another store and against the previous cluster (pure)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from raftkv.bench.report.spread import difference, ratio_of

Row = dict[str, Any]


def add_ratios(results: Sequence[Row]) -> None:
    """Add `ratio` (of requests per second) to raftkv's results that have a counterpart.

    At a fixed rate both stores serve what is offered, so `p50_ratio` compares their latencies.
    """
    for ours, theirs in _counterparts(results):
        rates = (row.get("per_second_by_round", [row["per_second"]]) for row in (ours, theirs))
        if (ratio := ratio_of(*rates)) is not None:
            ours["ratio"] = round(ratio, 2)
        latencies = ([row["p50_ms"]] if row.get("p50_ms") else [] for row in (ours, theirs))
        if ours.get("rate") and (ratio := ratio_of(*latencies)) is not None:
            ours["p50_ratio"] = round(ratio, 2)


def add_differences(results: Sequence[Row]) -> None:
    """Add `versus_store` and `versus_previous`: see `difference`."""
    for ours, theirs in _counterparts(results):
        ours["versus_store"] = difference(_rounds(ours), _rounds(theirs))
    previous: dict[tuple[Any, ...], Row] = {}
    for row in results:
        series = (row["store"], *load_of(row))
        if series in previous:
            row["versus_previous"] = difference(_rounds(row), _rounds(previous[series]))
        previous[series] = row


def load_of(row: Row) -> tuple[Any, ...]:
    return tuple(
        row.get(name) for name in ("op", "clients", "rate", "reads_percent", "value_bytes")
    )


def _counterparts(results: Sequence[Row]) -> list[tuple[Row, Row]]:
    def key(row: Row) -> tuple[Any, ...]:
        return row["members"], row.get("placement"), load_of(row)

    others = {key(row): row for row in results if row["store"] != "raftkv"}
    return [
        (row, others[key(row)])
        for row in results
        if row["store"] == "raftkv" and key(row) in others
    ]


def _rounds(row: Row) -> list[float]:
    """The figure to compare, for each round: the rate, or the median latency at a fixed rate."""
    found: list[float] = row["p50_ms_by_round" if row["rate"] else "per_second_by_round"]
    return found
