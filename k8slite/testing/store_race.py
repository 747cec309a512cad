"""Races clients against each other on a `Store`, and records their calls for `store_history`.

The clients work on few keys, and base their commits on what they have just read. Their commits
therefore conflict all the time, as those of several API servers do.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from math import inf
from typing import Final

import trio

from k8slite.apiserver.store.base import (
    ANY,
    Batch,
    Changed,
    Item,
    Store,
    Unchanged,
    Watch,
    Write,
    prefix_end,
)
from k8slite.testing.store_checks import ROOT, changes_until
from k8slite.testing.store_history import Commit, Recording, judge, pair_of
from raftkv.errors import NotApplied, UnknownOutcome

PREFIX: Final = ROOT + b"race/"
END: Final = prefix_end(PREFIX)
KEYS: Final = tuple(PREFIX + name for name in (b"a", b"b", b"c", b"d"))
TASKS_PER_CLIENT: Final = 3
STEPS_PER_TASK: Final = 60
CANCELLED_SHARE: Final = 0.08
"""The share of commits that are cancelled midway, as when a request to the API server times out."""


async def check_race(clients: Sequence[Store], report_progress: Callable[[], object]) -> None:
    """Race the clients in this event loop, and judge what they saw. Raises AssertionError."""
    start = await clients[0].current_revision() + 1
    recordings = []

    async def run(number: int) -> None:
        recordings.append(await race(clients[number], number, start, report_progress))

    async with trio.open_nursery() as nursery:
        for number in range(len(clients)):
            nursery.start_soon(run, number)
    await judge_race(clients[0], recordings, start)


async def judge_race(store: Store, recordings: Sequence[Recording], start: int) -> None:
    """Compare the clients' recordings with the store's history. Raises AssertionError."""
    end = await store.current_revision()
    async with store.watch(ROOT, start) as watch:
        await watch.request_progress()
        changes = await changes_until(aiter(watch), end)
    judge(recordings, changes, start, end)


async def race(
    store: Store, client: int, start: int, report_progress: Callable[[], object]
) -> Recording:
    """Run one client's tasks, while it watches the store from revision `start`."""
    recording = Recording(client)
    last_key = ROOT + b"end/%d" % client
    async with store.watch(ROOT, start) as watch, trio.open_nursery() as watching:
        watching.start_soon(_follow, watch, recording.batches, last_key)
        tasks = [_Task(store, watch, number, recording) for number in range(TASKS_PER_CLIENT)]
        async with trio.open_nursery() as nursery:
            for task in tasks:
                nursery.start_soon(task.run, report_progress)
        await tasks[0].write_until_done(last_key)
    return recording


async def _follow(watch: Watch, batches: list[Batch], last_key: bytes) -> None:
    async for batch in watch:
        batches.append(batch)
        if any(change.key == last_key for change in batch.changes):
            return
    raise AssertionError("a watch must not end by itself")


class _Task:
    """One of a client's concurrent callers. Its choices are seeded, but its timing is not."""

    def __init__(self, store: Store, watch: Watch, number: int, recording: Recording) -> None:
        self._store = store
        self._watch = watch
        self._client = recording.client
        self._name = f"{recording.client}.{number}"
        self._rng = random.Random(self._name)
        self._recording = recording
        self._values = 0
        self._revisions: list[int] = []
        self._commit_seconds = 0.0

    async def run(self, report_progress: Callable[[], object]) -> None:
        steps = {
            self._update: 4,
            self._update_given_another: 4,
            self._update_two: 2,
            self._delete: 1,
            self._overwrite: 1,
            self._list: 2,
            self._ask_revision: 1,
            self._watch.request_progress: 1,
        }
        for step in self._rng.choices(list(steps), list(steps.values()), k=STEPS_PER_TASK):
            # A store may refuse calls under contention. The verdict needs enough other ones.
            with suppress(NotApplied):
                await step()
            report_progress()
            await trio.lowlevel.checkpoint()

    async def write_until_done(self, key: bytes) -> None:
        while not await self._commit([Write(key, self._value(), ANY)], {}):
            await trio.sleep(0.01)

    async def _update(self) -> None:
        read = await self._read(1)
        await self._commit([self._replacing(key, read) for key in read], read)

    async def _update_two(self) -> None:
        read = await self._read(2)
        await self._commit([self._replacing(key, read) for key in read], read)

    async def _update_given_another(self) -> None:
        read = await self._read(2)
        await self._commit([self._replacing(next(iter(read)), read)], read)

    async def _delete(self) -> None:
        read = await self._read(1)
        if writes := [Write(item.key, None, item.revision) for item in read.values() if item]:
            await self._commit(writes, read)

    async def _overwrite(self) -> None:
        await self._commit([Write(self._rng.choice(KEYS), self._value(), ANY)], {})

    async def _list(self) -> None:
        limit = self._rng.choice((0, 2))
        at = self._rng.choice([0, 0, *self._revisions[-2:]])
        called = time.monotonic()
        page = await self._store.page(PREFIX, END, limit, at)
        operation = self._recording.history.begin(
            called, self._client, "list", PREFIX, (END, limit, at)
        )
        result = list(page.items), len(page.items) + page.remaining, page.remaining > 0
        operation.ok(time.monotonic(), result, None if at else page.revision)

    async def _ask_revision(self) -> None:
        called = time.monotonic()
        revision = await self._store.current_revision()
        # To the checker, this is a list of an empty range, which reports only a revision.
        operation = self._recording.history.begin(called, self._client, "list", END, (END, 0, 0))
        operation.ok(time.monotonic(), ([], 0, False), revision)
        self._revisions.append(revision)

    async def _read(self, count: int) -> dict[bytes, Item | None]:
        read = {}
        for key in self._rng.sample(KEYS, count):
            called = time.monotonic()
            read[key] = await self._store.get(key)
            self._record_read(called, key, read[key])
        await trio.lowlevel.checkpoint()  # Others get their turn even if the store never waits.
        return read

    def _record_read(self, called: float, key: bytes, item: Item | None) -> None:
        operation = self._recording.history.begin(called, self._client, "get", key)
        operation.ok(time.monotonic(), pair_of(item), None)

    def _value(self) -> bytes:
        """Return a value that nobody else writes, so that it identifies its commit."""
        self._values += 1
        return f"{self._name}.{self._values}".encode()

    def _replacing(self, key: bytes, read: dict[bytes, Item | None]) -> Write:
        return Write(key, self._value(), _revision_of(read[key]))

    async def _commit(self, writes: Sequence[Write], read: dict[bytes, Item | None]) -> bool:
        """Commit the writes if nothing in `read` has changed. Return whether that succeeded."""
        written = {write.key for write in writes}
        given = [Unchanged(key, _revision_of(read[key])) for key in read if key not in written]
        commit = Commit(self._client, writes, read, time.monotonic())
        self._recording.commits.append(commit)
        with trio.move_on_after(self._patience(writes[0])), suppress(UnknownOutcome):
            try:
                commit.revision = await self._store.commit(writes, given)
                self._revisions.append(commit.revision)
            except Changed as changed:
                commit.is_conflict = True
                for key, item in changed.current.items():
                    self._record_read(commit.called, key, item)
            except NotApplied:
                pass
            commit.returned = time.monotonic()
            self._commit_seconds = commit.returned - commit.called
        return bool(commit.revision)

    def _patience(self, write: Write) -> float:
        # Only a unique value tells afterwards whether a cancelled commit took effect.
        if write.value is None or write.expected == ANY or self._rng.random() > CANCELLED_SHARE:
            return inf
        return self._rng.random() * self._commit_seconds


def _revision_of(item: Item | None) -> int:
    return item.revision if item else 0
