"""Prepares the objects of a trash entry for their return to the cluster. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from k8slite.api import meta
from k8slite.api.helpers.volume_match import ATTACHED_TO
from k8slite.api.kinds import by_gvk
from k8slite.api.meta import Obj
from k8slite.cloud.volumes import LocalVolumes
from k8slite.controllers.storage.volume_provisioner import STANDARD, volume_for
from k8slite.controllers.storage.volume_snapshots import HANDLE_PREFIX
from k8slite.lab.objects.client import FIRST
from k8slite.lab.objects.impact import CLAIM
from k8slite.lab.objects.ownership import ref_of
from k8slite.lab.objects.provenance import BINDINGS, SNAPSHOTS, claim_reference, owner_uids
from k8slite.lab.objects.templates import REPLICATED, of_kind

TASKS: Final = ("Pod", "Job", "CronJob")
"""Restoring one of these would run it again, and a backup task would overwrite its own backup."""
DERIVED: Final = (*TASKS, "ReplicaSet", "ControllerRevision", "EndpointSlice")
"""If one of these has an owner, that owner's controller creates it again."""
INTERCEPTING: Final = (
    "MutatingWebhookConfiguration",
    "ValidatingWebhookConfiguration",
    "APIService",
)
"""These would reject the other objects until their pods run."""
WRITTEN_METADATA: Final = ("name", "namespace", "labels", "annotations")
BINDING_ANNOTATIONS: Final = (
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
)
DEFAULT_CLAIM: Final[Obj] = {
    "accessModes": ["ReadWriteOnce"],
    "resources": {"requests": {"storage": "1Gi"}},
    "storageClassName": STANDARD["metadata"]["name"],
}


def is_derived(obj: Obj) -> bool:
    return bool(of_kind([obj], *DERIVED) and owner_uids(obj))


def in_order(objects: Sequence[Obj]) -> list[Obj]:
    """Sort objects so that data comes first. An operator would otherwise generate it anew."""

    def stage(obj: Obj) -> int:
        if of_kind([obj], *FIRST):
            return 0
        if of_kind([obj], *REPLICATED, "DaemonSet"):
            return 2
        if of_kind([obj], *INTERCEPTING):
            return 4
        return 1 if by_gvk(obj["apiVersion"], obj["kind"]) else 3

    return sorted(objects, key=stage)


def manifest_of(obj: Obj) -> Obj:
    """Remove whatever the cluster has assigned to an object, and would assign again."""
    metadata = {key: obj["metadata"][key] for key in WRITTEN_METADATA if key in obj["metadata"]}
    metadata["annotations"] = _without(meta.annotations(obj), *BINDING_ANNOTATIONS)
    manifest = _without(obj, "status") | {"metadata": metadata}
    if "spec" in obj:
        manifest["spec"] = _spec_of(obj)
    return manifest


def _spec_of(obj: Obj) -> Obj:
    ref = ref_of(obj)
    spec: Obj = obj["spec"]
    if claim := claim_reference(obj):
        field = BINDINGS[ref.group, ref.kind][0]
        spec = spec | {field: _without(claim, "uid", "resourceVersion")}
    if of_kind([obj], "Service") and spec.get("clusterIP") != "None":
        return _without(spec, "clusterIP", "clusterIPs")
    if of_kind([obj], CLAIM) and spec.get("volumeName") == f"pvc-{meta.uid(obj)}":
        return _without(spec, "volumeName")
    # A snapshot must name its existing copy, or it would copy its source again.
    if (ref.group, ref.kind) == (SNAPSHOTS, "VolumeSnapshot"):
        content = (obj.get("status") or {}).get("boundVolumeSnapshotContentName")
        return spec | {"source": {"volumeSnapshotContentName": content}} if content else spec
    if (ref.group, ref.kind) == (SNAPSHOTS, "VolumeSnapshotContent"):
        handle = (obj.get("status") or {}).get("snapshotHandle") or HANDLE_PREFIX + meta.uid(obj)
        return spec | {"source": {"snapshotHandle": handle}}
    return spec


def claim_and_volume(
    key: str, directory: Path, old_claim: Obj | None, old_volume: Obj | None
) -> tuple[Obj, Obj]:
    """Describe the claim NAMESPACE/NAME, bound to a volume with the files in `directory`.

    Both resemble the old claim and the old volume, as far as these are known.
    """
    namespace, name = meta.split_key(key)
    claim: Obj = {"apiVersion": "v1", "kind": CLAIM, "metadata": {}, "spec": DEFAULT_CLAIM}
    if old_claim:
        claim = manifest_of(old_claim)
    if not old_claim or meta.name(old_claim) != name:  # its labels might make an operator delete it
        claim["metadata"] = {"name": name, "namespace": namespace}
    claim["spec"] = claim["spec"] | {"volumeName": directory.name}

    source = LocalVolumes(directory.parent).source(directory.name)
    if old_volume:
        volume = manifest_of(old_volume)
    else:
        volume = volume_for(claim | {"metadata": claim["metadata"] | {"uid": ""}}, {}, None, source)
    volume["metadata"]["name"] = directory.name
    if ATTACHED_TO in meta.annotations(volume):
        volume["metadata"]["annotations"][ATTACHED_TO] = ""
    volume["spec"] = volume["spec"] | source | {"claimRef": {"namespace": namespace, "name": name}}
    return claim, volume


def owners_of(old: Obj, new_uids: Mapping[str, str]) -> list[Obj]:
    """Return an object's references to restored owners. Any other would get it deleted again."""
    owners = old["metadata"].get("ownerReferences") or ()
    return [owner | {"uid": new_uids[owner["uid"]]} for owner in owners if owner["uid"] in new_uids]


def _without(fields: Mapping[str, object], *keys: str) -> Obj:
    return {key: value for key, value in fields.items() if key not in keys}
