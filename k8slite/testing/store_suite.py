"""The tests for a store plugin. They need pytest, but no pytest plugin."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import ClassVar

import attrs
import pytest
import trio

from k8slite.apiserver.store.base import ANY, Changed, Item, Store, Write
from k8slite.cluster.settings.store_backends import StoreBackend, StoreSettings
from raftkv.base.linux.host import OsHost
from raftkv.errors import Compacted

# This must precede the import, so that a failed assertion shows its values.
if "k8slite.testing.store_checks" not in sys.modules:
    pytest.register_assert_rewrite("k8slite.testing.store_checks")

from k8slite.testing.store_checks import CHECKS, END, ROOT, A, B, changes_until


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
            with trio.move_on_after(self.seconds_max) as limit:
                async with self.backend.open(settings) as store:
                    await test(store)
            if limit.cancelled_caught:
                pytest.fail(f"a call or a watch did not answer within {self.seconds_max} s")

        trio.run(main)

    @pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
    def test_rule(
        self, check: Callable[[Store], Awaitable[None]], store_settings: StoreSettings
    ) -> None:
        self._run(check, store_settings)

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
            first, _, deleted = revisions
            items = (await store.page(ROOT, END)).items
            assert items == [Item(A, b"1", first)], f"the reopened store holds {items}"
            with pytest.raises(Compacted):
                await store.page(ROOT, END, 0, first)
            assert await store.commit([Write(B, b"3", 0)]) > deleted, "a revision was reused"

        self._run(write, store_settings)
        self._run(read, reopened)

    def test_a_shared_store_shows_other_clients_commits(
        self, store_settings: StoreSettings
    ) -> None:
        if not self.backend.is_shared:
            pytest.skip("the store is not shared")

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
