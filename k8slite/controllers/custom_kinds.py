"""The kinds of custom resources, for controllers that handle all kinds.

Each kind is represented by its preferred version, since metadata is the same in all versions.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import trio

from k8slite.api.custom_kinds import custom_kinds
from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, Kind, by_gvk
from k8slite.api.meta import Obj, condition_is
from k8slite.client.cache import Index
from k8slite.client.informer import Informer, metadata_only
from k8slite.controllers.context import Context

Added = Callable[[Kind], None]
Removed = Callable[[Kind, bool], None]
"""Arguments: the kind, and whether its definition, and so all of its objects, were deleted."""


class CustomKinds:
    """Watches CRDs, and calls its callbacks for each existing kind and each change."""

    def __init__(
        self, context: Context, added: Added | None = None, removed: Removed | None = None
    ) -> None:
        self.definitions: Informer = context.informer(CUSTOM_RESOURCE_DEFINITIONS)
        self._kinds: dict[tuple[str, str], Kind] = {}
        self._added = added
        self._removed = removed
        self.definitions.add_handler(self._on_change)

    def all(self) -> Sequence[Kind]:
        return tuple(self._kinds.values())

    def find(self, api_version: str, kind: str) -> Kind | None:
        """Return a built-in or custom kind by an object's apiVersion and kind, whatever the
        version.
        """
        built_in = by_gvk(api_version, kind)
        if built_in is not None:
            return built_in
        group = api_version.rpartition("/")[0]
        return next((k for k in self._kinds.values() if k.group == group and k.kind == kind), None)

    def _on_change(self, old: Obj | None, new: Obj | None) -> None:
        definition = new or old
        assert definition is not None
        spec = definition["spec"]
        place = (spec["group"], spec["names"]["plural"])
        before = self._kinds.get(place)
        now = before if new is None else (_kind(new) or before)
        if new is not None and now == before:
            return
        if before is not None:
            del self._kinds[place]
            if self._removed:
                self._removed(before, new is None)
        if new is not None and now is not None:
            self._kinds[place] = now
            if self._added:
                self._added(now)


def follow(context: Context, kind: Kind, **indexes: Index) -> tuple[Informer, trio.CancelScope]:
    """Return an informer of the kind's metadata.

    It runs until its scope is cancelled because the kind was removed. It may never sync, since a
    conversion webhook may be unavailable.
    """
    errors = context.informers.errors
    informer = Informer(
        context.api, kind, context.host, indexes=indexes, trim=metadata_only, errors=errors
    )
    scope = trio.CancelScope()

    async def run() -> None:
        with scope:
            await informer.run()

    context.nursery.start_soon(run, name=f"informer {kind.resource}")
    return informer, scope


def _kind(definition: Obj) -> Kind | None:
    """Return a CRD's kind, or None if it is not established or serves no version."""
    if not condition_is(definition, "Established"):
        return None
    # Preparing large schemas would delay a new leader by a second, and only the names are needed.
    spec = definition["spec"]
    versions = [{**version, "schema": None} for version in spec.get("versions") or ()]
    bare = {**definition, "spec": {**spec, "versions": versions}}
    return next((custom.kind for custom in custom_kinds(bare)), None)
