"""The rules that the API server expects of every `Store`. Each check needs an empty store.

`store_suite.py` runs them for a plugin. A check has no time limit of its own.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Final

import pytest
import trio

from k8slite.apiserver.store.base import (
    ANY,
    Batch,
    Change,
    Changed,
    Item,
    Store,
    Unchanged,
    Write,
    prefix_end,
)
from raftkv.errors import Compacted, FutureRevision, NotApplied

ROOT: Final = b"/registry/"
END: Final = prefix_end(ROOT)
A = ROOT + b"a"
B = ROOT + b"b"
C = ROOT + b"c"
OUTSIDE: Final = b"/elsewhere"
COMMIT_WRITES_MAX: Final = 50
CANCELLATIONS: Final = 20


async def changes_until(batches: AsyncIterator[Batch], revision: int) -> list[Change]:
    """Read a watch up to `revision`. Return the changes, sorted by key within each commit."""
    changes: list[Change] = []
    reached = 0
    while reached < revision:
        batch = await anext(batches)
        revisions = [change.revision for change in batch.changes]
        assert revisions == sorted(revisions), "changes must be in the order of their commits"
        # The API server ignores a change whose revision an earlier batch has covered.
        assert all(reached < each <= batch.revision for each in revisions), (
            f"a batch must hold whole commits after {reached} and up to its own revision: {batch}"
        )
        changes += batch.changes
        reached = max(reached, batch.revision)
    return sorted(changes, key=lambda change: (change.revision, change.key))


async def an_empty_store_has_a_positive_revision(store: Store) -> None:
    revision = await store.current_revision()
    assert revision > 0
    assert await store.get(A) is None
    assert await store.page(ROOT, END) == ([], revision, 0)
    assert await store.commit([Write(A, b"1", 0)]) > revision


async def a_commit_is_all_or_nothing(store: Store) -> None:
    first = await store.commit([Write(A, b"1", 0), Write(B, b"2", 0)])
    assert await store.current_revision() >= first
    assert await store.get(B) == Item(B, b"2", first)
    with pytest.raises(Changed) as caught:
        await store.commit([Write(C, b"3", 0), Write(A, b"x", 0)])
    assert caught.value.current == {C: None, A: Item(A, b"1", first)}
    assert await store.get(C) is None


async def update_and_delete_need_the_revision(store: Store) -> None:
    first = await store.commit([Write(A, b"1", 0)])
    second = await store.commit([Write(A, b"2", first)])
    assert second > first
    for value in (b"stale", None):
        with pytest.raises(Changed):
            await store.commit([Write(A, value, first)])
    deleted = await store.commit([Write(A, None, second)])
    assert deleted > second
    assert await store.get(A) is None
    with pytest.raises(Changed) as caught:
        await store.commit([Write(A, b"3", second)])
    assert caught.value.current == {A: None}
    last = await store.commit([Write(A, None, ANY), Write(B, b"4", ANY)])
    assert await store.get(B) == Item(B, b"4", last)
    assert await store.commit([Write(A, b"again", 0)]) > last


async def a_commit_may_depend_on_keys_that_it_does_not_write(store: Store) -> None:
    first = await store.commit([Write(C, b"one", 0)])
    await store.commit([Write(A, b"1", 0)], [Unchanged(C, first)])
    await store.commit([Write(C, b"two", first)])
    with pytest.raises(Changed) as caught:
        await store.commit([Write(B, b"2", 0)], [Unchanged(C, first)])
    assert caught.value.current == {B: None}
    assert await store.get(B) is None


async def given_may_require_that_a_key_is_missing(store: Store) -> None:
    await store.commit([Write(A, b"1", 0)], [Unchanged(C, 0)])
    created = await store.commit([Write(C, b"1", 0)])
    with pytest.raises(Changed):
        await store.commit([Write(B, b"2", ANY)], [Unchanged(OUTSIDE, 0), Unchanged(C, 0)])
    await store.commit([Write(B, b"2", 0)], [Unchanged(C, created)])
    assert await store.get(C) == Item(C, b"1", created), "a key in `given` must not be written"
    await store.commit([Write(C, None, created)])
    with pytest.raises(Changed):
        await store.commit([Write(B, None, ANY)], [Unchanged(C, created)])
    await store.commit([Write(B, None, ANY)], [Unchanged(C, 0)])


async def a_refused_commit_leaves_no_trace(store: Store) -> None:
    first = await store.commit([Write(A, b"1", 0), Write(B, b"1", 0)])
    second = await store.commit([Write(B, b"2", first)])
    for stale in (0, first, second + 1):
        with pytest.raises(Changed):
            await store.commit([Write(A, None, first), Write(C, b"3", ANY), Write(B, b"3", stale)])
    last = await store.commit([Write(A, b"1", first)])
    assert last > second, "writing the same value again needs a new revision"
    assert (await store.page(ROOT, END)).items == [Item(A, b"1", last), Item(B, b"2", second)]
    async with store.watch(ROOT, second + 1) as watch:
        assert await changes_until(aiter(watch), last) == [(A, b"1", last)]


async def one_of_concurrent_updates_wins(store: Store) -> None:
    first = await store.commit([Write(A, b"first", 0)])
    winners = []

    async def update(value: bytes) -> None:
        with suppress(Changed):
            winners.append(Item(A, value, await store.commit([Write(A, value, first)])))

    async with trio.open_nursery() as nursery:
        for number in range(16):
            nursery.start_soon(update, b"%d" % number)
    assert winners == [await store.get(A)]


async def keys_and_values_are_arbitrary_bytes(store: Store) -> None:
    suffixes = (b"%", b"A", b"_", b"a", b"a-b", b"a/b", b"a0", b"\xc3\xa4", b"\xfe")
    values = (b"", bytes(range(256)), bytes(256 * 1024))
    pairs = [(ROOT + suffix, values[n % 3]) for n, suffix in enumerate(suffixes)]
    await store.commit([Write(key, value, 0) for key, value in reversed(pairs)])
    page = await store.page(ROOT, END)
    assert [(item.key, item.value) for item in page.items] == pairs
    between = await store.page(ROOT + b"A", ROOT + b"a")
    assert [item.key for item in between.items] == [ROOT + b"A", ROOT + b"_"]
    assert [await store.get(key) for key, _ in pairs] == page.items
    assert await store.get(ROOT + b"a-") is None, "a get must not match a longer key"
    after = await store.page(A + b"\0", END, 1)
    assert [item.key for item in after.items] == [ROOT + b"a-b"]
    async with store.watch(ROOT, page.items[0].revision) as watch:
        changes = await changes_until(aiter(watch), page.items[0].revision)
    assert [(change.key, change.value) for change in changes] == pairs


async def a_watch_reports_only_the_keys_with_its_prefix(store: Store) -> None:
    inside = ROOT + b"a_/"
    keys = (ROOT + b"ab/x", ROOT + b"A_/x", inside[:-1], prefix_end(inside), OUTSIDE)
    start = await store.commit([Write(key, b"1", 0) for key in keys])
    assert await store.get(OUTSIDE) == Item(OUTSIDE, b"1", start)
    async with store.watch(inside, start) as watch:
        last = await store.commit([Write(key, b"2", ANY) for key in (*keys, inside + b"\xffx")])
        assert await changes_until(aiter(watch), last) == [(inside + b"\xffx", b"2", last)]


async def pages_neither_show_nor_count_deleted_keys(store: Store) -> None:
    keys = [ROOT + b"%d" % number for number in range(7)]
    first = await store.commit([Write(key, b"1", 0) for key in keys])
    last = await store.commit([Write(keys[number], None, first) for number in (0, 1, 3, 6)])
    items = [Item(keys[number], b"1", first) for number in (2, 4, 5)]
    for limit in (1, 2, 3, 4):
        assert await store.page(ROOT, END, limit) == (items[:limit], last, len(items[limit:]))
    assert (await store.page(ROOT, END, 1, first)).remaining == 6


async def pages_show_the_keys_of_one_revision(store: Store) -> None:
    items = []
    for key in (ROOT + b"%d" % number for number in range(5)):
        items.append(Item(key, b"old", await store.commit([Write(key, b"old", 0)])))
    page = await store.page(ROOT, END, 2)
    assert page == (items[:2], items[-1].revision, 3)
    last = await store.commit(
        [Write(items[3].key, b"new", ANY), Write(items[4].key, None, ANY), Write(A, b"new", 0)]
    )
    start = items[1].key + b"\0"
    assert await store.page(start, END, 0, page.revision) == (items[2:], page.revision, 0)
    assert await store.page(start, END, 1) == (items[2:3], last, 2)
    with pytest.raises(FutureRevision):
        await store.page(ROOT, END, 0, last + 1_000_000)


async def a_watch_reports_past_and_new_changes(store: Store) -> None:
    first = await store.commit([Write(A, b"1", 0)])
    second = await store.commit([Write(A, b"2", first)])
    third = await store.commit([Write(A, b"3", second)])
    await store.commit([Write(OUTSIDE, b"0", 0)])
    async with store.watch(ROOT, second) as watch:
        last = await store.commit([Write(A, None, third), Write(B, b"4", 0)])
        changes = await changes_until(aiter(watch), last)
    assert changes == [(A, b"2", second), (A, b"3", third), (A, None, last), (B, b"4", last)]


async def waiting_watches_get_every_concurrent_commit(store: Store) -> None:
    start = await store.current_revision() + 1
    committed: list[Change] = []
    seen: list[list[Change]] = []

    async def write(key: bytes) -> None:
        for value in (b"1", b"2", None):
            pair = key, key + b"/twin"
            revision = await store.commit([Write(each, value, ANY) for each in pair])
            committed.extend(Change(each, value, revision) for each in pair)

    async def follow() -> None:
        changes: list[Change] = []
        async with store.watch(ROOT, start) as watch:
            reached = 0
            async for batch in watch:
                changes += [change for change in batch.changes if change.revision > reached]
                reached = max(reached, batch.revision)
                if any(change.key == C for change in changes):
                    break
        seen.append(changes)

    async with trio.open_nursery() as watchers:
        watchers.start_soon(follow)
        watchers.start_soon(follow)
        async with trio.open_nursery() as writers:
            for number in range(8):
                writers.start_soon(write, ROOT + b"%d" % number)
        committed.append(Change(C, b"end", await store.commit([Write(C, b"end", 0)])))
    assert len({change.revision for change in committed}) == 8 * 3 + 1
    for changes in seen:
        assert len(changes) == len(committed)
        assert set(changes) == set(committed)
        assert changes == sorted(changes, key=lambda change: change.revision)


async def a_watch_reports_its_progress_on_request(store: Store) -> None:
    async with store.watch(ROOT, await store.current_revision() + 1) as watch:
        await store.commit([Write(OUTSIDE, b"0", 0)])
        revision = await store.current_revision()
        await watch.request_progress()
        assert await changes_until(aiter(watch), revision) == []
    first = await store.commit([Write(A, b"1", 0), Write(B, b"2", 0)])
    page = await store.page(ROOT, END, 1)
    assert page == ([Item(A, b"1", first)], first, 1), "the request must leave no visible key"


async def compacted_history_is_an_error(store: Store) -> None:
    first = await store.commit([Write(A, b"first", 0)])
    for number in range(3):
        last = await store.commit([Write(A, b"%d" % number, ANY)])
    await store.compact(last)
    with pytest.raises(Compacted):
        await store.page(ROOT, END, 0, first)
    with pytest.raises(Compacted):
        await store.compact(first)
    with pytest.raises(Compacted):
        async with store.watch(ROOT, first) as watch:
            await changes_until(aiter(watch), last)


async def compaction_keeps_current_values_and_later_history(store: Store) -> None:
    first = await store.commit([Write(A, b"1", 0), Write(B, b"1", 0), Write(C, b"1", 0)])
    compacted = await store.commit([Write(C, None, first)])
    updated = await store.commit([Write(B, b"2", first)])
    await store.compact(compacted)
    untouched = Item(A, b"1", first)
    assert (await store.page(ROOT, END)).items == [untouched, Item(B, b"2", updated)]
    assert (await store.page(ROOT, END, 0, compacted)).items == [untouched, Item(B, b"1", first)]
    async with store.watch(ROOT, compacted + 1) as watch:
        assert await changes_until(aiter(watch), updated) == [(B, b"2", updated)]


async def compaction_does_not_revive_deleted_keys(store: Store) -> None:
    first = await store.commit([Write(A, b"1", 0), Write(B, b"1", 0)])
    await store.compact(await store.commit([Write(C, b"1", 0)]))
    await store.commit([Write(A, None, first), Write(C, None, ANY)])
    last = await store.commit([Write(B, b"2", first)])
    await store.compact(last)
    assert await store.page(ROOT, END) == ([Item(B, b"2", last)], last, 0)
    assert await store.get(A) is None
    with pytest.raises(Changed):
        await store.commit([Write(A, b"2", first)])
    with pytest.raises(Compacted):
        await store.page(ROOT, END, 0, last - 1)
    await store.commit([Write(A, b"2", 0), Write(B, b"3", last)])


async def compaction_never_makes_a_watch_skip_changes(store: Store) -> None:
    async def expect_all_or_compacted(batches: AsyncIterator[Batch]) -> None:
        assert await changes_until(batches, changes[-1].revision) == changes, (
            "the watch must report every change, or raise Compacted"
        )

    first = await store.commit([Write(A, b"first", 0)])
    changes = []
    with suppress(Compacted):
        async with store.watch(ROOT, first) as watch:
            batches = aiter(watch)
            await changes_until(batches, first)
            for key, value in ((A, None), (B, b"1"), (B, b"2")):
                changes.append(Change(key, value, await store.commit([Write(key, value, ANY)])))
            await store.compact(changes[-1].revision)
            await expect_all_or_compacted(batches)
    del changes[0]
    with suppress(Compacted):
        async with store.watch(ROOT, changes[0].revision) as watch:
            await expect_all_or_compacted(aiter(watch))


async def a_watch_from_the_compacted_revision_keeps_its_deletion(store: Store) -> None:
    await store.commit([Write(A, b"1", 0)])
    deleted = await store.commit([Write(A, None, ANY)])
    last = await store.commit([Write(B, b"1", 0)])
    await store.compact(deleted)
    with suppress(Compacted):
        async with store.watch(ROOT, deleted) as watch:
            changes = await changes_until(aiter(watch), last)
        assert changes == [(A, None, deleted), (B, b"1", last)], (
            "the watch must report the deletion, or raise Compacted"
        )


async def a_cancelled_commit_is_all_or_nothing(store: Store) -> None:
    keys = [ROOT + b"%02d" % number for number in range(COMMIT_WRITES_MAX)]
    began = trio.current_time()
    await store.commit([Write(key, b"first", ANY) for key in keys])
    seconds = trio.current_time() - began
    for step in range(CANCELLATIONS):
        with trio.move_on_after(seconds * step / CANCELLATIONS), suppress(NotApplied):
            await store.commit([Write(key, b"%d" % step, ANY) for key in keys])
        items = (await store.page(ROOT, END)).items
        assert [item.key for item in items] == keys
        assert len({item.value for item in items}) == 1, "a cancelled commit was applied in part"


async def revisions_are_never_reused(store: Store) -> None:
    await store.commit([Write(A, b"1", 0)])
    deleted = await store.commit([Write(A, None, ANY)])
    await store.compact(deleted)
    assert await store.current_revision() >= deleted
    assert await store.commit([Write(A, b"2", 0)]) > deleted


CHECKS: Final = (
    an_empty_store_has_a_positive_revision,
    a_commit_is_all_or_nothing,
    update_and_delete_need_the_revision,
    a_commit_may_depend_on_keys_that_it_does_not_write,
    given_may_require_that_a_key_is_missing,
    a_refused_commit_leaves_no_trace,
    one_of_concurrent_updates_wins,
    keys_and_values_are_arbitrary_bytes,
    a_watch_reports_only_the_keys_with_its_prefix,
    pages_neither_show_nor_count_deleted_keys,
    pages_show_the_keys_of_one_revision,
    a_watch_reports_past_and_new_changes,
    waiting_watches_get_every_concurrent_commit,
    a_watch_reports_its_progress_on_request,
    compacted_history_is_an_error,
    compaction_keeps_current_values_and_later_history,
    compaction_does_not_revive_deleted_keys,
    compaction_never_makes_a_watch_skip_changes,
    a_watch_from_the_compacted_revision_keeps_its_deletion,
    a_cancelled_commit_is_all_or_nothing,
    revisions_are_never_reused,
)
