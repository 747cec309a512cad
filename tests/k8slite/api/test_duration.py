"""Parsing and formatting of Go durations."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from k8slite.api.values.duration import format_duration, parse_duration, parse_nanoseconds


@pytest.mark.parametrize(
    ("text", "nanoseconds"),
    [
        ("0", 0),
        ("5s", 5_000_000_000),
        ("1h30m0s", 5_400_000_000_000),
        ("1.5h", 5_400_000_000_000),
        ("-1.s", -1_000_000_000),
        ("+.5ms", 500_000),
        ("3µs2ns", 3_002),
        ("0.3333333333333333333h", 1_199_999_999_999),
    ],
)
def test_read(text: str, nanoseconds: int) -> None:
    assert parse_nanoseconds(text) == nanoseconds
    assert parse_duration(text) == nanoseconds / 1e9


@pytest.mark.parametrize(
    ("text", "says"),
    [
        *((text, "invalid duration") for text in ("", ".s", "s", "-", "1h.", "٣s", "2562048h")),
        *((text, "missing unit in duration") for text in ("3", "1h3")),
        ("5 s", 'unknown unit " s" in duration'),
        ("1s-5m", 'unknown unit "s-" in duration'),
        ("1d", 'unknown unit "d" in duration'),
    ],
)
def test_refused(text: str, says: str) -> None:
    with pytest.raises(ValueError) as refused:
        parse_duration(text)
    assert str(refused.value) == f'time: {says} "{text}"'


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0, "0s"),
        (0.0123, "12ms"),
        (1.5, "1.5s"),
        (80, "1m20s"),
        (300, "5m0s"),
        (3723.004, "1h2m3.004s"),
    ],
)
def test_printed(seconds: float, text: str) -> None:
    assert format_duration(seconds) == text


@given(st.integers(-(10**9), 10**9))
def test_what_is_printed_is_read_again(milliseconds: int) -> None:
    assert parse_nanoseconds(format_duration(milliseconds / 1000)) == milliseconds * 1_000_000
