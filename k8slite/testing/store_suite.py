"""The tests for a store plugin. They need pytest, but no pytest plugin."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import ClassVar, Final, TypeVar

import attrs
import pytest
import trio

from k8slite.apiserver.store.base import ANY, Changed, Item, Store, Write
from k8slite.cluster.settings.store_backends import StoreBackend, StoreSettings
from raftkv.base.linux.host import OsHost
from raftkv.errors import Compacted

# This must precede the imports, so that a failed assertion shows its values.
if "k8slite.testing.store_checks" not in sys.modules:
    pytest.register_assert_rewrite("k8slite.testing.store_checks")

from k8slite.testing.store_backlog import check_backlog
from k8slite.testing.store_checks import CHECKS, END, ROOT, A, B, C, changes_until
from k8slite.testing.store_clients import TwoClients, run_in_processes
from k8slite.testing.store_history import Recording
from k8slite.testing.store_race import check_race, judge_race, race

T = TypeVar("T")
CLIENTS: Final = 3


class StoreSuite:
    """Subclass this in a test file, and set `backend` to your store's `StoreBackend`.

    If the store takes an argument, override the fixture `store_argument`.
    """

    backend: ClassVar[StoreBackend]
    seconds_max: ClassVar[float] = 60
    """How long a test may wait for the store before it fails."""

    @pytest.fixture
    def store_argument(self) -> str:
        """The text after `--store NAME=`. It must select an empty store for each test."""
        return ""

    @pytest.fixture
    def store_settings(self, tmp_path: Path, store_argument: str) -> StoreSettings:
        directory = tmp_path / "store"
        directory.mkdir()
        return StoreSettings(directory=directory, argument=store_argument, host=OsHost("test"))

    def _run(self, test: Callable[[Store], Awaitable[None]], settings: StoreSettings) -> None:
        async def main() -> None:
            with trio.move_on_after(self.seconds_max) as self._limit:
                async with self.backend.open(settings) as store:
                    await test(store)
            if self._limit.cancelled_caught:
                pytest.fail(f"a call or a watch did not answer within {self.seconds_max} s")

        trio.run(main)

    def _extend_limit(self) -> None:
        """Restart the time limit, so that a slow store can finish a test with many commits."""
        self._limit.deadline = trio.current_time() + self.seconds_max

    def _require_shared(self) -> None:
        if not self.backend.is_shared:
            pytest.skip("the store is not shared")

    @pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
    def test_rule(
        self, check: Callable[[Store], Awaitable[None]], store_settings: StoreSettings
    ) -> None:
        self._run(check, store_settings)

    @pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
    def test_rule_holds_when_another_client_reads(
        self, check: Callable[[Store], Awaitable[None]], store_settings: StoreSettings
    ) -> None:
        self._require_shared()

        async def test(store: Store) -> None:
            async with self.backend.open(store_settings) as other:
                await check(TwoClients(writer=store, reader=other))

        self._run(test, store_settings)

    def test_a_long_history_is_returned_whole(self, store_settings: StoreSettings) -> None:
        self._run(lambda store: check_backlog(store, self._extend_limit), store_settings)

    def test_racing_clients_see_one_history(self, store_settings: StoreSettings) -> None:
        async def test(store: Store) -> None:
            clients = [store] * CLIENTS
            async with AsyncExitStack() as stack:
                for number in range(1, CLIENTS) if self.backend.is_shared else ():
                    opened = self.backend.open(store_settings)
                    clients[number] = await stack.enter_async_context(opened)
                await check_race(clients, self._extend_limit)

        self._run(test, store_settings)

    def test_racing_processes_see_one_history(self, store_settings: StoreSettings) -> None:
        """Blocking calls, and locks that exist only in one process, hide races from one loop."""
        self._require_shared()

        def in_process(test: Callable[[Store], Awaitable[T]]) -> Callable[[], T]:
            results: list[T] = []

            async def keep(store: Store) -> None:
                results.append(await test(store))

            def run() -> T:
                self._run(keep, store_settings)
                return results[0]

            return run

        (start,) = run_in_processes([in_process(lambda store: store.commit([Write(A, b"1", 0)]))])
        (item,) = run_in_processes([in_process(lambda store: store.get(A))])
        if item is None:
            pytest.skip("the data exists only in one process, so no cluster can share this store")

        def client(number: int) -> Callable[[], Recording]:
            return in_process(lambda store: race(store, number, start + 1, self._extend_limit))

        recordings = run_in_processes([client(number) for number in range(CLIENTS)])
        self._run(lambda store: judge_race(store, recordings, start + 1), store_settings)

    def test_a_durable_store_keeps_its_commits(self, store_settings: StoreSettings) -> None:
        if not self.backend.is_durable:
            pytest.skip("the store is not durable")
        reopened = store_settings
        if not self.backend.is_external:
            reopened = attrs.evolve(reopened, directory=reopened.directory.with_name("copy"))
        revisions: list[int] = []

        async def write(store: Store) -> None:
            revisions.append(await store.commit([Write(A, b"1", 0), Write(B, b"1", 0)]))
            revisions.append(await store.commit([Write(B, b"2", ANY)]))
            await store.compact(revisions[1])
            revisions.append(await store.commit([Write(B, None, ANY)]))
            if not self.backend.is_external:
                # A killed API server does not close its store, so copy the files while it is open.
                shutil.copytree(store_settings.directory, reopened.directory)
                await store.commit([Write(A, b"not in the copy", ANY)])

        async def read(store: Store) -> None:
            first, compacted, deleted = revisions
            items = (await store.page(ROOT, END)).items
            assert items == [Item(A, b"1", first)], f"the reopened store holds {items}"
            assert await store.current_revision() >= deleted, "the revision went back"
            with pytest.raises(Compacted):
                await store.page(ROOT, END, 0, first)  # The compaction must not be forgotten.
            created = await store.commit([Write(C, b"3", 0)])
            assert created > deleted, "a revision was reused"
            # A store may lose its history when it is closed, but then it must say so.
            with suppress(Compacted):
                async with store.watch(ROOT, compacted + 1) as watch:
                    changes = await changes_until(aiter(watch), created)
                assert changes == [(B, None, deleted), (C, b"3", created)], (
                    f"a watch from before the store was reopened reported {changes}"
                )

        self._run(write, store_settings)
        self._run(read, reopened)

    def test_a_shared_store_shows_other_clients_commits(
        self, store_settings: StoreSettings
    ) -> None:
        self._require_shared()

        async def test(store: Store) -> None:
            start = await store.current_revision() + 1
            async with self.backend.open(store_settings) as other:
                async with other.watch(ROOT, start) as watch:
                    batches = aiter(watch)
                    for key in (A, B):  # The second commit finds the watch up to date.
                        revision = await store.commit([Write(key, b"1", 0)])
                        assert await other.current_revision() >= revision, "a stale revision"
                        assert await other.get(key) == Item(key, b"1", revision), "a stale read"
                        changes = await changes_until(batches, revision)
                        assert changes == [(key, b"1", revision)], f"the watch reported {changes}"
                with pytest.raises(Changed):
                    await other.commit([Write(A, b"2", 0)])

        self._run(test, store_settings)
