"""Serves `range_if_changed`, whose sender has read the same page from its own copy of the store.

The request is an ordinary range, which is confirmed, authorized and read as usual. Only its pairs
are left out of the result if the sender has them, since encoding and decoding them costs far more
than reading them twice.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter
from typing import Any

from raftkv.base.kv import thresholds
from raftkv.base.kv.commands import Range
from raftkv.base.kv.results import KEY, MOD_REVISION, Kv
from raftkv.errors import InvalidRequest
from raftkv.mvcc.ranges import read_range
from raftkv.mvcc.scans import is_long
from raftkv.mvcc.steps import finish
from raftkv.mvcc.store import Store
from raftkv.server.access import Caller

_mod_revision = itemgetter(MOD_REVISION)


def own_page(store: Store, operation: Range) -> list[Kv]:
    """The first pairs of a range, or none if this member cannot read them at once."""
    _, key, end, limit, revision, keys_only, _ = operation
    revision = revision or store.revision
    is_readable = store.compact_revision <= revision <= store.revision
    if not is_readable or is_long(store, key, end, revision):
        return []
    page = thresholds.current.page_pairs
    read: Range = ("range", key, end, min(limit or page, page), revision, keys_only, False)
    return finish(read_range(store, read, store.revision, counts=False)).kvs


def is_known(pairs: Sequence[Kv], revision: int, count: int, last_key: bytes) -> bool:
    """Whether a page equals the one that was read at `revision`, which is not after its own.

    Pairs that have not changed since then were in that page too, up to its last key. So if there
    are equally many, there was no other.
    """
    if not pairs or len(pairs) != count or pairs[-1][KEY] != last_key:
        return False
    newest: int = max(map(_mod_revision, pairs))
    return newest <= revision


class KnownPage(Caller):
    """The caller of `range_if_changed`."""

    __slots__ = ("_count", "_last_key", "_revision")

    def __init__(self, caller: Caller, known: Any) -> None:
        """Raise InvalidRequest unless `known` describes a page."""
        if type(known) is not list or list(map(type, known)) != [int, int, bytes]:
            raise InvalidRequest("a known page is [revision, number of pairs, last key]")
        super().__init__(caller.outbox, caller.token, caller.certified_name)
        self._revision, self._count, self._last_key = known

    def reply_packed(self, request_id: int, result: Any) -> None:
        if result[0] != "error":
            pairs, count, more, newest = result
            if newest >= self._revision and is_known(
                pairs, self._revision, self._count, self._last_key
            ):
                result = [None, count, more, newest]
        super().reply_packed(request_id, result)
