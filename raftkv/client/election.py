"""Leader election, with a token that fences the writes of the winner.

Each candidate creates a key with a common prefix, bound to its lease. The key with the oldest
creation revision leads. Every other candidate waits until the key before its own is deleted. This
is the method of etcd.

A lock alone is unsafe: its holder may be paused, and continue after its lease has expired.
`Leadership` therefore provides a comparison, `still_leading`, for every transaction of the leader.
The transaction fails once the key is deleted.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import Any, Final

import attrs
import trio

from raftkv.client.client import KvClient
from raftkv.client.lease import KeptLease, open_lease
from raftkv.client.types import KeyValue, compare, get_op, prefix_end, put_op
from raftkv.errors import Compacted, LeaseNotFound

LOST: Final = "the lease ended before the election was won"


@attrs.frozen
class Leadership:
    """A won election. `revision` is a fencing token, greater than that of every earlier leader."""

    key: bytes
    revision: int
    lease: KeptLease

    def still_leading(self) -> list[Any]:
        """Comparisons for `KvClient.txn` that hold only as long as this leadership lasts."""
        return compare(self.key, "create", "=", self.revision)


@contextlib.asynccontextmanager
async def open_candidacy(
    kv: KvClient, prefix: bytes, value: bytes, *, ttl: int = 10
) -> AsyncIterator[Leadership]:
    """Campaign in an election. The block starts on winning, and leaving it resigns.

    `value` tells others who leads. `ttl`: seconds until a dead leader is replaced.
    `Leadership.lease.lost` is set when leadership may have ended. Raises LeaseNotFound if the lease
    ends before the election is won.
    """
    async with open_lease(kv, ttl) as lease:
        key = prefix + b"/%016x" % lease.id
        exists = compare(key, "create", "!=", 0)
        put = await kv.txn([exists], [get_op(key)], [put_op(key, value, lease.id)])
        revision = put.results[0].kvs[0].create_revision if put.succeeded else put.revision
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_fail_when_lost, lease)
            await wait_first(kv, prefix, revision)
            nursery.cancel_scope.cancel()
        yield Leadership(key, revision, lease)


def open_lock(
    kv: KvClient, name: bytes, *, ttl: int = 10
) -> contextlib.AbstractAsyncContextManager[Leadership]:
    """Hold a lock during a block. Those who wait get it in the order in which they asked.

    A lock is an election without a value; see `open_candidacy`.
    """
    return open_candidacy(kv, name, b"", ttl=ttl)


async def current_leader(kv: KvClient, prefix: bytes) -> KeyValue | None:
    """The leader's key and value, or None if there is no leader."""
    start = prefix + b"/"
    candidates = (await kv.range(start, prefix_end(start))).kvs
    return min(candidates, key=lambda kv: kv.create_revision, default=None)


async def _fail_when_lost(lease: KeptLease) -> None:
    await lease.lost.wait()
    raise LeaseNotFound(LOST)


async def wait_first(kv: KvClient, prefix: bytes, revision: int) -> None:
    """Wait until there is no older candidate. Only the next older one is watched.

    Raises LeaseNotFound if our key was deleted, since another candidate may lead then.
    """
    start = prefix + b"/"
    while True:
        found = await kv.range(start, prefix_end(start))
        if all(pair.create_revision != revision for pair in found.kvs):
            raise LeaseNotFound(LOST)
        older = [pair for pair in found.kvs if pair.create_revision < revision]
        if not older:
            return
        before = max(older, key=lambda pair: pair.create_revision)
        deletions = kv.watch(before.key, start_revision=found.revision + 1, no_put=True)
        with contextlib.suppress(Compacted):  # The next list shows what the watch has missed.
            async with deletions as watch:
                await anext(watch)
