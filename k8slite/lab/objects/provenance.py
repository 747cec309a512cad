"""Proves which objects a run created, from the API servers' records of who created what (pure).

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
from k8slite.lab.objects.ownership import Inventory, Ref, claim_patterns, ref_of
from k8slite.lab.objects.templates import of_kind

POD_UID: Final = "authentication.kubernetes.io/pod-uid"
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


@attrs.frozen
class Creation:
    """A request to create an object. `user` has the fields of a Kubernetes UserInfo."""

    user: Obj
    obj: Obj

    @property
    def pod_uid(self) -> str:
        """The pod whose token the request used, or ""."""
        return str(self.user.get("extra", {}).get(POD_UID, [""])[0])

    @property
    def is_by_controller(self) -> bool:
        return not self.pod_uid and self.user["username"].startswith(CONTROLLERS)


@attrs.define
class Provenance:
    """Everything that is known about the origin of a cluster's objects."""

    group: str
    """The group in the run's credentials."""
    before: Inventory = attrs.Factory(dict)
    creations: dict[str, Creation] = attrs.Factory(dict)
    """The creations since the run began, by the UID of their object."""
    _by_name: dict[tuple[str, ...], list[Obj]] = attrs.Factory(dict)
    """The audit events that lack a UID, by group, resource, namespace and name."""

    def read(self, lines: Iterable[bytes]) -> None:
        """Add lines of a creation log or an audit log."""
        for line in lines:
            with contextlib.suppress(ValueError, LookupError):  # a kill may have cut it off
                entry = orjson.loads(line)
                if "object" in entry:
                    self._add(entry["user"], entry["object"])
                else:
                    self._add_audit_event(entry)

    def _add(self, user: Obj, obj: Obj) -> None:
        self.creations.setdefault(obj["metadata"]["uid"], Creation(user, obj))

    def _add_audit_event(self, event: Obj) -> None:
        target = event["objectRef"]
        is_stored = "dryRun=" not in event["requestURI"] and "subresource" not in target
        if event["responseStatus"]["code"] != CREATED or not is_stored:
            return
        if "responseObject" in event:
            self._add(event["user"], event["responseObject"])
            return
        namespace = "" if target["resource"] == "namespaces" else target.get("namespace", "")
        key = target.get("apiGroup", ""), target["resource"], namespace, target["name"]
        self._by_name.setdefault(key, []).append(event)

    def identify(self, now: Inventory, kinds: Mapping[tuple[str, str], Kind]) -> None:
        """Find the objects of audit events without a UID.

        A server sets the creation time while it handles the request. That time has whole seconds,
        so an object stays unexplained if two clients created its name within one second.
        """
        for ref, obj in now.items():
            key = ref.group, kinds[ref.group, ref.kind].plural, ref.namespace, ref.name
            users = [event["user"] for event in self._by_name.get(key, ()) if _spans(event, obj)]
            if users and all(user == users[0] for user in users):
                self._add(users[0], obj)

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
