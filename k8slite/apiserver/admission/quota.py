"""ResourceQuota, exact with any number of concurrent requests and API servers.

A write that uses more is committed together with the new `status.used` of the quota, on condition
that the quota is unchanged. So of two requests for the last unit, one is refused, and only
committed writes are charged. Within a server, requests that charge the same namespace wait for each
other, which is cheaper than conflicts.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from weakref import WeakKeyDictionary

import trio
from attrs import define, field

from k8slite.api.helpers.quota import (
    Amounts,
    added,
    exceeded,
    grown,
    in_scope,
    missing_requests,
    plain_kind,
    scopes_of,
    selects,
    usage,
)
from k8slite.api.kinds import RESOURCE_QUOTAS
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError, forbidden, plain_internal
from k8slite.apiserver.objects import encode, storage_key
from k8slite.apiserver.request.call import Call, Context
from k8slite.apiserver.request.negotiation import read
from k8slite.apiserver.store.base import Write
from k8slite.apiserver.watching.entry import Entry


@define(eq=False)
class Turn:
    """A namespace's lock. It keeps the revision of the last commit made under it."""

    lock: trio.Lock = field(factory=trio.Lock)
    revision: int = 0


_turns: WeakKeyDictionary[Context, dict[str, Turn]] = WeakKeyDictionary()
"""Locks by namespace, removed when they are no longer used."""


_FREE = nullcontext(Turn())
"""Used if there are no quotas."""


def quota_turn(call: Call, new: Obj, old: Obj | None) -> AbstractAsyncContextManager[Turn]:
    """Lock the namespace's quotas within this server. On entry, the cache has the last commit
    that charged them.
    """
    if not call.context.watch_cache.cache(RESOURCE_QUOTAS).entries:
        return _FREE
    return _quota_turn(call, new, old)


@asynccontextmanager
async def _quota_turn(call: Call, new: Obj, old: Obj | None) -> AsyncIterator[Turn]:
    if not _charged(call, new, old):
        yield Turn()
        return
    turns = _turns.setdefault(call.context, {})
    turn = turns.setdefault(call.namespace, Turn())
    try:
        async with turn.lock:
            await call.context.watch_cache.wait_revision(turn.revision)
            yield turn
    finally:
        if not turn.lock.locked() and turns.get(call.namespace) is turn:
            del turns[call.namespace]


async def charges(call: Call, new: Obj, old: Obj | None) -> list[Write]:
    """Return the writes that charge the affected quotas. Raises ApiError 403.

    Before a request is refused, the watch cache is brought up to date.
    """
    if not (
        call.context.watch_cache.cache(RESOURCE_QUOTAS).entries
        or call.context.plugins.settings.limited
    ):
        return []
    charged = _charged(call, new, old)
    uncovered = _uncovered(call, new, old)
    if uncovered or any(_refusal(call, new, entry, more) for entry, more in charged):
        await call.context.watch_cache.wait_fresh()
        charged = _charged(call, new, old)
        if uncovered := _uncovered(call, new, old):
            raise uncovered
    writes: list[Write] = []
    for entry, more in charged:
        refusal = _refusal(call, new, entry, more)
        if refusal:
            metadata = new["metadata"]
            shown = metadata.get("name") or metadata.get("generateName", "")
            raise forbidden(call.kind, shown, refusal)
        quota = read(RESOURCE_QUOTAS, entry)
        status = {**quota["status"], "used": added(quota["status"].get("used") or {}, more)}
        key = storage_key(RESOURCE_QUOTAS, call.namespace, quota["metadata"]["name"])
        writes.append(Write(key, encode({**quota, "status": status}), entry.revision))
    return writes


def _charged(call: Call, new: Obj, old: Obj | None) -> list[tuple[Entry, Amounts]]:
    """Return the affected quotas, and what this write adds to each."""
    kind = call.kind
    if not kind.namespaced or not call.namespace:
        return []
    found: list[tuple[Entry, Amounts]] = []
    for entry in call.context.watch_cache.cache(RESOURCE_QUOTAS).select(f"{call.namespace}/"):
        quota = entry.parsed()
        hard = (quota.get("status") or {}).get("hard") or {}
        names = [name for name in hard if plain_kind(name) == kind.resource]
        if not names or not selects(quota, kind, new):
            continue
        before = usage(kind, old) if old is not None and selects(quota, kind, old) else {}
        more = grown(usage(kind, new), before)
        more = {name: more[name] for name in names if name in more}
        if more or (old is None and kind.resource == "pods"):
            found.append((entry, more))
    return found


def _uncovered(call: Call, new: Obj, old: Obj | None) -> ApiError | None:
    """Return the error if the configuration requires a quota for this resource and
    there is none.
    """
    kind = call.kind
    limits = [each for each in call.context.plugins.settings.limited if each.kind == kind.resource]
    if not limits or not call.namespace:
        return None
    more = grown(usage(kind, new), {} if old is None else usage(kind, old))
    names = {name for name in more for each in limits if any(p in name for p in each.contains)}
    terms = [term for each in limits for term in each.scopes if in_scope(term, kind, new)]
    scopes = set[str]()
    for entry in call.context.watch_cache.cache(RESOURCE_QUOTAS).select(f"{call.namespace}/"):
        quota = entry.parsed()
        scopes |= {term["scopeName"] for term in scopes_of(quota) if in_scope(term, kind, new)}
        if selects(quota, kind, new):
            names -= {*((quota.get("status") or {}).get("hard") or ())}
    if names:
        shown = new["metadata"].get("name") or new["metadata"].get("generateName", "")
        return forbidden(kind, shown, f"insufficient quota to consume: {','.join(sorted(names))}")
    missing = [_shown(term) for term in terms if term["scopeName"] not in scopes]
    if old is not None or not missing:
        return None
    return plain_internal(f"insufficient quota to match these scopes: [{' '.join(missing)}]")


def _shown(term: Obj) -> str:
    """Return the term as Go prints it."""
    values = " ".join(term.get("values") or ())
    return f"{{{term['scopeName']} {term.get('operator', '')} [{values}]}}"


def _refusal(call: Call, new: Obj, entry: Entry, more: Amounts) -> str:
    quota = entry.parsed()
    name, status = quota["metadata"]["name"], quota["status"]
    hard = status["hard"]
    used = status.get("used") or {}
    if call.kind.resource == "pods":
        missing = missing_requests(new, hard)
        if missing:
            return f"failed quota: {name}: {missing}"
    unknown = sorted(resource for resource in more if resource not in used)
    if unknown:
        return f"status unknown for quota: {name}, resources: {','.join(unknown)}"
    over = exceeded(hard, used, more)
    return f"exceeded quota: {name}, {over}" if over else ""
