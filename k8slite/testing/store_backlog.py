"""Checks a `Store` with more history and more keys than a query or a queue is likely to hold."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import zip_longest
from typing import Final

import trio

from k8slite.apiserver.store.base import ANY, Change, Store, Write
from k8slite.testing.store_checks import END, ROOT, A, changes_until
from raftkv.errors import KvError, NotApplied

COMMITS: Final = 1_120
LARGE_COMMITS: Final = 224
WRITERS: Final = 8
LARGE_COMMIT_WRITES: Final = 47
"""The API server writes up to 50 keys at once. A query with a round limit ends inside a prime."""


async def check_backlog(store: Store, report_progress: Callable[[], object]) -> None:
    """Make a long history, which watches and lists must then return whole."""
    start = await store.commit([Write(A, b"first", 0)])
    changes = [Change(A, b"first", start)]
    async with store.watch(ROOT, start) as unread:
        changes += await _write_history(store, report_progress)
        # A store may end the watch of a slow reader with an error, which the API server survives.
        with suppress(KvError):
            seen = await changes_until(aiter(unread), changes[-1].revision)
            _compare(seen, changes, "a watch that was not read for a while")
    async with store.watch(ROOT, start) as late:
        seen = await changes_until(aiter(late), changes[-1].revision)
    _compare(seen, changes, "a watch from an old revision")
    async with store.watch(ROOT, start) as late:
        await late.request_progress()
        seen = await changes_until(aiter(late), changes[-1].revision)
    _compare(seen, changes, "a watch that was asked for its progress while it was behind")
    middle = changes[len(changes) // 2].revision
    await _check_list(store, changes, changes[-1].revision)
    await store.compact(middle)
    await _check_list(store, changes, middle)
    async with store.watch(ROOT, middle + 1) as late:
        seen = await changes_until(aiter(late), changes[-1].revision)
    later = [change for change in changes if change.revision > middle]
    _compare(seen, later, "a watch after a compaction")


async def _write_history(store: Store, report_progress: Callable[[], object]) -> list[Change]:
    changes: list[Change] = []

    async def write(first: int) -> None:
        for number in range(first, COMMITS, WRITERS):
            keys = [ROOT + b"%d" % (number % 50)]
            if number >= COMMITS - LARGE_COMMITS:
                keys = [ROOT + b"%d/%d" % (number, n) for n in range(LARGE_COMMIT_WRITES)]
            value = b"%d" % number
            revision = await _commit(store, [Write(key, value, ANY) for key in keys])
            changes.extend(Change(key, value, revision) for key in keys)
            report_progress()

    async with trio.open_nursery() as nursery:
        for first in range(WRITERS):
            nursery.start_soon(write, first)
    return sorted(changes, key=lambda change: (change.revision, change.key))


async def _commit(store: Store, writes: Sequence[Write]) -> int:
    while True:
        with suppress(NotApplied):
            return await store.commit(writes)
        await trio.sleep(0.01)


async def _check_list(store: Store, changes: Sequence[Change], revision: int) -> None:
    newest = {change.key: change for change in changes if change.revision <= revision}
    expected = sorted(newest.values())
    page = await store.page(ROOT, END, 0, revision)
    _compare(page.items, expected, "a page without a limit")
    page = await store.page(ROOT, END, 2_000, revision)
    _compare(page.items, expected[:2_000], "a page with a limit of 2,000")
    left_out = len(expected) - 2_000
    assert page.remaining == left_out, f"a page counted {page.remaining} of {left_out} further keys"


def _compare(seen: Sequence[object], expected: Sequence[object], subject: str) -> None:
    """Name the first difference, because a comparison of such long lists would be unreadable."""
    for position, (found, wanted) in enumerate(zip_longest(seen, expected)):
        if found != wanted:
            raise AssertionError(
                f"{subject} returned {len(seen)} of {len(expected)} entries. "
                f"Entry {position + 1} is {found}, but should be {wanted}"
            )
