"""JSON merge patch (RFC 7386): maps are merged, null deletes, other values are replaced."""

from __future__ import annotations

from typing import Any

from k8slite.api.equality import json_equal
from k8slite.api.meta import Obj, copy


def merge_patch(obj: Any, patch: Any) -> Any:
    """Apply a JSON merge patch and return the result.

    The arguments are not modified, and the result shares nothing with the patch.
    """
    if isinstance(patch, list):  # unlike the RFC, Go's library drops nulls in the maps of lists
        return [merge_patch(None, item) for item in patch]
    if not isinstance(patch, dict):
        return patch
    out: Obj = dict(obj) if isinstance(obj, dict) else {}
    for key, value in patch.items():
        if value is None:
            out.pop(key, None)
        else:
            out[key] = merge_patch(out.get(key), value)
    return out


def create_merge_patch(old: Obj, new: Obj) -> Obj:
    """Return the smallest merge patch that turns `old` into `new`.

    Lists are replaced completely.
    """
    patch: Obj = {key: None for key in old if key not in new}
    for key, value in new.items():
        if key not in old:
            patch[key] = copy(value)
        elif not json_equal(old[key], value):
            both = isinstance(value, dict) and isinstance(old[key], dict)
            patch[key] = create_merge_patch(old[key], value) if both else copy(value)
    return patch
