"""The parameters of a CSI volume of a pod. Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Any, Final

import attrs

from k8slite.api.meta import Obj
from k8slite.api.values.quantity import value

ACCESS_MODES: Final = {
    "ReadWriteOncePod": 1,
    "ReadWriteOnce": 1,
    "ReadOnlyMany": 3,
    "ReadWriteMany": 5,
}
"""Access modes by their CSI numbers."""

STAND_IN = "k8slite.io/empty-volumes"
"""If a CSIDriver has this annotation, its inline volumes are empty and need no plugin."""


@attrs.frozen
class Source:
    """The parameters for mounting a CSI volume.

    `name` names the volume's directory. `persistent` marks a PersistentVolume, which may be staged
    and attached. `secrets` holds namespace and name by use (stage, publish, expand). `grows_to` is
    the requested size if the claim `claim` does not have it yet. `block` means that the pod gets a
    block device.
    """

    driver: str
    handle: str
    name: str
    persistent: bool
    read_only: bool = False
    file_system: str = ""
    options: tuple[str, ...] = ()
    access_mode: int = 1
    context: Mapping[str, str] = attrs.field(factory=dict)
    secrets: Mapping[str, tuple[str, str]] = attrs.field(factory=dict)
    claim: str = ""
    grows_to: str = ""
    block: bool = False


def source_of(volume: Obj, claim: Obj, *, read_only: bool = False) -> Source:
    """Build the CSI source for a PersistentVolume and its claim."""
    spec, csi = volume["spec"], volume["spec"]["csi"]
    references = {
        "stage": csi.get("nodeStageSecretRef"),
        "publish": csi.get("nodePublishSecretRef"),
        "expand": csi.get("nodeExpandSecretRef"),
    }
    return Source(
        driver=csi["driver"],
        handle=csi["volumeHandle"],
        name=volume["metadata"]["name"],
        persistent=True,
        read_only=read_only or bool(csi.get("readOnly")),
        file_system=csi.get("fsType") or "",
        options=tuple(spec.get("mountOptions") or ()),
        access_mode=ACCESS_MODES.get((spec.get("accessModes") or ["ReadWriteOnce"])[0], 1),
        context=csi.get("volumeAttributes") or {},
        secrets={use: (r["namespace"], r["name"]) for use, r in references.items() if r},
        claim=claim["metadata"]["name"],
        grows_to=_promised(volume, claim),
        block=spec.get("volumeMode") == "Block",
    )


def _promised(volume: Obj, claim: Obj) -> str:
    size = (volume["spec"].get("capacity") or {}).get("storage", "0")
    has = ((claim.get("status") or {}).get("capacity") or {}).get("storage")
    return size if has is not None and value(str(has)) < value(str(size)) else ""


def inline_source(pod: Obj, volume: Obj) -> Source:
    """Build the CSI source for an inline ephemeral volume."""
    csi, meta = volume["csi"], pod["metadata"]
    text = f"{meta['uid']}{volume['name']}{csi['driver']}"
    reference: dict[str, Any] = csi.get("nodePublishSecretRef") or {}
    return Source(
        driver=csi["driver"],
        handle=f"csi-{hashlib.sha256(text.encode()).hexdigest()}",
        name=volume["name"],
        persistent=False,
        read_only=bool(csi.get("readOnly")),
        file_system=csi.get("fsType") or "",
        context=csi.get("volumeAttributes") or {},
        secrets={"publish": (meta["namespace"], reference["name"])} if reference else {},
    )


def attachment_name(source: Source, node: str) -> str:
    """Return the name of the VolumeAttachment for the volume and the node."""
    text = f"{source.handle}{source.driver}{node}"
    return f"csi-{hashlib.sha256(text.encode()).hexdigest()}"


def pod_context(pod: Obj, source: Source) -> dict[str, str]:
    """Return the pod information that drivers with `podInfoOnMount` get."""
    meta, prefix = pod["metadata"], "csi.storage.k8s.io"
    return {
        f"{prefix}/pod.name": meta["name"],
        f"{prefix}/pod.namespace": meta["namespace"],
        f"{prefix}/pod.uid": meta["uid"],
        f"{prefix}/serviceAccount.name": pod["spec"].get("serviceAccountName") or "default",
        f"{prefix}/ephemeral": str(not source.persistent).lower(),
    }
