"""Combines the rounds of `raftkv bench --failures` into one JSON row per cluster. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean, median
from typing import Any, Final

import attrs

from raftkv.bench.cells import Cell, circumstances, identity
from raftkv.bench.latency import merged, quantiles_ms, sample_count, supported_quantiles_ms

STATES: Final = {
    "healthy": "Healthy",
    "one_down": "One follower down",
    "one_down_one_slow": "One down, another slow",
}
DEGRADED: Final = "one_down_one_slow"
TWO_DOWN: Final = "two_down"
"""A further state, after `STATES`, of the clusters that tolerate two failures."""
ESTIMATE: Final = "estimated_per_second"


@attrs.define
class Round:
    """The measurements on one fresh cluster: loads, outages and predictions, each by state.

    An extra round has only the one load that an undecided comparison needs.
    """

    latency: dict[str, Cell] = attrs.field(factory=dict)
    throughput: dict[str, Cell] = attrs.field(factory=dict)
    outages: dict[str, list[float]] = attrs.field(factory=dict)
    acknowledged: int = 0
    lost: int = 0
    duplicated: int = 0
    is_extra: bool = False
    sites: dict[str, int] = attrs.field(factory=dict)
    predicted: dict[str, dict[str, float]] = attrs.field(factory=dict)
    leader_kept: set[str] = attrs.field(factory=set)
    """The states whose fault caused no election. Their "outage" is only the time of one write."""


def site_state(site: str) -> str:
    """Name the state in which a site is lost. A row lacks it if that leaves no quorum."""
    return f"without_{site}"


def states_of(rows: Sequence[dict[str, Any]]) -> dict[str, str]:
    """Return the heading of each state in which these rows had a load."""
    sites = (site for row in rows for site in row.get("sites", ()))
    two_down = {TWO_DOWN: "Two followers down"} if any(TWO_DOWN in row for row in rows) else {}
    return STATES | two_down | {site_state(site): f"Site {site} lost" for site in sites}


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
        **identity(healthy[0].store, healthy[0].version, healthy[0].options.everywhere),
        "members": healthy[0].members,
        **({"sites": first.sites} if first.sites else {}),
        "tolerates": tolerated(healthy[0].members),
        "rounds": len(full),
        "extra_rounds": len(rounds) - len(full),
        "acknowledged": sum(each.acknowledged for each in rounds),
        "lost": sum(each.lost for each in rounds),
        "duplicated": sum(each.duplicated for each in rounds),
    }
    for state in first.latency:
        timed = [each.latency[state] for each in rounds if state in each.latency]
        cells = [each.throughput[state] for each in rounds if state in each.throughput]
        row[state] = _latency(timed) | circumstances([*timed, *cells])
        if cells:
            rates = [cell.requests / cell.options.seconds for cell in cells]
            row[state] |= _figure("per_second", rates)
    row["healthy"] |= _figure("leader_cpu_us", [cell.leader_cpu_us for cell in healthy])
    row["healthy"] |= _figure("leader_bytes", [cell.leader_bytes for cell in healthy])
    estimate = _figure(ESTIMATE, [*map(estimated_per_second, healthy)])
    # A member that used several CPUs has already beaten this upper bound for one CPU.
    if with_estimate and estimate[ESTIMATE] >= row["healthy"]["per_second"]:
        row["healthy"] |= estimate
    for state in first.outages:
        means = [1000 * fmean(each.outages[state]) for each in full]
        gaps = [round(1000 * gap) for each in full for gap in each.outages[state]]
        outages: dict[str, Any] = {
            "outage_ms": median(gaps),
            "worst_outage_ms": max(gaps),
            "gaps_ms": gaps,
        }
        outages["failover"] = not all(state in each.leader_kept for each in full)
        row[state] = row.get(state, {}) | _figure("outage_ms", means) | outages
    for state, predicted in first.predicted.items():
        row[state] |= predicted
    return row


def _latency(cells: Sequence[Cell]) -> dict[str, Any]:
    """Summarize latencies. If a round is too short for a p99, all rounds are pooled for it."""
    histograms = [cell.histogram_us for cell in cells]
    found = _figure("p50_ms", [quantiles_ms(each)["p50_ms"] for each in histograms])
    found["samples"] = sum(map(sample_count, histograms))
    tails = [supported_quantiles_ms(each)["p99_ms"] for each in histograms]
    if None not in tails:
        return found | _figure("p99_ms", [each for each in tails if each is not None])
    pooled = supported_quantiles_ms(merged(histograms))["p99_ms"]
    return found | {"p99_ms": pooled, "p99_ms_by_round": tails}


def _figure(name: str, values: Sequence[float]) -> dict[str, Any]:
    return {name: round(median(values), 2), f"{name}_by_round": [round(v, 2) for v in values]}
