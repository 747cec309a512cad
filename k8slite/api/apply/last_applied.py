"""Supports switching between client-side and server-side apply, by kubectl's annotation.

kubectl may take over fields in its last-applied-configuration without a conflict. An existing
annotation is kept up to date.
"""

from __future__ import annotations

from typing import Any

import orjson

from k8slite.api.apply.fields import Paths, compare, paths_of
from k8slite.api.apply.shapes import Shape
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.status import go_json

KUBECTL = "kubectl"
ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"
_ANNOTATIONS_MAX = 256 * 1024


def last_applied_fields(shape: Shape, kind: Kind, live: Obj) -> Paths:
    """Return the fields that client-side apply has set and that have not changed since."""
    text = (live["metadata"].get("annotations") or {}).get(ANNOTATION) or ""
    try:
        applied = orjson.loads(text)
    except orjson.JSONDecodeError:
        return set()
    if not isinstance(applied, dict) or applied.get("apiVersion") != kind.api_version:
        return set()
    changed = compare(shape, applied, live)
    return paths_of(shape, applied) - changed.modified - changed.added - changed.removed


def say(obj: Obj, configuration: Obj) -> None:
    """Update the annotation with the applied configuration, if the object has one."""
    annotations: dict[str, str] = obj["metadata"].get("annotations") or {}
    if ANNOTATION not in annotations:
        return
    metadata = dict(configuration.get("metadata") or {})
    if metadata.get("annotations"):
        others = {k: v for k, v in metadata["annotations"].items() if k != ANNOTATION}
        metadata["annotations"] = others
    whole = {**configuration, "metadata": metadata}
    text = go_json(_sorted(whole)) + "\n"
    size = sum(len(k) + len(v.encode()) for k, v in {**annotations, ANNOTATION: text}.items())
    if size > _ANNOTATIONS_MAX:
        del annotations[ANNOTATION]
    else:
        annotations[ANNOTATION] = text


def _sorted(value: Any) -> Any:
    if isinstance(value, dict):
        return {k: _sorted(v) for k, v in sorted(value.items())}
    return list(map(_sorted, value)) if isinstance(value, list) else value
