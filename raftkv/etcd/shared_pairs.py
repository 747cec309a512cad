"""Encodes the pairs of range responses, and reuses the bytes of those that have not changed. Pure.

Many clients list the same keys, and encoding a pair costs twenty times as much as comparing it.
"""

from __future__ import annotations

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.kv import thresholds
from raftkv.base.kv.results import KEY, Kv
from raftkv.etcd.ranges import PAIR_BYTES
from raftkv.etcd.translate import add_pairs


class PairEncoder:
    """Keeps the latest runs of pairs with their encoding, by their first key."""

    def __init__(self) -> None:
        self._known: dict[bytes, tuple[list[Kv], bytes]] = {}
        self._size = 0

    def encode(self, pairs: list[Kv], keys_only: bool) -> bytes:
        """Encode a range response that has only pairs."""
        if keys_only or len(pairs) < 2:
            return _encoded(pairs, keys_only)
        step = thresholds.current.shared_pairs
        starts = range(0, len(pairs), step)
        return b"".join([self._run(pairs[start : start + step]) for start in starts])

    def _run(self, pairs: list[Kv]) -> bytes:
        known = self._known.get(pairs[0][KEY])
        if known is not None and known[0] == pairs:
            return known[1]
        encoded = _encoded(pairs, False)
        size = 2 * len(encoded) + PAIR_BYTES * len(pairs)  # The pairs stay in memory as well.
        limit = thresholds.current.shared_pair_bytes
        if size <= limit:
            if self._size + size > limit:
                self._known.clear()
                self._size = 0
            self._known[pairs[0][KEY]] = pairs, encoded
            self._size += size
        return encoded


def _encoded(pairs: list[Kv], keys_only: bool) -> bytes:
    response = MESSAGES["RangeResponse"]()
    add_pairs(response, pairs, keys_only)
    encoded: bytes = response.SerializeToString()
    return encoded
