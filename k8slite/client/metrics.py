"""Metrics in Prometheus' text format, and a small server for them.

The server answers GET /metrics, /healthz, /livez and /readyz over plain HTTP; it is meant for
loopback addresses.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from itertools import accumulate

import trio

from k8slite.client.background import open_background
from k8slite.client.process_metrics import process_text
from raftkv.host import Address, Host

__all__ = ["TEXT_TYPE", "Counter", "Gauge", "Histogram", "Metrics", "Series", "open_metrics_server"]

TEXT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
REQUEST_BYTES_MAX = 16 * 1024
REQUEST_SECONDS_MAX = 5.0
CONNECTIONS_MAX = 32
Labels = tuple[str, ...]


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

    def lines(self) -> Iterator[str]:
        for labels, value in sorted(self._values.items()):
            yield f"{self.name}{_braces(self._names, labels)} {value:.15g}"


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
        for labels, value in sorted(self._read().items()):
            yield f"{self.name}{_braces(self._names, labels)} {value:.15g}"


class Series:
    """The observations of a histogram that have the same labels."""

    __slots__ = ("_bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float]) -> None:
        self._bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        self.total = 0.0

    def observe(self, value: float) -> None:
        self.counts[bisect_left(self._bounds, value)] += 1
        self.total += value


class Histogram:
    """The number of observations up to each bound, their sum and their total number."""

    kind = "histogram"

    def __init__(self, name: str, labels: Sequence[str], bounds: Sequence[float]) -> None:
        self.name = name
        self._names = tuple(labels)
        self._bounds = tuple(bounds)
        self._series: dict[Labels, Series] = {}

    def series(self, *labels: str) -> Series:
        """For callers that observe often, and keep it. It is shown from its first observation."""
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

    def count(self, *labels: str) -> int:
        return sum(self.series(*labels).counts)

    def lines(self) -> Iterator[str]:
        bounds = [*(f"{bound:g}" for bound in self._bounds), "+Inf"]
        for labels, series in sorted(self._series.items()):
            if not any(series.counts):
                continue
            braces = _braces(self._names, labels)
            opening = f"{braces[:-1]}," if braces else "{"
            for bound, count in zip(bounds, accumulate(series.counts), strict=True):
                yield f'{self.name}_bucket{opening}le="{bound}"}} {count}'
            yield f"{self.name}_sum{braces} {series.total:.15g}"
            yield f"{self.name}_count{braces} {sum(series.counts)}"


class Metrics:
    """The metrics of a process, in order of creation."""

    def __init__(self) -> None:
        self._all: dict[str, Counter | Gauge | Histogram] = {}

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
        """Replaces an existing gauge of the same name."""
        self._all[name] = Gauge(name, labels, read)

    def text(self) -> str:
        lines = []
        for each in self._all.values():
            found = [*each.lines()]
            if found:
                lines += [f"# TYPE {each.name} {each.kind}", *found]
        return "\n".join(lines) + "\n"


def _braces(names: Sequence[str], values: Sequence[str]) -> str:
    if not names:
        return ""
    pairs = ",".join(f'{n}="{_escaped(v)}"' for n, v in zip(names, values, strict=True))
    return f"{{{pairs}}}"


def _escaped(text: str) -> str:
    return text.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")


@asynccontextmanager
async def open_metrics_server(
    host: Host, address: Address, metrics: Metrics
) -> AsyncIterator[Address]:
    """Serve the metrics; yields the address with the actual port. Raises OSError."""
    listener = await host.net.listen(address)
    try:
        async with open_background() as nursery:
            nursery.start_soon(_accept, listener.accept, metrics, nursery)
            yield listener.address
    finally:
        await listener.aclose()


async def _accept(accept: Callable[[], object], metrics: Metrics, nursery: trio.Nursery) -> None:
    slots = trio.Semaphore(CONNECTIONS_MAX)
    while True:
        await slots.acquire()
        try:
            stream = await accept()  # type: ignore[misc]  # Listener.accept
        except trio.ClosedResourceError:
            return
        nursery.start_soon(_serve, stream, metrics, slots)


async def _serve(stream: trio.abc.Stream, metrics: Metrics, slots: trio.Semaphore) -> None:
    """Answer one request and close the connection, as scrapes are rare."""
    try:
        with trio.move_on_after(REQUEST_SECONDS_MAX):
            request = b""
            while b"\r\n\r\n" not in request and len(request) < REQUEST_BYTES_MAX:
                chunk = await stream.receive_some()
                if not chunk:
                    return
                request += chunk
            await stream.send_all(_answer(request, metrics))
    except (trio.BrokenResourceError, trio.ClosedResourceError):
        return
    finally:
        slots.release()
        await trio.aclose_forcefully(stream)


def _answer(request: bytes, metrics: Metrics) -> bytes:
    words = request.split(b"\r\n", 1)[0].decode("latin-1").split(" ")
    path = words[1].partition("?")[0] if len(words) == 3 else ""
    status, body = "404 Not Found", "404 page not found\n"
    if words[0] != "GET":
        status, body = "405 Method Not Allowed", "405 method not allowed\n"
    elif path == "/metrics":
        status, body = "200 OK", metrics.text() + process_text()
    elif path in ("/healthz", "/livez", "/readyz"):
        status, body = "200 OK", "ok"
    data = body.encode()
    head = f"HTTP/1.1 {status}\r\nContent-Type: {TEXT_TYPE}\r\n"
    return f"{head}Content-Length: {len(data)}\r\nConnection: close\r\n\r\n".encode() + data
