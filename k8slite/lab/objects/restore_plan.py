"""Decides what a restore does with each volume and object of a trash entry. Pure.

A restore keeps no log of its progress. Directory names and an annotation show what an earlier
attempt has done, so planning again yields the remaining steps.
"""

from __future__ import annotations

import enum
import itertools
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import attrs

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.trash import Entry, KeptVolume, Origin
from k8slite.kubelet.host.user_data import ROOT
from k8slite.kubelet.volumes.volumes import claim_name
from k8slite.lab.objects import restoring
from k8slite.lab.objects.impact import CLAIM
from k8slite.lab.objects.ownership import claim_patterns
from k8slite.lab.objects.provenance import claim_reference, owner_uids
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.templates import of_kind, templates_in
from k8slite.lab.objects.volume_origins import empty_dirs_of, origin_of

NAME_LENGTH_MAX: Final = 240


class Outcome(enum.StrEnum):
    RESTORED = "restored"
    SKIPPED = "skipped"
    FAILED = "failed"


@attrs.frozen
class Restored:
    """What became of one volume or object."""

    name: str
    outcome: Outcome
    detail: str = ""
    note: str = ""
    """What else the user must know, such as that no workload uses a new claim."""


class Contents(enum.Enum):
    """What a directory has, compared with a volume of the entry."""

    MISSING = enum.auto()
    EMPTY = enum.auto()
    SAME = enum.auto()
    OTHER = enum.auto()


@attrs.frozen
class Cluster:
    """What a plan knows about a cluster."""

    layout: Layout
    objects: Sequence[Obj]
    """Its claims, volumes, nodes, pods, workloads and service accounts."""
    contents: Mapping[tuple[Path, Path], Contents] = attrs.field(factory=dict)
    """For the files of a kept volume and each of its `destinations`. The default is MISSING."""
    mount_points: frozenset[Path] = frozenset()
    """The destinations that cannot be replaced in one step."""

    def find(self, kind: str, key: str) -> Obj | None:
        return next((obj for obj in of_kind(self.objects, kind) if meta.key(obj) == key), None)

    def directory_of(self, claim: Obj) -> Path | None:
        """Return the directory that a pod with this claim mounts, if it is a built-in volume."""
        volume = self.find("PersistentVolume", claim["spec"].get("volumeName") or "")
        origin = volume and origin_of(volume, self.layout)
        if not (volume and origin) or meta.deleting(claim) or meta.deleting(volume):
            return None
        is_bound = claim_reference(volume).get("uid") in (None, meta.uid(claim))
        return origin.directory if is_bound and key_of(origin) == meta.key(claim) else None

    def users_of(self, destination: Origin) -> list[Obj]:
        """Return the pods whose containers may have a volume open."""
        pods = [pod for pod in of_kind(self.objects, "Pod") if _may_run(pod)]
        return [pod for pod in pods if volume_names(pod, destination)]


@attrs.frozen
class Fill:
    """Put kept files into a volume that exists, unless it already has them."""

    kept: KeptVolume
    destination: Origin
    result: Restored
    is_needed: bool = True


@attrs.frozen
class NewClaim:
    """Copy kept files to a new directory, and create its claim and its volume."""

    kept: KeptVolume
    destination: Origin
    result: Restored
    manifests: Sequence[Obj]


@attrs.frozen
class Create:
    old: Obj
    manifest: Obj
    needs: frozenset[str] = frozenset()
    """The claims that must have been restored first, as NAMESPACE/NAME."""


@attrs.frozen
class Plan:
    """The steps of a restore, in the order of these fields."""

    namespaces: Sequence[Create]
    volumes: Sequence[Fill | NewClaim | Restored]
    """A `Restored` needs no action."""
    objects: Sequence[Create | Restored]
    claims: Sequence[Obj]
    """The entry's claims that get their old names back together with their files."""


def key_of(origin: Origin) -> str:
    return meta.make_key(origin.namespace, origin.name)


def volume_names(pod: Obj, destination: Origin) -> list[str]:
    """Return the names under which a pod has a claim or an emptyDir."""
    if meta.namespace(pod) != destination.namespace:
        return []
    if destination.pod:
        return [destination.name] if meta.name(pod) == destination.pod else []
    volumes = pod["spec"].get("volumes") or ()
    return [volume["name"] for volume in volumes if claim_name(pod, volume) == destination.name]


def _may_run(pod: Obj) -> bool:
    has_ended = (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")
    return bool(pod["spec"].get("nodeName")) and not has_ended


def _provisioned(objects: Sequence[Obj], layout: Layout) -> dict[Origin, Obj]:
    """Return the entry's volumes that were provisioned for its claims."""
    return {
        origin: volume
        for volume in of_kind(objects, "PersistentVolume")
        if meta.name(volume) == f"pvc-{claim_reference(volume).get('uid')}"
        if (origin := origin_of(volume, layout))
    }


def volumes_of(entry: Entry, objects: Sequence[Obj], cluster: Cluster) -> list[KeptVolume]:
    """Return the entry's volumes, and those that an interrupted cleanup may not have moved."""
    moved = {volume.origin for volume in entry.volumes}
    uids = set(map(meta.uid, cluster.objects))
    return [*entry.volumes] + [
        KeptVolume(origin, origin.directory)
        for origin, volume in _provisioned(objects, cluster.layout).items()
        if origin not in moved and claim_reference(volume)["uid"] not in uids
    ]


def new_directory(entry: Entry, number: int, layout: Layout) -> Path:
    """Return the directory for a volume's new claim. Further attempts append -2, -3 and so on."""
    return layout.volumes / f"pvc-restored-{entry.id}-{number}"


def present_place(origin: Origin, cluster: Cluster) -> Origin | None:
    """Find the volume that now has the name of a kept volume."""
    if origin.is_snapshot:
        return origin
    if origin.pod:
        pod = cluster.find("Pod", meta.make_key(origin.namespace, origin.pod))
        if not pod or not _may_run(pod) or meta.deleting(pod):
            return None
        volumes = {volume["name"]: volume for volume in pod["spec"].get("volumes") or ()}
        if (volumes.get(origin.name, {}).get("emptyDir") or {}).get("medium"):
            return None  # it is a tmpfs, which a rootless cluster does not even let us see
        return next((o for o in empty_dirs_of(pod, cluster.layout) if o.name == origin.name), None)
    claim = cluster.find(CLAIM, key_of(origin))
    if claim and origin.node and _is_back_on_its_node(origin, claim, cluster):
        return origin
    directory = claim and cluster.directory_of(claim)
    return attrs.evolve(origin, directory=directory) if directory else None


def _is_back_on_its_node(origin: Origin, claim: Obj, cluster: Cluster) -> bool:
    """Whether a new node with the name of a removed one would mount a claim from the same place."""
    volume = cluster.find("PersistentVolume", claim["spec"].get("volumeName") or "")
    source = volume and (volume["spec"].get("hostPath") or volume["spec"].get("local"))
    if not source or not cluster.find("Node", origin.node):
        return False
    path: str = source["path"]
    return origin.directory == cluster.layout.node(origin.node) / ROOT / path.lstrip("/")


def plan(
    entry: Entry,
    objects: Sequence[Obj],
    cluster: Cluster,
    *,
    replaces: bool = False,
    volumes_only: bool = False,
) -> Plan:
    """Plan the restore of an entry with these objects."""
    planner = _Planner(entry, objects, cluster, replaces, volumes_only)
    volumes = [
        planner.volume(kept, number)
        for number, kept in enumerate(volumes_of(entry, objects, cluster))
    ]
    namespaces = [planner.create(obj) for obj in of_kind(objects, "Namespace")]
    return Plan(namespaces, volumes, list(planner.other_objects()), planner.returning)


@attrs.define
class _Planner:
    _entry: Entry
    _objects: Sequence[Obj]
    _cluster: Cluster
    _replaces: bool
    _volumes_only: bool
    returning: list[Obj] = attrs.Factory(list)
    _handled: list[Obj] = attrs.Factory(list)
    """The entry's claims that are restored with their files, under whatever name."""
    _names: set[str] = attrs.Factory(set)
    """The claims that this plan creates."""

    def volume(self, kept: KeptVolume, number: int) -> Fill | NewClaim | Restored:
        origin = kept.origin
        claims = of_kind(self._objects, CLAIM)
        old = next((c for c in claims if f"pvc-{meta.uid(c)}" == origin.directory.name), None)
        self._handled += [old] if old else []
        if self._contents(kept, kept.files) is not Contents.SAME:
            return Restored(str(origin), Outcome.FAILED, "the entry has none of its files")
        first = new_directory(self._entry, number, self._cluster.layout)
        if origin.kind == "disk":
            detail = "its files belong to no claim: copy them out with --to DIR"
            return Restored(str(origin), Outcome.SKIPPED, detail)
        place = present_place(origin, self._cluster)
        reason = ""
        if place and not _is_attempt(place.directory.name, first):
            is_same_volume = place.directory == origin.directory
            # A cleanup has deleted the entry's claim, so another with its name is somebody else's.
            if is_same_volume or not self._objects:
                reason = self._why_not_fill(kept, place, is_own=is_same_volume)
                if not reason:
                    self.returning += [old] if old else []
                    return self._fill(kept, place, "in place")
                if origin.is_snapshot:
                    return Restored(str(origin), Outcome.FAILED, reason)
        return self._as_claim(kept, first, old, reason)

    def _contents(self, kept: KeptVolume, directory: Path) -> Contents:
        return self._cluster.contents.get((kept.files, directory), Contents.MISSING)

    def _why_not_fill(self, kept: KeptVolume, place: Origin, *, is_own: bool) -> str:
        contents = self._contents(kept, place.directory)
        if contents is Contents.SAME:
            return ""
        if contents is Contents.OTHER and not self._replaces:
            return "the volume has newer files (see --replace)"
        if not (is_own or self._replaces):
            return "the volume was created anew (see --replace)"
        if place.directory in self._cluster.mount_points:
            return "the volume is a file system of its own, which cannot be replaced in one step"
        return ""

    def _fill(self, kept: KeptVolume, place: Origin, detail: str) -> Fill | Restored:
        name = str(kept.origin)
        is_needed = self._contents(kept, place.directory) is not Contents.SAME
        for pod in self._cluster.users_of(place) if is_needed else ():
            if pod["spec"].get("restartPolicy") == "Never":
                problem = f"{label_of(pod)} uses it, and would not restart (restartPolicy: Never)"
                advice = "try again when it has ended, or copy the files out with --to DIR"
                return Restored(name, Outcome.FAILED, f"{problem}: {advice}")
        note = self._note(place) if detail.startswith("as claim") else ""
        return Fill(kept, place, Restored(name, Outcome.RESTORED, detail, note), is_needed)

    def _as_claim(
        self, kept: KeptVolume, first: Path, old: Obj | None, reason: str
    ) -> Fill | NewClaim | Restored:
        origin = kept.origin
        cluster = self._cluster
        name = self._claim_name(origin, first, may_keep_name=old is not None)
        key = meta.make_key(origin.namespace, name)
        self._names.add(key)
        self.returning += [old] if old and name == origin.name else []
        earlier = cluster.find(CLAIM, key)
        directory = self._free_directory(kept, first)
        if earlier:
            directory = first.with_name(earlier["spec"]["volumeName"])
        place = Origin(directory, origin.namespace, name)
        detail = f"as claim {key}, because {reason}" if reason else f"as claim {key}"
        if earlier and cluster.directory_of(earlier):
            if not self._why_not_fill(kept, place, is_own=True):
                return self._fill(kept, place, detail)
            changed = f"claim {key} is from an earlier restore, and has newer files (see --replace)"
            return Restored(str(origin), Outcome.SKIPPED, changed)
        model = old or (None if origin.pod else cluster.find(CLAIM, key_of(origin)))
        old_volume = _provisioned(self._objects, cluster.layout).get(origin)
        claim, volume = restoring.claim_and_volume(key, directory, model, old_volume)
        if old and name == origin.name:
            claim = restoring.marked(claim, old)
        volume = restoring.for_nodes(volume, of_kind(cluster.objects, "Node"))
        result = Restored(str(origin), Outcome.RESTORED, detail, self._note(place))
        return NewClaim(kept, place, result, [claim, volume])

    def _claim_name(self, origin: Origin, first: Path, *, may_keep_name: bool) -> str:
        """Choose the first name that is free, or that an earlier restore of this volume gave."""
        prefix = f"{origin.pod}-{origin.name}" if origin.pod else origin.name
        suffixed = f"{prefix[:NAME_LENGTH_MAX].rstrip('.')}-{self._entry.id}"
        for name in itertools.chain([origin.name] * may_keep_name, _numbered(suffixed)):
            key = meta.make_key(origin.namespace, name)
            claim = self._cluster.find(CLAIM, key)
            is_earlier = claim and _is_attempt(claim["spec"].get("volumeName") or "", first)
            if key not in self._names and (not claim or (is_earlier and not meta.deleting(claim))):
                return name
        raise AssertionError("there is no end to the names")

    def _free_directory(self, kept: KeptVolume, first: Path) -> Path:
        """Choose a directory that no volume and no claim has, and that has no other files."""
        claims = of_kind(self._cluster.objects, CLAIM)
        taken = {claim["spec"].get("volumeName") for claim in claims}
        taken.update(map(meta.name, of_kind(self._cluster.objects, "PersistentVolume")))
        free = (first.with_name(name) for name in _numbered(first.name) if name not in taken)
        return next(path for path in free if self._contents(kept, path) is not Contents.OTHER)

    def _note(self, place: Origin) -> str:
        restored = [] if self._volumes_only else self._objects
        returning = (obj for obj in restored if restoring.is_derived(obj) or not _is_task(obj))
        workloads = (*self._cluster.objects, *returning)
        is_used = any(uses_claim(workload, key_of(place)) for workload in workloads)
        return "" if is_used else f"no workload uses claim {key_of(place)}"

    def create(self, obj: Obj, needs: frozenset[str] = frozenset()) -> Create:
        return Create(obj, restoring.marked(restoring.manifest_of(obj), obj), needs)

    def other_objects(self) -> Iterator[Create | Restored]:
        done = [*of_kind(self._objects, "Namespace"), *self._handled]
        done += _provisioned(self._objects, self._cluster.layout).values()
        wanted = [] if self._volumes_only else [o for o in self._objects if o not in done]
        for obj in restoring.in_order(wanted):
            if restoring.is_derived(obj):
                continue
            if _is_task(obj):
                detail = "it would run again; --to saves its manifest"
                yield Restored(label_of(obj), Outcome.SKIPPED, detail)
            elif account := restoring.account_of(obj):
                yield self._token(obj, account)
            else:
                yield self._workload(obj)

    def _token(self, secret: Obj, account: str) -> Create | Restored:
        present = self._cluster.find("ServiceAccount", account)
        if not present and account not in map(meta.key, of_kind(self._objects, "ServiceAccount")):
            detail = f"it would be deleted at once: create the service account {account} first"
            return Restored(label_of(secret), Outcome.FAILED, detail)
        return self.create(restoring.token_for(secret, present))

    def _workload(self, obj: Obj) -> Create | Restored:
        """Plan any other object. It must not start pods on a claim that is not the entry's."""
        if self._cluster.find(obj["kind"], meta.key(obj)) and templates_in([obj]):
            return self.create(obj)  # it is skipped, or was restored earlier
        claims = of_kind([*self._objects, *self._cluster.objects], CLAIM)
        starters = _with_dependents(obj, self._objects) if restoring.may_start_pods(obj) else []
        used = {
            meta.key(claim)
            for claim in claims
            if claim in starters or any(uses_claim(o, meta.key(claim)) for o in starters)
        }
        for key in sorted(used):
            if not self._is_entrys(key):
                problem = f"it would start on claim {key}, which is not from this entry"
                advice = "save its manifest with --to DIR, and give it another name or claim"
                return Restored(label_of(obj), Outcome.FAILED, f"{problem}: {advice}")
        return self.create(obj, frozenset(used))

    def _is_entrys(self, key: str) -> bool:
        """Whether the claim with this name is, or will be, the one that the entry has."""
        old = next((c for c in of_kind(self._objects, CLAIM) if meta.key(c) == key), None)
        if old is None or old in self._handled:
            return old in self.returning
        present = self._cluster.find(CLAIM, key)
        return present is None or restoring.is_same(present, old)


def uses_claim(obj: Obj, key: str) -> bool:
    """Whether an object is a workload or a pod that mounts the claim NAMESPACE/NAME."""
    namespace, name = meta.split_key(key)
    for template in templates_in([obj]) if meta.namespace(obj) == namespace else ():
        if name in (claim_name(obj, volume) for volume in template.spec.get("volumes") or ()):
            return True
        if any(re.fullmatch(pattern, name) for pattern in claim_patterns(obj)):
            return True
    return False


def _with_dependents(owner: Obj, objects: Sequence[Obj]) -> list[Obj]:
    """Return an object and all that it owns, which its controller would create again."""
    found = [owner]
    for obj in found:
        found += [o for o in objects if meta.uid(obj) in owner_uids(o) and o not in found]
    return found


def _is_task(obj: Obj) -> bool:
    return bool(of_kind([obj], *restoring.TASKS))


def _numbered(name: str) -> Iterator[str]:
    yield name
    yield from (f"{name}-{number}" for number in itertools.count(2))


def _is_attempt(name: str, first: Path) -> bool:
    return bool(re.fullmatch(rf"{first.name}(-\d+)?", name))
