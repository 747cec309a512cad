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

__all__ = ["attachment_name", "plan_node", "run_attach_detach_controller"]

ATTACHMENTS = KIND["volumeattachments.storage.k8s.io"]
DRIVERS = KIND["csidrivers.storage.k8s.io"]
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
FORCE_SECONDS = 360.0
Lookup = Callable[[str], Obj | None]
_OWN_NAME = re.compile("csi-[0-9a-f]{64}")


def attachment_name(volume: Obj, node: str) -> str:
    """The name that all attachers expect: a hash of volume handle, driver and node."""
    csi = volume["spec"]["csi"]
    text = f"{csi['volumeHandle']}{csi['driver']}{node}"
    return f"csi-{hashlib.sha256(text.encode()).hexdigest()}"


def is_own(attachment: Obj) -> bool:
    """Whether its name is one that an attach/detach controller generates."""
    return _OWN_NAME.fullmatch(name(attachment)) is not None


def unique_name(volume: Obj) -> str:
    """The name of the volume in node statuses."""
    csi = volume["spec"]["csi"]
    return f"kubernetes.io/csi/{csi['driver']}^{csi['volumeHandle']}"


def wanted_volumes(pods: Iterable[Obj], claim: Lookup, volume: Lookup) -> list[Obj]:
    """The CSI volumes that these pods use, without duplicates."""
    found: dict[str, Obj] = {}
    for pod in pods:
        if is_terminal(pod):
            continue
        for own in claims_of(pod):
            bound = (claim(make_key(namespace(pod), own)) or {"spec": {}})["spec"]
            there = volume(bound["volumeName"]) if bound.get("volumeName") else None
            if there is not None and there["spec"].get("csi"):
                found[name(there)] = there
    return [*found.values()]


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
    """What to attach to and detach from a node, and when to check again.

    `attachments`: our own ones for the node. `attachable`: whether a driver needs attachments.
    `is_elsewhere`: whether another node has exclusive use of a volume.
    """
    actions: list[Action] = []
    have = {attachment["spec"]["source"].get("persistentVolumeName") for attachment in attachments}
    for each in wanted if node is not None else ():
        lacks = name(each) not in have and attachable(each["spec"]["csi"]["driver"])
        if lacks and not is_elsewhere(each):
            actions.append(Create(ATTACHMENTS, new_attachment(each, node_name)))
    needed = {name(each) for each in wanted} if node is not None else set()
    in_use = ((node or {}).get("status") or {}).get("volumesInUse") or ()
    lost_in = 0.0 if node is None else seconds_until_lost(node, now)
    again: float | None = None
    attached = []
    for attachment in attachments:
        own = attachment["spec"]["source"].get("persistentVolumeName") or ""
        there = volume(own)
        if there is not None and not there["spec"].get("csi"):
            there = None  # a newer volume with the same name
        done = bool((attachment.get("status") or {}).get("attached"))
        if done and there is not None and own in needed:
            attached.append({"name": unique_name(there), "devicePath": ""})
        if own in needed or deleting(attachment) or not own:
            continue
        mounted = there is not None and unique_name(there) in in_use
        if mounted and lost_in > 0:
            again = None if lost_in == float("inf") else lost_in
            if there is not None and done:
                attached.append({"name": unique_name(there), "devicePath": ""})
            continue
        actions.append(delete(ATTACHMENTS, attachment))
    if node is not None:
        attached.sort(key=lambda each: each["name"])
        said = (node.get("status") or {}).get("volumesAttached") or []
        if sorted(said, key=lambda each: str(each.get("name"))) != attached:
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
    """Until volumes are detached without the kubelet's consent; infinity for a ready node."""
    taints = (node.get("spec") or {}).get("taints") or ()
    if any(taint["key"] == OUT_OF_SERVICE for taint in taints):
        return 0.0
    if condition_is(node, "Ready"):
        return float("inf")
    changed = (get_condition(node, "Ready") or {}).get("lastTransitionTime")
    return max(0.0, parse_time(changed) + FORCE_SECONDS - now) if changed else FORCE_SECONDS


async def run_attach_detach_controller(context: Context) -> None:
    """Run until cancelled."""
    queue: WorkQueue[str] = WorkQueue(spacing_seconds=context.timings.coalesce)
    recorder = context.recorder("attachdetach-controller")
    nodes = context.informer(NODES)
    pods = context.informer(PODS, node=node_index, claims=claim_index)
    claims = context.informer(PERSISTENT_VOLUME_CLAIMS)
    volumes = context.informer(PERSISTENT_VOLUMES)
    drivers = context.informer(DRIVERS)
    attachments = context.informer(
        ATTACHMENTS, attached_to=_node_of_attachment, volume=_volume_of_attachment
    )
    exclusive, expectations = OneNodeVolumes(), Expectations()

    def users_of(volume: Obj) -> list[Obj]:
        claim = volume["spec"].get("claimRef")
        if not claim:
            return []
        return [*pods.by_index("claims", make_key(claim.get("namespace"), claim["name"]))]

    def on_pod(old: Obj | None, new: Obj | None) -> None:
        for pod in (old, new):
            if pod is not None and pod["spec"].get("nodeName") and claims_of(pod):
                queue.add(pod["spec"]["nodeName"])

    def on_attachment(old: Obj | None, new: Obj | None) -> None:
        changed = new or old
        assert changed is not None
        queue.add(changed["spec"]["nodeName"])
        own = changed["spec"]["source"].get("persistentVolumeName") or ""
        for node in exclusive.release(own) if new is None and is_own(changed) else ():
            queue.add(node)
        volume, told = volumes.get(own), _news(old, new)
        if volume is None or told is None:
            return
        for pod in users_of(volume):
            if pod["spec"].get("nodeName") == changed["spec"]["nodeName"]:
                recorder.event(pod, *told)

    def on_claim(old: Obj | None, new: Obj | None) -> None:
        """The claim may have been bound after its pod was scheduled."""
        if new is None or not new["spec"].get("volumeName"):
            return
        for pod in pods.list():
            if namespace(pod) == namespace(new) and name(new) in claims_of(pod):
                on_pod(None, pod)

    def attachable(driver: str) -> bool:
        known = drivers.get(driver)
        return known is None or known["spec"].get("attachRequired") is not False

    def is_elsewhere(volume: Obj, node: str) -> bool:
        if is_shared(volume):
            return False
        ours = filter(is_own, attachments.by_index("volume", name(volume)))
        at = [each["spec"]["nodeName"] for each in ours]
        told = exclusive.is_waiting(name(volume), node)
        holders = exclusive.ask(name(volume), node, at)
        if holders and not told:
            users = users_of(volume)
            there = [pod for pod in users if pod["spec"].get("nodeName") in holders]
            for pod in users:
                if pod["spec"].get("nodeName") == node:
                    message = why_blocked(volume, pod, there)
                    recorder.event(pod, "Warning", "FailedAttachVolume", message)
        return bool(holders)

    async def reconcile(own: str) -> float | None:
        def done(action: Action, answer: Obj | None) -> None:
            if isinstance(action, Create) and answer is not None:
                expectations.created(own, answer)

        wanted = wanted_volumes(pods.by_index("node", own), claims.get, volumes.get)
        shown = filter(is_own, attachments.by_index("attached_to", own))
        here = expectations.overlay(own, shown, attachments.seen)
        needed = {
            *map(name, wanted),
            *(each for one in here for each in _volume_of_attachment(one)),
        }
        for given_up in [volume for volume in exclusive.of(own) if volume not in needed]:
            for node in exclusive.release(given_up):
                queue.add(node)
        actions, again = plan_node(
            nodes.get(own),
            own,
            wanted,
            here,
            volumes.get,
            attachable,
            lambda volume: is_elsewhere(volume, own),
            context.host.now(),
        )
        await carry_out(context.api, recorder, actions, done)
        return again

    nodes.add_handler(enqueue_to(queue))
    pods.add_handler(on_pod)
    claims.add_handler(on_claim)
    attachments.add_handler(on_attachment)
    for informer in (nodes, pods, claims, volumes, drivers, attachments):
        await informer.wait_synced()
    await context.run_workers("attachdetach", queue, reconcile)


def _node_of_attachment(attachment: Obj) -> list[str]:
    return [attachment["spec"]["nodeName"]]


def _volume_of_attachment(attachment: Obj) -> list[str]:
    own = attachment["spec"]["source"].get("persistentVolumeName")
    return [own] if own else []


def _news(old: Obj | None, new: Obj | None) -> tuple[str, str, str] | None:
    """The event for a change in the attachment's status, as (type, reason, message), or None."""
    if new is None:
        return None
    before, status = (old or {}).get("status") or {}, new.get("status") or {}
    volume = f'for volume "{new["spec"]["source"].get("persistentVolumeName")}"'
    if status.get("attached") and not before.get("attached"):
        return "Normal", "SuccessfulAttachVolume", f"AttachVolume.Attach succeeded {volume} "
    error = (status.get("attachError") or {}).get("message")
    if error and error != (before.get("attachError") or {}).get("message"):
        return "Warning", "FailedAttachVolume", f"AttachVolume.Attach failed {volume} : {error}"
    return None
