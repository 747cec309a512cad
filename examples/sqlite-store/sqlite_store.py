"""A store plugin that keeps a cluster's objects in one SQLite file, as k3s does by default.

    pip install ./examples/sqlite-store
    k8slite up --store sqlite

Every write appends a row to the table `history`, and a deletion is a row without a value. A read
selects the newest row of each key, and a watch selects the rows after its revision.
"""

from __future__ import annotations

import sqlite3
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, closing
from typing import Any, TypeVar

import trio

from k8slite.stores import (
    ANY,
    Batch,
    Change,
    Changed,
    Compacted,
    FutureRevision,
    Item,
    NotApplied,
    Page,
    StoreBackend,
    StoreSettings,
    Unchanged,
    UnknownOutcome,
    Write,
    prefix_end,
)

T = TypeVar("T")

SCHEMA = """
PRAGMA journal_mode = WAL;
PRAGMA synchronous = FULL;
CREATE TABLE IF NOT EXISTS history (key BLOB, revision INT, value BLOB, UNIQUE (key, revision));
CREATE INDEX IF NOT EXISTS by_revision ON history (revision);
CREATE TABLE IF NOT EXISTS revisions AS SELECT 1 AS newest, 0 AS compacted;
"""
# With MAX(), SQLite takes the other columns from the row that has the maximum.
KEYS_AT = """
SELECT key, value, MAX(revision) FROM history WHERE key >= ? AND key < ? AND revision <= ?
GROUP BY key HAVING value IS NOT NULL ORDER BY key
"""
CHANGES_FROM = """
SELECT key, value, revision FROM history INDEXED BY by_revision
WHERE revision >= ? AND key >= ? AND key < ? ORDER BY revision
"""
COMPACT = """
DELETE FROM history AS old WHERE revision < :at AND (value IS NULL OR EXISTS (
    SELECT 1 FROM history WHERE key = old.key AND revision > old.revision AND revision <= :at
))
"""


class Database:
    """The blocking SQL calls. Only one of them may run at a time."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._sql = connection

    def revisions(self) -> tuple[int, int]:
        """Return the newest revision, and the revision of the last compaction."""
        return self._sql.execute("SELECT newest, compacted FROM revisions").fetchone()

    def get(self, key: bytes) -> Item | None:
        items = self.page(key, key + b"\0", 0, 0).items
        return items[0] if items else None

    def page(self, start: bytes, end: bytes, limit: int, revision: int) -> Page:
        newest, compacted = self.revisions()
        revision = revision or newest
        if revision > newest:
            raise FutureRevision
        if revision < compacted:
            raise Compacted
        rows = self._sql.execute(KEYS_AT, (start, end, revision)).fetchall()
        items = [Item(*row) for row in rows[: limit or None]]
        return Page(items, revision, len(rows) - len(items))

    def commit(self, writes: Sequence[Write], given: Sequence[Unchanged]) -> int:
        checked = [(write.key, write.expected) for write in writes if write.expected != ANY]
        for key, expected in (*checked, *given):
            item = self.get(key)
            if expected != (item.revision if item else 0):
                raise Changed({key: self.get(key) for key, _ in checked})
        revision = self.revisions()[0] + 1
        rows = [
            (write.key, revision, write.value)
            for write in writes
            if write.value is not None or self.get(write.key)
        ]
        with self._sql:  # one transaction
            self._sql.executemany("INSERT INTO history VALUES (?, ?, ?)", rows)
            self._sql.execute("UPDATE revisions SET newest = ?", (revision,))
        return revision

    def compact(self, revision: int) -> None:
        newest, compacted = self.revisions()
        if revision > newest:
            raise FutureRevision
        if revision <= compacted:
            raise Compacted
        with self._sql:
            self._sql.execute(COMPACT, {"at": revision})
            self._sql.execute("UPDATE revisions SET compacted = ?", (revision,))

    def changes(self, prefix: bytes, start: int) -> Batch:
        newest, compacted = self.revisions()
        if start < compacted:
            raise Compacted
        rows = self._sql.execute(CHANGES_FROM, (start, prefix, prefix_end(prefix)))
        return Batch(newest, [Change(*row) for row in rows])


class SqliteStore:
    """A `Store` that runs the SQL in a thread, so that an fsync does not block the API server."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._one_thread = trio.CapacityLimiter(1)
        self._watches: set[SqliteWatch] = set()

    async def _call(
        self, function: Callable[..., T], *arguments: Any, failure: type[Exception] = NotApplied
    ) -> T:
        try:
            return await trio.to_thread.run_sync(function, *arguments, limiter=self._one_thread)
        except sqlite3.Error as error:
            raise failure(f"SQLite: {error}") from error

    async def current_revision(self) -> int:
        newest, _ = await self._call(self._database.revisions)
        return newest

    async def get(self, key: bytes) -> Item | None:
        return await self._call(self._database.get, key)

    async def page(self, start: bytes, end: bytes, limit: int = 0, revision: int = 0) -> Page:
        return await self._call(self._database.page, start, end, limit, revision)

    async def commit(self, writes: Sequence[Write], given: Sequence[Unchanged] = ()) -> int:
        revision = await self._call(self._database.commit, writes, given, failure=UnknownOutcome)
        for watch in self._watches:
            watch.news.set()
        return revision

    async def compact(self, revision: int) -> None:
        await self._call(self._database.compact, revision)

    async def changes(self, prefix: bytes, start: int) -> Batch:
        return await self._call(self._database.changes, prefix, start)

    @asynccontextmanager
    async def watch(self, prefix: bytes, start_revision: int) -> AsyncIterator[SqliteWatch]:
        watch = SqliteWatch(self, prefix, start_revision)
        self._watches.add(watch)
        try:
            yield watch
        finally:
            self._watches.remove(watch)


class SqliteWatch:
    """A position in the history. It queues nothing, so a slow reader costs no memory."""

    def __init__(self, store: SqliteStore, prefix: bytes, start_revision: int) -> None:
        self._store = store
        self._prefix = prefix
        self._next = start_revision
        self.news = trio.Event()
        self.news.set()

    def __aiter__(self) -> SqliteWatch:
        return self

    async def __anext__(self) -> Batch:
        await self.news.wait()
        self.news = trio.Event()  # before the query, so that no commit goes unnoticed
        batch = await self._store.changes(self._prefix, self._next)
        self._next = max(self._next, batch.revision + 1)
        return batch

    async def request_progress(self) -> None:
        self.news.set()


@asynccontextmanager
async def open_sqlite(settings: StoreSettings) -> AsyncIterator[SqliteStore]:
    path = settings.directory / "objects.db"
    with closing(sqlite3.connect(path, check_same_thread=False)) as connection:
        connection.executescript(SCHEMA)
        yield SqliteStore(Database(connection))


# The store is not shared, because a watch only learns of the commits of its own process.
SQLITE = StoreBackend(open=open_sqlite)
