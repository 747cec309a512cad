"""Deletes Events an hour after they were last seen.

kube-apiserver uses leases of the store for this. Here each API server checks periodically.
Deletions are conditional on the revision, so an Event that was updated meanwhile stays.
"""

from __future__ import annotations

import logging

import trio

from k8slite.api.kinds import EVENTS
from k8slite.api.meta import Obj, parse_time
from k8slite.apiserver.objects import storage_key
from k8slite.apiserver.request.call import Context
from k8slite.apiserver.store.base import Changed, Write
from raftkv.errors import KvError

log = logging.getLogger(__name__)

CHECKS_PER_LIFE = 20
COMMIT_WRITES = 50


def last_seen(event: Obj) -> float:
    """Return when an Event last occurred, in seconds since 1970, or 0 if it has no time."""
    metadata = event["metadata"]
    series = event.get("series") or {}
    times = (
        metadata.get("creationTimestamp"),
        event.get("lastTimestamp"),
        event.get("eventTime"),
        series.get("lastObservedTime"),
    )
    return max((parse_time(text) for text in times if text), default=0.0)


async def expire_events(context: Context) -> None:
    """Delete expired Events until cancelled."""
    life = context.config.event_seconds
    while True:
        await trio.sleep(life / CHECKS_PER_LIFE)
        cache = context.watch_cache.cache(EVENTS)
        before = context.now() - life
        old = [
            Write(storage_key(EVENTS, entry.namespace, entry.name), None, entry.revision)
            for entry in cache.entries.values()
            if last_seen(entry.peek()) < before
        ]
        for start in range(0, len(old), COMMIT_WRITES):
            try:
                with trio.move_on_after(context.config.store_seconds):
                    await context.store.commit(old[start : start + COMMIT_WRITES])
            except Changed:
                log.debug("events changed while they expired")
            except KvError as error:
                log.warning("events could not expire: %s", error)
                break
