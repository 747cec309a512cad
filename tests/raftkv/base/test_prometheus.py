"""Prometheus' text format."""

from __future__ import annotations

import math

import pytest

from raftkv.base import process_metrics, prometheus
from raftkv.base.prometheus import format_family, format_labels, format_sample


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (True, "1"),
        (2.0, "2"),
        (0.1 + 0.2, "0.3"),
        (2**63 - 1, "9223372036854775807"),
        (math.inf, "+Inf"),
        (-math.inf, "-Inf"),
        (math.nan, "NaN"),
    ],
)
def test_numbers(value, text):
    assert format_sample("m", "", value) == f"m {text}"


def test_a_family_with_escapes_and_a_timestamp():
    sample = format_sample("m", format_labels([("a", 'x\\"\n'), ("b", "")]), 1, at=2.5)
    assert format_family("m", "gauge", [sample], 'two\n"lines"').splitlines() == [
        r'# HELP m two\n"lines"',
        "# TYPE m gauge",
        r'm{a="x\\\"\n",b=""} 1 2500',
    ]
    assert format_family("m", "gauge", []) == ""


def test_the_former_names_still_work():
    from k8slite.client import metrics
    from raftkv.base.process_metrics import process_text

    assert process_text is process_metrics.process_text
    for name in ("TEXT_TYPE", "Counter", "Gauge", "Histogram", "Metrics", "Series"):
        assert getattr(metrics, name) is getattr(prometheus, name)
