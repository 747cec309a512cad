"""What has happened in one run: the objects, their changes, and the operator's requests. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

import attrs

from k8slite.api.meta import Obj
from k8slite.lab.faults.api_requests import ApiRequest

__all__ = ["LOCKS", "Change", "History", "Ref", "Snapshot", "ref_of"]

LEASES: Final = "leases.coordination.k8s.io"
LOCKS: Final = (LEASES, "configmaps", "endpoints")
"""The resources by which operators elect a leader."""
_NOT_WORK: Final = ("events", "events.events.k8s.io")
_PEERINGS: Final = ("kopfpeerings.kopf.dev", "clusterkopfpeerings.kopf.dev")
_LOCK: Final = "control-plane.alpha.kubernetes.io/leader"
"""The annotation of a ConfigMap or of Endpoints that serve as a Lease."""


class Ref(NamedTuple):
    """Names an object, or with a `*` in the name all that have one pattern and one owner."""

    resource: str
    namespace: str
    name: str
    owner: str = ""

    def __str__(self) -> str:
        path = "/".join(filter(None, (self.namespace, self.name)))
        return f"{self.resource.partition('.')[0]} {path}"


def ref_of(request: ApiRequest) -> Ref:
    return Ref(request.resource, request.namespace, request.name)


class Change(NamedTuple):
    """One change of an object. `old` is None for a creation, `new` for a deletion."""

    revision: int
    ref: Ref
    old: Obj | None
    new: Obj | None


@attrs.frozen
class Snapshot:
    """The state of a run at one moment. Objects are shared, and never changed."""

    objects: Mapping[Ref, Obj]
    lives: Mapping[str, tuple[Ref, Obj]]
    """Every object that there has been, by its uid, in its last state."""
    created: frozenset[str]
    deleted: frozenset[str]
    """The uids whose creation and deletion count as effects."""
    touched: frozenset[Ref]
    """The objects that the operator or the workload has written."""
    with_status: frozenset[Ref]
    """The objects whose status the operator has written."""


class History:
    """See the module."""

    def __init__(self) -> None:
        self.revision = 0
        self.changes: list[Change] = []
        self.requests: list[ApiRequest] = []
        self.objects: dict[Ref, Obj] = {}
        self.locks: dict[Ref, Obj] = {}
        """Leases and their like, which are not part of the operator's work."""
        self.workload: dict[Ref, Obj] = {}
        self._lives: dict[str, tuple[Ref, Obj]] = {}
        self._created: set[str] = set()
        self._deleted: set[str] = set()

    def add_changes(self, changes: Iterable[Mapping[str, Any]], revision: int) -> None:
        """Add what `/k8slite/changes` has answered."""
        for each in changes:
            obj, metadata = each["object"], each["object"]["metadata"]
            ref = Ref(each["resource"], metadata.get("namespace", ""), metadata["name"])
            is_gone = each["type"] == "DELETED"
            if ref.resource in (LEASES, *_PEERINGS) or _LOCK in metadata.get("annotations", ()):
                self.locks[ref] = obj
                continue
            self._count(metadata, is_new=each["type"] == "ADDED", is_gone=is_gone)
            old = self.objects.pop(ref, None)
            self._lives[metadata["uid"]] = ref, obj
            if not is_gone:
                self.objects[ref] = obj
            self.changes.append(Change(each["revision"], ref, old, None if is_gone else obj))
        self.revision = revision

    def _count(self, metadata: Obj, *, is_new: bool, is_gone: bool) -> None:
        """An operator that has not yet heard of an owner's deletion replaces the children that the
        garbage collector removes. No operator can avoid that, so those are no effects."""
        uid, owners = metadata["uid"], metadata.get("ownerReferences", ())
        if is_new and not any(owner.get("uid") in self._deleted for owner in owners):
            self._created.add(uid)
        if (is_gone or "deletionTimestamp" in metadata) and uid in self._created:
            self._deleted.add(uid)

    def is_work(self, request: ApiRequest) -> bool:
        """Whether a request is for a resource, and for neither an Event nor a lock."""
        is_other = request.resource in ("", LEASES, *_NOT_WORK, *_PEERINGS)
        return not is_other and ref_of(request) not in self.locks

    def writes(self, since: int = 0) -> list[ApiRequest]:
        """The effective writes of the operator's work, from the request at this index on."""
        return [each for each in self.requests[since:] if each.effect and self.is_work(each)]

    def repeated_writes(self, since: int) -> list[str]:
        """The writes that were made most often, in words."""
        counts = Counter(f"{each.action} -> {each.outcome}" for each in self.writes(since))
        return [f"{count} times: {text}" for text, count in counts.most_common(3)]

    def snapshot(self) -> Snapshot:
        writes = self.writes()
        touched = {*self.workload, *map(ref_of, writes)}
        collections = {each.resource for each in writes if each.verb == "deletecollection"}
        touched.update(ref for ref, _ in self._lives.values() if ref.resource in collections)
        return Snapshot(
            dict(self.objects),
            dict(self._lives),
            frozenset(self._created),
            frozenset(self._deleted),
            frozenset(touched),
            frozenset(ref_of(each) for each in writes if each.subresource == "status"),
        )
