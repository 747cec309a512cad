"""Warnings about overlapping file paths within a volume."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from k8slite.api.meta import Obj
from k8slite.api.status import quote

Place = tuple[str, str]
"""A path and its source (empty if the volume has a single one)."""
COMPARED_PATHS_MAX = 100
"""Of one volume. Comparing thousands in pairs would block the server."""


def overlap_warnings(volumes: Sequence[Obj]) -> Iterator[str]:
    """Yield the warnings about volumes with overlapping files."""
    for volume in volumes:
        start = f"volume {quote(volume.get('name', ''))}"
        for field, title in (("configMap", "ConfigMap"), ("secret", "Secret")):
            source = volume.get(field) or {}
            name = source.get("name" if field == "configMap" else "secretName", "")
            for text in _overlaps(_items(source, "")):
                yield f"{start} ({title} {quote(name)}): overlapping paths: {text}"
        for text in _overlaps(_items(volume.get("downwardAPI") or {}, "")):
            yield f"{start} (DownwardAPI): overlapping paths: {text}"
        sources = (volume.get("projected") or {}).get("sources") or ()
        for _ in (source for source in sources if not source):
            yield f"{start} (Projected) has no sources provided"
        for text in _overlaps([place for source in sources for place in _projected(source)]):
            yield f"{start} (Projected): overlapping paths: {text}"


def _items(source: Obj, whose: str) -> list[Place]:
    return [(item.get("path", ""), whose) for item in source.get("items") or ()]


def _projected(source: Obj) -> list[Place]:
    for field, title in (("configMap", "ConfigMap"), ("secret", "Secret")):
        if field in source:
            name = quote((source[field] or {}).get("name", ""))
            return _items(source[field] or {}, f"{title} {name}")
    if "downwardAPI" in source:
        return _items(source["downwardAPI"] or {}, "DownwardAPI")
    if "serviceAccountToken" in source:
        return [(source["serviceAccountToken"].get("path", ""), "ServiceAccountToken")]
    if "clusterTrustBundle" in source:
        bundle = source["clusterTrustBundle"]
        name = quote(bundle.get("name") or bundle.get("signerName", ""))
        return [(bundle.get("path", ""), f"ClusterTrustBundle {name}")]
    return []


def _overlaps(places: list[Place]) -> Iterator[str]:
    before: list[Place] = []
    for given, whose in places[:COMPARED_PATHS_MAX]:
        path = given.rstrip("/")
        for other in before:
            mine, theirs = f"{path}/", f"{other[0]}/"
            if path and other[0] and (mine.startswith(theirs) or theirs.startswith(mine)):
                yield f"{_show((path, whose))} with {_show(other)}"
        before.append((path, whose))


def _show(place: Place) -> str:
    path, whose = place
    return f"{quote(path)} ({whose})" if whose else quote(path)
