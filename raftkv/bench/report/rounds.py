"""Combines the rounds of `raftkv bench --failures` into one JSON row per cluster size. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean, median
from typing import Any

import attrs

from raftkv.bench.cells import Cell, circumstances
from raftkv.bench.latency import quantiles_ms


@attrs.define
class Round:
    """The measurements on one fresh cluster: loads by cluster state, and outages by fault.

    An extra round has only the one load that an undecided comparison needs.
    """

    latency: dict[str, Cell] = attrs.field(factory=dict)
    throughput: dict[str, Cell] = attrs.field(factory=dict)
    outages: dict[str, list[float]] = attrs.field(factory=dict)
    acknowledged: int = 0
    lost: int = 0
    duplicated: int = 0
    is_extra: bool = False


def tolerated(size: int) -> int:
    """Return how many members of a cluster can fail without the loss of its quorum."""
    return (size - 1) // 2


def estimated_per_second(cell: Cell) -> float:
    """Estimate the throughput at which the busiest member would saturate a CPU of its own."""
    busiest = max(cell.cpu_us, default=0.0)
    return 1e6 / busiest if busiest else 0.0


def combine(rounds: Sequence[Round], *, with_estimate: bool) -> dict[str, Any]:
    """Summarize rounds by their medians, which one disturbed round does not move."""
    full = [each for each in rounds if not each.is_extra]
    first = full[0]
    healthy = [each.throughput["healthy"] for each in rounds if "healthy" in each.throughput]
    row: dict[str, Any] = {
        "store": healthy[0].store,
        "members": healthy[0].members,
        "tolerates": tolerated(healthy[0].members),
        "rounds": len(full),
        "extra_rounds": len(rounds) - len(full),
        "acknowledged": sum(each.acknowledged for each in rounds),
        "lost": sum(each.lost for each in rounds),
        "duplicated": sum(each.duplicated for each in rounds),
    }
    for state in first.latency:
        timed = [each.latency[state] for each in rounds if state in each.latency]
        quantiles = [quantiles_ms(cell.histogram_us) for cell in timed]
        cells = [each.throughput[state] for each in rounds if state in each.throughput]
        row[state] = (
            _figure("p50_ms", [each["p50_ms"] for each in quantiles])
            | _figure("p99_ms", [each["p99_ms"] for each in quantiles])
            | _figure("per_second", [cell.requests / cell.options.seconds for cell in cells])
            | circumstances([*timed, *cells])
        )
    row["healthy"] |= _figure("leader_cpu_us", [cell.leader_cpu_us for cell in healthy])
    row["healthy"] |= _figure("leader_bytes", [cell.leader_bytes for cell in healthy])
    if with_estimate:
        row["healthy"] |= _figure("estimated_per_second", [*map(estimated_per_second, healthy)])
    for fault in first.outages:
        means = [1000 * fmean(each.outages[fault]) for each in full]
        gaps = [round(1000 * gap) for each in full for gap in each.outages[fault]]
        row[f"leader_{fault}"] = _figure("outage_ms", means) | {"gaps_ms": gaps}
    return row


def _figure(name: str, values: Sequence[float]) -> dict[str, Any]:
    return {name: round(median(values), 2), f"{name}_by_round": [round(v, 2) for v in values]}
