"""A plugin's store belongs to one cluster."""

from __future__ import annotations

from contextlib import suppress

import pytest
import trio

from k8slite.apiserver.store.base import Write
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.apiserver.store.ownership import OwnedByOther, claim, release


async def keys_of(store):
    return [item.key for item in (await store.page(b"/", b"0")).items]


async def test_only_one_of_racing_clusters_gets_an_empty_store():
    store = MemoryStore()
    winners = []

    async def start(owner):
        with suppress(OwnedByOther):
            await claim(store, owner, is_new=True)
            winners.append(owner)
            await store.commit([Write(b"/registry/a", b"1", 0)])

    async with trio.open_nursery() as nursery:
        for number in range(8):
            nursery.start_soon(start, f"lab {number}")
    (winner,) = winners
    await claim(store, winner, is_new=True)
    with pytest.raises(OwnedByOther, match="another cluster, 'lab'"):
        await claim(store, "lab 9", is_new=False)


async def test_objects_without_an_owner_go_only_to_a_cluster_that_has_run_before():
    store = MemoryStore()
    await store.commit([Write(b"/registry/a", b"1", 0)])
    with pytest.raises(OwnedByOther):
        await claim(store, "new 1", is_new=True)
    assert await keys_of(store) == [b"/registry/a"]
    await claim(store, "old 2", is_new=False)
    with pytest.raises(OwnedByOther, match="'old'"):
        await claim(store, "other 3", is_new=False)


async def test_only_the_owner_deletes_objects_and_it_leaves_other_keys():
    store = MemoryStore()
    await claim(store, "lab 1", is_new=True)
    await store.commit([Write(b"/registry/%d" % number, b"1", 0) for number in range(120)])
    await store.commit([Write(b"/theirs", b"1", 0)])
    await release(store, "lab 2")
    assert len(await keys_of(store)) == 122
    await release(store, "lab 1")
    assert await keys_of(store) == [b"/theirs"]
