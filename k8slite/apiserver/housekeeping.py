"""Frees the memory held by old revisions and deleted CRDs.

The store and the watch cache keep between 1 and 1.2 times `compact_seconds` of history.

Cached results are cleared once a minute, and cached data of a deleted CRD within two minutes.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import Final

import trio

from k8slite.api.caches import forget_results
from k8slite.api.cel.program import compile_expression
from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS
from k8slite.api.openapi import v2_protobuf
from k8slite.apiserver.config import COMPACT_SECONDS
from k8slite.apiserver.core import Core
from raftkv.base.memory import release_memory
from raftkv.errors import Compacted, KvError

log = logging.getLogger(__name__)

ROUNDS: Final = 5
"""In one `compact_seconds`."""


async def run_housekeeping(core: Core) -> None:
    """Compact old revisions and drop unused caches periodically, until cancelled."""
    watch_cache = core.watch_cache
    definitions = watch_cache.cache(CUSTOM_RESOURCE_DEFINITIONS)
    revisions = deque([watch_cache.revision], maxlen=ROUNDS + 1)
    while True:
        await trio.sleep((core.config.compact_seconds or COMPACT_SECONDS) / ROUNDS)
        if definitions.revision > revisions[-1]:
            v2_protobuf.forget_documents()
            compile_expression.cache_clear()
        forget_results()
        served = {(kind.group, kind.plural) for kind in core.kinds.all()}
        core.metrics.keep_only(served)
        watch_cache.forget_unserved(served, revisions[-1])
        revisions.append(watch_cache.revision)
        if len(revisions) > ROUNDS:
            watch_cache.forget_until(revisions[0])
            if core.config.compact_seconds and revisions[0] > watch_cache.compacted:
                await _compact(core, revisions[0])
        release_memory()


async def _compact(core: Core, revision: int) -> None:
    """Compact the store. Every server does this, so a `Compacted` error is harmless."""
    try:
        with trio.move_on_after(core.config.store_seconds):
            await core.store.compact(revision)
            core.watch_cache.compacted = revision
    except Compacted:
        log.debug("already compacted revision=%s", revision)
        core.watch_cache.compacted = revision
    except KvError as error:
        log.warning("compaction failed revision=%s: %s", revision, error)
