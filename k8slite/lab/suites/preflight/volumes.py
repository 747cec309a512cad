"""Finds the volumes that exist only in production, such as a cloud disk or an NFS share."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from k8slite.api import meta
from k8slite.api.helpers.pod_references import used_volumes
from k8slite.api.meta import Obj
from k8slite.kubelet.volumes.csi_source import STAND_IN
from k8slite.lab.objects.templates import Template, creators_of, of_kind, templates_in
from k8slite.lab.suites.preflight.findings import Supply
from k8slite.lab.suites.preflight.host_paths import MUST_EXIST, NodeFiles
from k8slite.lab.suites.preflight.supplies import class_of

LOCAL_CLASS: Final = "k8slite-local"
SECRETS_STORE: Final = "secrets-store.csi.k8s.io"
MOUNTABLE: Final = (
    "emptyDir", "hostPath", "image", "persistentVolumeClaim", "ephemeral", "csi", "configMap",
    "secret", "downwardAPI", "projected",
)  # fmt: skip
REPLACE: Final = "replace the volume in an overlay, for example with `emptyDir: {}`"


def is_remote(obj: Obj, objects: Sequence[Obj]) -> bool:
    """Whether this is a PersistentVolume that no node can mount, or a claim that needs one."""
    if of_kind([obj], "PersistentVolume"):
        return not _is_mountable(obj, objects)
    if not of_kind([obj], "PersistentVolumeClaim"):
        return False
    volumes = [pv for pv in of_kind(objects, "PersistentVolume") if _may_bind(obj, pv)]
    if volumes:
        return not any(_is_mountable(volume, objects) for volume in volumes)
    spec = obj["spec"]
    has_no_class = spec.get("storageClassName") == "" and not class_of(obj)
    is_static = spec.get("volumeName") or has_no_class
    return bool(is_static) and not creators_of(["persistentvolumes"], objects)


def local_claim(claim: Obj) -> Supply:
    """Return a claim of the same name for a new local volume."""
    kept = ("accessModes", "resources", "volumeMode")
    spec = {field: value for field, value in claim["spec"].items() if field in kept}
    local = {
        "apiVersion": "v1",
        "kind": claim["kind"],
        "metadata": {"name": meta.name(claim), "namespace": meta.namespace(claim)},
        "spec": {**spec, "storageClassName": LOCAL_CLASS},
    }
    return Supply.of(local, "an empty local volume in place of the production volume")


def stand_in_drivers(objects: Sequence[Obj]) -> list[Supply]:
    """Return a stand-in for the Secrets Store CSI driver, if pods need it and it is missing."""
    volumes = (volume for pod in templates_in(objects) for volume in used_volumes(pod.spec))
    needed = {volume["csi"]["driver"] for volume in volumes if "csi" in volume}
    if SECRETS_STORE not in needed - set(map(meta.name, of_kind(objects, "CSIDriver"))):
        return []
    driver = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "CSIDriver",
        "metadata": {"name": SECRETS_STORE, "annotations": {STAND_IN: "true"}},
        "spec": {"attachRequired": False, "volumeLifecycleModes": ["Ephemeral"]},
    }
    return [Supply.of(driver, "empty volumes; if a pod reads their files, mount a Secret instead")]


def unmountable(pod: Template, files: NodeFiles) -> Iterator[tuple[str, str]]:
    """Yield the problem and the remedy for each volume that would keep the pod from starting."""
    for volume in used_volumes(pod.spec):
        for kind in sorted(volume.keys() - {"name", *MOUNTABLE}):
            yield f"mounts the {kind} volume {volume['name']!r}, which is not supported", REPLACE
        host = volume.get("hostPath") or {}
        if host.get("type") in MUST_EXIST and not files.may_have(host["path"]):
            problem = f"mounts the host's {host['type']} {host['path']}, which the nodes lack"
            yield problem, f"{files.remedy_for(host['path'])}, or {REPLACE}"


def _may_bind(claim: Obj, volume: Obj) -> bool:
    if name := claim["spec"].get("volumeName"):
        return bool(name == meta.name(volume))
    if owner := volume["spec"].get("claimRef"):
        return meta.make_key(owner.get("namespace", ""), owner.get("name", "")) == meta.key(claim)
    uses_default = "storageClassName" not in claim["spec"] and not class_of(claim)
    return not uses_default and class_of(claim) == class_of(volume)


def _is_mountable(volume: Obj, objects: Sequence[Obj]) -> bool:
    spec = volume["spec"]
    if "csi" not in spec:
        return "hostPath" in spec or "local" in spec
    drivers = map(meta.name, of_kind(objects, "CSIDriver"))
    # A driver does not have to register a CSIDriver object.
    return spec["csi"]["driver"] in drivers or bool(creators_of(["persistentvolumes"], objects))
