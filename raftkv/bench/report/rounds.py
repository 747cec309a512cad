"""Combines the rounds of `raftkv bench --failures` into one JSON row per cluster size. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean, median
from typing import Any

import attrs

from raftkv.bench.cells import Cell
from raftkv.bench.latency import quantiles_ms


@attrs.define
class Round:
    """The measurements on one fresh cluster: loads by cluster state, and outages by fault."""

    latency: dict[str, Cell] = attrs.field(factory=dict)
    throughput: dict[str, Cell] = attrs.field(factory=dict)
    outages: dict[str, list[float]] = attrs.field(factory=dict)
    acknowledged: int = 0
    lost: int = 0


def tolerated(size: int) -> int:
    """Return how many members of a cluster can fail without the loss of its quorum."""
    return (size - 1) // 2


def estimated_per_second(cell: Cell) -> float:
    """Estimate the throughput at which the busiest member would saturate a CPU of its own."""
    busiest = max(cell.cpu_us, default=0.0)
    return 1e6 / busiest if busiest else 0.0


def combine(rounds: Sequence[Round], *, with_estimate: bool) -> dict[str, Any]:
    """Summarize rounds by their medians, which one disturbed round does not move."""
    first, healthy = rounds[0], [each.throughput["healthy"] for each in rounds]
    row: dict[str, Any] = {
        "store": healthy[0].store,
        "members": healthy[0].members,
        "tolerates": tolerated(healthy[0].members),
        "rounds": len(rounds),
        "acknowledged": sum(each.acknowledged for each in rounds),
        "lost": sum(each.lost for each in rounds),
    }
    for state in first.latency:
        quantiles = [quantiles_ms(each.latency[state].histogram_us) for each in rounds]
        cells = [each.throughput[state] for each in rounds]
        row[state] = (
            _figure("p50_ms", [each["p50_ms"] for each in quantiles])
            | _figure("p99_ms", [each["p99_ms"] for each in quantiles])
            | _figure("per_second", [cell.requests / cell.options.seconds for cell in cells])
        )
    row["healthy"] |= _figure("leader_cpu_us", [cell.leader_cpu_us for cell in healthy])
    row["healthy"] |= _figure("leader_bytes", [cell.leader_bytes for cell in healthy])
    if with_estimate:
        row["healthy"] |= _figure("estimated_per_second", [*map(estimated_per_second, healthy)])
    for fault in first.outages:
        means = [1000 * fmean(each.outages[fault]) for each in rounds]
        gaps = [round(1000 * gap) for each in rounds for gap in each.outages[fault]]
        row[f"leader_{fault}"] = _figure("outage_ms", means) | {"gaps_ms": gaps}
    return row


def _figure(name: str, values: Sequence[float]) -> dict[str, Any]:
    return {name: round(median(values), 2), f"{name}_by_round": [round(v, 2) for v in values]}
