"""Commits an object in one transaction with its extra writes and the quotas that it uses.

Each commit requires that the object is unchanged since it was read.
"""

from __future__ import annotations

from collections.abc import Sequence

import trio

from k8slite.api.meta import Obj, copy
from k8slite.api.status import conflict
from k8slite.apiserver.admission.chain import validate_admission
from k8slite.apiserver.admission.quota import charges, quota_turn
from k8slite.apiserver.objects import storage_key, storage_kind
from k8slite.apiserver.registry.verbs.fencing import claimed, report_write
from k8slite.apiserver.request.call import Call, Written
from k8slite.apiserver.request.custom_versions import as_if_stored, as_read, stored_value
from k8slite.apiserver.request.negotiation import read
from k8slite.apiserver.request.options import is_dry_run
from k8slite.apiserver.store.base import Changed, Item, Write
from k8slite.apiserver.strategies.strategy import Strategy
from k8slite.apiserver.versions.conversion import is_stored_version
from k8slite.apiserver.watching.entry import Entry

ATTEMPTS_MAX = 30


class Conflict(Exception):
    """Raised when the object was modified concurrently. `current` is its latest state."""

    def __init__(self, current: Item | None) -> None:
        super().__init__("the object has changed")
        self.current = current


async def commit(
    call: Call, strategy: Strategy, new: Obj, old: Entry | None, before: Obj | None = None
) -> Obj:
    """Replace the object of `old` by `new` (create it if `old` is None), with its extra writes.

    `before` is `old` as a decoded object, if the caller has it unmodified. Returns the object as
    responses show it. Raises Conflict. Conflicts of extra writes are retried.
    """
    kind = call.kind
    metadata = new["metadata"]
    key = storage_key(storage_kind(kind), metadata.get("namespace", ""), metadata["name"])
    if before is None and old is not None:
        before = read(kind, old)
    if is_dry_run(call):
        await _companions(call, strategy, new, before)
        await charges(call, new, before)
        if old is None and await call.context.store.get(key) is not None:
            raise Conflict(None)
        return await as_if_stored(call.context, kind, new)
    if before is not None:
        call.announce_change("update", before, new)
    pristine = copy(new) if strategy.has_companions else new
    expected = 0 if old is None else old.revision
    async with quota_turn(call, new, before) as turn:
        for attempt in range(ATTEMPTS_MAX):
            if attempt:
                new = copy(pristine)
                metadata = new["metadata"]
            extra_writes = [
                *await _companions(call, strategy, new, before),
                *await charges(call, new, before),
            ]
            value = await stored_value(call.context, kind, new)
            written = [Write(key, value, expected), *extra_writes]
            try:
                revision = await _store(call, "create" if old is None else "update", written)
            except Changed as changed:
                current = changed.current[key]
                if (current.revision if current else 0) != expected:
                    raise Conflict(current) from None
                await call.context.watch_cache.wait_fresh()
                continue
            turn.revision = revision
            metadata["resourceVersion"] = str(revision)
            if is_stored_version(kind):
                call.written = Written(new, value, revision)
            return await as_read(call.context, kind, new, value, revision)
    raise conflict(kind, metadata["name"])


async def _store(call: Call, operation: str, writes: list[Write]) -> int:
    """Commit the writes to the store and return the new revision. Raises Changed."""
    context = call.context
    kind = call.kind
    begun = trio.current_time()
    revision = await context.store.commit(writes, await claimed(call))
    report_write(call, revision)
    context.metrics.observe_commit(trio.current_time() - begun, kind, operation)
    return revision


async def _companions(call: Call, strategy: Strategy, new: Obj, old: Obj | None) -> Sequence[Write]:
    """Compute an object's extra writes, and run validating admission on a new object after its
    allocations, since policies read `spec.clusterIP`.
    """
    extra_writes = await strategy.extra_writes(call, new, old)
    if old is None and strategy.has_companions:
        await validate_admission(call, new, None)
    return extra_writes


async def remove(call: Call, strategy: Strategy, obj: Obj, entry: Entry) -> int:
    """Delete an object if it is unchanged since `entry`. Returns the revision. Raises Conflict."""
    metadata = obj["metadata"]
    key = storage_key(storage_kind(call.kind), metadata.get("namespace", ""), metadata["name"])
    if is_dry_run(call):
        return entry.revision
    call.announce_change("delete", obj)
    extra_writes = await strategy.extra_writes(call, None, obj)
    written = [Write(key, None, entry.revision), *extra_writes]
    try:
        return await _store(call, "delete", written)
    except Changed as changed:
        current = changed.current[key]
        if current is not None and current.revision == entry.revision:
            await (
                call.context.watch_cache.wait_fresh()
            )  # a companion or the author's Lease has changed
        raise Conflict(current) from None
