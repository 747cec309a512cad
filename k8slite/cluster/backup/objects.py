"""Reads all keys of a store at one revision, and encodes them for a backup.

The encoding is msgpack: one array `[key, value, revision]` after the other, sorted by key. It is
the same for every kind of store. Values are as stored, so encrypted ones stay encrypted.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgpack
import trio

from k8slite.apiserver.objects import FAULTS_RESOURCE, ROOT, resource_prefix
from k8slite.apiserver.store.base import Item, Store, prefix_end
from k8slite.cluster.backup.archive import BadBackup

PAGE_KEYS: Final = 200
PAGE_SECONDS: Final = 10.0
_FAULTS: Final = resource_prefix(*FAULTS_RESOURCE)
"""The key prefix of API faults, which are left out so that a restored cluster is healed."""


async def read_all(store: Store) -> tuple[int, list[Item]]:
    """The store's revision, and its keys at that revision. Raises KvError, trio.TooSlowError."""
    items: list[Item] = []
    start, revision = ROOT, 0
    while True:
        with trio.fail_after(PAGE_SECONDS):
            page = await store.page(start, prefix_end(ROOT), PAGE_KEYS, revision)
        items += (item for item in page.items if not item.key.startswith(_FAULTS))
        revision = page.revision
        if not page.remaining:
            return revision, items
        start = page.items[-1].key + b"\0"


def encode(items: Iterable[Item]) -> bytes:
    return b"".join(msgpack.packb(list(item)) for item in items)


def decode(data: bytes, revision: int) -> list[Item]:
    """The keys of a backup made at this revision. Raises BadBackup."""
    unpacker = msgpack.Unpacker(max_buffer_size=len(data) or 1)
    unpacker.feed(data)
    items: list[Item] = []
    end = 0
    try:
        for fields in unpacker:
            item = Item(*fields)
            if tuple(map(type, item)) != (bytes, bytes, int) or not 0 < item.revision <= revision:
                raise ValueError(f"number {len(items) + 1} has wrong fields")
            if not item.key.startswith(ROOT) or (items and item.key <= items[-1].key):
                raise ValueError(f"the key {item.key[:200]!r} is out of place")
            item.key.decode()
            items.append(item)
            end = unpacker.tell()
        if not items or end != len(data):
            raise ValueError("they are incomplete")
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise BadBackup(f"its objects are invalid: {error}") from error
    return items
