"""All kinds that are served: built-in ones, those of resource metrics, and custom resources.

Owns the table of custom kinds, which is rebuilt when a definition changes, and `memo`, a cache for
whatever is derived from the table.
"""

from __future__ import annotations

from typing import Any

from attrs import evolve

from k8slite.api.custom_kinds import CustomKind, custom_kinds
from k8slite.api.equality import json_equal
from k8slite.api.helpers.resource_metrics import RESOURCE_METRICS, SCHEMAS
from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, KIND, KINDS, Kind
from k8slite.api.meta import Obj, condition_is
from k8slite.apiserver.objects import storage_kind
from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.watch_cache import WatchCache

_FIXED = {(kind.group, kind.version, kind.plural): kind for kind in (*KINDS, *RESOURCE_METRICS)}


def is_custom(kind: Kind) -> bool:
    """Return whether the kind comes from a CustomResourceDefinition."""
    return kind.resource not in KIND and kind not in RESOURCE_METRICS


class KindTable:
    """The kinds that this server serves, both built-in and custom."""

    def __init__(self, watch_cache: WatchCache) -> None:
        self._cache = watch_cache.cache(CUSTOM_RESOURCE_DEFINITIONS)
        self._built_at = -1
        self._custom: dict[tuple[str, str, str], CustomKind] = {}
        self._group_versions: set[tuple[str, str]] = set()
        self._memo: dict[tuple[str, ...], Any] = {}
        self._made: dict[str, tuple[int, Obj, tuple[CustomKind, ...]]] = {}
        """For each definition: its revision, its spec, and the kinds made from it."""

    @property
    def memo(self) -> dict[tuple[str, ...], Any]:
        """Cache of values derived from the table; cleared when the table changes."""
        self._refresh()
        return self._memo

    def find(self, group: str, version: str, plural: str) -> Kind | None:
        """Return the kind served at this path, or None."""
        found = _FIXED.get((group, version, plural))
        if found is not None:
            return found
        self._refresh()
        custom = self._custom.get((group, version, plural))
        return None if custom is None else custom.kind

    def serves(self, group: str, version: str) -> bool:
        """Return whether any kind is served in this group and version."""
        self._refresh()
        return (group, version) in self._group_versions

    def custom(self, kind: Kind) -> CustomKind | None:
        """Return the version of the definition for this kind, or None for built-in kinds."""
        self._refresh()
        return self._custom.get((kind.group, kind.version, kind.plural))

    def printer_columns(self, kind: Kind) -> tuple[Obj, ...]:
        """Return the columns of a custom kind's table."""
        custom = self.custom(kind) if is_custom(kind) else None
        return custom.printer_columns if custom is not None else ()

    def deprecation(self, kind: Kind) -> str:
        """Return the deprecation warning for a custom resource's version, or ""."""
        custom = self.custom(kind) if is_custom(kind) else None
        return custom.deprecation_warning if custom is not None else ""

    def all(self) -> list[Kind]:
        """Return all kinds, in the order of discovery."""
        self._refresh()
        return [*KINDS, *RESOURCE_METRICS, *(custom.kind for custom in self._custom.values())]

    def versions(self, kind: Kind) -> list[Kind]:
        """Return all kinds that serve the same objects."""
        key = "versions", storage_kind(kind).resource
        if key not in self.memo:
            self.memo[key] = [each for each in self.all() if storage_kind(each).resource == key[1]]
        found: list[Kind] = self.memo[key]
        return found

    def schemas(self, group: str, version: str) -> dict[str, Obj]:
        """Return the schemas by kind, for kinds in this group and version that are not built in."""
        if group == RESOURCE_METRICS[0].group and version == RESOURCE_METRICS[0].version:
            return dict(SCHEMAS)
        self._refresh()
        return {
            custom.kind.kind: custom.schema
            for custom in self._custom.values()
            if (custom.kind.group, custom.kind.version) == (group, version)
        }

    def _refresh(self) -> None:
        at = self._cache.revision
        if at == self._built_at:
            return
        self._built_at = at
        self._custom = {}
        for entry in self._cache.entries.values():
            definition = entry.parsed()
            if condition_is(definition, "Established"):
                for custom in self._kinds_of(entry):
                    kind = custom.kind
                    self._custom[kind.group, kind.version, kind.plural] = custom
        self._group_versions = {path[:2] for path in (*_FIXED, *self._custom)}
        self._memo = {}
        self._made = {
            name: made for name, made in self._made.items() if name in self._cache.entries
        }

    def _kinds_of(self, definition: Entry) -> tuple[CustomKind, ...]:
        """Return the kinds of a definition, cached until its revision changes."""
        made = self._made.get(definition.key)
        if made is None or made[0] != definition.revision:
            obj = _without_refused_names(definition.parsed())
            spec, before = obj["spec"], made[2] if made else ()
            if made and json_equal(made[1], spec):
                terminating = bool(obj["metadata"].get("deletionTimestamp"))
                kinds = tuple(evolve(kind, terminating=terminating) for kind in before)
            else:
                kinds = tuple(custom_kinds(obj))
                if before and kinds and json_equal(kinds[0].schemas, before[0].schemas):
                    kinds = tuple(_of_same_schemas(kind, before[0]) for kind in kinds)
            made = self._made[definition.key] = definition.revision, spec, kinds
        return made[2]


def _without_refused_names(definition: Obj) -> Obj:
    """Return the definition as it is served: after a conflict, it keeps its accepted names."""
    if condition_is(definition, "NamesAccepted"):
        return definition
    accepted = definition["status"].get("acceptedNames") or {}
    if not (accepted.get("plural") and accepted.get("kind")):  # a client wrote this status
        return definition
    return {**definition, "spec": {**definition["spec"], "names": accepted}}


def _of_same_schemas(custom: CustomKind, before: CustomKind) -> CustomKind:
    """Keep the old revision if the schemas are unchanged, so that objects are not decoded again."""
    schemas = before.schemas
    schema = schemas[custom.kind.api_version]
    return evolve(custom, schema=schema, schemas=schemas, revision=before.revision)
