"""Metrics in Prometheus' text format: the formatter, and counters, gauges and histograms. Pure."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate

TEXT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
Labels = tuple[str, ...]
_HELP_ESCAPES = str.maketrans({"\\": r"\\", "\n": r"\n"})
_LABEL_ESCAPES = {**_HELP_ESCAPES, ord('"'): r"\""}
DEFAULT_BUCKETS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)
"""The default histogram buckets of Prometheus clients, in seconds."""


def exponential_buckets(first: float, count: int) -> tuple[float, ...]:
    """Return histogram bounds, each twice the previous one."""
    return tuple(first * 2**power for power in range(count))


def format_labels(labels: Iterable[tuple[str, str]]) -> str:
    """Names and values as they stand between the braces of a sample."""
    return ",".join(f'{name}="{value.translate(_LABEL_ESCAPES)}"' for name, value in labels)


def format_sample(name: str, labels: str, value: float, at: float | None = None) -> str:
    """Format one sample. `labels` comes from `format_labels`, and `at` is a time in seconds."""
    series = f"{name}{{{labels}}}" if labels else name
    return f"{series} {_number(value)}" + ("" if at is None else f" {int(at * 1000)}")


def format_family(name: str, kind: str, samples: Iterable[str], description: str = "") -> str:
    """A metric with its comments and samples; "" if it has no samples."""
    lines = [*samples]
    if not lines:
        return ""
    comments = [f"# HELP {name} {description.translate(_HELP_ESCAPES)}"] if description else []
    return "\n".join([*comments, f"# TYPE {name} {kind}", *lines, ""])


def _number(value: float) -> str:
    if isinstance(value, int):
        return f"{value:d}"
    if math.isfinite(value):
        return f"{value:.15g}"
    return "NaN" if math.isnan(value) else "+Inf" if value > 0 else "-Inf"


def _samples(name: str, names: Labels, values: Mapping[Labels, float]) -> Iterator[str]:
    for labels, value in sorted(values.items()):
        yield format_sample(name, format_labels(zip(names, labels, strict=True)), value)


class Counter:
    """A counter with labels; it never decreases."""

    kind = "counter"

    def __init__(self, name: str, labels: Sequence[str] = ()) -> None:
        self.name = name
        self._names = tuple(labels)
        self._values: dict[Labels, float] = {}

    def add(self, *labels: str, by: float = 1) -> None:
        assert len(labels) == len(self._names), self.name
        self._values[labels] = self._values.get(labels, 0) + by

    def value(self, *labels: str) -> float:
        return self._values.get(labels, 0)

    def remove(self, *labels: str) -> None:
        """Stop exporting the series with these labels."""
        self._values.pop(labels, None)

    def lines(self) -> Iterator[str]:
        return _samples(self.name, self._names, self._values)


class Gauge:
    """Values that are read when metrics are requested. With a name in `_total` it is a counter."""

    def __init__(
        self, name: str, labels: Sequence[str], read: Callable[[], Mapping[Labels, float]]
    ) -> None:
        self.name = name
        self._names = tuple(labels)
        self._read = read
        self.kind = "counter" if name.endswith("_total") else "gauge"

    def lines(self) -> Iterator[str]:
        return _samples(self.name, self._names, self._read())


class Series:
    """The observations of a histogram that have the same labels."""

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        self.total = 0.0

    def observe(self, value: float, times: int = 1) -> None:
        self.counts[bisect_left(self.bounds, value)] += times
        self.total += value * times


class Histogram:
    """The number of observations up to each bound, their sum and their total number."""

    kind = "histogram"

    def __init__(self, name: str, labels: Sequence[str], bounds: Sequence[float]) -> None:
        self.name = name
        self._names = tuple(labels)
        self._bounds = tuple(bounds)
        self._series: dict[Labels, Series] = {}

    def series(self, *labels: str) -> Series:
        """The series with these labels, for callers to keep. It is shown once it has a value."""
        found = self._series.get(labels)
        if found is None:
            assert len(labels) == len(self._names), self.name
            found = self._series[labels] = Series(self._bounds)
        return found

    def show(self, series: Series, *labels: str) -> None:
        """Show the series of another histogram with the same bounds here, too."""
        self._series[labels] = series

    def observe(self, value: float, *labels: str) -> None:
        self.series(*labels).observe(value)

    def remove(self, *labels: str) -> None:
        """Stop exporting the series with these labels."""
        self._series.pop(labels, None)

    def count(self, *labels: str) -> int:
        return sum(self.series(*labels).counts)

    def lines(self) -> Iterator[str]:
        bounds = [*(f"{bound:g}" for bound in self._bounds), "+Inf"]
        for labels, series in sorted(self._series.items()):
            if not any(series.counts):
                continue
            text = format_labels(zip(self._names, labels, strict=True))
            opening = f"{text}," if text else ""
            for bound, count in zip(bounds, accumulate(series.counts), strict=True):
                yield format_sample(f"{self.name}_bucket", f'{opening}le="{bound}"', count)
            yield format_sample(f"{self.name}_sum", text, series.total)
            yield format_sample(f"{self.name}_count", text, sum(series.counts))


class Metrics:
    """The metrics of a process, in order of creation. `descriptions` has their HELP texts."""

    def __init__(self, descriptions: Mapping[str, str] | None = None) -> None:
        self._all: dict[str, Counter | Gauge | Histogram] = {}
        self._descriptions = dict(descriptions or {})

    def describe(self, descriptions: Mapping[str, str]) -> None:
        """Add HELP texts, by metric name."""
        self._descriptions.update(descriptions)

    def include(self, other: Metrics) -> None:
        """Also export the metrics that `other` has registered so far."""
        self._all.update(other._all)
        self.describe(other._descriptions)

    def counter(self, name: str, labels: Sequence[str] = ()) -> Counter:
        found = self._all.setdefault(name, Counter(name, labels))
        assert isinstance(found, Counter), name
        return found

    def histogram(self, name: str, labels: Sequence[str], bounds: Sequence[float]) -> Histogram:
        found = self._all.setdefault(name, Histogram(name, labels, bounds))
        assert isinstance(found, Histogram), name
        return found

    def gauge(
        self, name: str, labels: Sequence[str], read: Callable[[], Mapping[Labels, float]]
    ) -> None:
        """Add a gauge, or replace the one of the same name."""
        self._all[name] = Gauge(name, labels, read)

    def text(self) -> str:
        """Render all metrics that have samples in the Prometheus text format."""
        return "".join(
            format_family(name, each.kind, each.lines(), self._descriptions.get(name, ""))
            for name, each in self._all.items()
        )
