"""Makes a backup from plain keys, so that members can be restored from the data of any store."""

from __future__ import annotations

from collections.abc import Iterable

from raftkv.mvcc.machine import Machine
from raftkv.mvcc.store import Store


def backup_of(pairs: Iterable[tuple[bytes, bytes, int]], revision: int) -> bytes:
    """The backup of a store just after this revision, with these keys and no history.

    `pairs`: key, value and the revision of the last write, sorted by key.
    """
    machine = Machine()
    base = [(key, value, written, written, 1, 0) for key, value, written in pairs]
    machine.store = Store.load(revision + 1, revision + 1, 0, base, [])
    return machine.snapshot()
