"""Binds the pod's claims for the selected node, before the pod itself is bound.

Either a free volume gets a reference to the claim, or the claim gets the node's name, so that a
provisioner creates a volume there. The volume controller does the rest, and `VolumeBinder` waits
for it.
"""

from __future__ import annotations

from collections.abc import Callable

import trio

from k8slite.api import meta
from k8slite.api.helpers.volume_match import claim_reference
from k8slite.api.kinds import (
    KIND,
    NODES,
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    STORAGE_CLASSES,
    Kind,
)
from k8slite.api.meta import Obj, name, namespace, resource_version, uid
from k8slite.api.status import CONFLICT, ignoring
from k8slite.client.api import Api
from k8slite.client.informer import Handler, SharedInformers
from k8slite.scheduler import hints
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.cache.storage import COMPLETED, SELECTED_NODE, reaches
from k8slite.scheduler.hints import Change
from k8slite.scheduler.results import BindFailed

CSI_NODES = KIND["csinodes.storage.k8s.io"]
CSI_DRIVERS = KIND["csidrivers.storage.k8s.io"]
CSI_CAPACITIES = KIND["csistoragecapacities.storage.k8s.io"]
VOLUME_ATTACHMENTS = KIND["volumeattachments.storage.k8s.io"]
BOUND_BY_US = "pv.kubernetes.io/bound-by-controller"
WAIT_SECONDS = 600.0


class VolumeBinder:
    """Follows claims, volumes and classes during one leadership, and waits for bindings."""

    def __init__(self, api: Api, snapshot: Snapshot) -> None:
        self._api = api
        self._snapshot = snapshot
        self._changed = trio.Event()

    def watch(self, informers: SharedInformers, tell: Callable[[Change], None]) -> None:
        """Keep the snapshot's storage up to date. `tell` is called after each change."""
        storage = self._snapshot.storage
        for kind, resource, objects in (
            (PERSISTENT_VOLUME_CLAIMS, hints.CLAIM, storage.claims),
            (PERSISTENT_VOLUMES, hints.VOLUME, storage.volumes),
            (STORAGE_CLASSES, hints.CLASS, storage.classes),
            (CSI_NODES, hints.CSI_NODE, storage.csi_nodes),
            (CSI_DRIVERS, hints.CSI_DRIVER, storage.csi_drivers),
            (CSI_CAPACITIES, hints.CAPACITY, storage.capacities),
            (VOLUME_ATTACHMENTS, hints.ATTACHMENT, storage.attachments),
        ):
            informers.of(kind).add_handler(self._keep(kind, resource, objects, tell))
        informers.of(NODES).add_handler(self._on_node)

    def _on_node(self, old: Obj | None, new: Obj | None) -> None:
        if new is None:  # no volume will be provisioned there
            self._wake()

    def _wake(self) -> None:
        """Wake all tasks that wait for a volume."""
        changed, self._changed = self._changed, trio.Event()
        changed.set()

    def _keep(
        self, kind: Kind, resource: str, objects: dict[str, Obj], tell: Callable[[Change], None]
    ) -> Handler:
        storage = self._snapshot.storage
        promised: dict[str, str] = {}
        says_so: Callable[[Obj], bool] = bool
        if kind is PERSISTENT_VOLUMES:
            promised, says_so = storage.kept, _has_claim
        elif kind is PERSISTENT_VOLUME_CLAIMS:
            promised, says_so = storage.sent, _is_sent

        def handler(old: Obj | None, new: Obj | None) -> None:
            changed_one = new or old
            assert changed_one is not None
            where = meta.key(changed_one)
            if new is None:
                objects.pop(where, None)
            else:
                objects[where] = new
            if where in promised and (new is None or says_so(new)):
                promised.pop(where, None)  # the object itself contains it now
            self._wake()
            tell(hints.object_change(resource, old, new))

        return handler

    async def bind(self, info: PodInfo, chosen: dict[str, str]) -> None:
        """Bind a pod's claims and wait for them. Raises BindFailed, ApiError or ClientError."""
        with trio.move_on_after(WAIT_SECONDS):
            for where, own in chosen.items():
                if own:
                    await self._give(where, own)
                else:
                    await self._send(where, info.node)
            await self._wait_bound(chosen, info.node)
            return
        raise BindFailed(f"binding volumes: not bound within {WAIT_SECONDS:.0f} s")

    async def _give(self, where: str, own: str) -> None:
        """Reserve a free volume for a claim."""
        claim = self._claim(where)
        volume = self._snapshot.storage.volumes.get(own)
        if volume is None:
            raise BindFailed(f"volume {own} for claim {where} is gone")
        if not volume["spec"].get("claimRef"):
            notes = {BOUND_BY_US: "yes"}
            held = {"resourceVersion": resource_version(volume), "annotations": notes}
            patch = {"metadata": held, "spec": {"claimRef": claim_reference(claim)}}
            await self._api.patch(PERSISTENT_VOLUMES, own, None, patch)

    async def _send(self, where: str, node: str) -> None:
        """Request provisioning of the claim's volume for the node. Another pod with this claim may
        do the same at this time.
        """
        while True:
            claim = self._claim(where)
            changed = self._changed
            sent = meta.annotations(claim).get(SELECTED_NODE)
            if sent == node:
                return
            if sent:
                raise BindFailed(f"the volume of claim {where} is being made for node {sent}")
            held = {"resourceVersion": resource_version(claim), "uid": uid(claim)}
            patch = {"metadata": {**held, "annotations": {SELECTED_NODE: node}}}
            with ignoring(CONFLICT):
                await self._api.patch(
                    PERSISTENT_VOLUME_CLAIMS, name(claim), namespace(claim), patch
                )
                return
            if self._snapshot.storage.claims.get(where) is claim:
                await changed.wait()

    def _claim(self, where: str) -> Obj:
        claim = self._snapshot.storage.claims.get(where)
        if claim is None:
            raise BindFailed(f"claim {where} is gone")
        return claim

    async def _wait_bound(self, chosen: dict[str, str], node: str) -> None:
        asked: set[str] = set()
        while True:
            changed = self._changed
            bound = [self._is_bound(where, own, node, asked) for where, own in chosen.items()]
            if all(bound):
                return
            await changed.wait()

    def _is_bound(self, where: str, own: str, node: str, asked: set[str]) -> bool:
        """Return whether the claim has a volume that the node can access.

        `asked` holds claims for which our own write is already in the cache. Raises BindFailed if
        that is no longer possible.
        """
        info = self._snapshot.node(node)
        storage = self._snapshot.storage
        claim = self._claim(where)
        if info is None:
            raise BindFailed(f"node {node} is gone")
        volume_name = claim["spec"].get("volumeName")
        volume = storage.volumes.get(volume_name or own)
        if volume is not None and not reaches(volume, info.labels, node):
            raise BindFailed(f"node {node} does not reach volume {name(volume)} of claim {where}")
        if volume_name and meta.annotations(claim).get(COMPLETED):
            return volume is not None
        if _has_claim(volume) if own else meta.annotations(claim).get(SELECTED_NODE) == node:
            asked.add(where)
        elif where in asked or (own and volume is None):
            who = f"volume {own}" if own else f"the provisioner for node {node}"
            raise BindFailed(f"{who} is not to be had for claim {where} any more")
        return False


def _has_claim(volume: Obj | None) -> bool:
    return bool(volume and (volume["spec"].get("claimRef") or {}).get("uid"))


def _is_sent(claim: Obj) -> bool:
    """Return whether a node was selected for provisioning its volume."""
    return SELECTED_NODE in meta.annotations(claim)
