"""Strategic merge patch: lists are merged by the keys in the schema.

Directives: `$patch: replace | delete | merge`, `$deleteFromPrimitiveList/x`, `$setElementOrder/x`,
`$retainKeys`. Behaves like k8s.io/apimachinery/pkg/util/strategicpatch: fields without a merge
strategy are replaced, null deletes, and new list items are appended unless `$setElementOrder` says
otherwise.
"""

from __future__ import annotations

from collections import deque
from typing import Any

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj, copy
from k8slite.api.schema import Field, Type, type_of
from k8slite.api.status import (
    ApiError,
    bad_request,
    go_text,
    plain_internal,
)

_PATCH = "$patch"
_RETAIN = "$retainKeys"
_DELETE_PRIMITIVE = "$deleteFromPrimitiveList/"
_ORDER = "$setElementOrder/"


def strategic_merge_patch(kind: Kind, obj: Obj, patch: Any) -> Obj:
    """Apply a strategic merge patch and return the result.

    `obj` is not modified, but the result shares its unchanged parts.

    Raises ApiError (400 bad directive).
    """
    type_ = type_of(kind)
    assert type_ is not None, "custom resources have no such patches"
    if not isinstance(patch, dict):
        raise bad_request(
            "error decoding patch: json: cannot unmarshal the patch into Go value of type"
            " map[string]interface {}"
        )
    return _merge_map(type_, obj, copy(patch))


def _failed(message: str) -> ApiError:
    """Build a plain 500 error, which is how upstream reports most patch failures."""
    return plain_internal(message)


def _bad_format(directive: str) -> ApiError:
    return bad_request(f"invalid patch format of {directive}")


def _unknown_directive(patch: Obj) -> ApiError:
    return _failed(f"unknown patch type: {go_text(patch[_PATCH])} in map: {go_text(patch)}")


def _merge_map(type_: Type | None, original: Obj, patch: Obj) -> Obj:
    """Merge `patch` into `original`. `type_` is None for a map or for schemaless data."""
    if _PATCH in patch:
        if patch[_PATCH] == "replace":
            return {k: v for k, v in patch.items() if k != _PATCH}
        if patch[_PATCH] == "delete":
            return {}
        raise _unknown_directive(patch)
    original = dict(original)
    _retain_keys(original, patch)
    _merge_in_order(type_, original, patch)
    for key, value in patch.items():
        if key.startswith(_DELETE_PRIMITIVE):
            _delete_primitives(original, key[len(_DELETE_PRIMITIVE) :], value)
        elif value is None:
            original.pop(key, None)
        elif key in original and isinstance(value, dict) and isinstance(original[key], dict):
            field = type_.fields.get(key) if type_ is not None else None
            original[key] = _merge_dict(field, original[key], value)
        elif key in original and isinstance(value, list) and isinstance(original[key], list):
            field = type_.fields.get(key) if type_ is not None else None
            original[key] = _merge_list(field, original[key], value)
        else:
            _put(original, key, value)
    return original


def _merge_dict(field: Field | None, original: Obj, value: Obj) -> Obj:
    if field is not None and "replace" in field.patch_strategy.split(","):
        return value
    inner = field.type if field is not None and field.code == "@" and not field.shape else None
    return _merge_map(inner, original, value)


def _put(target: Obj, key: str, value: Any) -> None:
    """Add a new value. Values with directives are dropped, as there is nothing to change."""
    value = _without_nulls(value)
    if _is_marked(value):
        target.pop(key, None)
    else:
        target[key] = _without_marked(value)


def _is_marked(value: Any) -> bool:
    return isinstance(value, dict) and _PATCH in value


def _without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {k: _without_nulls(v) for k, v in value.items() if v is not None}
    return list(map(_without_nulls, value)) if isinstance(value, list) else value


def _without_marked(value: Any) -> Any:
    if isinstance(value, dict):
        return {k: _without_marked(v) for k, v in value.items() if not _is_marked(v)}
    if isinstance(value, list):
        return [_without_marked(v) for v in value if not _is_marked(v)]
    return value


def _retain_keys(original: Obj, patch: Obj) -> None:
    if _RETAIN not in patch:
        return
    keys = patch.pop(_RETAIN)
    if not isinstance(keys, list):
        raise _bad_format("retainKeys")
    keys = {key for key in keys if isinstance(key, str)}
    for key, value in patch.items():
        directive = key.startswith((_DELETE_PRIMITIVE, _ORDER))
        if value is not None and key not in keys and not directive:
            raise _bad_format("retainKeys")
    for key in [k for k in original if k not in keys]:
        del original[key]


def _delete_primitives(original: Obj, name: str, doomed: Any) -> None:
    if isinstance(original.get(name), list) and isinstance(doomed, list):
        gone = set(map(repr, doomed))
        original[name] = [v for v in original[name] if repr(v) not in gone]


def _merge_in_order(type_: Type | None, original: Obj, patch: Obj) -> None:
    """Merge the lists for which the patch specifies an order, and remove them from the patch."""
    for name in [k[len(_ORDER) :] for k in patch if k.startswith(_ORDER)]:
        order = patch.pop(_ORDER + name)
        changes = patch.pop(name, None)
        field = type_.fields.get(name) if type_ is not None else None
        before = original.get(name)
        for value in (order, before, changes):
            if value is not None and not isinstance(value, list):
                got = "map[string]interface {}" if isinstance(value, dict) else "string"
                raise _failed(f"expected a []interface {{}}, but received a {got}")
        if order is None or field is None or (before is None and changes is None):
            continue
        _check_order(field.merge_key, changes or [], order)
        if before is None:
            merged: list[Any] = _without_marked(changes)
        else:
            merged = _merge_list(field, before, changes) if changes is not None else before
        original[name] = _ordered(field, merged, order, before or [])


def _check_order(key: str, changes: list[Any], order: list[Any]) -> None:
    """Check that the patched items appear in the order directive, and in the same order."""
    wanted = iter([_identity(key, item) for item in order])
    kept = [item for item in changes if not _is_marked(item)]
    if order and not all(_identity(key, item) in wanted for item in kept):
        raise _failed(
            f"The order in patch list:\n{go_text(changes)}\n doesn't match {_ORDER[:-1]} list:\n"
            f"{go_text(order)}\n"
        )


def _identity(key: str, item: Any) -> str:
    if not key:
        return repr(item)
    if not isinstance(item, dict):
        raise _failed(f"expected a map[string]interface {{}}, but received a {_go_type(item)}")
    if key not in item:
        raise _failed(f"map: {go_text(item)} does not contain declared merge key: {key}")
    return repr(item[key])


def _go_type(value: Any) -> str:
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, list):
        return "[]interface {}"
    return "string" if isinstance(value, str) else "int64" if isinstance(value, int) else "float64"


def _merge_list(field: Field | None, original: list[Any], patch: list[Any]) -> list[Any]:
    if field is None or "merge" not in field.patch_strategy.split(","):
        return patch
    if not original and not patch:
        return original
    key = field.merge_key
    if len({type(item) for item in (*original, *patch)}) > 1:
        shown = go_text([original, patch])
        raise _failed(f"list element types are not identical: {shown}")
    if not key:
        merged = list(dict.fromkeys(map(_scalar, original + patch)))
        return _ordered(field, merged, patch, original)
    items, changes = _directed(key, list(original), patch)
    before = list(items)
    places: dict[str, int] = {}
    for i, item in enumerate(items):
        places.setdefault(repr(item.get(key)), i)
    for element in changes:
        at = places.setdefault(_identity(key, element), len(items))
        if at == len(items):
            items.append(element)
        else:
            items[at] = _merge_map(field.type, items[at], element)
    return _ordered(field, items, changes, before)


def _scalar(value: Any) -> Any:
    if isinstance(value, list):
        raise ApiError(422, "", "lists of lists are not supported", {})
    return value


def _directed(key: str, original: list[Any], patch: list[Any]) -> tuple[list[Any], list[Any]]:
    """Apply the directives in list items. Returns what remains of both lists."""
    replace = False
    doomed = set()
    for element in filter(_is_marked, patch):
        if element[_PATCH] == "delete":
            doomed.add(_identity(key, element))
        elif element[_PATCH] == "replace":
            replace = True
        elif element[_PATCH] == "merge":
            raise _failed("merging lists cannot yet be specified in the patch")
        else:
            raise _unknown_directive(element)
    plain = [element for element in patch if not _is_marked(element)]
    return (
        (plain, []) if replace else ([i for i in original if repr(i.get(key)) not in doomed], plain)
    )


def _ordered(field: Field, merged: list[Any], order: list[Any], before: list[Any]) -> list[Any]:
    """Return the order of a merged list, as in strategicpatch.

    Items in `order` have that order. Items that only the server has keep their relative order, and
    each is placed before the first item of `order` that followed it on the server. New items of
    `order` come first.
    """
    key = field.merge_key
    wanted = {_identity(key, item): i for i, item in enumerate(order)}
    named = [item for item in merged if _identity(key, item) in wanted]
    named.sort(key=lambda item: wanted[_identity(key, item)])
    others = [item for item in merged if _identity(key, item) not in wanted]
    places = {_identity(key, item): i for i, item in enumerate(before)}
    out: list[Any] = []
    left = deque(others)
    for item in named:
        first = places.get(_identity(key, item))
        while left and first is not None and places.get(_identity(key, left[0]), first) < first:
            out.append(left.popleft())
        out.append(item)
    return [*out, *left]
