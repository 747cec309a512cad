"""Claims the store of a plugin for a cluster, and deletes the cluster's objects in it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from k8slite.apiserver.config import StoreConfig
from k8slite.apiserver.store.base import Store
from k8slite.apiserver.store.ownership import OwnedByOther, claim, release
from k8slite.cluster.settings.spec import HIDDEN, ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store.opening import open_cluster_store, owner_of
from raftkv.base.linux.host import OsHost
from raftkv.errors import KvError

RETRY_SECONDS: Final = 10.0
"""How long calls that fail are repeated, in case the database is just starting."""
PATIENCE_SECONDS: Final = 60.0


def claim_store(spec: ClusterSpec, layout: Layout) -> None:
    """Make the cluster the owner of its store. Raises KvError with a message for the user."""
    # Opening the store creates its directory, so this file remembers that the cluster is still new.
    unclaimed = layout.data("store-unclaimed")
    if not layout.data("store").exists():
        unclaimed.touch()
    owner = owner_of(spec, layout)
    _run(spec, layout, lambda store: claim(store, owner, is_new=unclaimed.exists()))
    unclaimed.unlink(missing_ok=True)


def release_store(spec: ClusterSpec, layout: Layout) -> None:
    """Delete the cluster's objects, if it has any. Raises KvError with a message for the user."""
    if not layout.data("store").exists() or layout.data("store-unclaimed").exists():
        return
    owner = owner_of(spec, layout)

    async def delete(store: Store) -> None:
        await claim(store, owner, is_new=False)  # A cluster that 1.8 ran last has no claim yet.
        await release(store, owner)

    _run(spec, layout, delete)


def _run(spec: ClusterSpec, layout: Layout, action: Callable[[Store], Awaitable[None]]) -> None:
    async def main() -> None:
        with trio.fail_after(PATIENCE_SECONDS):
            async with open_cluster_store(layout, spec, StoreConfig(), OsHost("store")) as store:
                await _retry(action, store)

    try:
        trio.run(main)
    except Exception as error:  # A plugin may raise anything, also inside its own nurseries.
        raise KvError(_explain(spec, error)) from error


async def _retry(action: Callable[[Store], Awaitable[None]], store: Store) -> None:
    deadline = trio.current_time() + RETRY_SECONDS
    while True:
        try:
            return await action(store)
        except KvError:
            if trio.current_time() >= deadline:
                raise
        await trio.sleep(0.5)


def _explain(spec: ClusterSpec, error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    subject = f"the store {spec.store!r}"
    if isinstance(error, OwnedByOther):
        return (
            f"{subject} holds {error}. Select an empty database for this cluster. To empty this "
            "one, delete that cluster with `k8slite down --delete-store-data`, or use the "
            "database's own tools"
        )
    if isinstance(error, trio.TooSlowError):
        reason = f"no answer within {PATIENCE_SECONDS:g} s"
    elif isinstance(error, KvError):
        reason = str(error)
    else:
        reason = f"{type(error).__name__}: {error}"
    if spec.store_argument:
        reason = reason.replace(spec.store_argument, HIDDEN)
    return f"{subject} cannot be used ({reason}). Check that its database runs and is reachable"
