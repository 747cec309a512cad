"""Replays the journal of an operator's run into its objects, changes and requests. Pure."""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Mapping
from operator import itemgetter
from typing import Final, NamedTuple

from k8slite.api.meta import Obj
from k8slite.lab import journal as j
from k8slite.lab.faults.api_requests import ApiRequest

LEASES: Final = "leases.coordination.k8s.io"
LOCKS: Final = (LEASES, "configmaps", "endpoints")
"""The resources by which operators elect a leader."""
_EVENTS: Final = ("events", "events.events.k8s.io")
_PEERINGS: Final = ("kopfpeerings.kopf.dev", "clusterkopfpeerings.kopf.dev")
_LOCK: Final = "control-plane.alpha.kubernetes.io/leader"
"""The annotation of a ConfigMap or of Endpoints that serve as a Lease."""


class Ref(NamedTuple):
    """Names an object. With a `*` in the name, it names all such objects of one owner."""

    resource: str
    namespace: str
    name: str
    owner: str = ""

    @property
    def path(self) -> str:
        return "/".join(filter(None, (self.namespace, self.name)))

    def __str__(self) -> str:
        return f"{self.resource.partition('.')[0]} {self.path}"


def ref_of(request: ApiRequest) -> Ref:
    return Ref(request.resource, request.namespace, request.name)


class Change(NamedTuple):
    """One change of an object. `old` is None for a creation, and `new` for a deletion."""

    revision: int
    ref: Ref
    old: Obj | None
    new: Obj | None
    after: float = 0.0


class Snapshot(NamedTuple):
    """The objects of a run at one moment."""

    objects: Mapping[Ref, Obj]
    by_uid: Mapping[str, tuple[Ref, Obj]]
    """The last state of every object that has existed so far."""
    created: frozenset[str]
    deleted: frozenset[str]
    """The uids whose creation and deletion count as effects."""
    touched: frozenset[Ref]
    """The objects that the operator or the workload has written."""
    with_status: frozenset[Ref]
    """The objects whose status the operator has written."""


def in_order(journal: j.Journal) -> Iterator[j.Record]:
    """The records that a `History` needs, in the order in which they were written."""
    kinds = j.OperatorRequest, j.ObjectChanged, j.OperatorProcess, j.FaultStarted, j.FaultEnded
    return heapq.merge(*map(journal.of, (*kinds, j.Checkpoint)), key=itemgetter(0))


class History:
    """An operator's run, replayed from the records added so far. Times are the journal's."""

    def __init__(self) -> None:
        self.changes: list[Change] = []
        self.requests: list[ApiRequest] = []
        self.objects: dict[Ref, Obj] = {}
        self.locks: dict[Ref, Obj] = {}
        """Leases and the like. They are not part of the operator's work, nor of `objects`."""
        self.workload: set[Ref] = set()
        self.processes: list[j.OperatorProcess] = []
        self.checkpoints: list[tuple[j.Checkpoint, Snapshot]] = []
        self.faults: dict[str, float] = {}
        """When each perturbation was first switched on."""
        self.healed_at = float("inf")
        self._by_uid: dict[str, tuple[Ref, Obj]] = {}
        self._created: set[str] = set()
        self._deleted: set[str] = set()

    def add(self, record: j.Record) -> None:
        match record:
            case j.OperatorRequest():
                self.requests.append(ApiRequest(**{**record.request, "time": record.arrived}))
            case j.ObjectChanged():
                self._add_change(record)
            case j.OperatorProcess():
                self.processes.append(record)
            case j.FaultStarted():
                self.faults.setdefault(record.step.get("api", {}).get("fault", ""), record.t)
            case j.FaultEnded():
                self.healed_at = record.t
            case j.Checkpoint():
                self.checkpoints.append((record, self.snapshot()))

    def _add_change(self, record: j.ObjectChanged) -> None:
        obj = dict(record.object)
        metadata = record.object["metadata"]
        ref = Ref(record.resource, metadata.get("namespace", ""), metadata["name"])
        if record.workload:
            self.workload.add(ref)
        if ref.resource in (LEASES, *_PEERINGS) or _LOCK in metadata.get("annotations", ()):
            self.locks[ref] = obj
            return
        uid, is_gone = metadata["uid"], record.event == "DELETED"
        # An operator that has not yet heard of an owner's deletion replaces the children that the
        # garbage collector removes. No operator can avoid that, so it does not count.
        is_orphan = any(o.get("uid") in self._deleted for o in metadata.get("ownerReferences", ()))
        if record.event == "ADDED" and not is_orphan:
            self._created.add(uid)
        if (is_gone or "deletionTimestamp" in metadata) and uid in self._created:
            self._deleted.add(uid)
        old = self.objects.pop(ref, None)
        self._by_uid[uid] = ref, obj
        if not is_gone:
            self.objects[ref] = obj
        self.changes.append(Change(record.revision, ref, old, self.objects.get(ref), record.after))

    def since(self, t: float) -> list[ApiRequest]:
        """The operator's requests from this time on."""
        return [each for each in self.requests if each.time >= t]

    def is_work(self, request: ApiRequest) -> bool:
        """Whether a request is for a resource, and for neither an Event nor a lock."""
        is_other = request.resource in ("", LEASES, *_EVENTS, *_PEERINGS)
        return not is_other and ref_of(request) not in self.locks

    def work(self, since: float = 0.0) -> list[ApiRequest]:
        return list(filter(self.is_work, self.since(since)))

    def writes(self, since: float = 0.0) -> list[ApiRequest]:
        """The requests of the operator's work that have changed an object."""
        return [each for each in self.since(since) if each.effect and self.is_work(each)]

    def snapshot(self) -> Snapshot:
        writes = self.writes()
        touched = {*self.workload, *map(ref_of, writes)}
        collections = {each.resource for each in writes if each.verb == "deletecollection"}
        touched.update(ref for ref, _ in self._by_uid.values() if ref.resource in collections)
        return Snapshot(
            dict(self.objects),
            dict(self._by_uid),
            frozenset(self._created),
            frozenset(self._deleted),
            frozenset(touched),
            frozenset(ref_of(each) for each in writes if each.subresource == "status"),
        )
