"""Converts custom resources between versions, if necessary with a webhook.

Objects are stored in one version. They are converted when they are read in another one: many
objects in one call, and the results are kept with the entries. Errors have the wording of
kube-apiserver's converter.

Objects that are older than their definition are adapted to the current schema: unknown fields are
pruned and new defaults are applied.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Any, TypeVar

import trio

from k8slite.api.apply.server_side import Seen, Steps
from k8slite.api.apply.shapes import shape_of
from k8slite.api.custom.shape import apply_schema_defaults, prune
from k8slite.api.custom_kinds import CustomKind
from k8slite.api.equality import json_equal
from k8slite.api.kinds import Kind, by_path
from k8slite.api.meta import Obj, copy
from k8slite.api.status import ApiError, resource_not_found
from k8slite.apiserver.identity import new_uid
from k8slite.apiserver.kind_table import is_custom
from k8slite.apiserver.objects import decode_body, encode
from k8slite.apiserver.outbound.backends import ANSWER_BYTES_MAX, BackendError
from k8slite.apiserver.request.call import Context
from k8slite.apiserver.request.negotiation import read
from k8slite.apiserver.request.webhook_reviews import ask_for_review
from k8slite.apiserver.versions.conversion import from_stored, is_stored_version, to_stored
from k8slite.apiserver.watching.entry import Entry

T = TypeVar("T")
BATCH_OBJECTS = 500
BATCH_BYTES = ANSWER_BYTES_MAX // 4
"""Objects may grow in the conversion."""
TIMEOUT_SECONDS = 30
_REVIEW = "ConversionReview"
_GROUP = "apiextensions.k8s.io"
_VERSIONS = ("v1", "v1beta1")
_KEPT = ("labels", "annotations")
"""The metadata that a webhook may change."""


class _ConversionError(Exception):
    """Raised when a conversion fails. The message is appended to `conversion webhook for KIND`."""


def is_outdated(kind: Kind, entry: Entry) -> bool:
    """Return whether the object would now be stored in another version or with other fields."""
    return entry.reshaped or bool(
        kind.stored_as and entry.version and entry.version != kind.stored_as
    )


async def prepare(context: Context, kind: Kind, entries: Iterable[Entry]) -> None:
    """Convert entries so that `negotiation.read` can decode them. Raises ApiError 500."""
    if is_custom(kind):
        entries = list(entries)
        for start in range(0, len(entries), BATCH_OBJECTS):
            if start:
                await trio.lowlevel.checkpoint()  # after a schema change, an object takes half a ms
            with_current_schema(context, kind, entries[start : start + BATCH_OBJECTS])
    if not kind.stored_as:
        return
    pending = [
        entry
        for entry in entries
        if (entry.version or kind.stored_as) != kind.api_version
        and (kind.version not in entry.converted or entry.converted[kind.version][0] is not kind)
    ]
    largest = max((len(entry.body) for entry in pending), default=1)
    size = max(1, min(BATCH_OBJECTS, BATCH_BYTES // largest))
    for start in range(0, len(pending), size):
        batch = pending[start : start + size]
        objects = [_as_stored(kind, entry) for entry in batch]
        made = await _convert(context, kind, objects, kind.api_version)
        for entry, obj in zip(batch, made, strict=True):
            entry.converted = {**entry.converted, kind.version: (kind, obj)}


def with_current_schema(context: Context, kind: Kind, entries: Iterable[Entry]) -> Iterable[Entry]:
    """Return the entries, adapting in place any that predate their CRD's current schema."""
    custom = context.kinds.custom(kind) if is_custom(kind) else None
    if custom is None:
        return entries
    entries = list(entries)
    for entry in entries:
        if entry.revision > custom.revision and not kind.stored_as:
            continue  # written with this schema
        schema = custom.schemas.get(entry.version)
        if schema is not None and entry.read_by is not schema:
            entry.restore()
            obj = copy(entry.parsed())
            prune(schema, obj, [])
            with suppress(ApiError):  # too large: served as stored, so that it can be deleted
                apply_schema_defaults(schema, obj)
                if not json_equal(obj, entry.parsed()):
                    entry.reshape(encode(obj, api_version=entry.version))
            entry.read_by = schema
    return entries


def _as_stored(kind: Kind, entry: Entry) -> Obj:
    obj = decode_body(entry.body, kind)
    obj["apiVersion"] = entry.version or kind.stored_as
    return obj


async def in_version(context: Context, asked: Kind, wanted: Kind, obj: Obj) -> Obj:
    """Return a copy of an object, converted to another version. Raises ApiError 500."""
    if asked.stored_as:
        return (await _convert(context, asked, [copy(obj)], wanted.api_version))[0]
    return from_stored(wanted, copy(to_stored(asked, copy(obj))))


def differing(kind: Kind, obj: Obj) -> set[str]:
    """Return the apiVersions in managedFields whose field names may differ from those in this
    version.
    """
    found = set()
    for entry in obj["metadata"].get("managedFields") or ():
        version = entry.get("apiVersion", "")
        if version != kind.api_version and version not in found:
            other = _built_in(kind, version)
            is_converted = other and not (is_stored_version(kind) and is_stored_version(other))
            if is_converted or _has_owners_by_version(kind):
                found.add(version)
    return found


def _has_owners_by_version(kind: Kind) -> bool:
    """Return whether a custom kind's versions differ in their fields, or in who owns the status."""
    return bool(kind.stored_as) or (is_custom(kind) and "status" in kind.subresources)


def _built_in(kind: Kind, api_version: str) -> Kind | None:
    group, _, version = api_version.rpartition("/")
    return by_path(group, version, kind.plural)


async def _seen_in(context: Context, kind: Kind, obj: Obj, api_version: str) -> Seen | None:
    """Convert an object to another version; None if that version no longer exists. Raises ApiError
    500.
    """
    if is_custom(kind):
        schema = definition_of(context, kind).schemas.get(api_version)
        if schema is None:
            return None
        # Pruning would lose fields of the object's own version when it is converted back.
        (obj,) = await _convert(context, kind, [copy(obj)], api_version, prunes=False)
        return Seen(shape_of(kind, schema), obj)
    now = _built_in(kind, obj["apiVersion"])
    then = _built_in(kind, api_version)
    if now is None or then is None:
        return None
    return Seen(shape_of(then), from_stored(then, copy(to_stored(now, copy(obj)))))


async def answer_steps(context: Context, kind: Kind, steps: Steps[T]) -> T:
    """Run the steps, converting each object that they yield. Raises ApiError."""
    answer: Seen | None = None
    try:
        while True:
            obj, api_version = steps.send(answer)
            answer = await _seen_in(context, kind, obj, api_version)
    except StopIteration as end:
        found: T = end.value
        return found


async def stored_value(context: Context, kind: Kind, obj: Obj) -> bytes:
    """Encode an object for the store. Raises ApiError 500."""
    if not is_custom(kind):
        return encode(to_stored(kind, obj))
    custom = definition_of(context, kind)
    if kind.stored_as:
        obj = (await _convert(context, kind, [copy(obj)], custom.storage))[0]
    return encode(obj, api_version=custom.storage)


async def as_read(context: Context, kind: Kind, obj: Obj, value: bytes, revision: int) -> Obj:
    """Return a written object as a later read would show it. Raises ApiError 500.

    It has the stored version's defaults, and lacks the fields that this version cannot hold.
    """
    if kind.stored_as in ("", kind.api_version):
        return obj
    entry = Entry.of("", revision, value)
    await prepare(context, kind, (entry,))
    return read(kind, entry)


async def changes_nothing(context: Context, kind: Kind, new: Obj, old: Obj, entry: Entry) -> bool:
    """Return whether writing `new` would store what `entry` has. `old` is the entry as read."""
    if is_outdated(kind, entry):
        return False
    if kind.stored_as in ("", kind.api_version) or definition_of(context, kind).conversion:
        return json_equal(new, old)
    # Without a webhook, each version drops the fields that it lacks.
    (stored,) = await _convert(context, kind, [copy(new)], kind.stored_as)
    return json_equal(stored, _as_stored(kind, entry))


async def as_if_stored(context: Context, kind: Kind, obj: Obj) -> Obj:
    """Return the result of a dry run, which equals that of the write. Raises ApiError 500."""
    if kind.stored_as in ("", kind.api_version):
        return obj
    shown = await as_read(context, kind, obj, await stored_value(context, kind, obj), 0)
    shown["metadata"].pop("resourceVersion", None)
    if version := obj["metadata"].get("resourceVersion"):
        shown["metadata"]["resourceVersion"] = version
    return shown


def definition_of(context: Context, kind: Kind) -> CustomKind:
    found = context.kinds.custom(kind)
    if found is None:  # the definition was deleted during the request
        raise resource_not_found()
    return found


async def _convert(
    context: Context, kind: Kind, objects: list[Obj], wanted: str, *, prunes: bool = True
) -> list[Obj]:
    """Convert all objects that are in other versions. Raises ApiError 500."""
    custom = definition_of(context, kind)
    others = [obj for obj in objects if obj["apiVersion"] != wanted]
    if not others:
        return objects
    if custom.conversion is None:
        made = iter([{**obj, "apiVersion": wanted} for obj in others])
    else:
        made = iter(await _ask(context, custom, custom.conversion, others, wanted))
    schema = custom.schemas.get(wanted)
    result = []
    for obj in objects:
        if obj["apiVersion"] != wanted:
            obj = next(made)
            if prunes and schema is not None:
                prune(schema, obj, [])
        result.append(obj)
    return result


async def _ask(
    context: Context, custom: CustomKind, webhook: Obj, objects: list[Obj], wanted: str
) -> list[Obj]:
    uid = new_uid(context.host.rng)
    head = f"conversion webhook for {objects[0]['apiVersion']}, Kind={custom.kind.kind}"
    try:
        response = await _exchange(context, webhook, uid, objects, wanted)
        made = _converted(response)
        if len(made) != len(objects):
            raise _ConversionError(f"returned {len(made)} objects, expected {len(objects)}")
        return [_checked(index, old, made[index], wanted) for index, old in enumerate(objects)]
    except _ConversionError as error:
        raise ApiError(500, "", f"{head} {error}") from None


async def _exchange(
    context: Context, webhook: Obj, uid: str, objects: list[Obj], wanted: str
) -> Obj:
    """Call the webhook and return its ConversionResponse. Raises _ConversionError."""
    accepted = webhook.get("conversionReviewVersions") or ["v1"]
    version = next((v for v in accepted if v in _VERSIONS), None)
    if version is None:
        raise _ConversionError("failed: no supported conversion review versions")
    frame = {"kind": _REVIEW, "apiVersion": f"{_GROUP}/{version}"}
    request = {"uid": uid, "desiredAPIVersion": wanted, "objects": objects}
    review = {**frame, "request": request}
    config = webhook.get("clientConfig") or {}
    try:
        answer = await ask_for_review(context, config, review, TIMEOUT_SECONDS)
    except BackendError as error:
        raise _ConversionError(f"failed: {error}") from None
    return _read(answer, frame, uid, strict=version == "v1")


def _read(review: Obj, frame: Obj, uid: str, *, strict: bool) -> Obj:
    if strict and any(review.get(key) != value for key, value in frame.items()):
        raise _ConversionError(
            f"failed: expected webhook response of {frame['apiVersion']}, Kind={frame['kind']}, "
            f"got {review.get('apiVersion')}, Kind={review.get('kind')}"
        )
    response = review.get("response")
    if not isinstance(response, dict):
        raise _ConversionError("failed: no response provided")
    if strict and response.get("uid") != uid:
        raise _ConversionError(
            f'failed: expected response.uid="{uid}", got "{response.get("uid", "")}"'
        )
    return response


def _converted(response: Obj) -> list[Any]:
    result = response.get("result") or {}
    if not isinstance(result, dict):
        raise _ConversionError("failed: response.result is no object")
    if result.get("status") != "Success":
        status = result.get("status", "")
        told = result.get("message") or f"response.result.status was '{status}', not 'Success'"
        raise _ConversionError(f"failed: {told}")
    return list(response.get("convertedObjects") or ())


def _checked(index: int, old: Obj, new: Any, wanted: str) -> Obj:
    """Validate a converted object and restore its metadata. Raises _ConversionError."""
    if not isinstance(new, dict):
        raise _ConversionError("returned invalid object: it is no object")
    place = f"returned invalid object at index {index}"
    if new.get("apiVersion") != wanted:
        received = new.get("apiVersion", "")
        raise _ConversionError(
            f"{place}: invalid groupVersion (expected {wanted}, received {received})"
        )
    if new.get("kind") != old["kind"]:
        received = new.get("kind", "")
        raise _ConversionError(
            f"{place}: invalid kind (expected {old['kind']}, received {received})"
        )
    metadata = new.get("metadata")
    if not isinstance(metadata, dict):
        raise _ConversionError("returned invalid metadata: invalid metadata of converted object")
    for word, key in (("name", "name"), ("namespace", "namespace"), ("UID", "uid")):
        before = old["metadata"].get(key, "")
        after = metadata.get(key, "")
        if before != after:
            raise _ConversionError(
                f"returned invalid object: must have the same {word}: {before} != {after}"
            )
    restored = {key: value for key, value in old["metadata"].items() if key not in _KEPT}
    for key in _KEPT:
        if metadata.get(key) is None:
            continue
        if not isinstance(metadata[key], dict):
            raise _ConversionError(f"returned invalid metadata: {key} are no map")
        if not all(isinstance(value, str) for value in metadata[key].values()):
            raise _ConversionError(f"returned invalid metadata: {key} must be strings")
        restored[key] = metadata[key]
    return {**new, "metadata": restored}
