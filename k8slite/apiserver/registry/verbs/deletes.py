"""delete and deletecollection: preconditions, grace periods, finalizers, propagation.

An object with a grace period or finalizers is only marked. The update that clears the last of these
removes it (`modify`).
"""

from __future__ import annotations

from typing import NamedTuple

import trio

from k8slite.api.encoding.codec import DELETE_OPTIONS, decode
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj, copy, format_time, parse_time
from k8slite.api.status import (
    ApiError,
    FieldError,
    conflict,
    invalid_kind,
    invalid_value,
    not_found,
    not_supported,
    success,
)
from k8slite.api.strategies import RETURNS_DELETED
from k8slite.apiserver.admission.chain import review_delete
from k8slite.apiserver.http.message import Response, json_response
from k8slite.apiserver.http.request_info import is_true
from k8slite.apiserver.registry.verbs import writes
from k8slite.apiserver.registry.verbs.commits import ATTEMPTS_MAX, Conflict, commit, remove
from k8slite.apiserver.registry.verbs.reads import read_slice
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.custom_versions import prepare
from k8slite.apiserver.request.negotiation import negotiate, read
from k8slite.apiserver.request.options import integer, list_options
from k8slite.apiserver.strategies.table import strategy_of
from k8slite.apiserver.watching.entry import Entry

ORPHAN = "orphan"
FOREGROUND = "foregroundDeletion"
_POLICIES = ("Foreground", "Background", "Orphan")
DELETE_WORKERS = 8
LEFT_BEHIND = frozenset(("jobs.batch", "replicationcontrollers"))
"""Kinds whose dependents are orphaned by default."""
CHILDLESS = frozenset(("events", "events.events.k8s.io"))
JOBS_WARNING = (
    "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background "
    "to remove them or set propagationPolicy=Orphan to suppress this warning"
)


class DeleteOptions(NamedTuple):
    """The options of a deletion. Fields that were not given are None."""

    grace_seconds: int | None = None
    policy: str | None = None
    uid: str | None = None
    resource_version: str | None = None
    orphans: bool | None = None
    """The deprecated `orphanDependents`, which `policy` already takes into account."""

    def fields(self) -> Obj:
        """Return the given ones, as in a DeleteOptions object."""
        conditions = {"uid": self.uid, "resourceVersion": self.resource_version}
        fields = {
            "gracePeriodSeconds": self.grace_seconds,
            "preconditions": {k: v for k, v in conditions.items() if v is not None} or None,
            "orphanDependents": self.orphans,
            "propagationPolicy": self.policy if self.orphans is None else None,
        }
        return {key: value for key, value in fields.items() if value is not None}


class Deletion(NamedTuple):
    """The result of a deletion: the object's last state, and whether it is gone."""

    obj: Obj
    gone: bool


def delete_options(call: Call) -> DeleteOptions:
    """Read the options from the body, or else from the query. Raises ApiError 400 or 422."""
    body: Obj = {}
    if call.request.body.strip():
        content_type = call.request.header(b"content-type")
        body = decode(call.request.body, content_type, DELETE_OPTIONS).obj
    return options_of(body, call)


def options_of(body: Obj, call: Call) -> DeleteOptions:
    """Combine a DeleteOptions object with the query."""
    grace = body.get("gracePeriodSeconds")
    if grace is None and call.param("gracePeriodSeconds"):
        grace = integer(call.param("gracePeriodSeconds"))
    policy = body.get("propagationPolicy") or call.param("propagationPolicy") or None
    orphans = body.get("orphanDependents")
    if orphans is None and call.param("orphanDependents"):
        orphans = is_true(call.param("orphanDependents"))
    problems: list[FieldError] = []
    if policy is not None and orphans is not None:
        detail = "orphanDependents and deletionPropagation cannot be both set"
        problems.append(invalid_value("propagationPolicy", policy, detail))
    if policy is not None and policy not in _POLICIES:
        known = ("Foreground", "Background", "Orphan", "nil")
        problems.append(not_supported("propagationPolicy", policy, known))
    if policy is None and orphans is not None:
        policy = "Orphan" if orphans else "Background"
    if any(value != "All" for value in body.get("dryRun") or ()):
        problems.append(not_supported("dryRun", body["dryRun"], ["All"]))
    if problems:
        raise invalid_kind("DeleteOptions", "meta.k8s.io", "", problems)
    if body.get("dryRun"):
        call.request.query["dryRun"] = ["All"]
    conditions = body.get("preconditions") or {}
    return DeleteOptions(
        None if grace is None else max(int(grace), 1) if grace < 0 else int(grace),
        policy,
        conditions.get("uid"),
        conditions.get("resourceVersion"),
        orphans,
    )


async def delete(call: Call) -> Response:
    """Handle a DELETE request for one object."""
    options = delete_options(call)
    _warn(call, options)
    done = await delete_object(call, call.namespace, call.info.name, options)
    if options.orphans is False and not done.gone:
        return writes.answer(call, 202, done.obj)
    return deletion_answer(call, done)


def deletion_answer(call: Call, done: Deletion) -> Response:
    """Respond with the object, or with a Status if it is gone and its kind does not return it."""
    kind = call.kind
    if done.gone and kind.resource not in RETURNS_DELETED:
        details = {"name": call.info.name}
        if kind.group:
            details["group"] = kind.group
        details["kind"] = kind.plural
        details["uid"] = done.obj["metadata"]["uid"]
        return json_response(200, success(details))
    return writes.answer(call, 200, done.obj)


async def delete_object(
    call: Call, namespace: str, name: str, options: DeleteOptions, *, admitted: bool = False
) -> Deletion:
    """Delete or mark one object. If `admitted` is true, skip admission. Raises ApiError."""
    watch_cache, kind = call.context.watch_cache, call.kind
    cache = watch_cache.cache(kind)
    await watch_cache.wait_fresh()
    entry = cache.get(namespace, name)
    for _ in range(ATTEMPTS_MAX):
        if entry is None:
            raise not_found(kind, name)
        try:
            return await _attempt(call, entry, options, admitted=admitted)
        except Conflict as moved:
            call.context.metrics.conflicts_retried.add()
            item = moved.current
            entry = item and Entry.of(entry.key, item.revision, item.value)
    raise conflict(kind, name)


async def _attempt(call: Call, entry: Entry, options: DeleteOptions, *, admitted: bool) -> Deletion:
    kind = call.kind
    strategy = strategy_of(kind)
    await prepare(call.context, kind, (entry,))
    obj = read(kind, entry)
    metadata = obj["metadata"]
    check_preconditions(call, obj, options)
    refusal = strategy.check_delete(call, obj)
    if refusal is not None:
        raise refusal
    grace = strategy.grace_seconds(obj, options.grace_seconds)
    if not admitted:
        shown = options._replace(grace_seconds=grace) if kind.resource == "pods" else options
        await review_delete(call, obj, shown.fields())
    now = call.context.now()
    finalizers = _finalizers(kind, obj, options.policy)
    if not metadata.get("deletionTimestamp"):
        finalizers += [f for f in strategy.deletion_finalizers if f not in finalizers]
    new = copy(obj)
    if metadata.get("deletionTimestamp"):
        if grace and grace >= metadata.get("deletionGracePeriodSeconds", 0):
            return Deletion(obj, False)
        shortened = options.grace_seconds is not None and metadata.get("deletionGracePeriodSeconds")
        unchanged = finalizers == metadata.get("finalizers", []) and not shortened
        if unchanged and (finalizers or grace or not strategy.is_finished(obj)):
            return Deletion(obj, False)
        base = parse_time(metadata["deletionTimestamp"]) - metadata.get(
            "deletionGracePeriodSeconds", 0
        )
        new["metadata"]["deletionTimestamp"] = format_time(min(base + grace, now + grace))
    else:
        new["metadata"]["deletionTimestamp"] = format_time(now + grace)
        if metadata.get("generation"):
            new["metadata"]["generation"] = metadata["generation"] + 1
        strategy.mark_deleted(new)
    if kind.resource not in ("namespaces", "customresourcedefinitions.apiextensions.k8s.io"):
        new["metadata"]["deletionGracePeriodSeconds"] = grace
    if finalizers:
        new["metadata"]["finalizers"] = finalizers
    else:
        new["metadata"].pop("finalizers", None)
    if grace or finalizers or not strategy.is_finished(new):
        return Deletion(await commit(call, strategy, new, entry), False)
    last = new if kind.resource == "pods" else obj  # only pods are marked before they go at once
    last["metadata"]["resourceVersion"] = str(await remove(call, strategy, new, entry))
    return Deletion(last, True)


def check_preconditions(call: Call, obj: Obj, options: DeleteOptions) -> None:
    """Check uid and resourceVersion. Raises ApiError 409."""
    kind, metadata = call.kind, obj["metadata"]
    for word, wanted, actual in (
        ("UID", options.uid, metadata["uid"]),
        ("ResourceVersion", options.resource_version, metadata["resourceVersion"]),
    ):
        if wanted is not None and wanted != actual:
            tail = (
                "The object might have been deleted and then recreated"
                if word == "UID"
                else "The object might have been modified"
            )
            message = (
                f"the {word} in the precondition ({wanted}) does not match the {word} in record "
                f"({actual}). {tail}"
            )
            name = metadata["name"]
            text = f'Operation cannot be fulfilled on {kind.qualified_kind} "{name}": {message}'
            details = {"name": name, "kind": kind.kind}
            if kind.group:
                details["group"] = kind.group
            raise ApiError(409, "Conflict", text, details)


def _finalizers(kind: Kind, obj: Obj, policy: str | None) -> list[str]:
    """Return the finalizers after a deletion with this propagation policy was requested."""
    before = obj["metadata"].get("finalizers") or ()
    finalizers = [each for each in before if each not in (ORPHAN, FOREGROUND)]
    if kind.resource in CHILDLESS:
        return finalizers
    if policy is None and len(finalizers) < len(before):
        return list(before)  # an earlier request has set the policy
    if policy == "Orphan" or (policy is None and kind.resource in LEFT_BEHIND):
        finalizers.append(ORPHAN)
    elif policy == "Foreground":
        finalizers.append(FOREGROUND)
    return finalizers


def _warn(call: Call, options: DeleteOptions) -> None:
    if options.policy is None and call.kind.resource == "jobs.batch":
        call.warn(JOBS_WARNING)


async def delete_collection(call: Call) -> Response:
    """Handle a DELETE request for a collection by deleting every selected object."""
    options = delete_options(call)
    _warn(call, options)
    form = negotiate(call)
    part = await read_slice(call, list_options(call, call.kind))
    await prepare(call.context, call.kind, part.entries)
    pending = iter(part.entries)

    async def work() -> None:
        for entry in pending:
            try:
                await delete_object(call, entry.namespace, entry.name, options)
            except ApiError as error:
                if error.code != 404:
                    errors.append(error)

    errors: list[ApiError] = []
    async with trio.open_nursery() as nursery:
        for _ in range(min(DELETE_WORKERS, len(part.entries))):
            nursery.start_soon(work)
    if errors:
        raise errors[0]
    body = form.list(call.kind, part.entries, call.context.now(), part.revision)
    return form.response(200, body)
