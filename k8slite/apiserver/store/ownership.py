"""Records in a plugin's store which cluster owns it, using only the `Store` interface.

Certificates, tokens and Service addresses are in the cluster's directory. A second cluster on the
same objects would break both, and could read the first one's Secrets. etcd has its own record for
each prefix: see `etcd/ownership.py`.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from k8slite.apiserver.objects import ROOT
from k8slite.apiserver.store.base import ANY, Changed, Store, Unchanged, Write, prefix_end

OWNER_KEY: Final = b"/k8slite/owner/v1"
"""It is outside of `ROOT`, so that API servers and backups do not take it for an object."""
COMMIT_WRITES: Final = 50


class OwnedByOther(Exception):
    """The store holds objects of another cluster. The message says whose."""


async def claim(store: Store, owner: str, *, is_new: bool) -> None:
    """Make sure that `owner` owns the store. Raises OwnedByOther, KvError.

    A new cluster gets only an empty store. An existing cluster also gets a store with objects but
    no owner, because releases up to 1.8 recorded none.
    """
    while (mark := await store.get(OWNER_KEY)) is None:
        if is_new and (await store.page(ROOT, prefix_end(ROOT), 1)).items:
            if await store.get(OWNER_KEY) is None:
                raise OwnedByOther("the objects of another cluster")
            continue
        with suppress(Changed):  # Another cluster was faster, and the next read names it.
            await store.commit([Write(OWNER_KEY, owner.encode(), 0)])
    if mark.value != owner.encode():
        name = mark.value.decode(errors="replace").partition(" ")[0]
        raise OwnedByOther(f"the objects of another cluster, {name!r}")


async def release(store: Store, owner: str) -> None:
    """Delete all objects if `owner` owns the store, and then its claim. Raises KvError."""
    while (mark := await store.get(OWNER_KEY)) and mark.value == owner.encode():
        items = (await store.page(ROOT, prefix_end(ROOT), COMMIT_WRITES)).items
        with suppress(Changed):
            if items:
                deletions = [Write(item.key, None, ANY) for item in items]
                await store.commit(deletions, [Unchanged(OWNER_KEY, mark.revision)])
            else:
                await store.commit([Write(OWNER_KEY, None, mark.revision)])
