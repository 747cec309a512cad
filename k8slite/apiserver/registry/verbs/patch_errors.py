"""Errors for patches whose result is not a valid object of the kind."""

from __future__ import annotations

from typing import Any

import orjson

from k8slite.api.encoding.normalise import WrongType
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.schema import Type, type_of
from k8slite.api.status import ApiError, go_json, go_text, invalid_kind, invalid_value
from k8slite.apiserver.registry.verbs.patches import JSON_PATCH, STRATEGIC_PATCH


def refusal(kind: Kind, error: ApiError, media: str, body: bytes, patched: Obj) -> ApiError:
    """Return the response for a patched object that could not be decoded.

    `error` is the decoding error.

    For a strategic merge patch, kube-apiserver sets field by field and shows the patch. For other
    types it decodes the result and shows that.
    """
    cause = error.__cause__
    given = orjson.loads(body)
    if media == STRATEGIC_PATCH:
        shown = go_text(given)
    else:
        touched = _paths(given) if media == JSON_PATCH else given
        shown = go_json(_in_go_order(type_of(kind), patched, touched))
    if media == STRATEGIC_PATCH and isinstance(cause, WrongType):
        why = _not_put(cause)
    else:
        _, said, why = error.message.partition(f" a {kind.kind}: ")
        why = why if said else error.message
    return invalid_kind("", "", "", [invalid_value("patch", shown, why)])


def _paths(operations: list[Obj]) -> Obj:
    """Return the maps that the operations of a JSON patch traverse, as a tree."""
    tree: Obj = {}
    for operation in operations:
        node = tree
        for step in operation["path"].split("/")[1:-1]:
            node = node.setdefault(step, {})
    return tree


def _in_go_order(type_: Type | None, value: Any, touched: Any) -> Any:
    """Order the keys as Go prints them: sorted in patched maps, else in the type's field order."""
    if isinstance(value, list):
        given = touched if isinstance(touched, dict) else {}
        return [_in_go_order(type_, item, given.get(str(i))) for i, item in enumerate(value)]
    if not isinstance(value, dict):
        return value
    names = [] if type_ is None or isinstance(touched, dict) else list(type_.fields)
    keys = [n for n in names if n in value] + sorted(value.keys() - set(names))
    fields = {} if type_ is None else type_.fields
    out = {}
    for key in keys:
        field = fields.get(key)
        inner = field.type if field is not None and field.code == "@" else None
        deeper = touched.get(key) if isinstance(touched, dict) else None
        out[key] = _in_go_order(inner, value[key], deeper)
    return out


_KINDS = {"string": "string", "bool": "bool", "array": "slice", "object": "map"}
_SCALARS = ("string", "bool")


def _not_put(error: WrongType) -> str:
    what = error.what.partition(" ")[0]
    number = "float64" if "." in error.what or "e" in error.what.partition(" ")[2] else "int64"
    kind = _KINDS.get(what, number)
    target = error.go_type.removeprefix("*")
    if target.startswith("[]"):
        return f"cannot restore slice from {kind}"
    if target.startswith("map["):
        return f"cannot restore map from {kind}"
    if "." in target:
        return f"cannot restore struct from: {kind}"
    numeric = target not in _SCALARS
    if kind in ("int64", "float64") and (numeric or (kind == "int64" and target == "string")):
        return f"cannot convert {kind} to {target}"
    return f"unrecognized type: {target}"
