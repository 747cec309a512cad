"""Latency histograms, which pass between processes as text and are merged without loss. Pure.

They are HdrHistograms of microseconds with three digits, so percentiles are within 0.1%.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, Final

__all__ = ["histogram", "merged", "percentile", "quantiles_ms", "summary"]

PERCENTILES: Final = {"p50_ms": 50, "p90_ms": 90, "p99_ms": 99, "p999_ms": 99.9}
MICROSECONDS_MAX: Final = 3_600_000_000


def percentile(ordered: Sequence[float], share: float) -> float:
    """The value that a share of the sorted values do not exceed; 0 without values."""
    if not ordered:
        return 0.0
    return ordered[min(len(ordered) - 1, int(share * len(ordered)))]


def summary(latencies: list[float], seconds: float) -> dict[str, float]:
    """Summarize the latencies of a run of `seconds`. Sorts the list."""
    latencies.sort()
    return {
        "per_second": round(len(latencies) / seconds, 1),
        "p50_ms": round(percentile(latencies, 0.50) * 1000, 2),
        "p99_ms": round(percentile(latencies, 0.99) * 1000, 2),
    }


def histogram(seconds: Iterable[float]) -> str:
    found = _sum(())
    for value, count in Counter(round(each * 1e6) for each in seconds).items():
        found.record_value(min(max(value, 0), MICROSECONDS_MAX), count)
    return str(found.encode(), "ascii")


def merged(histograms: Iterable[str]) -> str:
    return str(_sum(histograms).encode(), "ascii")


def quantiles_ms(encoded: str) -> dict[str, float]:
    """The percentiles by the names in `PERCENTILES`; 0 without values."""
    found = _sum([encoded])
    return {name: found.get_value_at_percentile(at) / 1000 for name, at in PERCENTILES.items()}


def _sum(histograms: Iterable[str]) -> Any:
    from hdrh.histogram import HdrHistogram

    together = HdrHistogram(1, MICROSECONDS_MAX, 3)
    for encoded in histograms:
        together.decode_and_add(encoded)
    return together
