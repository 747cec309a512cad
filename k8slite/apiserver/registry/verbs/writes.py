"""Handles create, update and patch requests, from decoding the body to the commit."""

from __future__ import annotations

from collections.abc import Callable

from k8slite.api.encoding.codec import (
    IGNORE,
    STRICT,
    WARN,
    Expected,
    decode,
    from_parsed,
    media_type,
)
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj, copy
from k8slite.api.status import (
    ApiError,
    already_exists,
    bad_request,
    conflict,
    invalid_kind,
    not_found,
    plain_internal,
)
from k8slite.api.strategies import settle
from k8slite.api.warnings import warnings_of
from k8slite.apiserver.admission.chain import admit, validate_admission
from k8slite.apiserver.auth import authorize
from k8slite.apiserver.auth.rbac import Attributes
from k8slite.apiserver.http.message import Response
from k8slite.apiserver.identity import clear_system_fields, fill_created, new_name
from k8slite.apiserver.objects import body_of, object_bytes
from k8slite.apiserver.registry.verbs.commits import ATTEMPTS_MAX, Conflict, commit
from k8slite.apiserver.registry.verbs.escalation import refuse_escalation
from k8slite.apiserver.registry.verbs.managed_fields import (
    Configuration,
    check_apply_options,
    is_apply,
    track,
)
from k8slite.apiserver.registry.verbs.modify import modify, other_object, relevant_errors
from k8slite.apiserver.registry.verbs.patch_errors import refusal
from k8slite.apiserver.registry.verbs.patches import apply_patch, strict_problems
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.negotiation import negotiate
from k8slite.apiserver.request.options import is_dry_run
from k8slite.apiserver.strategies.table import strategy_of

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


def validation_level(call: Call) -> str:
    """Return the request's field validation level: Ignore, Warn or Strict."""
    level = call.param("fieldValidation")
    return level if level in (IGNORE, STRICT) else WARN


def read_as(call: Call, expected: Kind | Expected) -> Obj:
    """Return the body, with unknown fields treated as the request says.

    Raises ApiError 400 or 415.
    """
    content_type = call.request.header(b"content-type")
    decoded = decode(call.request.body, content_type, expected, validation_level(call))
    for warning in decoded.warnings:
        call.warn(warning)
    return decoded.obj


def read_body(call: Call) -> Obj:
    """Return the body as an object of the call's kind. Raises ApiError 400 or 415."""
    obj = read_as(call, call.kind)
    strategy = strategy_of(call.kind)
    audit = call.request.audit
    strategy.decoded(call, obj, validation_level(call))
    if audit is not None and audit.decision.logs_request:
        logged = copy(obj)
        strategy.defaults(call, logged)
        audit.decoded(logged)
    return obj


def answer(call: Call, status: int, obj: Obj) -> Response:
    """Return the response to a write."""
    form = negotiate(call)
    written = call.written
    if written is not None and written.obj is obj and form.style == "json":
        body = object_bytes(body_of(written.value, written.revision), call.kind)
    else:
        body = form.value(call.kind, obj, call.context.now())
    return form.response(status, body)


# --- create -------------------------------------------------------------------------------------


async def create(call: Call) -> Response:
    """Handle a POST request that creates an object."""
    obj = read_body(call)
    if call.request.audit is not None and obj["metadata"].get("name"):
        call.request.audit.name_object(obj["metadata"]["name"])
    return answer(call, 201, await create_object(call, obj))


async def create_object(call: Call, obj: Obj, *, applied: bool = False) -> Obj:
    """Store a new object. `applied` means that it comes from server-side apply. Raises ApiError."""
    kind, context = call.kind, call.context
    metadata = obj["metadata"]
    call.check_namespace(metadata)
    strategy = strategy_of(kind)
    clear_system_fields(kind, obj, call.namespace)
    strategy.defaults(call, obj)
    if not applied:
        await track(call, obj, None, "")
    await admit(call, obj, None)
    metadata = obj["metadata"]  # a webhook may have replaced it
    generated = not metadata.get("name") and bool(metadata.get("generateName"))
    fill_created(kind, obj, call.namespace, context.now(), context.host.rng)
    await refuse_escalation(call, obj, None)
    strategy.prepare_create(call, obj)
    problems = relevant_errors(call, strategy.validate_create(call, obj))
    if problems:
        raise invalid_kind(obj["kind"], kind.group, metadata.get("name", ""), problems)
    for warning in warnings_of(kind, obj, None):
        call.warn(warning)
    if not strategy.has_companions:  # else `commit` does it
        await validate_admission(call, obj, None)
    version = metadata.pop("resourceVersion", "")
    if version.isdecimal() and version.strip("0") and not is_dry_run(call):  # kubeadm sends "0"
        raise plain_internal("resourceVersion should not be set on objects to be created")
    settle(kind, obj)
    strategy.prepare_store(call, obj, applied=applied)
    if context.before_create and not is_dry_run(call):
        context.before_create(call.user, obj)
    for attempt in range(NAME_ATTEMPTS_MAX if generated else 1):
        if attempt:
            metadata["name"] = new_name(metadata["generateName"], context.host.rng)
        try:
            return await commit(call, strategy, obj, None)
        except Conflict:
            continue
    exists = already_exists(kind, metadata["name"])
    found = context.watch_cache.cache(kind).get(call.namespace, metadata["name"])
    if found is not None and "deletionTimestamp" in found.peek()["metadata"]:
        raise ApiError(
            409, exists.reason, f"object is being deleted: {exists.message}", exists.details
        )
    raise exists


# --- update and patch ---------------------------------------------------------------------------


async def update(call: Call) -> Response:
    """Handle a PUT request that replaces an object."""
    return await _update(call, "main")


async def update_status(call: Call) -> Response:
    """Handle a PUT request for an object's status."""
    return await _update(call, "status")


async def _update(call: Call, part: str) -> Response:
    obj = read_named(call)
    attempts = 0

    def transform(_: Obj) -> Obj:
        nonlocal attempts
        attempts += 1
        return obj if attempts == 1 else read_named(call)  # an attempt modifies its object

    try:
        change = await modify(call, transform, part=part, replaced=True)
    except ApiError as error:
        if error.code != 404 or attempts:
            raise
        if uid := obj["metadata"].get("uid"):  # with a uid it must not create another object
            raise other_object(call, uid, "") from None
        if part != "main" or call.kind.resource not in MADE_BY_PUT:
            raise
        await _require_create(call)
        obj["metadata"].pop("resourceVersion", None)
        return answer(call, 201, await create_object(call, obj))
    return answer(call, 200, change.obj)


def read_named(call: Call) -> Obj:
    obj = read_body(call)
    check_name(call, obj)
    return obj


def check_name(call: Call, obj: Obj) -> None:
    metadata = obj["metadata"]
    name = metadata.get("name", "")
    if not name:
        which = f"the name of the object ({call.info.name} based on URL)"
        raise bad_request(f"{which} was undeterminable: name must be provided")
    if name != call.info.name:
        raise bad_request(
            f"the name of the object ({name}) does not match the name on the URL ({call.info.name})"
        )
    call.check_namespace(metadata)


async def patch(call: Call) -> Response:
    """Handle a PATCH request for an object."""
    return await _patch(call, "main")


async def patch_status(call: Call) -> Response:
    """Handle a PATCH request for an object's status."""
    return await _patch(call, "status")


async def _patch(call: Call, part: str) -> Response:
    check_apply_options(call)
    if is_apply(call):
        return await _apply(call, part)
    transform = patch_transform(call, call.kind)
    change = await modify(call, transform, part=part)
    return answer(call, 200, change.obj)


async def _apply(call: Call, part: str) -> Response:
    """Server-side apply: create the object, or merge into the existing one."""
    if part != "main":
        await _require_object(call)
    configuration = Configuration(call, validation_level(call))
    check_name(call, {"metadata": {"name": call.info.name, **configuration.obj["metadata"]}})
    subresource = "" if part == "main" else part

    async def transform(old: Obj | None) -> Obj:
        obj = await configuration.apply_to(old, subresource)
        strategy_of(call.kind).merged(call, obj)
        return obj

    for _ in range(ATTEMPTS_MAX):
        try:
            change = await modify(call, transform, part=part, applied=True)
            return answer(call, 200, change.obj)
        except ApiError as error:
            if error.code != 404 or part != "main":
                raise
        await _require_create(call)
        try:
            obj = await transform(None)
            check_name(call, configuration.obj)
            obj["metadata"].pop("resourceVersion", None)
            return answer(call, 201, await create_object(call, obj, applied=True))
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
    raise conflict(call.kind, call.info.name)


async def _require_object(call: Call) -> None:
    """Raise ApiError 404 unless the request's object exists."""
    watch_cache, name = call.context.watch_cache, call.info.name
    if watch_cache.cache(call.kind).get(call.namespace, name) is None:
        await watch_cache.wait_fresh()
    if watch_cache.cache(call.kind).get(call.namespace, name) is None:
        raise not_found(call.kind, name)


async def _require_create(call: Call) -> None:
    """Require the `create` permission for an update that creates an object (ApiError 403)."""
    kind = call.kind
    asked = Attributes("create", kind.group, kind.plural, "", call.namespace, call.info.name)
    decision = await call.context.authorizer.decide(call.user, asked)
    if not decision.allowed:
        raise authorize.refusal(call.user, asked, decision.reason)


def patch_transform(call: Call, kind: Kind) -> Callable[[Obj], Obj]:
    """Return the body as a patch of objects of `kind`. Raises ApiError 400 or 415."""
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
        check_name(call, decoded.obj)
        return decoded.obj

    return transform
