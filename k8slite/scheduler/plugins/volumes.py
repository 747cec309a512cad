"""VolumeBinding: checks access to volumes, and binds claims that wait for a node."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from k8slite.api.meta import key
from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.cache.storage import Needs, Unusable, largest_volume, reaches
from k8slite.scheduler.framework import SKIP, BindFailed, Handle, Rejection
from k8slite.scheduler.hints import (
    CAPACITY,
    CLAIM,
    CLASS,
    CSI_DRIVER,
    NODE,
    VOLUME,
    Action,
    Change,
    QueueingHint,
)

OUT_OF_REACH = Rejection(("node(s) didn't match PersistentVolume's node affinity",))
NOTHING_FREE = Rejection(("node(s) didn't find available persistent volumes to bind",))
NO_CAPACITY = Rejection(("node(s) did not have enough free storage",))


def is_its_claim(pod: PodInfo, change: Change) -> bool:
    """Return whether the claim belongs to the pod."""
    claim = change.new or change.old
    return claim is not None and key(claim) in pod.claims


def _other_topologies(pod: PodInfo, change: Change) -> bool:
    """Return whether the class has other topologies. Its other relevant fields are immutable."""
    before, now = change.old, change.new or {}
    return before is None or before.get("allowedTopologies") != now.get("allowedTopologies")


def _publishes_no_capacity(pod: PodInfo, change: Change) -> bool:
    """Return whether the driver no longer publishes capacity, so every node is possible."""
    tells = [bool(d and d["spec"].get("storageCapacity")) for d in (change.old, change.new)]
    return tells == [True, False]


def _grew(pod: PodInfo, change: Change) -> bool:
    assert change.new is not None
    before = largest_volume(change.old)
    now = largest_volume(change.new)
    return now is not None and (before is None or now > before)


class VolumeBinding:
    """Finds nodes that can provide a pod's volumes, and binds its claims.

    Filter: bound volumes are accessible; unbound claims match a free volume or can be
    provisioned. Reserve and PreBind: bind the claims for the selected node.
    """

    name = "VolumeBinding"

    def __init__(self, args: Mapping[str, Any], handle: Handle) -> None:
        self._snapshot = handle.snapshot
        self._binder = handle.services.volumes if handle.services is not None else None
        self._chosen: dict[str, dict[str, str]] = {}
        """The volume for each claim of a pod that is being bound, by the pod's uid."""
        self.wakes = (
            QueueingHint(CLAIM, Action.ADD | Action.UPDATE, is_its_claim),
            QueueingHint(VOLUME, Action.ADD | Action.UPDATE),
            QueueingHint(CLASS, Action.ADD | Action.UPDATE, _other_topologies),
            QueueingHint(CSI_DRIVER, Action.UPDATE | Action.DELETE, _publishes_no_capacity),
            QueueingHint(CAPACITY, Action.ADD | Action.UPDATE, _grew),
            QueueingHint(NODE, Action.ADD | Action.LABELS),
        )

    def pre_filter(self, pod: PodInfo, snapshot: Snapshot) -> Any:
        if not pod.claims:
            return SKIP
        try:
            needs = snapshot.storage.needs(pod.pod)
        except Unusable as error:
            return Rejection((str(error),))
        return SKIP if needs is None else (snapshot, needs)

    def filter(
        self, state: tuple[Snapshot, Needs], pod: PodInfo, node: NodeInfo
    ) -> Rejection | None:
        snapshot, needs = state
        if not all(reaches(volume, node.labels, node.name) for volume in needs.volumes):
            return OUT_OF_REACH
        if not needs.unbound:
            return None
        chosen = snapshot.storage.choose(needs.unbound, node.labels, node.name)
        if chosen is None:
            return NOTHING_FREE
        provisioned = [u.claim for u in needs.unbound if not chosen[key(u.claim)]]
        return None if snapshot.storage.has_capacity(provisioned, node.labels) else NO_CAPACITY

    def reserve(self, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        """Reserve free volumes for the claims, and this node for provisioning the others."""
        if not pod.claims:
            return None
        storage = self._snapshot.storage
        try:
            needs = storage.needs(pod.pod)
        except Unusable as error:
            return Rejection((str(error),))
        if needs is None or not needs.unbound:
            return None
        chosen = storage.choose(needs.unbound, node.labels, node.name)
        if chosen is None:
            return NOTHING_FREE
        self._chosen[pod.uid] = chosen
        for claim, volume in chosen.items():
            if volume:
                storage.kept[volume] = claim
            else:
                storage.sent[claim] = node.name
        return None

    def unreserve(self, pod: PodInfo, node_name: str) -> None:
        storage = self._snapshot.storage
        for claim, volume in self._chosen.pop(pod.uid, {}).items():
            storage.kept.pop(volume, None)
            storage.sent.pop(claim, None)

    def needs_pre_bind(self, pod: PodInfo) -> bool:
        return pod.uid in self._chosen

    async def pre_bind(self, pod: PodInfo, node_name: str) -> None:
        chosen = self._chosen.get(pod.uid)
        if not chosen:
            return
        if self._binder is None:
            raise BindFailed("nobody binds volumes here")
        await self._binder.bind(pod, chosen)
        self._chosen.pop(pod.uid, None)
