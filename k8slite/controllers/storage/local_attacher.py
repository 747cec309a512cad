"""Lets one node at a time use a built-in ReadWriteOnce volume, like a cloud disk.

These volumes are directories, which the attach/detach controller ignores. So this controller names
the attached node in an annotation, and kubelets wait for it. A volume stays on a node for as long
as that node lists it in `volumesInUse`. Fast clusters have no such rule.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from k8slite.api import meta
from k8slite.api.helpers.volume_match import ATTACHED_TO, local_unique_name
from k8slite.api.kinds import NODES, PERSISTENT_VOLUMES, PODS
from k8slite.api.meta import Obj
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import patch_metadata
from k8slite.controllers.context import Context, enqueue_to
from k8slite.controllers.execute import carry_out, find
from k8slite.controllers.storage.one_node_volumes import is_shared, why_blocked
from k8slite.controllers.storage.volume_attachments import FORCE_SECONDS, OUT_OF_SERVICE
from k8slite.controllers.storage.volume_protection import claim_index
from k8slite.controllers.storage.volume_snapshots import is_ours
from k8slite.controllers.workloads.pods import is_terminal

POLL_SECONDS: Final = 2.0


async def run_local_attacher(context: Context) -> None:
    """Attach volumes until cancelled. Returns immediately if there is no volume provider."""
    if context.volumes is not None:
        await _Attacher(context).run()


class _Attacher:
    def __init__(self, context: Context) -> None:
        self._context = context
        self._queue: WorkQueue[str] = WorkQueue()
        self._recorder = context.recorder("attachdetach-controller")
        self._nodes = context.informer(NODES)
        self._pods = context.informer(PODS, claims=claim_index)
        self._volumes = context.informer(PERSISTENT_VOLUMES, claimed_by=_claim_of)
        self._abandoned: dict[str, float] = {}
        """Since when each volume has had no pod on its node, which has not unmounted it."""
        self._warned: dict[str, set[str]] = {}
        """The UIDs of the pods that wait for each volume."""

    async def run(self) -> None:
        for informer in (self._nodes, self._pods, self._volumes):
            await informer.wait_synced()
        self._volumes.add_handler(enqueue_to(self._queue))
        if self._context.zonal_volumes:
            self._pods.add_handler(self._on_pod)
            self._nodes.add_handler(self._on_node)
        await self._context.run_workers(
            "local-attacher", self._queue, self._reconcile, object_of=self._volumes.get
        )

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        pod = new or old
        assert pod is not None
        for claim in claim_index(pod):
            for volume in self._volumes.by_index("claimed_by", claim):
                self._queue.add(meta.name(volume))

    def _on_node(self, old: Obj | None, new: Obj | None) -> None:
        unmounted = _volumes_in_use(old) - _volumes_in_use(new)
        for name in self._abandoned:
            if local_unique_name(name) in unmounted:
                self._queue.add(name)

    async def _reconcile(self, name: str) -> float | None:
        volume = self._volumes.get(name)
        if not (volume and self._context.zonal_volumes and is_ours(volume)) or is_shared(volume):
            self._abandoned.pop(name, None)
            self._warned.pop(name, None)
            if volume:  # it may come from the backup of a realistic cluster
                await self._attach(volume, None)
            return None
        pods = (pod for key in _claim_of(volume) for pod in self._pods.by_index("claims", key))
        users = [pod for pod in pods if _node_of(pod) and not is_terminal(pod)]
        users.sort(key=lambda pod: (pod["metadata"]["creationTimestamp"], meta.name(pod)))
        holder = _holder_of(volume) or ""
        is_used = holder in map(_node_of, users)
        if not is_used and await self._may_be_mounted(name, holder):
            self._warn(volume, users)
            return POLL_SECONDS
        self._abandoned.pop(name, None)
        if is_used:
            self._warn(volume, users)
        else:
            await self._attach(volume, next(map(_node_of, users), ""))
        return None

    async def _may_be_mounted(self, volume: str, node_name: str) -> bool:
        """Whether a volume must stay on a node that no longer has a pod for it."""
        # The cache may lack the report that the kubelet made just before it started a pod.
        node = await find(self._context.api, NODES, None, node_name)
        if node is None or local_unique_name(volume) not in _volumes_in_use(node):
            return False
        if any(taint["key"] == OUT_OF_SERVICE for taint in node["spec"].get("taints", ())):
            return False
        now = self._context.host.now()
        forced_at = self._abandoned.setdefault(volume, now) + FORCE_SECONDS
        return meta.condition_is(node, "Ready") or now < forced_at

    async def _attach(self, volume: Obj, node: str | None) -> None:
        if node != _holder_of(volume):
            patch = patch_metadata(PERSISTENT_VOLUMES, volume, {"annotations": {ATTACHED_TO: node}})
            await carry_out(self._context.api, self._recorder, [patch])

    def _warn(self, volume: Obj, users: Sequence[Obj]) -> None:
        holding = [pod for pod in users if _node_of(pod) == _holder_of(volume)]
        waiting = [pod for pod in users if _node_of(pod) != _holder_of(volume)]
        for pod in waiting:
            if meta.uid(pod) not in self._warned.get(meta.name(volume), ()):
                message = why_blocked(volume, pod, holding)
                self._recorder.event(pod, "Warning", "FailedAttachVolume", message)
        self._warned[meta.name(volume)] = set(map(meta.uid, waiting))


def _claim_of(volume: Obj) -> list[str]:
    claim = volume["spec"].get("claimRef")
    return [meta.make_key(claim.get("namespace"), claim.get("name", ""))] if claim else []


def _holder_of(volume: Obj) -> str | None:
    return meta.annotations(volume).get(ATTACHED_TO)


def _volumes_in_use(node: Obj | None) -> set[str]:
    return set(((node or {}).get("status") or {}).get("volumesInUse") or ())


def _node_of(pod: Obj) -> str:
    return str(pod["spec"].get("nodeName") or "")
