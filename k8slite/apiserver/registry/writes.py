"""create, update and patch: from the body of a request to a commit.

A change is computed from the newest state in the mirror, and committed only if the store still has
that state. Otherwise it is computed again from what the store returned. A refusal that may be
caused by old state is checked against fresh state first.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple

from k8slite.api.codec import IGNORE, STRICT, WARN, decode, from_parsed, media_type
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.status import (
    ApiError,
    FieldError,
    already_exists,
    bad_request,
    conflict,
    forbidden,
    invalid_kind,
    invalid_value,
    not_found,
    plain_internal,
)
from k8slite.api.strategies import set_generation, settle
from k8slite.api.warnings import warnings_of
from k8slite.apiserver.admission.chain import admit, review
from k8slite.apiserver.auth.rbac import Attributes
from k8slite.apiserver.call import Call
from k8slite.apiserver.forms import negotiate, read
from k8slite.apiserver.http.message import Response
from k8slite.apiserver.objects import body_of, object_bytes, storage_key, storage_kind
from k8slite.apiserver.options import check_write_options
from k8slite.apiserver.registry.commits import ATTEMPTS_MAX, Moved, commit, remove
from k8slite.apiserver.registry.escalation import refuse_escalation
from k8slite.apiserver.registry.identity import fill_created, new_name
from k8slite.apiserver.registry.ownership import (
    APPLY_PATCH,
    Configuration,
    check_apply_options,
    keep_times,
    track,
)
from k8slite.apiserver.registry.patch_refusals import refusal
from k8slite.apiserver.registry.patches import apply_patch, strict_problems
from k8slite.apiserver.registry.strategies import strategy_of
from k8slite.apiserver.registry.strategy import Strategy
from k8slite.apiserver.versions.custom import is_outdated, prepare
from k8slite.apiserver.watching.cache import Entry

__all__ = [
    "Change",
    "answer",
    "create",
    "create_object",
    "modify",
    "patch",
    "update",
    "validation_level",
]

NAME_ATTEMPTS_MAX = 8
MADE_BY_PUT = frozenset(
    (
        "clusterrolebindings.rbac.authorization.k8s.io",
        "clusterroles.rbac.authorization.k8s.io",
        "endpoints",
        "events",
        "events.events.k8s.io",
        "leases.coordination.k8s.io",
        "limitranges",
        "rolebindings.rbac.authorization.k8s.io",
        "roles.rbac.authorization.k8s.io",
        "runtimeclasses.node.k8s.io",
        "services",
    )
)
"""Kinds that a PUT creates if the object does not exist."""
Transform = Callable[[Obj], Obj] | Callable[[Obj], Awaitable[Obj]]
"""Returns the new object, computed from (a copy of) the old one. Raises ApiError."""


class Change(NamedTuple):
    """The result of a modification: the object as it is stored now, and whether it was deleted."""

    obj: Obj
    deleted: bool = False


def validation_level(call: Call) -> str:
    """How to treat unknown fields: Ignore, Warn or Strict."""
    level = call.param("fieldValidation")
    return level if level in (IGNORE, STRICT) else WARN


def read_body(call: Call) -> Obj:
    """The body as an object of the call's kind. Raises ApiError 400, 415."""
    content_type = call.request.header(b"content-type")
    decoded = decode(call.request.body, content_type, call.kind, validation_level(call))
    for warning in decoded.warnings:
        call.warn(warning)
    strategy_of(call.kind).decoded(call, decoded.obj, validation_level(call))
    return decoded.obj


def answer(call: Call, status: int, obj: Obj) -> Response:
    """The response to a write."""
    form = negotiate(call)
    written = call.written
    if written is not None and written.obj is obj and form.style == "json":
        body = object_bytes(body_of(written.value, written.revision), call.kind)
    else:
        body = form.value(call.kind, obj, call.core.now())
    return form.response(status, body)


# --- create -------------------------------------------------------------------------------------


async def create(call: Call) -> Response:
    """POST to a collection."""
    check_write_options(call)
    obj = await create_object(call, read_body(call))
    return answer(call, 201, obj)


async def create_object(call: Call, obj: Obj, *, applied: bool = False) -> Obj:
    """Store a new object. `applied`: it comes from server-side apply. Raises ApiError."""
    kind, core = call.kind, call.core
    metadata = obj["metadata"]
    generated = not metadata.get("name") and bool(metadata.get("generateName"))
    call.check_namespace(metadata)
    if metadata.get("resourceVersion"):
        raise plain_internal("resourceVersion should not be set on objects to be created")
    strategy = strategy_of(kind)
    fill_created(kind, obj, call.namespace, core.now(), core.host.rng)
    strategy.defaults(call, obj)
    if not applied:
        metadata.pop("managedFields", None)
        await track(call, obj, None, "")
    await admit(call, obj, None)
    await refuse_escalation(call, obj, None)
    strategy.prepare_create(call, obj)
    problems = _that_count(call, strategy.validate_create(call, obj))
    if problems:
        raise invalid_kind(obj["kind"], kind.group, metadata.get("name", ""), problems)
    for warning in warnings_of(kind, obj, None):
        call.warn(warning)
    await review(call, obj, None)
    settle(kind, obj)
    for attempt in range(NAME_ATTEMPTS_MAX if generated else 1):
        if attempt:
            metadata["name"] = new_name(metadata["generateName"], core.host.rng)
        try:
            return await commit(call, strategy, obj, None)
        except Moved:
            continue
    raise already_exists(kind, metadata["name"])


# --- update and patch ---------------------------------------------------------------------------


async def update(call: Call) -> Response:
    """PUT of an object."""
    return await _update(call, "main")


async def update_status(call: Call) -> Response:
    """PUT of an object's status."""
    return await _update(call, "status")


async def _update(call: Call, part: str) -> Response:
    check_write_options(call)
    obj = _read_named(call)
    attempts = 0

    def transform(_: Obj) -> Obj:
        nonlocal attempts
        attempts += 1
        return obj if attempts == 1 else _read_named(call)  # an attempt modifies its object

    try:
        change = await modify(call, transform, part=part, replaced=True)
    except ApiError as error:
        if error.code != 404 or attempts:
            raise
        if uid := obj["metadata"].get("uid"):  # with a uid it must not create another object
            raise _other_object(call, uid, "") from None
        if part != "main" or call.kind.resource not in MADE_BY_PUT:
            raise
        await _require_create(call)
        obj["metadata"].pop("resourceVersion", None)
        return answer(call, 201, await create_object(call, obj))
    return answer(call, 200, change.obj)


def _read_named(call: Call) -> Obj:
    obj = read_body(call)
    _check_name(call, obj)
    return obj


def _check_name(call: Call, obj: Obj) -> None:
    metadata = obj["metadata"]
    name = metadata.get("name", "")
    if not name:
        metadata["name"] = call.info.name
    elif name != call.info.name:
        raise bad_request(
            f"the name of the object ({name}) does not match the name on the URL ({call.info.name})"
        )
    call.check_namespace(metadata)


async def patch(call: Call) -> Response:
    """PATCH of an object."""
    return await _patch(call, "main")


async def patch_status(call: Call) -> Response:
    """PATCH of an object's status."""
    return await _patch(call, "status")


async def _patch(call: Call, part: str) -> Response:
    check_write_options(call)
    apply = media_type(call.request.header(b"content-type")) == APPLY_PATCH
    check_apply_options(call, apply=apply)
    if apply:
        return await _apply(call, part)
    transform = patch_transform(call, call.kind)
    change = await modify(call, transform, part=part)
    return answer(call, 200, change.obj)


async def _apply(call: Call, part: str) -> Response:
    """Server-side apply: create the object, or merge into the existing one."""
    configuration = Configuration(call, validation_level(call))
    strategy_of(call.kind).decoded(call, configuration.obj, validation_level(call))
    _check_name(call, configuration.obj)
    subresource = "" if part == "main" else part

    async def transform(old: Obj) -> Obj:
        return await configuration.apply_to(old, subresource)

    for _ in range(ATTEMPTS_MAX):
        try:
            change = await modify(call, transform, part=part, applied=True)
            return answer(call, 200, change.obj)
        except ApiError as error:
            if error.code != 404 or part != "main":
                raise
        await _require_create(call)
        try:
            obj = await create_object(call, await configuration.apply_to(None), applied=True)
            return answer(call, 201, obj)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
    raise conflict(call.kind, call.info.name)


async def _require_create(call: Call) -> None:
    """Updates that create an object need the permission to create it. Raises ApiError 403."""
    kind = call.kind
    asked = Attributes("create", kind.group, kind.plural, "", call.namespace, call.info.name)
    decision = await call.core.authorizer.decide(call.user, asked)
    if not decision.allowed:
        raise forbidden(kind, call.info.name, decision.reason)


def patch_transform(call: Call, kind: Kind) -> Callable[[Obj], Obj]:
    """The body as a patch of objects of `kind`. Raises ApiError 400, 415."""
    media = media_type(call.request.header(b"content-type"))
    apply = apply_patch(kind, media, call.request.body)
    level = validation_level(call)
    repeated = [] if level == IGNORE else strict_problems(media, call.request.body)

    def transform(old: Obj) -> Obj:
        patched = apply(old)
        try:
            decoded = from_parsed(patched, kind, level, list(repeated))
            strategy_of(kind).decoded(call, decoded.obj, level)
        except ApiError as error:
            raise refusal(kind, error, media, call.request.body, apply(old)) from None
        for warning in decoded.warnings:
            call.warn(warning)
        _check_name(call, decoded.obj)
        return decoded.obj

    return transform


async def modify(
    call: Call,
    transform: Transform,
    *,
    part: str = "main",
    applied: bool = False,
    replaced: bool = False,
) -> Change:
    """Change a stored object. Raises ApiError.

    `part` is what may change: "main" (everything except the status), "scale" (the same, through
    that subresource), "status", the name of another subresource whose handler leaves the rest as it
    was, or "raw": the server itself makes the change, without strategy, admission and validation.
    `applied`: the new object contains the ownership of its fields. `replaced`: `transform` ignores
    the old object.
    """
    mirror, kind = call.core.mirror, call.kind
    cache = mirror.cache(kind)
    entry = cache.get(call.namespace, call.info.name)
    fresh = False
    for _ in range(ATTEMPTS_MAX):
        if entry is None and not fresh:
            await mirror.wait_fresh()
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
        except Moved as moved:
            call.core.metrics.conflicts_retried += 1
            fresh = True
            entry = None
            if moved.current is not None:
                item = moved.current
                key = f"{call.namespace}/{call.info.name}" if kind.namespaced else ""
                entry = Entry.of(key or call.info.name, item.revision, item.value)
    raise conflict(kind, call.info.name)


class _Stale(Exception):
    """The result would depend on state that turned out to be old."""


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
    await prepare(call.core, kind, (entry,))
    old = read(kind, entry)
    try:
        # another `read` is cheaper than a copy of `old`
        made = transform(old if replaced else read(kind, entry))
        new = made if isinstance(made, dict) else await made
        _check_preconditions(call, new, old)
        _keep_system_fields(new, old, raw=part == "raw")
        if part != "raw":
            await _check_change(call, strategy, new, old, part=part, applied=applied)
            keep_times(new, old)
    except ApiError:
        await _require_newest(call, entry, fresh=fresh)
        raise
    if new == old and not is_outdated(kind, entry) and not call.core.is_stale(kind, entry):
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
    strategy.defaults(call, new)
    if not applied:
        await track(call, new, old, "" if part == "main" else part)
    if part != "scale":  # the subresource's handler has run admission on the Scale
        await admit(call, new, old)
        await refuse_escalation(call, new, old)
    if part == "status":
        strategy.prepare_status(call, new, old)
        problems = strategy.validate_status(call, new, old)
    elif part not in ("main", "scale"):
        set_generation(kind, new, old)
        problems = _that_count(call, strategy.validate_part(call, part, new, old))
    else:
        strategy.prepare_update(call, new, old)
        problems = _that_count(call, strategy.validate_update(call, new, old))
    if problems:
        raise invalid_kind(new["kind"], kind.group, call.info.name, problems)
    if part == "main":
        for warning in warnings_of(kind, new, old):
            call.warn(warning)
    if part != "scale":
        await review(call, new, old)


def _that_count(call: Call, problems: list[FieldError]) -> list[FieldError]:
    """Allow loopback addresses in endpoints if pods share the machine's network."""
    if not call.core.config.allow_loopback_endpoints:
        return problems
    return [each for each in problems if "in the loopback range" not in each.detail]


async def _require_newest(call: Call, entry: Entry, *, fresh: bool) -> None:
    """Make sure that `entry` is the newest state. Raises _Stale if it is not."""
    if fresh:
        return
    await call.core.mirror.wait_fresh()
    newest = call.core.mirror.cache(call.kind).get(call.namespace, call.info.name)
    if newest is None or newest.revision != entry.revision:
        raise _Stale


def _check_preconditions(call: Call, new: Obj, old: Obj) -> None:
    """Check the uid and resourceVersion in the new object, if it has any."""
    kind, mine, theirs = call.kind, new["metadata"], old["metadata"]
    uid, version = mine.get("uid"), mine.get("resourceVersion")
    name = theirs["name"]
    if uid and uid != theirs["uid"] and call.info.verb != "patch":
        raise _other_object(call, uid, theirs["uid"])
    if version and version != "0":
        if version != theirs["resourceVersion"]:
            raise conflict(kind, name)
    elif not strategy_of(kind).unconditional_update:
        lacking = "metadata.resourceVersion", 0, "must be specified for an update"
        raise invalid_kind(kind.kind, kind.group, name, [invalid_value(*lacking)])


def _other_object(call: Call, wanted: str, found: str) -> ApiError:
    """`found`: the uid of the object that now has this name, or ""."""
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
    for field in (*_SYSTEM_FIELDS, *_FILLED_FIELDS, "managedFields") if raw else _SYSTEM_FIELDS:
        if field in theirs:
            mine[field] = theirs[field]
        else:
            mine.pop(field, None)
    for field in _FILLED_FIELDS:
        if field in theirs and (field == "deletionTimestamp" or not mine.get(field)):
            mine[field] = theirs[field]
    mine.pop("selfLink", None)


def _vanishes(strategy: Strategy, new: Obj) -> bool:
    """Whether nothing blocks the object's deletion any more after this change."""
    metadata = new["metadata"]
    return bool(
        metadata.get("deletionTimestamp")
        and not metadata.get("finalizers")
        and not metadata.get("deletionGracePeriodSeconds")
        and strategy.is_finished(new)
    )
