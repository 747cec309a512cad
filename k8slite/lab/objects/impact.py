"""Finds what a run did to objects that it did not create (pure).

After such a change, the user may depend on any object of the run: on a backup, on Helm's latest
record, or on a Service that an upgrade has added. No list of references could tell which.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import attrs

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.cluster.state.creation_log import contents_of
from k8slite.lab.objects.ownership import Inventory, Ref, is_of_the_cluster
from k8slite.lab.objects.provenance import Change, Provenance, owner_uids
from k8slite.lab.objects.templates import of_kind

CLAIM: Final = "PersistentVolumeClaim"


@attrs.frozen
class Impact:
    changed: list[Ref]
    """The objects of others that the run changed or deleted."""
    is_observed: bool = True
    """False if the API servers did not record changes, so that anybody's change counts."""


def impact_of(provenance: Provenance, ours: set[str], now: Inventory) -> Impact:
    """Judge a run whose objects have the UIDs `ours`."""
    changed = dict.fromkeys(_Judge(provenance, ours, now).changed())
    return Impact(list(changed), provenance.records_changes)


def written_claims(pod: Obj) -> Iterator[Ref]:
    """Yield the claims that a pod mounts for writing."""
    for volume in pod["spec"].get("volumes") or ():
        source = volume.get("persistentVolumeClaim")
        if source and not source.get("readOnly"):
            yield Ref(CLAIM, meta.namespace(pod), source["claimName"])


def _changes_by_itself(obj: Obj) -> bool:
    """Whether heartbeats and faults change or replace an object in any run."""
    if of_kind([obj], "Pod"):
        return bool(owner_uids(obj))
    return bool(of_kind([obj], "Lease", "Endpoints", "EndpointSlice"))


class _Judge:
    def __init__(self, provenance: Provenance, ours: set[str], now: Inventory) -> None:
        self._provenance = provenance
        self._ours = ours
        self._now = now
        self._older = {ref: obj for ref, obj in provenance.before.items() if not meta.deleting(obj)}
        self._own_names = provenance.names_of_run(ours)
        self._changes = [c for c in provenance.changes if provenance.is_run(c.user, ours)]

    def _is_foreign(self, ref: Ref) -> bool:
        if ref in self._older:
            return True
        # The cluster adds some objects to each of the run's namespaces and Services.
        name = ref._replace(kind="Service") if ref.kind == "Endpoints" else ref
        return self._own_names.isdisjoint((ref, name)) and not is_of_the_cluster(ref)

    def _differs(self, ref: Ref, later: Obj | None) -> bool:
        """Compare an older object with a later state. Controllers keep changing its status."""
        old = self._older[ref]
        return not later or contents_of(old | {"status": 0}) != contents_of(later | {"status": 0})

    def changed(self) -> Iterator[Ref]:
        for change in self._changes:
            yield from self._changed_by(change)
        for ref, old in self._older.items():
            new = self._now.get(ref)
            is_replaced = new and meta.uid(new) in self._ours and not owner_uids(new)
            is_suspect = not (self._provenance.records_changes or _changes_by_itself(old))
            if is_replaced or (is_suspect and self._differs(ref, new)):
                yield ref

    def _changed_by(self, change: Change) -> Iterator[Ref]:
        ref = change.ref
        if change.uid:
            if change.uid not in self._ours and self._is_foreign(ref):
                yield ref
        elif not ref.name:
            members = (old for old in self._older if old._replace(name="") == ref)
            yield from (old for old in members if self._differs(old, self._now.get(old)))
        elif ref in self._older:  # the request may have had no effect, or one despite its error
            later = self._now.get(ref)
            if self._differs(ref, later) or self._differs(ref, change.result or later):
                yield ref
        elif not change.has_failed and self._is_foreign(ref):
            yield ref
