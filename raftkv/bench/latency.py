"""Latency histograms, which pass between processes as text and are merged without loss. Pure.

They are HdrHistograms of microseconds with three digits, so percentiles are within 0.1%. The text
is HdrHistogram's compressed encoding of version 2, which its own tools read.
"""

from __future__ import annotations

import base64
import bisect
import itertools
import math
import struct
import zlib
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from raftkv.base.varint import read_varint, varint

PERCENTILES: Final = {"p50_ms": 50, "p90_ms": 90, "p99_ms": 99, "p999_ms": 99.9}
MICROSECONDS_MAX: Final = 3_600_000_000
BUCKETS_PER_DOUBLING: Final = 1024
ENVELOPE = struct.Struct(">II")
ENVELOPE_COOKIE = 0x1C849314
HEADER, HEADER_COOKIE = struct.Struct(">IIIIQQd"), 0x1C849313
"""The cookie, the bytes of the counts, an offset, the digits, the range of values, and a scale."""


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
    counts = Counter[int]()
    for value, count in Counter(round(each * 1e6) for each in seconds).items():
        counts[_bucket_of(min(max(value, 0), MICROSECONDS_MAX))] += count
    return _encode(counts)


def merged(histograms: Iterable[str]) -> str:
    return _encode(sum(map(_decode, histograms), Counter[int]()))


def quantiles_ms(encoded: str) -> dict[str, float]:
    """The percentiles by the names in `PERCENTILES`; 0 without values."""
    counts = _decode(encoded)
    buckets = list(counts)
    ranks = list(itertools.accumulate(counts.values()))

    def at(percent: float) -> float:
        rank = int(percent * ranks[-1] / 100 + 0.5)
        return _highest_in(buckets[bisect.bisect_left(ranks, rank)]) / 1000

    return {name: at(percent) if counts else 0.0 for name, percent in PERCENTILES.items()}


def samples_needed(percent: float) -> int:
    """Return how many samples a percentile needs: 5 for the median, 29 for p90, 299 for p99.

    With fewer, the chance exceeds 5% that even the slowest sample is below the true percentile.
    """
    return math.ceil(math.log(0.05) / math.log(percent / 100))


def sample_count(encoded: str) -> int:
    return _decode(encoded).total()


def supported_quantiles_ms(encoded: str) -> dict[str, float | None]:
    """Like `quantiles_ms`, but with None for a tail percentile that has too few samples."""
    count = sample_count(encoded)
    return {
        name: value if name == "p50_ms" or count >= samples_needed(PERCENTILES[name]) else None
        for name, value in quantiles_ms(encoded).items()
    }


def worst_ms(encoded: str) -> float:
    """The highest latency; 0 without values."""
    return _highest_in(max(_decode(encoded), default=0)) / 1000


def _bucket_of(value: int) -> int:
    dropped_bits = max(0, value.bit_length() - BUCKETS_PER_DOUBLING.bit_length())
    return dropped_bits * BUCKETS_PER_DOUBLING + (value >> dropped_bits)


def _highest_in(bucket: int) -> int:
    dropped_bits = max(0, bucket // BUCKETS_PER_DOUBLING - 1)
    return ((bucket - dropped_bits * BUCKETS_PER_DOUBLING + 1) << dropped_bits) - 1


def _encode(counts: Counter[int]) -> str:
    """Write each count as an even number, and each run of empty buckets as an odd one (zigzag)."""
    body = bytearray()
    for previous, bucket in itertools.pairwise([-1, *sorted(counts)]):
        if empty := bucket - previous - 1:
            body += varint(2 * empty - 1)
        body += varint(2 * counts[bucket])
    header = HEADER.pack(HEADER_COOKIE, len(body), 0, 3, 1, MICROSECONDS_MAX, 1.0)
    packed = zlib.compress(header + body)
    return base64.b64encode(ENVELOPE.pack(ENVELOPE_COOKIE, len(packed)) + packed).decode()


def _decode(encoded: str) -> Counter[int]:
    """The counts by bucket, in ascending order."""
    data = zlib.decompress(base64.b64decode(encoded)[ENVELOPE.size :])
    counts = Counter[int]()
    bucket = 0
    at = HEADER.size
    while at < len(data):
        number, at = read_varint(data, at)
        if number % 2:
            bucket += (number + 1) // 2
        else:
            counts[bucket] = number // 2
            bucket += 1
    return +counts
