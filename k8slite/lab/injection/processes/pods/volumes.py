"""Finds the writable pod volumes that disk faults are allowed to touch."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from k8slite.api.helpers.host_paths import is_within
from k8slite.api.meta import Obj
from k8slite.client.api import Api
from k8slite.cloud.volumes import VALID_NAME
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.host import user_data
from k8slite.kubelet.paths import KUBELET_DIRECTORY, LOG_DIRECTORY, Paths
from k8slite.kubelet.pods import all_containers
from k8slite.kubelet.volumes.objects import fetch_claims
from k8slite.kubelet.volumes.volumes import HostPath, claim_name
from k8slite.lab.targets.system_pods import uid_on_node

WITHOUT_DISK = ("configMap", "secret", "downwardAPI", "projected", "image")
NOT_ON_DISK = ("/dev", "/proc", "/run", "/sys", KUBELET_DIRECTORY, LOG_DIRECTORY)


class Volume(NamedTuple):
    """A volume in the cluster's directory. `claim` is NAMESPACE/NAME, or "" if it is no claim."""

    name: str
    directory: Path
    claim: str = ""
    node: str = ""
    """The isolated node whose own disk has it, as a `hostPath` or a local volume."""


class Volumes(NamedTuple):
    """The volumes of a pod."""

    own: tuple[Volume, ...] = ()
    """The volumes that can each have a virtual disk: emptyDirs, and claims of class standard."""
    foreign: tuple[str, ...] = ()
    """The names of the volumes outside the cluster's reach, such as CSI volumes and mounts."""
    in_memory: tuple[Path, ...] = ()
    on_node: tuple[str, ...] = ()
    """The names of the volumes that are files of an isolated node, and lose power only with it."""
    node_data: tuple[Volume, ...] = ()
    """Those of `on_node` that a fault may erase or damage, since the node does not need them."""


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
    node = pod["spec"]["nodeName"]
    of_pod = Paths(layout.node(node)).volumes(uid_on_node(pod))
    own, foreign, in_memory, on_node, node_data = [], [], [], [], []
    for volume in pod["spec"].get("volumes") or ():
        name = volume["name"]
        claim = claim_name(pod, volume)
        if claim and claim not in claims:
            return None
        if name not in written:
            continue
        found = claims.get(claim)
        key = claim and f"{meta['namespace']}/{claim}"
        path = found.path if isinstance(found, HostPath) else volume.get("hostPath", {}).get("path")
        if "emptyDir" in volume:
            directory = of_pod / "kubernetes.io~empty-dir" / name
            if (volume["emptyDir"] or {}).get("medium"):
                in_memory.append(directory)
            else:
                own.append(Volume(name, directory))
        elif path and claim and _is_own(Path(path), layout):
            own.append(Volume(name, Path(path), key))
        elif isinstance(found, HostPath) and _is_device(found, layout.node(node)):
            foreign.append(name)  # its file system would keep every write in a power loss
        elif path and not is_within(path, *(shared := _machines_paths(layout, node))):
            on_node.append(name)
            if directory := _data_directory(path, layout.node(node), shared):
                node_data.append(Volume(name, directory, key, node))
        elif not any(kind in volume for kind in WITHOUT_DISK):
            foreign.append(name)
    return Volumes(tuple(own), tuple(foreign), tuple(in_memory), tuple(on_node), tuple(node_data))


def _is_device(volume: HostPath, node: Path) -> bool:
    """Whether a local volume's path leads to a device. The node's disk has an empty /dev."""
    try:
        stored = user_data.stored_at(node, volume.path)
    except OSError:
        return False
    is_device = stored.is_relative_to(node / user_data.ROOT / "dev") or stored.is_block_device()
    return is_device and volume.device_mount is not None


def _machines_paths(layout: Layout, node: str) -> list[str]:
    """The paths at which a node has the machine's files."""
    spec, _ = layout.read()  # the mounts of a running cluster can change
    if not spec.isolated_nodes:
        return ["/"]
    numbers = (number for number in spec.node_numbers if spec.node_name(number) == node)
    return [str(layout.volumes), *(mount.target for n in numbers for mount in spec.mounts_of(n))]


def _data_directory(path: str, node: Path, mounts: Sequence[str]) -> Path | None:
    """Locate a path of a node on its disk, unless it overlaps a mount or the node's own files."""
    try:
        directory = user_data.stored_at(node, path)
        inner = f"/{directory.relative_to(node / user_data.ROOT)}"
    except (OSError, ValueError):  # its links form a loop, or it is in /usr or the kubelet's
        return None
    others = (*mounts, *NOT_ON_DISK)
    if is_within(inner, *others) or any(is_within(other, inner) for other in others):
        return None
    is_data = user_data.is_only_user_data(str(directory.relative_to(node)))
    return directory if is_data and not directory.is_file() else None


def _is_own(path: Path, layout: Layout) -> bool:
    """Whether a path is one of the cluster's volumes. A PersistentVolume may name any path."""
    is_ours = path.parent == layout.volumes and VALID_NAME.fullmatch(path.name)
    return bool(is_ours) and not path.is_symlink()
