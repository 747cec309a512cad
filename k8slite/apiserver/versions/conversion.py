"""Converts built-in kinds between their stored and their served versions.

Contains a table of the kinds whose versions have different fields. All others are stored and served
with the same fields in all versions. Pure.
"""

from __future__ import annotations

from collections.abc import Callable

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.apiserver.versions.autoscalers import from_v2, to_v2

_Convert = Callable[[Obj], Obj]


def is_stored_version(kind: Kind) -> bool:
    """Return whether the stored JSON can be served in this version without conversion."""
    return not kind.stored_as and (kind.resource, kind.version) not in _CONVERSIONS


def from_stored(kind: Kind, obj: Obj) -> Obj:
    """Convert a stored object to the version of `kind`. May modify and return its argument."""
    found = _CONVERSIONS.get((kind.resource, kind.version))
    if found is not None:
        obj = found[0](obj)
    obj["apiVersion"] = kind.api_version
    obj["kind"] = kind.kind
    return obj


def to_stored(kind: Kind, obj: Obj) -> Obj:
    """Convert an object to the stored version. May modify and return its argument."""
    found = _CONVERSIONS.get((kind.resource, kind.version))
    return obj if found is None else found[1](obj)


def _rename(obj: Obj, names: dict[str, str]) -> Obj:
    return {names.get(key, key): value for key, value in obj.items()}


_EVENT_FIELDS = {
    "involvedObject": "regarding",
    "message": "note",
    "source": "deprecatedSource",
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
    "reportingComponent": "reportingController",
}
_EVENT_FIELDS_BACK = {new: old for old, new in _EVENT_FIELDS.items()}


def _event_from_stored(obj: Obj) -> Obj:
    return _rename(obj, _EVENT_FIELDS)


def _event_to_stored(obj: Obj) -> Obj:
    stored = _rename(obj, _EVENT_FIELDS_BACK)
    stored.setdefault("source", {})
    stored.setdefault("firstTimestamp", None)
    stored.setdefault("lastTimestamp", None)
    return stored


_CONVERSIONS: dict[tuple[str, str], tuple[_Convert, _Convert]] = {
    ("events.events.k8s.io", "v1"): (_event_from_stored, _event_to_stored),
    ("horizontalpodautoscalers.autoscaling", "v1"): (from_v2, to_v2),
}
