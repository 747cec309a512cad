"""The benchmark's watchers count each event once, however the stream is divided."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from k8slite.bench.api_watchers import Watcher, evaluate

HEAD = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
SECOND = 10**9


def events(*names: str) -> bytes:
    return b"".join(b'{"object":{"metadata":{"name":"%b"}}}\n' % name.encode() for name in names)


def pieces(data: bytes, size: int) -> list[bytes]:
    return [data[at : at + size] for at in range(0, len(data), size)]


def watcher_of(arrivals: dict[int, bytes], chunk_size: int = 99, read_size: int = 99) -> Watcher:
    """`arrivals`: second -> part of the body."""
    watcher = Watcher()
    watcher.kept = bytearray()
    watcher.take(HEAD, 0)
    for second, part in arrivals.items():
        data = b"".join(b"%x\r\n%b\r\n" % (len(each), each) for each in pieces(part, chunk_size))
        for piece in pieces(data, read_size):
            watcher.take(piece, second * SECOND)
    return watcher


@given(st.integers(1, 200), st.integers(1, 200))
def test_an_event_counts_when_its_last_byte_arrives(chunk_size: int, read_size: int) -> None:
    first = events(f"w-1-{SECOND}")
    body = first + events(f"w-0-{2 * SECOND}", "w-end-2")
    for cut, longest in ((len(first), 3000), (len(first) - 1, 4000)):
        watcher = watcher_of({3: body[:cut], 5: body[cut:]}, chunk_size, read_size)
        assert watcher.has_last
        found = evaluate(body, [watcher])
        assert (found["per_second"], found["p99_ms"], found["requests"]) == (0.5, longest, 2)
    assert not watcher_of({3: body[:-1]}, chunk_size, read_size).has_last


def test_a_lost_or_repeated_event_is_an_error() -> None:
    assert evaluate(events("w-0-1", "w-end-2"), []) == {"failed": "a watcher saw 1 of 2 pods"}
    repeated = watcher_of({1: events("w-0-1", "w-0-1", "w-end-1")})
    assert "failed" in evaluate(events("w-0-1", "w-end-1"), [repeated])
