"""Determines which objects a run added to a temporary cluster, and which it modified (pure).

Nobody else uses that cluster, so an object is the run's if it is new and belongs to no older
object. A user's cluster needs proof instead: see `provenance.py`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.lab.objects.requests import label_of

OF_THE_CLUSTER: Final = re.compile(
    r"(CSI)?Node//.*|StorageClass//standard|ServiceAccount/.*/default"
    r"|ConfigMap/.*/kube-root-ca\.crt|Lease/(kube-node-lease/|kube-system/(kube|apiserver)-).*"
    r"|Namespace//k8slite-load-.*|.*/k8slite-load-.*/.*"
)
"""KIND/NAMESPACE/NAME of what components and loads make and remove by themselves."""
ALWAYS_CHANGING: Final = ("Lease", "Endpoints", "EndpointSlice", "Pod")
NODE_TTL: Final = "node.alpha.kubernetes.io/ttl"


class Ref(NamedTuple):
    """An object's identity, which stays the same if it is deleted and recreated."""

    kind: str
    namespace: str
    name: str
    group: str = ""


Inventory = Mapping[Ref, Obj]


def ref_of(obj: Obj) -> Ref:
    group = obj["apiVersion"].rpartition("/")[0]
    return Ref(obj["kind"], meta.namespace(obj), obj["metadata"].get("name", ""), group)


def is_of_the_cluster(ref: Ref) -> bool:
    return bool(OF_THE_CLUSTER.fullmatch("/".join(ref[:3])))


@attrs.define
class Footprint:
    """Finds and remembers a run's objects, since an owner may be deleted before its dependents."""

    before: Collection[Ref]
    """What the cluster had when the run began."""
    is_shared: bool = False
    """Whether only the objects of `manifests` and their dependents count as the run's."""
    manifests: Sequence[Obj] = ()
    _found: dict[Ref, bool] = attrs.Factory(dict)
    keeps_retained: bool = False
    """Whether to leave the volumes whose reclaim policy is Retain."""
    unlisted: Collection[tuple[str, str]] = ()
    """The groups and kinds that `before` lacks because they could not be listed."""

    def objects_in(self, now: Inventory) -> list[Obj]:
        """The objects that the run has brought about."""
        owners = _owners(now)

        def is_ours(ref: Ref) -> bool:
            if ref not in self._found:
                self._found[ref] = False  # owners may form a cycle
                self._found[ref] = ref in now and decide(ref)
            return self._found[ref]

        def decide(ref: Ref) -> bool:
            if ref in self.before or is_of_the_cluster(ref):
                return False
            if (ref.group, ref.kind) in self.unlisted:
                return False
            known = [o for o in owners[ref] if o in now or o in self._found or o in self.before]
            if self.is_named(ref):
                return True
            if not self.is_shared and is_ours(Ref("Namespace", "", ref.namespace)):
                return True
            if self.keeps_retained and _is_retained(now[ref]):
                return False
            return all(map(is_ours, known)) if known else not self.is_shared

        return [obj for ref, obj in now.items() if is_ours(ref)]

    def unexplained(self, now: Inventory) -> list[Obj]:
        """The new objects that the run may have caused, although nothing proves it."""
        ours = set(map(ref_of, self.objects_in(now)))
        return [obj for obj in Footprint(self.before).objects_in(now) if ref_of(obj) not in ours]

    def inherited_claims(self, now: Inventory) -> list[Obj]:
        """The claims that were there before, and to which workloads of the scenario write."""
        ours = set(map(ref_of, self.objects_in(now)))
        owners = _owners(now, writers_only=True)
        return [
            obj
            for ref, obj in now.items()
            if ref.kind == "PersistentVolumeClaim" and ref in self.before
            if any(each in ours or self.is_named(each) for each in _all_above(ref, owners))
        ]

    def is_named(self, ref: Ref) -> bool:
        """Whether a manifest has this kind, namespace and name."""
        return any(
            (each.kind, each.name) == (ref.kind, ref.name)
            and ref.namespace in ("", each.namespace or "default")
            for each in map(ref_of, self.manifests)
        )


def _is_retained(obj: Obj) -> bool:
    is_volume = obj["kind"] == "PersistentVolume"
    return bool(is_volume and obj["spec"].get("persistentVolumeReclaimPolicy") == "Retain")


def _owners(now: Inventory, *, writers_only: bool = False) -> dict[Ref, list[Ref]]:
    """Map each object to its owners, by owner references or implicit Kubernetes relations."""
    by_uid = {meta.uid(obj): ref for ref, obj in now.items()}
    owners: dict[Ref, list[Ref]] = {ref: [] for ref in now}
    claims = [ref for ref in now if ref.kind == "PersistentVolumeClaim"]
    for ref, obj in now.items():
        for each in obj["metadata"].get("ownerReferences") or ():
            named = ref_of({**each, "metadata": {"name": each["name"], "namespace": ref.namespace}})
            owners[ref].append(by_uid.get(each["uid"], named))
        owners[ref] += _implied_owners(ref, obj)
        for claim in _claims_of(ref, obj, claims, writers_only):
            owners[claim].append(ref)
    return owners


def _implied_owners(ref: Ref, obj: Obj) -> Iterator[Ref]:
    match ref.group, ref.kind:
        case "", "PersistentVolume" if claim := obj["spec"].get("claimRef"):
            yield Ref("PersistentVolumeClaim", claim.get("namespace", ""), claim.get("name", ""))
        case "", "Endpoints":
            yield ref._replace(kind="Service")
        case "storage.k8s.io", "VolumeAttachment":
            yield Ref("PersistentVolume", "", obj["spec"]["source"].get("persistentVolumeName", ""))


def _claims_of(ref: Ref, obj: Obj, claims: Sequence[Ref], writers_only: bool) -> list[Ref]:
    """The claims that a pod mounts, or that a StatefulSet would make for any number of pods."""
    patterns = []
    if (ref.group, ref.kind) == ("", "Pod"):
        sources = (each.get("persistentVolumeClaim") for each in obj["spec"].get("volumes") or ())
        used = (each for each in sources if each and not (writers_only and each.get("readOnly")))
        patterns = [re.escape(each["claimName"]) for each in used]
    elif (ref.group, ref.kind) == ("apps", "StatefulSet") and not writers_only:
        patterns = claim_patterns(obj)
    near = (claim for claim in claims if patterns and claim.namespace == ref.namespace)
    return [claim for claim in near if re.fullmatch("|".join(patterns), claim.name)]


def claim_patterns(stateful_set: Obj) -> list[str]:
    """Regular expressions for the names of the claims that a StatefulSet makes."""
    templates = stateful_set["spec"].get("volumeClaimTemplates") or ()
    prefixes = (f"{meta.name(each)}-{meta.name(stateful_set)}-" for each in templates)
    return [re.escape(prefix) + r"\d+" for prefix in prefixes]


def _all_above(ref: Ref, owners: Mapping[Ref, Iterable[Ref]]) -> list[Ref]:
    found = list(owners[ref])
    for each in found:
        found += [owner for owner in owners.get(each, ()) if owner not in found]
    return found


def first_change(before: Inventory, now: Inventory) -> str:
    """A sentence on an object that is gone or has other contents, or "" if none is or has."""
    for ref, old in before.items():
        if ref.kind not in ALWAYS_CHANGING and not ref.namespace.startswith("k8slite-load-"):
            if ref not in now:
                return f"{label_of(old)} is gone"
            if _contents(old) != _contents(now[ref]):
                return f"{label_of(old)} was changed"
    return ""


def _contents(obj: Obj) -> Obj:
    """Leave out what controllers derive, which a cluster that has just started may still lack."""
    fields = {key: each for key, each in obj.items() if key not in ("metadata", "status")}
    if "aggregationRule" in obj:
        fields.pop("rules", None)
    annotations = {key: text for key, text in meta.annotations(obj).items() if key != NODE_TTL}
    return {**fields, "metadata": [meta.labels(obj), annotations]}
