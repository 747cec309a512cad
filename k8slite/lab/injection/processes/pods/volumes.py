"""Finds the writable pod volumes that disk faults are allowed to touch."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from k8slite.api.meta import Obj
from k8slite.client.api import Api
from k8slite.cloud.volumes import VALID_NAME
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.pods import all_containers
from k8slite.kubelet.volumes.objects import fetch_claims
from k8slite.kubelet.volumes.volumes import HostPath, claim_name
from k8slite.lab.targets.system_pods import uid_on_node

WITHOUT_DISK = ("configMap", "secret", "downwardAPI", "projected", "image")


class Volume(NamedTuple):
    """A volume in the cluster's directory. `claim` is NAMESPACE/NAME, or "" for an emptyDir."""

    name: str
    directory: Path
    claim: str = ""


class Volumes(NamedTuple):
    """The volumes of a pod."""

    own: tuple[Volume, ...] = ()
    """The volumes on a disk that lie in the cluster's directory."""
    foreign: tuple[str, ...] = ()
    """The names of the other volumes on a disk."""
    in_memory: tuple[Path, ...] = ()


async def find_volumes(api: Api, layout: Layout, pod: Obj) -> Volumes | None:
    """The volumes that a container can write to; None until all claims are bound.

    Raises ApiError, ClientError and ConfigFailure.
    """
    meta = pod["metadata"]
    claims = await fetch_claims(api, pod)
    written = {
        entry["name"]
        for container in all_containers(pod)
        for entry in (
            *(container.get("volumeMounts") or ()),
            *(container.get("volumeDevices") or ()),
        )
        if not entry.get("readOnly")
    }
    of_pod = Paths(layout.node(pod["spec"]["nodeName"])).volumes(uid_on_node(pod))
    own, foreign, in_memory = [], [], []
    for volume in pod["spec"].get("volumes") or ():
        name = volume["name"]
        claim = claim_name(pod, volume)
        if claim and claim not in claims:
            return None
        if name not in written:
            continue
        if "emptyDir" in volume:
            directory = of_pod / "kubernetes.io~empty-dir" / name
            if (volume["emptyDir"] or {}).get("medium"):
                in_memory.append(directory)
            else:
                own.append(Volume(name, directory))
        elif isinstance(found := claims.get(claim), HostPath) and _is_own(Path(found.path), layout):
            own.append(Volume(name, Path(found.path), f"{meta['namespace']}/{claim}"))
        elif not any(kind in volume for kind in WITHOUT_DISK):
            foreign.append(name)
    return Volumes(tuple(own), tuple(foreign), tuple(in_memory))


def _is_own(path: Path, layout: Layout) -> bool:
    """Whether a path is one of the cluster's volumes. A PersistentVolume may name any path."""
    is_ours = path.parent == layout.volumes and VALID_NAME.fullmatch(path.name)
    return bool(is_ours) and not path.is_symlink()
