"""Finds the directories in which a cluster stores the data of its objects. Pure."""

from __future__ import annotations

from pathlib import Path

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.cloud.volumes import VALID_NAME
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.trash import Origin
from k8slite.controllers.storage.volume_snapshots import HANDLE_PREFIX, is_ours
from k8slite.controllers.volume_provider import NAME
from k8slite.kubelet.paths import Paths
from k8slite.lab.objects.provenance import claim_reference
from k8slite.lab.objects.templates import of_kind


def origin_of(obj: Obj, layout: Layout) -> Origin | None:
    """Locate the data of a volume or a snapshot content, if the built-in provisioner made it."""
    if not (claim := claim_reference(obj)):
        return None
    if of_kind([obj], "PersistentVolume"):
        directory = Path(obj["spec"].get("hostPath", {}).get("path", "") if is_ours(obj) else "")
    elif obj["spec"].get("driver") == NAME:
        handle = obj["spec"]["source"].get("snapshotHandle")
        directory = layout.volumes / (handle or f"{HANDLE_PREFIX}{meta.uid(obj)}")
    else:
        return None
    if directory.parent != layout.volumes or not VALID_NAME.fullmatch(directory.name):
        return None
    return Origin(directory, claim.get("namespace", ""), claim.get("name", ""))


def empty_dirs_of(pod: Obj, layout: Layout) -> list[Origin]:
    """Locate the emptyDir volumes of a pod that has a node."""
    if not (node := pod["spec"].get("nodeName")):
        return []
    parent = Paths(layout.node(node)).volumes(meta.uid(pod)) / "kubernetes.io~empty-dir"
    names = (volume["name"] for volume in pod["spec"].get("volumes") or () if "emptyDir" in volume)
    return [Origin(parent / name, meta.namespace(pod), name, meta.name(pod)) for name in names]
