"""Latencies keep their percentiles when they are compressed into a histogram."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from raftkv.bench.latency import histogram, merged, percentile, quantiles_ms


def test_percentiles() -> None:
    assert percentile([], 0.5) == 0.0
    assert percentile([1.0, 2.0, 3.0, 4.0], 0.5) == 3.0
    assert percentile([1.0], 0.99) == 1.0
    assert set(quantiles_ms(merged([histogram([])])).values()) == {0}


@settings(max_examples=15)
@given(st.lists(st.floats(1e-6, 100.0), min_size=1), st.lists(st.floats(1e-6, 100.0)))
def test_histograms_add_up_and_stay_within_a_thousandth(
    some: list[float], others: list[float]
) -> None:
    ordered = sorted([*some, *others])
    found = quantiles_ms(merged([histogram(some), histogram(others)]))
    for name, share in (("p50_ms", 0.5), ("p90_ms", 0.9), ("p99_ms", 0.99)):
        rank = share * len(ordered)
        low, high = ordered[max(int(rank) - 1, 0)], percentile(ordered, share)
        assert 999 * low - 0.001 <= found[name] <= 1001 * high + 0.001


def test_a_histogram_that_release_1_1_wrote_is_read_and_written_alike():
    seconds = [0, 0.000002, 0.001, 0.001, 0.002047, 0.002048, 0.0123456, 0.5, 7.7, 9999]
    written = (
        "HISTFAAAADh4nJNpmSzMwMAgzgABzFCaEURcm7yEwf4DRICJkekkP8tqASambg2mjWFML+2YtvcyMgEA+4gKbA=="
    )
    assert list(quantiles_ms(written).values()) == [2.047, 7700.479, 3600809.983, 3600809.983]
    assert histogram(seconds) == merged([written])
