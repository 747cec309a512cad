"""Prepares the objects of a trash entry for their return to the cluster. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from k8slite.api import meta
from k8slite.api.helpers.node_affinity import matches_term
from k8slite.api.helpers.volume_match import ATTACHED_TO
from k8slite.api.kinds import by_gvk
from k8slite.api.meta import Obj
from k8slite.cloud.volumes import LocalVolumes
from k8slite.controllers.access import legacy_tokens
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
    "volume.kubernetes.io/selected-node",
)
RESTORED_FROM: Final = "k8slite.io/restored-from"
"""The annotation with the UID that a restored object had, by which a repeated restore knows it."""
MANAGER: Final = "k8slite-restore"
"""Manages a restored object's fields until its former managers have them back."""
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
            return 3
        if of_kind([obj], *INTERCEPTING):
            return 5
        if of_kind([obj], "ServiceAccount"):  # its token Secrets would be deleted without it
            return 1
        return 2 if by_gvk(obj["apiVersion"], obj["kind"]) else 4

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


def for_nodes(volume: Obj, nodes: Sequence[Obj]) -> Obj:
    """Untie a volume from a node that is gone. Its directory is on this machine, like all nodes."""
    terms = volume["spec"].get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms", ())
    if any(matches_term(t, meta.labels(node), meta.name(node)) for t in terms for node in nodes):
        return volume
    return volume | {"spec": _without(volume["spec"], "nodeAffinity")}


def account_of(obj: Obj) -> str:
    """Return the service account of a token Secret as NAMESPACE/NAME, or "" for other objects."""
    if not of_kind([obj], "Secret") or obj.get("type") != legacy_tokens.TYPE:
        return ""
    return meta.make_key(meta.namespace(obj), meta.annotations(obj)[legacy_tokens.ACCOUNT])


def token_for(secret: Obj, account: Obj | None) -> Obj:
    """Let a token be issued anew, unless the account for which it is valid still exists."""
    annotations = meta.annotations(secret)
    if account and meta.uid(account) == annotations.get(legacy_tokens.ACCOUNT_UID):
        return secret
    metadata = {"annotations": _without(annotations, legacy_tokens.ACCOUNT_UID)}
    data = _without(secret.get("data") or {}, "token")
    return secret | {"metadata": secret["metadata"] | metadata, "data": data}


def may_start_pods(obj: Obj) -> bool:
    """Whether an object is a workload, or a custom resource that may have an operator."""
    is_custom = by_gvk(obj["apiVersion"], obj["kind"]) is None
    return is_custom or bool(of_kind([obj], *REPLICATED, "DaemonSet"))


def marked(manifest: Obj, old: Obj) -> Obj:
    annotations = {**meta.annotations(manifest), RESTORED_FROM: meta.uid(old)}
    return manifest | {"metadata": manifest["metadata"] | {"annotations": annotations}}


def is_same(present: Obj, old: Obj) -> bool:
    """Whether an object of the cluster is this object of the trash, or was restored from it."""
    return meta.uid(old) in (meta.uid(present), meta.annotations(present).get(RESTORED_FROM))


def is_unfinished(restored: Obj) -> bool:
    return any(entry.get("manager") == MANAGER for entry in _managers(restored))


def managers_of(old: Obj, restored: Obj) -> list[Obj]:
    """Return the fields to their former managers. Helm's server-side apply would conflict."""
    newer = [entry for entry in _managers(restored) if entry.get("manager") != MANAGER]
    taken = set(map(_identity, newer))
    former = [
        entry
        for entry in _managers(old)
        if entry.get("subresource") != "status" and entry.get("manager") != MANAGER
        if _identity(entry) not in taken
    ]
    return [*former, *newer] or [{}]  # an empty list would leave them as they are


def _identity(entry: Obj) -> tuple[object, ...]:
    return tuple(map(entry.get, ("manager", "operation", "subresource")))


def _managers(obj: Obj) -> list[Obj]:
    return list(obj["metadata"].get("managedFields") or ())


def owners_of(old: Obj, new_uids: Mapping[str, str]) -> list[Obj]:
    """Return an object's references to restored owners. Any other would get it deleted again."""
    owners = old["metadata"].get("ownerReferences") or ()
    return [owner | {"uid": new_uids[owner["uid"]]} for owner in owners if owner["uid"] in new_uids]


def _without(fields: Mapping[str, object], *keys: str) -> Obj:
    return {key: value for key, value in fields.items() if key not in keys}
