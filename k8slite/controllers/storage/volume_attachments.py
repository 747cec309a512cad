"""Attaches CSI volumes to the nodes of their pods, by VolumeAttachment objects.

`plan_node` is pure. The driver's attacher does the work and updates the status. This controller
creates and deletes the objects, and maintains `volumesAttached` of nodes. Volumes for a single node
are attached only after they are detached elsewhere. A volume is detached when neither pods nor the
kubelet (`volumesInUse`) use it, or when the node has been unreachable for six minutes or is out of
service. Attachments with other names than ours are ignored.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterable, Sequence
from itertools import chain

from k8slite.api.kinds import (
    KIND,
    NODES,
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    PODS,
)
from k8slite.api.meta import (
    Obj,
    condition_is,
    deleting,
    get_condition,
    make_key,
    name,
    namespace,
    parse_time,
)
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Create, Patch, delete
from k8slite.controllers.context import Context, enqueue_to
from k8slite.controllers.execute import carry_out
from k8slite.controllers.expectations import Expectations
from k8slite.controllers.storage.one_node_volumes import (
    OneNodeVolumes,
    is_shared,
    why_blocked,
)
from k8slite.controllers.storage.volume_protection import claim_index, claims_of
from k8slite.controllers.workloads.pods import is_terminal, node_index

ATTACHMENTS = KIND["volumeattachments.storage.k8s.io"]
DRIVERS = KIND["csidrivers.storage.k8s.io"]
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
FORCE_SECONDS = 360.0
Lookup = Callable[[str], Obj | None]
_OWN_NAME = re.compile("csi-[0-9a-f]{64}")


def attachment_name(volume: Obj, node: str) -> str:
    """Return the name that all attachers expect: a hash of volume handle, driver and node."""
    csi = volume["spec"]["csi"]
    text = f"{csi['volumeHandle']}{csi['driver']}{node}"
    return f"csi-{hashlib.sha256(text.encode()).hexdigest()}"


def is_own(attachment: Obj) -> bool:
    """Return whether its name is one that an attach/detach controller generates."""
    return _OWN_NAME.fullmatch(name(attachment)) is not None


def unique_name(volume: Obj) -> str:
    """Return the name of the volume in node statuses."""
    csi = volume["spec"]["csi"]
    return f"kubernetes.io/csi/{csi['driver']}^{csi['volumeHandle']}"


def wanted_volumes(pods: Iterable[Obj], claim: Lookup, volume: Lookup) -> list[Obj]:
    """Return the CSI volumes that these pods use, without duplicates."""
    found: dict[str, Obj] = {}
    for pod in pods:
        if is_terminal(pod):
            continue
        for claim_name in claims_of(pod):
            bound = (claim(make_key(namespace(pod), claim_name)) or {"spec": {}})["spec"]
            persistent = volume(bound["volumeName"]) if bound.get("volumeName") else None
            if persistent is not None and persistent["spec"].get("csi"):
                found[name(persistent)] = persistent
    return [*found.values()]


def missing_volumes(
    node: Obj | None,
    wanted: Sequence[Obj],
    attachments: Sequence[Obj],
    attachable: Callable[[str], bool],
) -> list[Obj]:
    """Return the wanted volumes that need an attachment to the node and have none."""
    have = {attachment["spec"]["source"].get("persistentVolumeName") for attachment in attachments}
    return [
        volume
        for volume in (wanted if node is not None else ())
        if name(volume) not in have and attachable(volume["spec"]["csi"]["driver"])
    ]


def plan_node(
    node: Obj | None,
    node_name: str,
    wanted: Sequence[Obj],
    attachments: Sequence[Obj],
    volume: Lookup,
    attachable: Callable[[str], bool],
    is_elsewhere: Callable[[Obj], bool],
    now: float,
) -> tuple[list[Action], float | None]:
    """Plan which volumes to attach to and detach from a node, and when to check again.

    `attachments` holds this controller's attachments for the node. `attachable` says whether a
    driver needs attachments. `is_elsewhere` says whether another node has exclusive use of a
    volume.
    """
    actions: list[Action] = [
        Create(ATTACHMENTS, new_attachment(each, node_name))
        for each in missing_volumes(node, wanted, attachments, attachable)
        if not is_elsewhere(each)
    ]
    needed = {name(each) for each in wanted} if node is not None else set()
    in_use = ((node or {}).get("status") or {}).get("volumesInUse") or ()
    lost_in = 0.0 if node is None else seconds_until_lost(node, now)
    again: float | None = None
    attached = []
    for attachment in attachments:
        volume_name = attachment["spec"]["source"].get("persistentVolumeName") or ""
        found = volume(volume_name)
        if found is not None and not found["spec"].get("csi"):
            found = None  # a newer volume with the same name
        done = bool((attachment.get("status") or {}).get("attached"))
        if done and found is not None and volume_name in needed:
            attached.append({"name": unique_name(found), "devicePath": ""})
        if volume_name in needed or deleting(attachment) or not volume_name:
            continue
        mounted = found is not None and unique_name(found) in in_use
        if mounted and lost_in > 0:
            again = None if lost_in == float("inf") else lost_in
            if found is not None and done:
                attached.append({"name": unique_name(found), "devicePath": ""})
            continue
        actions.append(delete(ATTACHMENTS, attachment))
    if node is not None:
        attached.sort(key=lambda each: each["name"])
        reported = (node.get("status") or {}).get("volumesAttached") or []
        if sorted(reported, key=lambda each: str(each.get("name"))) != attached:
            patch = {"status": {"volumesAttached": attached or None}}
            actions.insert(0, Patch(NODES, "", node_name, patch, "status"))
    return actions, again


def new_attachment(volume: Obj, node: str) -> Obj:
    return {
        "apiVersion": ATTACHMENTS.api_version,
        "kind": ATTACHMENTS.kind,
        "metadata": {"name": attachment_name(volume, node)},
        "spec": {
            "attacher": volume["spec"]["csi"]["driver"],
            "nodeName": node,
            "source": {"persistentVolumeName": name(volume)},
        },
    }


def seconds_until_lost(node: Obj, now: float) -> float:
    """Return the seconds until volumes are force-detached, or infinity for a ready node."""
    taints = (node.get("spec") or {}).get("taints") or ()
    if any(taint["key"] == OUT_OF_SERVICE for taint in taints):
        return 0.0
    if condition_is(node, "Ready"):
        return float("inf")
    changed = (get_condition(node, "Ready") or {}).get("lastTransitionTime")
    return max(0.0, parse_time(changed) + FORCE_SECONDS - now) if changed else FORCE_SECONDS


async def run_attach_detach_controller(context: Context) -> None:
    """Attach and detach CSI volumes until cancelled."""
    await _Controller(context).run()


class _Controller:
    """Reconciles the VolumeAttachments of each node. Its work queue holds node names."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._queue: WorkQueue[str] = WorkQueue(spacing_seconds=context.timings.coalesce)
        self._recorder = context.recorder("attachdetach-controller")
        self._nodes = context.informer(NODES)
        self._pods = context.informer(PODS, node=node_index, claims=claim_index)
        self._claims = context.informer(PERSISTENT_VOLUME_CLAIMS)
        self._volumes = context.informer(PERSISTENT_VOLUMES)
        self._drivers = context.informer(DRIVERS)
        self._attachments = context.informer(
            ATTACHMENTS, attached_to=_node_of_attachment, volume=_volume_of_attachment
        )
        self._exclusive = OneNodeVolumes()
        self._expectations = Expectations()

    async def run(self) -> None:
        self._nodes.add_handler(enqueue_to(self._queue))
        self._pods.add_handler(self._on_pod)
        self._claims.add_handler(self._on_claim)
        self._attachments.add_handler(self._on_attachment)
        for informer in (
            self._nodes,
            self._pods,
            self._claims,
            self._volumes,
            self._drivers,
            self._attachments,
        ):
            await informer.wait_synced()
        await self._context.run_workers(
            "attachdetach", self._queue, self._reconcile, object_of=self._nodes.get
        )

    def _users_of(self, volume: Obj) -> list[Obj]:
        claim = volume["spec"].get("claimRef")
        if not claim:
            return []
        return [*self._pods.by_index("claims", make_key(claim.get("namespace"), claim["name"]))]

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        for pod in (old, new):
            if pod is not None and pod["spec"].get("nodeName") and claims_of(pod):
                self._queue.add(pod["spec"]["nodeName"])

    def _on_attachment(self, old: Obj | None, new: Obj | None) -> None:
        changed = new or old
        assert changed is not None
        self._queue.add(changed["spec"]["nodeName"])
        volume_name = changed["spec"]["source"].get("persistentVolumeName") or ""
        for node in self._exclusive.release(volume_name) if new is None and is_own(changed) else ():
            self._queue.add(node)
        volume = self._volumes.get(volume_name)
        event = _news(old, new)
        if volume is None or event is None:
            return
        for pod in self._users_of(volume):
            if pod["spec"].get("nodeName") == changed["spec"]["nodeName"]:
                self._recorder.event(pod, *event)

    def _on_claim(self, old: Obj | None, new: Obj | None) -> None:
        """Recheck a bound claim's pods, which may have been scheduled before it was bound."""
        if new is None or not new["spec"].get("volumeName"):
            return
        for pod in self._pods.by_index("claims", make_key(namespace(new), name(new))):
            self._on_pod(None, pod)

    def _attachable(self, driver: str) -> bool:
        known = self._drivers.get(driver)
        return known is None or known["spec"].get("attachRequired") is not False

    def _reserve(self, volume: Obj, node: str) -> bool:
        """Reserve a volume for a node. If another node has it, tell the pods and return False."""
        if is_shared(volume):
            return True
        ours = filter(is_own, self._attachments.by_index("volume", name(volume)))
        attached_to = [attachment["spec"]["nodeName"] for attachment in ours]
        was_waiting = self._exclusive.is_waiting(name(volume), node)
        holders = self._exclusive.ask(name(volume), node, attached_to)
        if holders and not was_waiting:
            users = self._users_of(volume)
            blocking = [pod for pod in users if pod["spec"].get("nodeName") in holders]
            for pod in users:
                if pod["spec"].get("nodeName") == node:
                    message = why_blocked(volume, pod, blocking)
                    self._recorder.event(pod, "Warning", "FailedAttachVolume", message)
        return not holders

    def _release_unused(self, node: str, wanted: Sequence[Obj], attached: Sequence[Obj]) -> None:
        needed = {*map(name, wanted), *chain.from_iterable(map(_volume_of_attachment, attached))}
        for volume in self._exclusive.of(node):
            if volume not in needed:
                for waiting in self._exclusive.release(volume):
                    self._queue.add(waiting)

    async def _reconcile(self, node_name: str) -> float | None:
        def done(action: Action, answer: Obj | None) -> None:
            if isinstance(action, Create) and answer is not None:
                self._expectations.created(node_name, answer)

        node = self._nodes.get(node_name)
        volume = self._volumes.get
        wanted = wanted_volumes(self._pods.by_index("node", node_name), self._claims.get, volume)
        cached = filter(is_own, self._attachments.by_index("attached_to", node_name))
        attachments = self._expectations.overlay(node_name, cached, self._attachments.seen)
        self._release_unused(node_name, wanted, attachments)
        missing = missing_volumes(node, wanted, attachments, self._attachable)
        elsewhere = {name(each) for each in missing if not self._reserve(each, node_name)}
        actions, again = plan_node(
            node,
            node_name,
            wanted,
            attachments,
            volume,
            self._attachable,
            lambda each: name(each) in elsewhere,
            self._context.host.now(),
        )
        await carry_out(self._context.api, self._recorder, actions, done)
        return again


def _node_of_attachment(attachment: Obj) -> list[str]:
    return [attachment["spec"]["nodeName"]]


def _volume_of_attachment(attachment: Obj) -> list[str]:
    own = attachment["spec"]["source"].get("persistentVolumeName")
    return [own] if own else []


def _news(old: Obj | None, new: Obj | None) -> tuple[str, str, str] | None:
    """Return the event for a change in the attachment's status, as (type, reason, message), or
    None.
    """
    if new is None:
        return None
    before = (old or {}).get("status") or {}
    status = new.get("status") or {}
    volume = f'for volume "{new["spec"]["source"].get("persistentVolumeName")}"'
    if status.get("attached") and not before.get("attached"):
        return "Normal", "SuccessfulAttachVolume", f"AttachVolume.Attach succeeded {volume} "
    error = (status.get("attachError") or {}).get("message")
    if error and error != (before.get("attachError") or {}).get("message"):
        return "Warning", "FailedAttachVolume", f"AttachVolume.Attach failed {volume} : {error}"
    return None
