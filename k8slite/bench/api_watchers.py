"""The watchers of `k8slite.bench.api_load`: they read all events and check that none is missing.

Each has its own connection. CPU time used here is taken from the server, so only one watcher
keeps its events, which are decoded after the run. All get the same events in the same order, so the
others only note how many bytes they had at which time. An event counts when its last byte has been
decrypted.
"""

from __future__ import annotations

import select
import time
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import Any

import httptools
import orjson

from k8slite.bench.connections import Client
from raftkv.bench.latency import summary

SILENCE_SECONDS = 30.0
LAST = b'"name":"w-end-'
TAIL_BYTES = 16 * 1024
"""Longer than any event."""


class Watcher:
    """The body of one watch response."""

    def __init__(self) -> None:
        self.begun = False
        self.closed = False
        """Whether the server has ended the watch, as it does if a watcher is too slow."""
        self.kept: bytearray | None = None
        self.sizes = [0]
        self.times = [0]
        """The size of the body after each read, and the time of that read in nanoseconds."""
        self._pieces: list[bytes] = []
        self.on_body = self._pieces.append  # a callback of httptools
        self._parser = httptools.HttpResponseParser(self)

    def on_headers_complete(self) -> None:
        self.begun = True

    def on_message_complete(self) -> None:
        self.closed = True

    def take(self, data: bytes | memoryview, now: int) -> None:
        """Feed the next chunk of received data to the parser."""
        self._parser.feed_data(data)
        self.sizes.append(self.sizes[-1] + sum(map(len, self._pieces)))
        self.times.append(now)
        if self.kept is not None:
            self.kept += b"".join(self._pieces)
        self._pieces.clear()

    @property
    def has_last(self) -> bool:
        """Whether the kept events end with the last pod of a `write`."""
        kept = self.kept or b""
        return kept.endswith(b"\n") and kept.rfind(LAST, -TAIL_BYTES) >= 0


def follow(watchers: Mapping[Client, Watcher]) -> dict[str, Any]:
    """Read until every watcher has seen the last pod of a `write`. See `evaluate`."""
    reading = {client.sock.fileno(): (client, each) for client, each in watchers.items()}
    first = next(iter(watchers.values()))
    first.kept = bytearray()
    with select.epoll() as poll:
        for number in reading:
            poll.register(number, select.EPOLLIN)
        while not first.has_last or any(w.sizes[-1] < first.sizes[-1] for w in watchers.values()):
            ready = poll.poll(SILENCE_SECONDS)
            if not ready:
                return {"failed": "a watcher did not get all events"}
            for number, _ in ready:
                client, watcher = reading[number]
                watcher.take(client.read(), time.monotonic_ns())
                if watcher.closed:
                    return {"note": "the server closed watches"}
    return evaluate(bytes(first.kept), list(watchers.values()))


def evaluate(body: bytes, watchers: Sequence[Watcher]) -> dict[str, Any]:
    """The rate of events from the first request to the last delivery, and their latencies."""
    lines = body.splitlines(keepends=True)
    *names, last = (orjson.loads(line)["object"]["metadata"]["name"].split("-") for line in lines)
    if sorted(int(name[1]) for name in names) != list(range(int(last[2]))):
        return {"failed": f"a watcher saw {len(names)} of {last[2]} pods"}
    if any(each.sizes[-1] != len(body) for each in watchers):
        return {"failed": "the watchers did not get the same events"}
    sent = [int(name[2]) for name in names]
    ends = list(accumulate(map(len, lines[:-1])))
    latencies = [
        (each.times[bisect_left(each.sizes, end)] - at) / 1e9
        for each in watchers
        for at, end in zip(sent, ends, strict=True)
    ]
    seconds = (max(each.times[-1] for each in watchers) - min(sent)) / 1e9
    return {**summary(latencies, seconds), "requests": len(latencies)}
