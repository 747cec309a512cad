"""The interface of the API server's store. Keys and values are bytes, revisions are ints > 0.

Every write is one atomic commit of any number of keys, each with the revision that it must still
have. This one call serves create, update and delete, and creates a Service together with its
address. The built-in implementations are `memory`, `raftkv` and `etcd`, and plugins add more. All
must pass the checks in `k8slite.testing.store_checks`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import NamedTuple, Protocol

from k8slite.api.status import ApiError

ANY = -1
"""As the expected revision of a write: whatever it is."""


class Sealed(bytes):
    """A placeholder for a value that cannot be decrypted. Its bytes hold the reason."""

    @property
    def why(self) -> str:
        return self.decode()


class Item(NamedTuple):
    """A stored value and the revision of its last write."""

    key: bytes
    value: bytes
    revision: int


class Write(NamedTuple):
    """A write to one key in a commit. A `value` of None deletes the key.

    `expected` is the revision that the key must have: 0 if it must not exist, or ANY for no check.
    """

    key: bytes
    value: bytes | None
    expected: int


class Unchanged(NamedTuple):
    """A key that a commit does not write, but that must still have this revision."""

    key: bytes
    revision: int


class Page(NamedTuple):
    """A page of items in key order, as of `revision`. `remaining` counts the items after it."""

    items: list[Item]
    revision: int
    remaining: int


class Change(NamedTuple):
    """The state of a key after a commit. `value` is None if the key was deleted."""

    key: bytes
    value: bytes | None
    revision: int


class Batch(NamedTuple):
    """All changes up to `revision` that were not reported before, in order; perhaps none.

    The changes of one commit are always in the same batch.
    """

    revision: int
    changes: list[Change]


class Changed(Exception):
    """Raised when keys did not have the expected revisions; nothing was written.

    `current` is the present state of the keys that the commit writes (None: it does not exist).
    """

    def __init__(self, current: Mapping[bytes, Item | None]) -> None:
        super().__init__(f"keys changed: {', '.join(k.decode() for k in current)}")
        self.current = current


class Watch(Protocol):
    """An open watch: iterate over it for batches. Raises raftkv.errors.Compacted."""

    def __aiter__(self) -> AsyncIterator[Batch]: ...

    async def request_progress(self) -> None:
        """Ask for a prompt batch, possibly empty, that reports the watch's current revision."""
        ...


class Store(Protocol):
    """The key-value store interface that the API server depends on.

    Raises the errors of `raftkv.errors`, such as UnknownOutcome for a commit whose response was
    lost.

    Reads wait until a majority of the store's members can be reached; callers limit that.
    """

    async def current_revision(self) -> int:
        """Return a revision that covers every commit acknowledged before the call
        (linearizable).
        """
        ...

    async def get(self, key: bytes) -> Item | None:
        """Return the newest state of a key (linearizable), or None."""
        ...

    async def page(self, start: bytes, end: bytes, limit: int = 0, revision: int = 0) -> Page:
        """Return the keys in [start, end) at `revision` (0: newest, linearizable), at most `limit`
        (0: all).

        Raises Compacted or FutureRevision.
        """
        ...

    async def commit(self, writes: Sequence[Write], given: Sequence[Unchanged] = ()) -> int:
        """Write everything or nothing, and return the revision of the commit.

        Raises Changed if a condition of `writes` or `given` does not hold.
        """
        ...

    async def compact(self, revision: int) -> None:
        """Delete history before `revision`. Raises Compacted if that was already done."""
        ...

    def watch(self, prefix: bytes, start_revision: int) -> AbstractAsyncContextManager[Watch]:
        """Report every change of keys with the prefix from `start_revision` on, in order."""
        ...


async def revision_of(store: Store, writes: Sequence[Write]) -> int | None:
    """Return the revision of a commit whose response was lost, if it can be seen in the store.

    Only a creation can be recognised, by the uid in its value. An update may equal that of another
    client, who has won: two that increment a counter must not both be told that they have. None
    proves nothing: the commit may still take place.
    """
    if writes and writes[0].expected == 0:
        found = await store.get(writes[0].key)
        if found is not None and found.value == writes[0].value:
            return found.revision
    return None


def prefix_end(prefix: bytes) -> bytes:
    """Return the first key after all keys with this prefix (which does not end in 0xff)."""
    assert prefix
    assert prefix[-1] < 255
    return prefix[:-1] + bytes([prefix[-1] + 1])


def store_unavailable(error: object) -> ApiError:
    """503, for a request that certainly changed nothing because the store did not answer."""
    return ApiError(503, "ServiceUnavailable", f"the store is not available: {error}", None, 1)
