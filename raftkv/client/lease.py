"""A context manager that keeps a lease alive until its block ends.

Owns: one lease and the task that renews it. Sets `lost` when the lease may have expired: at the
latest its TTL after the last successful renewal was *sent*. A holder may still be paused between
checking and acting; to be certain, compare a revision in a transaction, as `election` does.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import AsyncIterator

import trio

from raftkv.base.nursery import only_error
from raftkv.client.client import KvClient
from raftkv.errors import AuthError, KvError, LeaseNotFound, UnknownOutcome

log = logging.getLogger(__name__)


class KeptLease:
    """A lease that is being renewed.

    Pass its `id` to `KvClient.put`. The event `lost` is set when the lease has ended or may have
    ended.
    """

    def __init__(self, lease_id: int, ttl: int, granted_at: float) -> None:
        self.id = lease_id
        self.ttl = ttl
        self.lost = trio.Event()
        self._valid_until = granted_at + ttl  # the lease cannot expire before this trio time

    def may_have_ended(self) -> bool:
        """Return whether the lease may have expired, even right after this process was paused."""
        return self.lost.is_set() or trio.current_time() >= self._valid_until

    async def keep(self, kv: KvClient) -> None:
        """Renew the lease every third of its TTL, until it is lost."""
        while not self.lost.is_set():
            await trio.sleep_until(self._valid_until - 2 * self.ttl / 3)
            with trio.move_on_at(self._valid_until):
                asked_at = trio.current_time()
                try:
                    await kv.lease_keep_alive(self.id)
                except (LeaseNotFound, AuthError):
                    break
                self._valid_until = asked_at + self.ttl
            if trio.current_time() >= self._valid_until:
                break
        log.info("lease lost id=%x", self.id)
        self.lost.set()


@contextlib.asynccontextmanager
async def open_lease(kv: KvClient, ttl: int) -> AsyncIterator[KeptLease]:
    """Create a lease of `ttl` seconds, renew it during the block, and revoke it at the end."""
    granted_at = trio.current_time()
    lease = KeptLease(await kv.lease_grant(ttl), ttl, granted_at)
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lease.keep, kv)
            yield lease
            nursery.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        raise only_error(group) from None
    finally:
        with trio.move_on_after(2 * kv.ask_seconds()) as farewell:
            farewell.shield = True
            try:
                await kv.lease_revoke(lease.id)
            except (LeaseNotFound, UnknownOutcome):
                pass
            except KvError as error:
                log.info("lease not revoked id=%x error=%s", lease.id, error)
