"""VolumeRestrictions, VolumeZone and NodeVolumeLimits (pure)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from k8slite.api.helpers.volume_match import class_of
from k8slite.api.meta import Obj, labels
from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo, pod_info
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.cache.storage import Storage
from k8slite.scheduler.framework import SKIP, Handle, Rejection
from k8slite.scheduler.hints import (
    ASSIGNED_POD,
    ATTACHMENT,
    CLAIM,
    CLASS,
    CSI_NODE,
    NODE,
    VOLUME,
    Action,
    Change,
    QueueingHint,
)
from k8slite.scheduler.plugins.volumes import is_its_claim

ONE_POD = "ReadWriteOncePod"
DISK_TAKEN = Rejection(("node(s) had no available disk",), resolvable=True)
CLAIM_TAKEN = Rejection(
    (
        "node has pod using PersistentVolumeClaim with the same name and "
        "ReadWriteOncePod access mode",
    ),
    resolvable=True,
)
OTHER_ZONE = Rejection(("node(s) had no available volume zone",))
TOO_MANY = Rejection(("node(s) exceed max volume count",), resolvable=True)
ZONES = (
    "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/region",
)
OLD_ZONES = {ZONES[2]: ZONES[0], ZONES[3]: ZONES[1]}
DISKS: Mapping[str, tuple[tuple[str, ...], bool]] = {
    "gcePersistentDisk": (("pdName",), True),
    "awsElasticBlockStore": (("volumeID",), False),
    "iscsi": (("iqn",), True),
    "rbd": (("pool", "image"), True),
}
"""The fields that identify a disk, and whether several pods may read it."""


def disks(pod: PodInfo) -> Iterator[tuple[tuple[Any, ...], bool]]:
    """Yield the disks in the pod's volumes, and whether they can be shared read-only."""
    for volume in pod.pod["spec"].get("volumes") or ():
        for kind, (parts, shared) in DISKS.items():
            source = volume.get(kind)
            if source:
                identity = (kind, *(source.get(part) for part in parts))
                read = shared and bool(source.get("readOnly"))
                # A Ceph cluster is identified by any of its monitors.
                for monitor in source.get("monitors") or ("",):
                    yield (*identity, monitor), read


class VolumeRestrictions:
    """Excludes nodes where an exclusive disk is in use, and used ReadWriteOncePod claims."""

    name = "VolumeRestrictions"

    def __init__(self, args: Mapping[str, Any], handle: Handle) -> None:
        self.wakes = (
            QueueingHint(ASSIGNED_POD, Action.DELETE, _shares_volumes),
            QueueingHint(NODE, Action.ADD),
            QueueingHint(CLAIM, Action.ADD, is_its_claim),
        )

    def pre_filter(self, pod: PodInfo, snapshot: Snapshot) -> Any:
        own = [*disks(pod)]
        alone = []
        for claim_key in pod.claims:
            claim = snapshot.storage.claims.get(claim_key)
            if claim is not None and ONE_POD in (claim["spec"].get("accessModes") or ()):
                alone.append(claim_key)
        if not own and not alone:
            return SKIP
        return own, any(snapshot.counters.claims.get(each) for each in alone)

    def filter(self, state: Any, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        own, taken = state
        if taken:
            return CLAIM_TAKEN
        if own and any(
            identity == other and not (read and other_reads)
            for there in node.pods.values()
            if there.pod["spec"].get("volumes")
            for other, other_reads in disks(there)
            for identity, read in own
        ):
            return DISK_TAKEN
        return None


def _shares_volumes(pod: PodInfo, change: Change) -> bool:
    if change.old is None:
        return False
    gone = pod_info(change.old)
    claims = any(each in pod.claims for each in gone.claims)
    mine = [identity for identity, _ in disks(pod)]
    return claims or any(identity in mine for identity, _ in disks(gone))


class VolumeZone:
    """Restricts pods to the zones that their volumes are labelled with."""

    name = "VolumeZone"

    def __init__(self, args: Mapping[str, Any], handle: Handle) -> None:
        self.wakes = (
            QueueingHint(CLASS, Action.ADD, _waits_for_consumer),
            QueueingHint(NODE, Action.ADD | Action.LABELS),
            QueueingHint(CLAIM, Action.ADD | Action.UPDATE, is_its_claim),
            QueueingHint(VOLUME, Action.ADD | Action.UPDATE, _is_elsewhere),
        )

    def pre_filter(self, pod: PodInfo, snapshot: Snapshot) -> Any:
        volumes = map(snapshot.storage.volume_of, pod.claims)
        return [zone for volume in volumes for zone in zones_of(volume)] or SKIP

    def filter(self, state: Any, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        if not any(zone in node.labels for zone in ZONES):
            return None  # the cluster has no zones
        for label, allowed in state:
            here = node.labels.get(label, node.labels.get(OLD_ZONES.get(label, ""), ""))
            if here not in allowed:
                return OTHER_ZONE
        return None


def zones_of(volume: Obj | None) -> list[tuple[str, frozenset[str]]]:
    """Return the zone and region labels of a volume, each with all allowed values."""
    volume_labels = {} if volume is None else labels(volume)
    return [
        (label, frozenset(volume_labels[label].split("__")))
        for label in ZONES
        if label in volume_labels
    ]


def _is_elsewhere(pod: PodInfo, change: Change) -> bool:
    return change.old is None or zones_of(change.old) != zones_of(change.new)


def _waits_for_consumer(pod: PodInfo, change: Change) -> bool:
    return (change.new or {}).get("volumeBindingMode") == "WaitForFirstConsumer"


class NodeVolumeLimits:
    """Limits the CSI volumes of a node as its CSINode specifies."""

    name = "NodeVolumeLimits"

    def __init__(self, args: Mapping[str, Any], handle: Handle) -> None:
        self.wakes = (
            QueueingHint(CSI_NODE, Action.ALL, _allows_more),
            QueueingHint(ATTACHMENT, Action.DELETE),
            QueueingHint(ASSIGNED_POD, Action.DELETE, _had_volumes),
            QueueingHint(CLAIM, Action.ADD, is_its_claim),
            QueueingHint(NODE, Action.ADD),
        )

    def pre_filter(self, pod: PodInfo, snapshot: Snapshot) -> Any:
        if not pod.claims or not snapshot.storage.csi_nodes:
            return SKIP
        wanted = {*csi_volumes(snapshot.storage, pod.claims)}
        return (snapshot.storage, wanted) if wanted else SKIP

    def filter(
        self, state: tuple[Storage, set[tuple[str, str]]], pod: PodInfo, node: NodeInfo
    ) -> Rejection | None:
        storage, wanted = state
        limits = limits_of(storage.csi_nodes.get(node.name))
        if not limits:
            return None
        there = {*csi_volumes(storage, node.claims)} | storage.attached(node.name)
        count: dict[str, int] = {}
        for driver, _ in there:
            count[driver] = count.get(driver, 0) + 1
        for driver, _ in wanted - there:
            count[driver] = count.get(driver, 0) + 1
            if driver in limits and count[driver] > limits[driver]:
                return TOO_MANY
        return None


def limits_of(csi_node: Obj | None) -> dict[str, int]:
    """Return the most volumes of each driver on the node."""
    found = {}
    for driver in ((csi_node or {}).get("spec") or {}).get("drivers") or ():
        count = (driver.get("allocatable") or {}).get("count")
        if count is not None:
            found[driver["name"]] = count
    return found


def _allows_more(pod: PodInfo, change: Change) -> bool:
    """Return whether the limit of a driver was increased or removed."""
    before = limits_of(change.old)
    now = limits_of(change.new)
    return any(now.get(driver, limit + 1) > limit for driver, limit in before.items())


def csi_volumes(storage: Storage, claims: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield (driver, volume handle) for each claim.

    Unprovisioned claims have their key as handle.
    """
    for claim_key in claims:
        volume = storage.volume_of(claim_key)
        if volume is not None:
            source = volume["spec"].get("csi")
            if source:
                yield source["driver"], source["volumeHandle"]
            continue
        claim = storage.claims.get(claim_key)
        chosen = storage.classes.get(class_of(claim)) if claim is not None else None
        if chosen is not None:
            yield chosen.get("provisioner", ""), claim_key


def _had_volumes(pod: PodInfo, change: Change) -> bool:
    return change.old is not None and bool(pod_info(change.old).claims)
