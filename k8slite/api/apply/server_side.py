"""Server-side apply.

An apply takes ownership of the fields in its configuration. It gives up fields that it applied
before and that are now missing; these are removed if they have no other owner. Changing a field of
another manager is a conflict, unless forced. The rules are those of structured-merge-diff.

The fields of an owner are in the version that it used. If versions of a kind differ, objects must
be converted to compare them: `apply_in_versions` yields objects to convert.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Generator
from collections.abc import Set as AbstractSet
from typing import Any, NamedTuple, TypeVar

from k8slite.api.apply.fields import Path, Paths, compare, contains, paths_of, show, to_fields_v1
from k8slite.api.apply.last_applied import KUBECTL, last_applied_fields, say
from k8slite.api.apply.ownership import (
    APPLY,
    Elsewhere,
    Owner,
    ignored,
    ignored_elsewhere,
    lose,
    owners_before,
    without_owners,
    write_owners,
)
from k8slite.api.apply.shapes import GRANULAR, Shape, element_key, shape_of
from k8slite.api.equality import json_equal
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj, copy
from k8slite.api.status import apply_conflict, bad_request


class Seen(NamedTuple):
    """An object in some version of its kind, with its shape."""

    shape: Shape
    obj: Obj


T = TypeVar("T")
Steps = Generator[tuple[Obj, str], Seen | None, T]
"""Yields (object, apiVersion), and must be sent the converted object, or None if the kind has no
such version.
"""


def server_side_apply(
    kind: Kind,
    live: Obj | None,
    configuration: Obj,
    manager: str,
    now: str,
    *,
    force: bool = False,
    subresource: str = "",
    schema: Obj | None = None,
) -> Obj:
    """Apply a configuration and return the resulting object, including its managedFields.

    If `live` is None, the object is created. `configuration` must be as the client sent it:
    normalising it would drop empty maps and zeros, which get an owner too, and add fields that the
    client does not want to own. The caller normalises the result.

    Raises ApiError 400 if the configuration sets managedFields, or 409 on conflicts.
    """
    try:
        next(
            apply_in_versions(
                kind,
                live,
                configuration,
                manager,
                now,
                force=force,
                subresource=subresource,
                schema=schema,
            )
        )
    except StopIteration as end:
        applied: Obj = end.value
        return applied
    raise AssertionError("versions that do not differ are not asked for")


def apply_in_versions(
    kind: Kind,
    live: Obj | None,
    configuration: Obj,
    manager: str,
    now: str,
    *,
    force: bool = False,
    subresource: str = "",
    schema: Obj | None = None,
    differing: Collection[str] = (),
) -> Steps[Obj]:
    """Run `server_side_apply` for a kind with several API versions.

    `differing` holds the other versions whose fields differ.
    """
    if (configuration.get("metadata") or {}).get("managedFields") is not None:
        raise bad_request("metadata.managedFields must be nil")
    shape = shape_of(kind, schema)
    owners = owners_before(shape, kind, live, subresource)
    owner = Owner(manager, APPLY, kind.api_version, subresource)
    applied = paths_of(shape, configuration)
    applied -= ignored(kind, subresource, applied)
    before = next((o for o in owners if o._replace(api_version=owner.api_version) == owner), owner)
    last, time = owners.pop(before, (set(), ""))
    base = without_owners(live) if live is not None else {"metadata": {}}
    merged: Obj = merge(shape, base, configuration)
    owned: dict[str, Paths] = {kind.api_version: set(applied)}
    for each, (paths, _) in owners.items():
        version = each.api_version if each.api_version in differing else kind.api_version
        owned.setdefault(version, set()).update(paths)
    last_version = before.api_version if before.api_version in differing else kind.api_version
    merged = yield from _prune(kind, Seen(shape, merged), subresource, last, last_version, owned)
    changed = compare(shape, base, merged)
    touched = changed.added | changed.modified
    touched -= ignored(kind, subresource, touched)
    others = {each.api_version for each in owners} & {*differing}
    removed = changed.removed - ignored(kind, subresource, changed.removed)
    taken_there, gone_there = yield from _change(kind, subresource, base, merged, others)
    conflicts = [
        (each, path)
        for each, (paths, _) in owners.items()
        for path in sorted(paths & (taken_there.get(each.api_version, touched) or set()))
    ]
    if conflicts and not force:
        mine = last_applied_fields(shape, kind, live) if live and manager == KUBECTL else set()
        told = [(str(other), show(path)) for other, path in conflicts if path not in mine]
        if told:
            raise apply_conflict(told)
    owners = lose(owners, touched | removed, gone_there)
    owners[owner] = (applied, time if json_equal(merged, base) else now)
    write_owners(merged, owners)
    if manager == KUBECTL:
        say(merged, configuration)
    return merged


def change_elsewhere(
    kind: Kind, subresource: str, old: Obj, new: Obj, versions: Collection[str]
) -> Steps[Elsewhere]:
    """Return the fields that a change affects in other versions."""
    _, gone = yield from _change(kind, subresource, old, new, versions)
    return gone


def _change(
    kind: Kind, subresource: str, old: Obj, new: Obj, versions: Collection[str]
) -> Steps[tuple[Elsewhere, Elsewhere]]:
    """Compute the changed fields in each API version, without and with the removed ones."""
    taken: dict[str, Paths | None] = {}
    gone: dict[str, Paths | None] = {}
    for version in sorted(versions):
        before = yield old, version
        after = yield new, version
        if before is None or after is None:
            taken[version] = gone[version] = None
            continue
        change = compare(after.shape, without_owners(before.obj), without_owners(after.obj))
        found = change.added | change.modified
        taken[version] = found - ignored_elsewhere(kind, subresource, found)
        found |= change.removed
        gone[version] = found - ignored_elsewhere(kind, subresource, found)
    return taken, gone


def _prune(
    kind: Kind,
    merged: Seen,
    subresource: str,
    last: AbstractSet[Path],
    version: str,
    owned: dict[str, Paths],
) -> Steps[Obj]:
    """Remove the fields that the manager applied last time, in `version`, and that nobody owns now.

    `owned` holds the fields of all owners, by version.
    """
    if version == kind.api_version and last <= owned[version]:
        return merged.obj
    there = yield from _in_version(merged, version)
    if there is None:
        return merged.obj
    given_up = _with_parents(there.shape, last)
    given_up -= ignored(kind, subresource, given_up)
    rest = _without(there, given_up)
    for other in sorted(owned, key=lambda other: (other != version, other)):
        whole = yield from _in_version(merged, other)
        part = yield from _in_version(rest, other)
        if whole is not None and part is not None:
            unowned = _fields(whole) - _fields(part) - _with_parents(whole.shape, owned[other])
            rest = _without(whole, unowned)
    kept = yield from _in_version(rest, version)
    fields = _fields(there)
    abandoned = (fields - _fields(kept or there)) & given_up
    # A list that has an owner of its own, in any version, stays even if it loses all its items.
    lists = {path[:-1] for path in fields if path[-1][:2] != "f:"}
    abandoned -= _with_parents(there.shape, lists & set().union(*owned.values()))
    if not abandoned:
        return merged.obj
    result = yield from _in_version(_without(there, abandoned), kind.api_version)
    return (result or merged).obj


def _in_version(seen: Seen, version: str) -> Steps[Seen | None]:
    if seen.obj.get("apiVersion", version) == version:
        return seen
    return (yield seen.obj, version)


def _fields(seen: Seen) -> Paths:
    """Return the fields that can have an owner. A struct that holds only empty lists is none."""
    return _with_parents(seen.shape, paths_of(seen.shape, seen.obj))


def _without(seen: Seen, paths: AbstractSet[Path]) -> Seen:
    """Return a copy without these fields."""
    if not paths:
        return seen
    left = copy(seen.obj)
    _remove(seen.shape, left, to_fields_v1(paths))
    return Seen(seen.shape, left)


def _with_parents(shape: Shape, paths: AbstractSet[Path]) -> set[Path]:
    """Add the structs that contain these fields, which have the same owner. Containing list items
    and maps are not added: their creator may remove them.
    """
    found = set(paths)
    for path in paths:
        inner = shape
        for i, element in enumerate(path[:-1], 1):
            if not element.startswith("f:"):
                inner = inner.item()
                continue
            if inner.declares(element[2:]):
                found.add(path[:i])
            inner = inner.child(element[2:])
    return found


def merge(shape: Shape, old: Any, new: Any) -> Any:
    """Merge `new` into a copy of `old`. A null removes nothing from a merged map or list."""
    if new is None and old and not shape.is_leaf(old):
        return copy(old)
    if shape.is_leaf(old) or shape.is_leaf(new):
        return copy(new)
    if shape.kind == GRANULAR:
        out = {k: copy(v) for k, v in old.items() if k not in new}
        for name, value in new.items():
            child = shape.child(name)
            out[name] = merge(child, old[name], value) if name in old else copy(value)
        return out
    return _merge_items(shape, old, new)


def _merge_items(shape: Shape, old: list[Any], new: list[Any]) -> list[Any]:
    """Merge two lists by their item keys.

    The items of `new` get their order in `new`. Others keep their places between them.
    """
    live = [(element_key(shape, item), item) for item in old]
    before = dict(live)
    given = {element_key(shape, item): item for item in new}
    merged = [merge(shape.item(), before.get(key), item) for key, item in given.items()]
    shared = deque((key, end) for end, key in enumerate(given, 1) if key in before)
    items, taken = [], 0
    for key, item in live:
        if key not in given:
            items.append(copy(item))
        elif shared and shared[0][0] == key:
            end = shared.popleft()[1]
            items += merged[taken:end]
            taken = end
    return items + merged[taken:]


def _remove(shape: Shape, value: Any, fields: Obj) -> None:
    """Remove the members of a FieldsV1 trie in place, as far as they exist."""

    def stays(inner: Shape, item: Any, element: str) -> bool:
        if contains(fields, (element,)):
            return False
        if element in fields:
            _remove(inner, item, fields[element])
        return True

    if isinstance(value, dict):
        for name, item in list(value.items()):
            if not stays(shape.child(name), item, f"f:{name}"):
                del value[name]
    elif isinstance(value, list):
        value[:] = [item for item in value if stays(shape.item(), item, element_key(shape, item))]
