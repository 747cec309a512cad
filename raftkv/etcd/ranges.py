"""Filters and sort orders of etcd's range requests, which the store does not have. Pure.

The store returns pairs ordered by key. Filters and other orders must see all of them before the
limit is applied, so such a request reads the whole range.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any, Final

from raftkv.base.kv import thresholds
from raftkv.base.kv.results import CREATE_REVISION, KEY, MOD_REVISION, VALUE, VERSION, Kv
from raftkv.errors import InvalidRequest

DESCEND: Final = 2
BY_KEY: Final = 0
PAIR_BYTES: Final = 240
"""The memory of the Python objects of one pair, apart from the contents of its key and value."""
TARGETS: Final[dict[int, Callable[[Kv], Any]]] = {
    BY_KEY: lambda pair: pair[KEY],
    1: lambda pair: pair[VERSION],
    2: lambda pair: pair[CREATE_REVISION],
    3: lambda pair: pair[MOD_REVISION],
    4: lambda pair: pair[VALUE],
}


def check_sorting(request: Any) -> None:
    """Raise InvalidRequest for an order or a target that does not exist."""
    if not 0 <= request.sort_order <= DESCEND or request.sort_target not in TARGETS:
        raise InvalidRequest("etcdserver: invalid sort option")


def needs_all(request: Any) -> bool:
    """Whether the limit must be applied after filtering and sorting."""
    return bool(
        request.sort_order == DESCEND
        or (request.sort_order and request.sort_target != BY_KEY)
        or request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def arranged(request: Any, pairs: Sequence[Kv]) -> tuple[Sequence[Kv], bool]:
    """Filter, sort and limit the pairs of a range. Returns them, and whether the limit applied.

    Without a sort order, targets other than the key are sorted ascending. Equal pairs stay ordered
    by key.
    """
    if needs_all(request):
        pairs = [pair for pair in pairs if _wanted(request, pair)]
    if request.sort_target != BY_KEY or request.sort_order == DESCEND:
        target = TARGETS[request.sort_target]
        pairs = sorted(pairs, key=target, reverse=request.sort_order == DESCEND)
    if 0 < request.limit < len(pairs):
        return pairs[: request.limit], True
    return pairs, False


class Arrangement:
    """Filters, sorts and limits a range that arrives page by page, with the result of `arranged`.

    Each page is sorted by itself and the pages are merged lazily, so no single call takes long.
    """

    def __init__(self, request: Any) -> None:
        self._request = request
        self._sorts = request.sort_target != BY_KEY or request.sort_order == DESCEND
        self._given = 0
        self._runs: list[Sequence[Kv]] = []
        self.is_cut = False
        self.held_bytes = 0
        """An estimate of the memory that `held` takes."""

    @property
    def held(self) -> Sequence[Kv]:
        """The pairs that wait to be merged."""
        return [pair for run in self._runs for pair in run]

    @property
    def is_complete(self) -> bool:
        """Whether further pages would change nothing."""
        return self.is_cut and not self._sorts

    def add(self, page: Sequence[Kv]) -> Sequence[Kv]:
        """Add the next page, and return the pairs that are ready to send."""
        request = self._request
        if needs_all(request):
            page = [pair for pair in page if _wanted(request, pair)]
        if self._sorts:
            self._given += len(page)
            self.is_cut = 0 < request.limit < self._given
            if self._runs and 0 < request.limit <= thresholds.current.page_pairs:
                page = [*self._runs.pop(), *page]  # With a small limit, one run is enough.
                self.held_bytes = 0
            run, _ = arranged(request, page)
            self._runs.append(run)
            self.held_bytes += sum(len(pair[KEY]) + len(pair[VALUE]) + PAIR_BYTES for pair in run)
            return ()
        if 0 < request.limit < self._given + len(page):
            page, self.is_cut = page[: request.limit - self._given], True
        self._given += len(page)
        return page

    def rest(self) -> Sequence[Kv]:
        """The pairs that were held back, after the last page."""
        return list(self.merged())

    def merged(self) -> Iterator[Kv]:
        """Yield the pairs of `rest` one by one."""
        request = self._request
        target, descends = TARGETS[request.sort_target], request.sort_order == DESCEND
        pairs = heapq.merge(*self._runs, key=target, reverse=descends)
        return islice(pairs, request.limit if request.limit > 0 else None)


def _wanted(request: Any, pair: Kv) -> bool:
    _, _, created, modified, _, _ = pair
    return (
        request.min_mod_revision <= modified
        and request.min_create_revision <= created
        and (not request.max_mod_revision or modified <= request.max_mod_revision)
        and (not request.max_create_revision or created <= request.max_create_revision)
    )
