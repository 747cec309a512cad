"""Filters and sort orders of etcd's range requests, which the store does not have. Pure.

The store returns pairs ordered by key. Filters and other orders must see all of them before the
limit is applied, so such a request reads the whole range.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from raftkv.errors import InvalidRequest

__all__ = ["arranged", "check_sorting", "needs_all"]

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


def _wanted(request: Any, pair: Pair) -> bool:
    _, _, created, modified, _, _ = pair
    return (
        request.min_mod_revision <= modified
        and request.min_create_revision <= created
        and (not request.max_mod_revision or modified <= request.max_mod_revision)
        and (not request.max_create_revision or created <= request.max_create_revision)
    )
