"""A store that encrypts values as an EncryptionConfiguration says.

Keeps track of stale values, which a write would now encrypt differently (with a newer key, or not
in plain text). An update that changes nothing is written anyway for these.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from k8slite.apiserver.objects import parse_key
from k8slite.apiserver.store.base import (
    Batch,
    Change,
    Changed,
    Item,
    Page,
    Sealed,
    Store,
    Unchanged,
    Watch,
    Write,
)
from k8slite.apiserver.store.encryption import (
    Chosen,
    Encryption,
    Undecipherable,
    read_encryption,
)
from raftkv.base.text_files import read_yaml_text
from raftkv.errors import KvError


class Unreadable(KvError):
    """Raised when a value could not be decrypted. The message has its key and the reason."""


def open_encrypted(path: str, inner: Store) -> EncryptedStore | None:
    """Wrap the store if there is an EncryptionConfiguration at `path`, else return None.

    Raises OSError, or ValueError with the file and the field.
    """
    if not path:
        return None
    try:
        return EncryptedStore(inner, read_encryption(read_yaml_text(path)))
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None


class EncryptedStore:
    """A `Store` wrapper that encrypts values at rest."""

    def __init__(self, inner: Store, encryption: Encryption) -> None:
        self._inner = inner
        self._encryption = encryption
        self._stale: set[bytes] = set()

    def is_stale(self, key: bytes) -> bool:
        """Return whether the value would now be encrypted differently."""
        return key in self._stale

    def _chosen(self, key: bytes) -> Chosen:
        group, plural, _ = parse_key(key)
        return self._encryption.of(group, plural)

    def _open(self, key: bytes, stored: bytes) -> bytes:
        """Decrypt a value. Returns Sealed on failure, so that others can still be read."""
        try:
            value, stale = self._chosen(key).open(stored, key)
        except Undecipherable as error:
            return Sealed(str(error).encode())
        (self._stale.add if stale else self._stale.discard)(key)
        return value

    def _item(self, item: Item) -> Item:
        return item._replace(value=self._open(item.key, item.value))

    def _readable(self, item: Item) -> Item:
        """Return the item, or raise Unreadable if its value could not be decrypted."""
        if isinstance(item.value, Sealed):
            raise Unreadable(item.value.why)
        return item

    def _change(self, change: Change) -> Change:
        if change.value is None:
            self._stale.discard(change.key)
            return change
        return change._replace(value=self._open(change.key, change.value))

    async def current_revision(self) -> int:
        return await self._inner.current_revision()

    async def get(self, key: bytes) -> Item | None:
        found = await self._inner.get(key)
        return None if found is None else self._readable(self._item(found))

    async def page(self, start: bytes, end: bytes, limit: int = 0, revision: int = 0) -> Page:
        page = await self._inner.page(start, end, limit, revision)
        return page._replace(items=[self._item(item) for item in page.items])

    async def commit(self, writes: Sequence[Write], given: Sequence[Unchanged] = ()) -> int:
        sealed = [
            write
            if write.value is None
            else write._replace(value=self._chosen(write.key).seal(write.value, write.key))
            for write in writes
        ]
        try:
            return await self._inner.commit(sealed, given)
        except Changed as changed:
            current = changed.current.items()
            found = {key: item and self._readable(self._item(item)) for key, item in current}
            raise Changed(found) from None

    async def compact(self, revision: int) -> None:
        await self._inner.compact(revision)

    @asynccontextmanager
    async def watch(self, prefix: bytes, start_revision: int) -> AsyncIterator[Watch]:
        async with self._inner.watch(prefix, start_revision) as watch:
            yield _OpenedWatch(watch, self)

    def opened(self, batch: Batch) -> Batch:
        """Return the batch with decrypted values."""
        return batch._replace(changes=[self._change(change) for change in batch.changes])


class _OpenedWatch:
    def __init__(self, watch: Watch, store: EncryptedStore) -> None:
        self._watch = watch
        self._store = store

    def __aiter__(self) -> AsyncIterator[Batch]:
        return self

    async def __anext__(self) -> Batch:
        return self._store.opened(await self._watch.__aiter__().__anext__())

    async def request_progress(self) -> None:
        await self._watch.request_progress()
