"""The subresource scale (autoscaling/v1 Scale) of workloads and custom resources."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Any, NamedTuple

import orjson

from k8slite.api.apply import give_owners_back, take_owners, track_update
from k8slite.api.apply.ownership import without_owners
from k8slite.api.encoding.codec import SCALE, from_parsed, media_type
from k8slite.api.kinds import Column, Kind
from k8slite.api.meta import Obj, copy, format_time
from k8slite.api.selectors import SelectorError, from_object, value_at
from k8slite.api.status import internal, invalid_kind, invalid_value
from k8slite.apiserver.admission.chain import admit_part
from k8slite.apiserver.admission.dynamic.attributes import UPDATE
from k8slite.apiserver.http.message import Response
from k8slite.apiserver.kind_table import is_custom
from k8slite.apiserver.registry.verbs import writes
from k8slite.apiserver.registry.verbs.managed_fields import (
    Configuration,
    check_apply_options,
    is_apply,
    manager_of,
)
from k8slite.apiserver.registry.verbs.modify import Transform, modify
from k8slite.apiserver.registry.verbs.patches import apply_patch
from k8slite.apiserver.registry.verbs.reads import find
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.custom_versions import prepare
from k8slite.apiserver.request.negotiation import negotiate, read

SCALE_KIND = Kind(
    group="autoscaling",
    version="v1",
    kind="Scale",
    plural="scales",
    columns=(
        Column("Name", "string", "", 0),
        Column("Desired", "integer", "", 0),
        Column("Available", "integer", "", 0),
        Column("Age", "string", "", 0),
    ),
)
_PLAIN_SELECTOR = "replicationcontrollers"
_COPIED = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")


class _Paths(NamedTuple):
    """The fields of a workload that a Scale shows (dotted paths)."""

    wanted: str = ".spec.replicas"
    seen: str = ".status.replicas"
    selector: str = ""


_BUILT_IN = _Paths()


def _paths(call: Call) -> _Paths:
    custom = call.context.kinds.custom(call.kind) if is_custom(call.kind) else None
    if custom is None or custom.scale is None:
        return _BUILT_IN
    scale = custom.scale
    return _Paths(
        scale["specReplicasPath"],
        scale["statusReplicasPath"],
        scale.get("labelSelectorPath", ""),
    )


def _find(obj: Obj, path: str) -> Any:
    return value_at(obj, path.strip("."))


def _selector(kind: Kind, obj: Obj, paths: _Paths) -> str:
    """Return the label selector as text."""
    if paths.selector:
        return str(_find(obj, paths.selector) or "")
    chosen = (obj.get("spec") or {}).get("selector")
    if kind.resource == _PLAIN_SELECTOR:
        return ",".join(f"{k}={v}" for k, v in sorted((chosen or {}).items()))
    try:
        return "" if chosen is None else str(from_object(chosen))
    except SelectorError:
        return ""


def to_scale(kind: Kind, obj: Obj, paths: _Paths = _BUILT_IN) -> Obj:
    """Return the Scale of a workload."""
    replicas = _find(obj, paths.wanted)
    status: Obj = {"replicas": _find(obj, paths.seen) or 0}
    text = _selector(kind, obj, paths)
    if text:
        status["selector"] = text
    metadata = obj["metadata"]
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {key: metadata[key] for key in _COPIED if key in metadata},
        "spec": {"replicas": replicas} if replicas else {},
        "status": status,
    }


def _answer(call: Call, obj: Obj) -> Response:
    form = negotiate(call)
    scale = to_scale(call.kind, obj, _paths(call))
    return form.response(200, form.value(SCALE_KIND, scale, call.context.now()))


async def get_scale(call: Call) -> Response:
    """Handle GET .../scale."""
    entry = await find(call)
    await prepare(call.context, call.kind, (entry,))
    obj = read(call.kind, entry)
    wanted = _paths(call).wanted
    if is_custom(call.kind) and _find(obj, wanted) is None:
        raise internal(f'the spec replicas field "{wanted}" does not exist')
    return _answer(call, obj)


async def put_scale(call: Call) -> Response:
    """Handle PUT .../scale."""
    given = writes.read_as(call, SCALE)
    return await _change(call, lambda scale: copy(given))


async def patch_scale(call: Call) -> Response:
    """Handle PATCH .../scale."""
    media = media_type(call.request.header(b"content-type"))
    check_apply_options(call)
    if is_apply(call):
        wanted = Configuration(call, writes.validation_level(call), SCALE_KIND)
        return await _change(call, lambda scale: wanted.apply_to(scale, "scale"), applied=True)
    apply = apply_patch(SCALE_KIND, media, call.request.body, call.kind)

    def transform(scale: Obj) -> Obj:
        patched = apply(scale)
        level = writes.validation_level(call)
        decoded = from_parsed(patched, SCALE, level, body=orjson.dumps(patched))
        for warning in decoded.warnings:
            call.warn(warning)
        return decoded.obj

    return await _change(call, transform)


def _replicas(scale: Obj) -> int:
    return int((scale.get("spec") or {}).get("replicas") or 0)


def _validate(scale: Obj) -> None:
    if (replicas := _replicas(scale)) < 0:
        problem = invalid_value("spec.replicas", replicas, "must be greater than or equal to 0")
        raise invalid_kind("Scale", "autoscaling", scale["metadata"].get("name", ""), [problem])


async def _change(call: Call, transform: Transform, *, applied: bool = False) -> Response:
    kind = call.kind
    paths = _paths(call)
    replicas_field = tuple(f"f:{name}" for name in paths.wanted.strip(".").split("."))

    async def scaled(old: Obj) -> Obj:
        before = to_scale(kind, old, paths)
        take_owners(before, old, replicas_field)
        made = transform(copy(before if applied else without_owners(before)))
        scale = await made if isinstance(made, Awaitable) else made
        writes.check_name(call, scale)
        if not applied and before["metadata"].get("managedFields"):
            manager = manager_of(call)
            now = format_time(call.context.now())
            track_update(SCALE_KIND, before, scale, manager, now, subresource="scale")
        await admit_part(call, SCALE, scale, before, operation=UPDATE, validate=_validate)
        give_owners_back(scale, old, replicas_field, kind.api_version)
        *parents, last = paths.wanted.strip(".").split(".")
        inner = old
        for name in parents:
            inner = inner.setdefault(name, {})
        inner[last] = _replicas(scale)
        for field in ("resourceVersion", "uid"):
            if scale["metadata"].get(field):
                old["metadata"][field] = scale["metadata"][field]
        return old

    change = await modify(call, scaled, part="scale", applied=True)
    return _answer(call, change.obj)
