"""Reads a page of a range, and takes its pairs from this member's state if they are the same there.

The member that answers decides that (`raftkv.server.known_pages`), so a stale copy is never used.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from raftkv.base.kv.commands import Range
from raftkv.base.kv.results import KEY, Kv
from raftkv.errors import NotCapable
from raftkv.wire.protocol import COUNT_ONLY, KEYS_ONLY, RANGE_IF_CHANGED, SERIALIZABLE


class OwnState(Protocol):
    @property
    def revision(self) -> int: ...

    def own_page(self, operation: Range) -> list[Kv]: ...


async def read_page(
    read: Callable[..., Awaitable[Any]],
    state: OwnState,
    arguments: tuple[bytes, bytes | None, int, int, int],
) -> Any:
    """Return the result of a `range` with these arguments. Raises the errors of `read`."""
    key, end, limit, revision, options = arguments
    near = bool(options & SERIALIZABLE)
    operation: Range = ("range", key, end, limit, revision, bool(options & KEYS_ONLY), False)
    if end and not options & COUNT_ONLY and (own := state.own_page(operation)):
        known = revision or state.revision, len(own), own[-1][KEY]
        with contextlib.suppress(NotCapable):  # from a leader of release 1.7 or older
            pairs, *rest = await read(RANGE_IF_CHANGED, *arguments, known, near=near)
            return own if pairs is None else pairs, *rest
    return await read("range", *arguments, near=near)
