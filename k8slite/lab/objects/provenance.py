"""Proves which objects a run created, and collects its changes, from API server logs (pure).

An object is the run's, by its UID, if one of these created it:

- a client with the run's credentials, such as the runner or a command;
- a pod of the run;
- a controller or an operator's pod, on behalf of nothing but objects of the run.

Only the owner references at creation count, so an object that was adopted later is not the run's.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

import attrs
import orjson

from k8slite.api import meta
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.cluster.state.creation_log import POD_UID
from k8slite.lab.objects.ownership import Inventory, Ref, claim_patterns, ref_of
from k8slite.lab.objects.templates import of_kind

CONTROLLERS: Final = (
    "system:kube-controller-manager",
    "system:serviceaccount:kube-system:",
    "k8slite:cloud-controller-manager",
)
"""The prefixes of the user names of built-in controllers."""
SNAPSHOTS: Final = "snapshot.storage.k8s.io"
BINDINGS: Final = {
    ("", "PersistentVolume"): ("claimRef", "PersistentVolumeClaim"),
    (SNAPSHOTS, "VolumeSnapshotContent"): ("volumeSnapshotRef", "VolumeSnapshot"),
}
"""For each kind that stands for stored data, the field that names its claim, and that kind."""
CREATED: Final = 201
FIRST_ERROR: Final = 400


@attrs.frozen
class Creation:
    """A request to create an object. `user` has the fields of a Kubernetes UserInfo."""

    user: Obj
    obj: Obj

    @property
    def pod_uid(self) -> str:
        """The pod whose token the request used, or ""."""
        return _pod_uid(self.user)

    @property
    def is_by_controller(self) -> bool:
        return not self.pod_uid and self.user["username"].startswith(CONTROLLERS)


@attrs.frozen
class Change:
    """A request that may have changed or deleted an object."""

    user: Obj
    ref: Ref
    """It has no name if a whole collection was deleted."""
    uid: str = ""
    """Only k8slite's API server records it. That server omits requests without an effect."""
    has_failed: bool = False
    result: Obj | None = None
    """The object after the request, if the audit log has it."""


@attrs.define
class Provenance:
    """Everything that is known about the origin of a cluster's objects."""

    group: str
    """The group in the run's credentials."""
    before: Inventory = attrs.Factory(dict)
    creations: dict[str, Creation] = attrs.Factory(dict)
    """The creations since the run began, by the UID of their object."""
    changes: list[Change] = attrs.Factory(list)
    records_changes: bool = True
    """False if `changes` may be incomplete, for example because the API servers are too old."""
    _by_name: dict[Ref, list[Obj]] = attrs.Factory(dict)
    """The audit events of creations that lack a UID."""
    _events: list[Obj] = attrs.Factory(list)
    """The audit events whose kinds `identify` has yet to look up."""

    def read(self, lines: Iterable[bytes]) -> None:
        """Add lines of a creation log or an audit log."""
        for line in lines:
            with contextlib.suppress(ValueError, LookupError):  # a kill may have cut it off
                entry = orjson.loads(line)
                if "object" in entry:
                    self._add(entry["user"], entry["object"])
                    self.records_changes &= "version" in entry
                elif target := entry.get("target"):
                    if entry["verb"] != "exec":  # only the API servers of 1.7 log that
                        self.changes.append(Change(entry["user"], ref_of(target), meta.uid(target)))
                elif "dryRun=" not in entry["requestURI"]:
                    self._add_audit_event(entry)

    def _add(self, user: Obj, obj: Obj) -> None:
        self.creations.setdefault(obj["metadata"]["uid"], Creation(user, obj))

    def _add_audit_event(self, event: Obj) -> None:
        if _is_creation(event) and "responseObject" in event:
            self._add(event["user"], event["responseObject"])
        elif "responseStatus" in event:
            self._events.append(event)

    def identify(self, now: Inventory, kinds: Mapping[tuple[str, str], Kind]) -> None:
        """Find the objects of audit events without a UID.

        A server sets the creation time while it handles the request. That time has whole seconds,
        so an object stays unexplained if two clients created its name within one second.
        """
        names = {(kind.group, kind.plural): kind.kind for kind in kinds.values()}
        for event in self._events:
            target = event["objectRef"]
            group = target.get("apiGroup", "")
            if kind := names.get((group, target.get("resource"))):
                namespace = target.get("namespace", "") if kinds[group, kind].namespaced else ""
                self._add_by_name(event, Ref(kind, namespace, target.get("name", ""), group))
        self._events.clear()
        for ref, obj in now.items():
            users = [event["user"] for event in self._by_name.get(ref, ()) if _spans(event, obj)]
            if users and all(user == users[0] for user in users):
                self._add(users[0], obj)

    def _add_by_name(self, event: Obj, ref: Ref) -> None:
        if _is_creation(event):
            self._by_name.setdefault(ref, []).append(event)
        elif _is_change(event):
            has_failed = event["responseStatus"]["code"] >= FIRST_ERROR
            is_patched = event["verb"] == "patch" and not has_failed
            result = event.get("responseObject") if is_patched else None
            self.changes.append(Change(event["user"], ref, "", has_failed, result))

    def is_run(self, user: Obj, ours: set[str]) -> bool:
        """Whether a request has the credentials of the run, or the token of one of its pods."""
        return self.group in user.get("groups", ()) or _pod_uid(user) in ours

    def names_of_run(self, ours: set[str]) -> set[Ref]:
        """Return the names under which only the run has created objects since it began."""
        made = [(ref_of(creation.obj), uid in ours) for uid, creation in self.creations.items()]
        for ref, events in self._by_name.items():
            made += [(ref, self.is_run(event["user"], ours)) for event in events]
        return {ref for ref, _ in made} - {ref for ref, is_ours in made if not is_ours}

    def created_by_run(self) -> set[str]:
        """Return the UIDs of the run's objects, including those that no longer exist."""
        known = [*self.before.values(), *(creation.obj for creation in self.creations.values())]
        stateful_sets = of_kind(known, "StatefulSet")
        ours: set[str] = set()
        while True:  # the logs of several servers are in no common order
            count = len(ours)
            for uid, creation in self.creations.items():
                if uid not in ours and self._is_for(ours, creation, stateful_sets):
                    ours.add(uid)
            if len(ours) == count:
                return ours

    def _is_for(self, ours: set[str], creation: Creation, stateful_sets: list[Obj]) -> bool:
        if self.group in creation.user.get("groups", ()):
            return True
        if not (creation.is_by_controller or creation.pod_uid):
            return False
        causes = set(_causes(creation, stateful_sets))
        return causes <= ours if causes else creation.pod_uid in ours


def _pod_uid(user: Obj) -> str:
    return str(user.get("extra", {}).get(POD_UID, [""])[0])


def _is_creation(event: Obj) -> bool:
    return "subresource" not in event["objectRef"] and event["responseStatus"]["code"] == CREATED


def _is_change(event: Obj) -> bool:
    """Whether an audit event is a write to an existing object."""
    if event["verb"] == "create":
        return event["objectRef"].get("subresource") in ("eviction", "binding")
    return event["verb"] in ("update", "patch", "delete", "deletecollection")


def _spans(event: Obj, obj: Obj) -> bool:
    began = int(meta.parse_time(event["requestReceivedTimestamp"]))
    created = meta.parse_time(obj["metadata"]["creationTimestamp"])
    return began <= created <= meta.parse_time(event["stageTimestamp"])


def _causes(creation: Creation, stateful_sets: Iterable[Obj]) -> Iterator[str]:
    """Yield the UIDs of the objects on whose behalf a controller created an object."""
    obj = creation.obj
    yield from owner_uids(obj)
    if uid := claim_reference(obj).get("uid"):
        yield uid
    if creation.is_by_controller:
        yield from (meta.uid(owner) for owner in stateful_sets if is_claim_of(ref_of(obj), owner))


def owner_uids(obj: Obj) -> list[str]:
    return [owner["uid"] for owner in obj["metadata"].get("ownerReferences") or ()]


def claim_reference(obj: Obj) -> Obj:
    """Return a volume's reference to its claim, or a snapshot content's to its snapshot, or {}."""
    ref = ref_of(obj)
    binding = BINDINGS.get((ref.group, ref.kind))
    return (binding and obj["spec"].get(binding[0])) or {}


def is_claim_of(ref: Ref, stateful_set: Obj) -> bool:
    """Whether a claim template of the StatefulSet gives this name."""
    if ref != Ref("PersistentVolumeClaim", meta.namespace(stateful_set), ref.name):
        return False
    return any(re.fullmatch(pattern, ref.name) for pattern in claim_patterns(stateful_set))
