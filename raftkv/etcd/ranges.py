"""Filters and sort orders of etcd's range requests, which the store does not have. Pure.

The store returns pairs ordered by key. Filters and other orders must see all of them before the
limit is applied, so such a request reads the whole range.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from raftkv.errors import InvalidRequest

__all__ = ["Arrangement", "arranged", "check_sorting", "needs_all"]

Pair = Sequence[Any]
"""key, value, create revision, mod revision, version, lease"""

DESCEND: Final = 2
BY_KEY: Final = 0
TARGETS: Final[dict[int, Callable[[Pair], Any]]] = {
    BY_KEY: lambda pair: pair[0],
    1: lambda pair: pair[4],  # VERSION
    2: lambda pair: pair[2],  # CREATE
    3: lambda pair: pair[3],  # MOD
    4: lambda pair: pair[1],  # VALUE
}


def check_sorting(request: Any) -> None:
    """Raise InvalidRequest for an order or a target that does not exist."""
    if not 0 <= request.sort_order <= DESCEND or request.sort_target not in TARGETS:
        raise InvalidRequest("etcdserver: invalid sort option")


def needs_all(request: Any) -> bool:
    """Whether the limit must be applied after filtering and sorting."""
    return bool(
        request.sort_order
        or request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def arranged(request: Any, pairs: Sequence[Pair]) -> tuple[Sequence[Pair], bool]:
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
    """Like `arranged`, for pairs that come page by page. It holds only those yet to be sorted."""

    def __init__(self, request: Any) -> None:
        self._request = request
        self._sorts = request.sort_target != BY_KEY or request.sort_order == DESCEND
        self._given = 0
        self.held: Sequence[Pair] = ()
        self.is_cut = False

    @property
    def is_complete(self) -> bool:
        """Whether further pages would change nothing."""
        return self.is_cut and not self._sorts

    def add(self, page: Sequence[Pair]) -> Sequence[Pair]:
        """Take the next page. Returns the pairs that can be sent already."""
        request = self._request
        if needs_all(request):
            page = [pair for pair in page if _wanted(request, pair)]
        if self._sorts:
            self.held = [*self.held, *page]
            if 0 < request.limit < len(self.held):
                self.held, self.is_cut = arranged(request, self.held)
            return ()
        if 0 < request.limit < self._given + len(page):
            page, self.is_cut = page[: request.limit - self._given], True
        self._given += len(page)
        return page

    def rest(self) -> Sequence[Pair]:
        """The pairs that were held back, after the last page."""
        return arranged(self._request, self.held)[0]


def _wanted(request: Any, pair: Pair) -> bool:
    _, _, created, modified, _, _ = pair
    return (
        request.min_mod_revision <= modified
        and request.min_create_revision <= created
        and (not request.max_mod_revision or modified <= request.max_mod_revision)
        and (not request.max_create_revision or created <= request.max_create_revision)
    )
