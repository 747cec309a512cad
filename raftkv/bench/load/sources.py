"""The sequence of requests of one connection of a load. Pure."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Sequence

from raftkv.bench.load.protocols import Request

VALUES = 64
"""Number of different values. They are reused, as new random bytes would cost too much."""
COUNT_BYTES = 12
STRIDE = 7919


KEY_BYTES = 14


def key_of(number: int, size: int = KEY_BYTES) -> bytes:
    return (b"bench/%08d" % number).ljust(size, b"k")


def values(size: int, seed: int) -> list[bytes]:
    rng = random.Random(seed)
    return [rng.randbytes(size) for _ in range(VALUES)]


class Source:
    """Requests for a subset of the keys, one after the other.

    The writes of `kubernetes` are conditional: of twenty, one creates a key, one deletes it again,
    and the others are updates. These shares are those of etcd's own robustness tests.
    """

    def __init__(
        self,
        op: str,
        keys: range,
        values: Sequence[bytes],
        number: int,
        key_bytes: int = KEY_BYTES,
        prefix: bytes = b"",
        reads: float = 0.0,
    ) -> None:
        """Create the source for connection `number`, which determines its first key."""
        self._op = op
        self._keys = keys
        self._values = values
        self._next = number * STRIDE
        self._key_bytes = key_bytes
        self._prefix = prefix
        self._reads, self._reads_due = reads, 0.0
        self._writes = 0
        self._created = b""

    def ask(self, clients: Sequence[int]) -> list[tuple[int, Request]]:
        return [(client, self._request()) for client in clients]

    def _request(self) -> Request:
        self._next += 1
        key = self._prefix + key_of(self._keys[self._next % len(self._keys)], self._key_bytes)
        self._reads_due += self._reads
        if self._reads_due >= 1:
            self._reads_due -= 1
            return "get", key, b""
        value = self._values[self._next % len(self._values)]
        return (self._op, key, value) if self._op != "kubernetes" else self._conditional(key, value)

    def _conditional(self, key: bytes, value: bytes) -> Request:
        self._writes += 1
        if self._writes % 20 == 1:
            self._created = b"%b/%d" % (key, self._writes)
            return "update", self._created, value
        return ("remove", self._created, b"") if self._writes % 20 == 0 else ("update", key, value)

    def answered(self, clients: Sequence[int], moment: float) -> None:
        """Do nothing: only `CheckedSource` records answers."""


class CheckedSource(Source):
    """Generates puts whose values contain a counter, and records which were acknowledged.

    A put of a key is sent only after the previous one was answered or its connection was lost. So
    the stored counter must never be less than the last acknowledged one. `sent` counts the
    puts of each key, which its version must not exceed.
    """

    def __init__(
        self,
        keys: range,
        value_bytes: int,
        acknowledged: dict[bytes, int],
        moments: list[float],
        sent: Counter[bytes] | None = None,
    ) -> None:
        super().__init__("put", keys, (), 0)
        self._filler = b"x" * max(value_bytes - COUNT_BYTES, 0)
        self._acknowledged = acknowledged
        self._moments = moments
        self._sent = Counter() if sent is None else sent
        self._in_flight: dict[int, tuple[bytes, int]] = {}

    def ask(self, clients: Sequence[int]) -> list[tuple[int, Request]]:
        asked: list[tuple[int, Request]] = []
        for client in clients:
            self._next += 1
            key = key_of(self._keys[self._next % len(self._keys)])
            self._in_flight[client] = key, self._next
            self._sent[key] += 1
            asked.append((client, ("put", key, b"%012d" % self._next + self._filler)))
        return asked

    def answered(self, clients: Sequence[int], moment: float) -> None:
        if clients:
            self._moments.append(moment)
        for client in clients:
            key, count = self._in_flight[client]
            self._acknowledged[key] = count


def count_of(value: bytes) -> int:
    """The counter in a value written by `CheckedSource`."""
    return int(value[:COUNT_BYTES])
