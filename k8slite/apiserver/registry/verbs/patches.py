"""Turns patch bodies of all types into functions from the old to the new object."""

from __future__ import annotations

from collections.abc import Callable

import orjson

from k8slite.api.encoding.codec import check_depth, go_syntax_error, repetitions
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.patch import json_patch, merge_patch, strategic_merge_patch
from k8slite.api.schema import type_of
from k8slite.api.status import (
    bad_request,
    quote,
    too_large,
    unknown_format,
    unsupported_media_type,
)

JSON_PATCH = "application/json-patch+json"
MERGE_PATCH = "application/merge-patch+json"
STRATEGIC_PATCH = "application/strategic-merge-patch+json"
_OPERATIONS_MAX = 10_000
Patch = Callable[[Obj], Obj]


def apply_patch(kind: Kind, media: str, body: bytes, of: Kind | None = None) -> Patch:
    """Return a function that patches an object. `of` is the kind named in errors, if not `kind`.

    Raises ApiError 400, 415 or 422; so does the function.
    """
    if type_of(of or kind) is None and media not in (JSON_PATCH, MERGE_PATCH):
        raise unknown_format((JSON_PATCH, MERGE_PATCH, "application/apply-patch+yaml"))
    if media not in (JSON_PATCH, MERGE_PATCH, STRATEGIC_PATCH):
        raise unsupported_media_type()
    try:
        given = orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise bad_request(f"error decoding patch: {go_syntax_error(body, error)}") from None
    check_depth(given, body)
    wanted = "[]handlers.jsonPatchOp" if media == JSON_PATCH else "map[string]interface {}"
    if not isinstance(given, list if media == JSON_PATCH else dict):
        found = _JSON_TYPES.get(type(given), "null")
        why = f"json: cannot unmarshal {found} into Go value of type {wanted}"
        raise bad_request(f"error decoding patch: {why}")
    if isinstance(given, list):
        if len(given) > _OPERATIONS_MAX:
            text = f"The allowed maximum operations in a JSON patch is {_OPERATIONS_MAX}, got"
            raise too_large(f"{text} {len(given)}")
        return lambda old: json_patch(old, given)
    if media == MERGE_PATCH:
        return lambda old: merge_patch(old, given)
    # The patch is merged into an object whose kind is already known.
    types = [k for k in ("apiVersion", "kind") if isinstance(given.get(k), str)]
    changes = {k: v for k, v in given.items() if k not in types}
    return lambda old: strategic_merge_patch(kind, old, changes)


_OPERATION_FIELDS = ("op", "path", "from", "value")


def strict_problems(media: str, body: bytes) -> list[str]:
    """Return the strict decoding errors of the patch itself: duplicate and unknown fields."""
    given = orjson.loads(body)
    found = repetitions(body, given)
    if media != JSON_PATCH:
        return found
    for i, operation in enumerate(given):
        if isinstance(operation, dict):
            unknown = (name for name in operation if name not in _OPERATION_FIELDS)
            found += ["unknown field " + quote(f"[{i}].{name}") for name in unknown]
    return [f"json patch {each}" for each in found]


_JSON_TYPES = {dict: "object", list: "array", str: "string", int: "number", float: "number"} | {
    bool: "bool"
}
