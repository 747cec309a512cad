"""`StoreSuite` passes a correct shared store, and fails it for bugs that need a race or size."""

from __future__ import annotations

import fcntl
import pickle
import time
from contextlib import asynccontextmanager, contextmanager

import pytest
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
    StoreSuite,
)
from k8slite.testing import store_checks as checks
from raftkv.base.linux.host import OsHost

POLL_SECONDS = 0.002


class LogStore:
    """A client of a database that is one file of commits and compactions, with an optional bug."""

    def __init__(self, file, bug):
        self.file = file
        self.bug = bug
        self.offset = 0
        self.revision = 1
        self.compacted = 0
        self.changes = []
        self.items = {}

    @contextmanager
    def locked(self):
        if self.bug != "no lock between processes":
            fcntl.flock(self.file, fcntl.LOCK_EX)
        try:
            self.catch_up()
            yield
        finally:
            fcntl.flock(self.file, fcntl.LOCK_UN)

    def catch_up(self):
        self.file.seek(self.offset)
        while (line := self.file.readline()).endswith(b"\n"):
            self.offset += len(line)
            record = pickle.loads(bytes.fromhex(line.decode()))
            if isinstance(record, int):
                if self.bug != "compaction is known to one client":
                    self.compacted = record
                continue
            self.revision += 1
            for key, value in record:
                self.changes.append(Change(key, value, self.revision))
                self.items[key] = None if value is None else Item(key, value, self.revision)

    def append(self, record):
        self.file.write(pickle.dumps(record).hex().encode() + b"\n")
        self.file.flush()

    def check(self, writes, conditions):
        for key, revision in conditions:
            item = self.items.get(key)
            if revision not in (ANY, item.revision if item else 0):
                guarded = (write.key for write in writes if write.expected != ANY)
                raise Changed({key: self.items.get(key) for key in guarded})

    async def current_revision(self):
        with self.locked():
            return self.revision

    async def get(self, key):
        if self.bug == "reads are cached":
            return self.items.get(key)
        with self.locked():
            return self.items.get(key)

    async def page(self, start, end, limit=0, revision=0):
        revision = revision or await self.current_revision()
        if revision > await self.current_revision():
            raise FutureRevision
        if revision < self.compacted:
            raise Compacted
        last = {change.key: change for change in self.changes if change.revision <= revision}
        items = sorted(Item(*c) for c in last.values() if start <= c.key < end and c[1] is not None)
        if self.bug == "lists end after 10,000 keys":
            del items[10_000:]
        return Page(items[: limit or None], revision, len(items[limit:]) if limit else 0)

    async def commit(self, writes, given=()):
        expected = [(write.key, write.expected) for write in writes]
        if self.bug == "conditional commits are refused" and writes[0].expected != ANY:
            raise NotApplied
        with self.locked():
            self.check(writes, [*expected, *given])
        await trio.lowlevel.checkpoint()
        with self.locked():
            if self.bug != "expected is checked early":
                self.check(writes, expected)
            if self.bug != "given is checked early":
                self.check(writes, given)
            if self.bug == "no lock between processes":
                time.sleep(POLL_SECONDS)  # noqa: ASYNC251
            self.append([write[:2] for write in writes if write[1] is not None or self.has(write)])
            return self.revision + 1

    def has(self, write):
        return self.items.get(write.key) is not None

    async def compact(self, revision):
        with self.locked():
            if revision <= self.compacted:
                raise Compacted
            self.append(revision)
            self.compacted = revision

    @asynccontextmanager
    async def watch(self, prefix, start_revision):
        yield LogWatch(self, prefix, start_revision)


class LogWatch:
    def __init__(self, store, prefix, start):
        self.store = store
        self.prefix = prefix
        self.next = start
        self.is_asked = False

    async def request_progress(self):
        self.is_asked = True

    def __aiter__(self):
        return self

    async def __anext__(self):
        store = self.store
        while True:
            await trio.sleep(POLL_SECONDS)
            revision = await store.current_revision()
            if self.next < store.compacted:
                raise Compacted
            news = [c for c in store.changes if c[2] >= self.next and c[0].startswith(self.prefix)]
            if store.bug == "watches read 5,000 changes":
                del news[5_000:]
            self.next = max(self.next, revision + 1)
            if news or self.is_asked:
                self.is_asked = False
                return Batch(revision, news)


def backend_with(bug):
    @asynccontextmanager
    async def open_log(settings):
        with open(settings.directory / "log", "a+b") as file:  # noqa: ASYNC230
            yield LogStore(file, bug)

    return StoreBackend(open=open_log, is_shared=True, is_external=True)


@pytest.mark.long
class TestCorrectStore(StoreSuite):
    backend = backend_with("")


RACE = StoreSuite.test_racing_clients_see_one_history
PROCESSES = StoreSuite.test_racing_processes_see_one_history
BACKLOG = StoreSuite.test_a_long_history_is_returned_whole


def by_another_client(check):
    return lambda suite, settings: suite.test_rule_holds_when_another_client_reads(check, settings)


@pytest.mark.slow
@pytest.mark.mostly_long(3)
@pytest.mark.parametrize(
    ("bug", "test", "message"),
    [
        ("expected is checked early", RACE, r"on the condition \(expected\)"),
        ("given is checked early", RACE, r"on the condition \(given\)"),
        ("reads are cached", RACE, "A read must see every commit"),
        ("conditional commits are refused", RACE, "the race proves nothing"),
        ("no lock between processes", PROCESSES, "two commits got revision"),
        ("watches read 5,000 changes", BACKLOG, "returned 5000 of 11425 entries"),
        ("lists end after 10,000 keys", BACKLOG, "without a limit returned 10000 of"),
        (
            "compaction is known to one client",
            by_another_client(checks.compacted_history_is_an_error),
            "DID NOT RAISE",
        ),
    ],
)
def test_the_suite_names_the_bug_of_a_shared_store(tmp_path, bug, test, message):
    suite = StoreSuite()
    suite.backend = backend_with(bug)
    settings = StoreSettings(directory=tmp_path, host=OsHost("test"))
    with pytest.raises((AssertionError, pytest.fail.Exception), match=message):
        test(suite, settings)
