"""Changes a stored object: the steps that all updates, patches and subresources share.

A change is computed from the newest state in the watch cache, and committed only if the store still
has that state. Otherwise it is computed again from what the store returned. A refusal that may be
caused by old state is checked against fresh state first.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple

from k8slite.api.apply.ownership import without_owners
from k8slite.api.equality import json_equal
from k8slite.api.meta import Obj
from k8slite.api.status import (
    ApiError,
    FieldError,
    conflict,
    invalid_kind,
    invalid_value,
    not_found,
)
from k8slite.api.strategies import set_generation
from k8slite.api.warnings import warnings_of
from k8slite.apiserver.admission.chain import admit, validate_admission
from k8slite.apiserver.objects import storage_key, storage_kind
from k8slite.apiserver.registry.verbs.commits import ATTEMPTS_MAX, Conflict, commit, remove
from k8slite.apiserver.registry.verbs.escalation import refuse_escalation
from k8slite.apiserver.registry.verbs.managed_fields import (
    keep_times,
    track,
)
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.custom_versions import changes_nothing, prepare
from k8slite.apiserver.request.negotiation import read
from k8slite.apiserver.strategies.strategy import Strategy
from k8slite.apiserver.strategies.table import strategy_of
from k8slite.apiserver.watching.entry import Entry

Transform = Callable[[Obj], Obj] | Callable[[Obj], Awaitable[Obj]]
"""Returns the new object, computed from (a copy of) the old one. Raises ApiError."""


class Change(NamedTuple):
    """The result of a modification: the object as it is stored now, and whether it was deleted."""

    obj: Obj
    deleted: bool = False


async def modify(
    call: Call,
    transform: Transform,
    *,
    part: str = "main",
    applied: bool = False,
    replaced: bool = False,
) -> Change:
    """Modify a stored object. Raises ApiError.

    `part` says what may change: "main" for everything except the status, "scale" for the same
    through that subresource, "status", or the name of another subresource whose handler leaves the
    rest untouched. "raw" is for the server's own changes, which skip the strategy, admission and
    validation.

    `applied` means that the new object already has its managedFields, and `replaced` means that
    `transform` ignores the old object.
    """
    watch_cache, kind = call.context.watch_cache, call.kind
    cache = watch_cache.cache(kind)
    entry = cache.get(call.namespace, call.info.name)
    fresh = False
    for _ in range(ATTEMPTS_MAX):
        if entry is None and not fresh:
            await watch_cache.wait_fresh()
            fresh = True
            entry = cache.get(call.namespace, call.info.name)
        if entry is None:
            raise not_found(kind, call.info.name)
        try:
            return await _attempt(
                call,
                entry,
                transform,
                part=part,
                fresh=fresh,
                applied=applied,
                replaced=replaced,
            )
        except _Stale:
            entry, fresh = None, False
        except Conflict as moved:
            call.context.metrics.conflicts_retried.add()
            fresh = True
            entry = None
            if moved.current is not None:
                item = moved.current
                key = f"{call.namespace}/{call.info.name}" if kind.namespaced else ""
                entry = Entry.of(key or call.info.name, item.revision, item.value)
    raise conflict(kind, call.info.name)


class _Stale(Exception):
    """Raised when the result would depend on state that turned out to be old."""


async def _attempt(
    call: Call,
    entry: Entry,
    transform: Transform,
    *,
    part: str,
    fresh: bool,
    applied: bool,
    replaced: bool,
) -> Change:
    kind = call.kind
    strategy = strategy_of(kind)
    await prepare(call.context, kind, (entry,))
    old = read(kind, entry)
    try:
        # another `read` is cheaper than a copy of `old`
        made = transform(old if replaced else read(kind, entry))
        new = made if isinstance(made, dict) else await made
        _check_preconditions(call, new, old)
        _keep_system_fields(new, old, raw=part == "raw")
        if part != "raw":
            await _check_change(call, strategy, new, old, part=part, applied=applied)
            strategy.prepare_store(call, new, applied=applied)
            keep_times(new, old)
    except ApiError:
        await _require_newest(call, entry, fresh=fresh)
        raise
    is_unchanged = await changes_nothing(call.context, kind, new, old, entry)
    if is_unchanged and not call.context.is_stale(kind, entry):
        await _require_newest(call, entry, fresh=fresh)
        return Change(old)
    if _vanishes(strategy, new):
        await remove(call, strategy, new, entry)
        return Change(new, deleted=True)
    return Change(await commit(call, strategy, new, entry, old))


async def _check_change(
    call: Call, strategy: Strategy, new: Obj, old: Obj, *, part: str, applied: bool
) -> None:
    """Apply the strategy, defaults, admission and validation. Raises ApiError."""
    kind = call.kind
    # As in Kubernetes, an apply that changes nothing does not add the defaults of its version.
    if not (applied and json_equal(without_owners(new), without_owners(old))):
        strategy.defaults(call, new)
    if not applied:
        await track(call, new, old, "" if part == "main" else part)
    if part != "scale":  # the subresource's handler has run admission on the Scale
        await admit(call, new, old)
        _keep_system_fields(new, old, raw=False)  # from webhooks, too
        await refuse_escalation(call, new, old)
    if part == "status":
        strategy.prepare_status(call, new, old)
        problems = strategy.validate_status(call, new, old)
    elif part not in ("main", "scale"):
        set_generation(kind, new, old)
        problems = relevant_errors(call, strategy.validate_part(call, part, new, old))
    else:
        strategy.prepare_update(call, new, old)
        problems = relevant_errors(call, strategy.validate_update(call, new, old))
    if problems:
        raise invalid_kind(new["kind"], kind.group, call.info.name, problems)
    if part == "main":
        for warning in warnings_of(kind, new, old):
            call.warn(warning)
    if part != "scale":
        await validate_admission(call, new, old)


def relevant_errors(call: Call, problems: list[FieldError]) -> list[FieldError]:
    """Allow loopback addresses in endpoints if pods share the machine's network."""
    if not call.context.config.allow_loopback_endpoints:
        return problems
    return [each for each in problems if "in the loopback range" not in each.detail]


async def _require_newest(call: Call, entry: Entry, *, fresh: bool) -> None:
    """Make sure that `entry` is the newest state. Raises _Stale if it is not."""
    if fresh:
        return
    await call.context.watch_cache.wait_fresh()
    newest = call.context.watch_cache.cache(call.kind).get(call.namespace, call.info.name)
    if newest is None or newest.revision != entry.revision:
        raise _Stale


def _check_preconditions(call: Call, new: Obj, old: Obj) -> None:
    """Check the uid and resourceVersion in the new object, if it has any."""
    kind, mine, theirs = call.kind, new["metadata"], old["metadata"]
    uid = mine.get("uid")
    version = mine.get("resourceVersion")
    name = theirs["name"]
    if uid and uid != theirs["uid"] and call.info.verb != "patch":
        raise other_object(call, uid, theirs["uid"])
    if version and version != "0":
        if version != theirs["resourceVersion"]:
            raise conflict(kind, name)
    elif not strategy_of(kind).unconditional_update:
        lacking = "metadata.resourceVersion", 0, "must be specified for an update"
        raise invalid_kind(kind.kind, kind.group, name, [invalid_value(*lacking)])


def other_object(call: Call, wanted: str, found: str) -> ApiError:
    """Build the Conflict error for a failed UID precondition.

    `found` is the UID of the object that now has this name, or "".
    """
    key = storage_key(storage_kind(call.kind), call.namespace, call.info.name).decode()
    return conflict(
        call.kind,
        call.info.name,
        f"StorageError: invalid object, Code: 4, Key: {key}, ResourceVersion: 0, "
        f"AdditionalErrorMsg: Precondition failed: UID in precondition: {wanted}, "
        f"UID in object meta: {found}",
    )


_SYSTEM_FIELDS = ("creationTimestamp", "generation", "resourceVersion", "namespace")
_FILLED_FIELDS = ("uid", "deletionTimestamp", "deletionGracePeriodSeconds")
"""If missing in an update, the old values are kept. Changes are refused."""


def _keep_system_fields(new: Obj, old: Obj, *, raw: bool) -> None:
    mine, theirs = new["metadata"], old["metadata"]
    for field in (*_SYSTEM_FIELDS, *_FILLED_FIELDS) if raw else _SYSTEM_FIELDS:
        if field in theirs:
            mine[field] = theirs[field]
        else:
            mine.pop(field, None)
    for field in _FILLED_FIELDS:
        if field in theirs and (field == "deletionTimestamp" or not mine.get(field)):
            mine[field] = theirs[field]
    mine.pop("selfLink", None)


def _vanishes(strategy: Strategy, new: Obj) -> bool:
    """Return whether nothing blocks the object's deletion any more after this change."""
    metadata = new["metadata"]
    return bool(
        metadata.get("deletionTimestamp")
        and not metadata.get("finalizers")
        and not metadata.get("deletionGracePeriodSeconds")
        and strategy.is_finished(new)
    )
