"""A change of a key in the store's history, against which responses and events are judged."""

from __future__ import annotations

from typing import NamedTuple


class Change(NamedTuple):
    """The state of one key after a revision; value None if it was deleted.

    `created`: its create revision, 0 for a deletion. `previous`: its value before, None if it was
    absent.
    """

    revision: int
    key: bytes
    value: bytes | None
    created: int = 0
    previous: bytes | None = None
