"""Field ownership: managedFields on every write, and server-side apply.

The rules are in `k8slite.api.apply`. This module applies them to requests. The manager is the
fieldManager parameter, or else derived from the User-Agent.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import orjson

from k8slite.api.apply import track_update
from k8slite.api.apply.ownership import Elsewhere, empty_object, is_entry
from k8slite.api.apply.server_side import apply_in_versions, change_elsewhere
from k8slite.api.apply.typed import typed_problems
from k8slite.api.encoding import yaml_codec
from k8slite.api.encoding.codec import (
    IGNORE,
    STRICT,
    WARN,
    check_depth,
    from_parsed,
    media_type,
    repetitions,
)
from k8slite.api.equality import json_equal
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj, copy, format_time
from k8slite.api.status import (
    bad_request,
    conflict,
    forbidden_field,
    invalid_kind,
    plain_internal,
    required,
)
from k8slite.apiserver.kind_table import is_custom
from k8slite.apiserver.request.call import Call, Context
from k8slite.apiserver.request.custom_versions import answer_steps, differing

APPLY_PATCH = "application/apply-patch+yaml"
MANAGER_BYTES_MAX = 128
SERVER_MANAGER = "kube-apiserver"
_UNKNOWN = "unknown"


def manager_of(call: Call) -> str:
    """Return the field manager of a request."""
    given = call.param("fieldManager")
    if given:
        return given
    program = call.request.header(b"user-agent").partition("/")[0]
    if not program.isprintable():
        program = "".join(filter(str.isprintable, program))
    return program[:MANAGER_BYTES_MAX] or _UNKNOWN


def _schema(call: Call) -> Obj | None:
    custom = call.context.kinds.custom(call.kind) if is_custom(call.kind) else None
    return None if custom is None else custom.schema


async def track(call: Call, new: Obj, old: Obj | None, subresource: str) -> None:
    """Update managedFields in `new` after a create, update or patch of `old`.

    Objects without managedFields keep none: the server itself made them. Raises ApiError 500 if a
    webhook cannot convert the object to versions that other managers used.
    """
    if old is not None:
        old = _with_owners(old, _take_managed_fields(call, new, old, subresource))
    elif "managedFields" in new["metadata"]:  # as in objects from a backup
        empty = empty_object(call.kind, new)
        if given := _take_managed_fields(call, new, empty, subresource):
            old = _with_owners(empty, given)
    if not call.context.config.track_field_owners:
        return
    if old is not None and not old["metadata"].get("managedFields"):
        return
    kind = call.kind
    versions = differing(kind, old) if old is not None else ()
    elsewhere: Elsewhere = {}
    if old is not None and versions:
        steps = change_elsewhere(kind, subresource, old, new, versions)
        elsewhere = await answer_steps(call.context, kind, steps)
    track_update(
        kind,
        old,
        new,
        manager_of(call),
        format_time(call.context.now()),
        subresource=subresource,
        schema=_schema(call),
        elsewhere=elsewhere,
    )
    entries: list[Obj] = new["metadata"].get("managedFields") or []
    for entry in entries:
        if entry.get("subresource") == "scale" or not entry.get("time"):
            entry.pop("time", None)
    entries.sort(key=lambda e: (e["operation"], e.get("time", ""), e["manager"]))


def keep_times(new: Obj, old: Obj) -> None:
    """Restore managedFields if only their timestamps differ, so that nothing is written.

    This happens, for example, if an applied atomic list lacks fields that are set by defaults.
    """
    mine = new["metadata"].get("managedFields")
    theirs = old["metadata"].get("managedFields")
    if not mine or not theirs or mine == theirs or len(mine) != len(theirs):
        return
    if json_equal(_with_owners(new, theirs), old) and _untimed(mine) == _untimed(theirs):
        new["metadata"]["managedFields"] = theirs


def _untimed(entries: list[Obj]) -> set[bytes]:
    """Return managedFields entries as a set, ignoring their timestamps and therefore order."""
    return {orjson.dumps({**each, "time": ""}, option=orjson.OPT_SORT_KEYS) for each in entries}


def _take_managed_fields(call: Call, new: Obj, old: Obj, subresource: str) -> list[Obj]:
    """Remove managedFields from `new`. Returns the old ones, or those that the client has set.

    Clients that write the whole object may change them, as kubectl does to migrate a manager from
    client-side to server-side apply. If the field is missing, the client does not know it; one
    empty entry resets it.
    """
    theirs = old["metadata"].get("managedFields") or []
    given = new["metadata"].pop("managedFields", None)
    if theirs:
        new["metadata"]["managedFields"] = theirs
    if not given or given == theirs or subresource or not call.context.config.track_field_owners:
        return theirs
    chosen = [] if given == [{}] else given if all(map(is_entry, given)) else theirs
    new["metadata"]["managedFields"] = chosen
    if not chosen:
        del new["metadata"]["managedFields"]
    return chosen


def _with_owners(obj: Obj, owners: list[Obj]) -> Obj:
    if owners == (obj["metadata"].get("managedFields") or []):
        return obj
    return {**obj, "metadata": {**obj["metadata"], "managedFields": owners}}


def track_own_status(context: Context, kind: Kind, old: Obj, new: Obj) -> None:
    """Update managedFields in `new` after the server itself has changed the status of `old`."""
    if old["metadata"].get("managedFields"):
        now = format_time(context.now())
        track_update(kind, old, new, SERVER_MANAGER, now, subresource="status")


def track_answer(call: Call, obj: Obj) -> None:
    """Set managedFields in an object that is not stored, such as a review or a token."""
    group, _, version = obj["apiVersion"].rpartition("/")
    kind = Kind(group=group, version=version, kind=obj["kind"], plural=call.kind.plural)
    manager = manager_of(call)
    now = format_time(call.context.now())
    track_update(kind, None, obj, manager, now, subresource=call.info.subresource)


def is_apply(call: Call) -> bool:
    """Return whether the request is a server-side apply."""
    return (
        call.info.verb == "patch"
        and media_type(call.request.header(b"content-type")) == APPLY_PATCH
    )


def check_apply_options(call: Call) -> None:
    """Validate the server-side apply options of a PATCH request.

    Raises ApiError 422 if fieldManager is missing, or if force is given without apply.
    """
    problems = []
    apply = is_apply(call)
    if apply and not call.param("fieldManager"):
        problems.append(required("fieldManager", "is required for apply patch"))
    if not apply and "force" in call.request.query:
        problems.append(forbidden_field("force", "may not be specified for non-apply patch"))
    if problems:
        raise invalid_kind("PatchOptions", "meta.k8s.io", "", problems)


def _check_type(kind: Kind, raw: Obj) -> None:
    """Check apiVersion and kind of an applied object. Raises ApiError 400."""
    given = str(raw.get("apiVersion") or "")
    named = str(raw.get("kind") or "")
    group, _, version = given.rpartition("/")
    if "/" in group:
        group = version = named = ""
    if (group, version, named) != (kind.group, kind.version, kind.kind):
        raise bad_request(f"invalid object type: {group}/{version}, Kind={named}")


def _check_typed(kind: Kind, raw: Obj, schema: Obj | None) -> None:
    """Check the fields against the schema. Raises ApiError 500."""
    problems = typed_problems(kind, raw, schema)
    if problems:
        metadata = raw.get("metadata") or {}
        name = f"{metadata.get('namespace', '')}/{metadata.get('name', '')}"
        what = f"{name}; {kind.group}/{kind.version}, Kind={raw.get('kind', '')}"
        raise plain_internal(f"failed to create typed patch object ({what}): {problems}")


def _load(body: bytes, repeated: list[str]) -> Any:
    """Parse YAML. Most bodies are JSON, which the JSON parser reads a hundred times faster.

    Raises YamlError, ApiError 400.
    """
    if body[:1] == b"{":
        with suppress(orjson.JSONDecodeError):
            given = orjson.loads(body)
            check_depth(given, body)
            if not repetitions(body, given):
                return given
    return yaml_codec.load(body, repeated, is_manifest=True)


class Configuration:
    """The body of an apply request: the fields that one manager wants to own."""

    def __init__(self, call: Call, level: str, kind: Kind | None = None) -> None:
        """Parse the body of an apply request. Raises ApiError 400.

        `kind` is the body's kind, if it differs from the request's.
        """
        self._kind = kind or call.kind
        repeated: list[str] = []
        self._schema = _schema(call) if kind is None else None
        try:
            raw = _load(call.request.body, repeated)
        except yaml_codec.YamlError as error:
            why = f"error converting YAML to JSON: {error}"
            raise bad_request(f"error decoding patch: {why}") from None
        raw = {} if raw is None else raw
        if not isinstance(raw, dict):
            found = "array" if isinstance(raw, list) else "string"
            why = (
                f"error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {found} into"
                " Go value of type map[string]interface {}"
            )
            raise bad_request(f"error decoding patch: {why}")
        _check_type(self._kind, raw)
        metadata = raw.get("metadata")
        if isinstance(metadata, dict) and "managedFields" in metadata:
            raise bad_request("metadata.managedFields must be nil")
        _check_typed(self._kind, raw, self._schema)
        decoded = from_parsed(copy(raw), self._kind, level)
        self._refused = repeated if level == STRICT else []
        for warning in [*decoded.warnings, *repeated] if level == WARN else ():
            call.warn(warning)
        self.obj = decoded.obj
        if (metadata or {}).get("name") == "":  # unlike a missing name, it is refused
            self.obj["metadata"]["name"] = ""
        # Applying an empty map or list means owning it. So the original body is merged, and only
        # the result is normalised.
        identity = {key: decoded.obj[key] for key in ("apiVersion", "kind")}
        metadata = {**(raw.get("metadata") or {}), "name": call.info.name}
        self._raw = {**raw, **identity, "metadata": metadata}
        self._call = call

    async def apply_to(self, live: Obj | None, subresource: str = "") -> Obj:
        """Merge into `live`; None creates the object. Raises ApiError 409 for conflicts."""
        call = self._call
        uid = self._raw["metadata"].get("uid")
        if live is None and uid:
            why = f"uid mismatch: the provided object specified uid {uid}, and no existing object"
            raise conflict(call.kind, call.info.name, f"{why} was found")
        steps = apply_in_versions(
            self._kind,
            live,
            copy(self._raw),
            manager_of(call),
            format_time(call.context.now()),
            force=call.flag("force"),
            subresource=subresource,
            schema=self._schema,
            differing=differing(self._kind, live) if live is not None else (),
        )
        merged = await answer_steps(call.context, self._kind, steps)
        if self._refused:
            lines = "".join(f"\n  {each}" for each in self._refused)
            why = f"error converting YAML to JSON: yaml: unmarshal errors:{lines}"
            raise bad_request(f"error strict decoding YAML: {why}")
        return from_parsed(merged, self._kind, IGNORE).obj
