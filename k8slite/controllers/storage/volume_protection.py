"""Finalizers that delay the deletion of claims in use and of bound volumes.

The plans are pure. A claim is in use if a scheduled pod refers to it. Before the finalizer is
removed, the API server is asked for the pods, not the cache.
"""

from __future__ import annotations

from collections.abc import Iterable

from k8slite.api.helpers.quota import attributes_classes
from k8slite.api.kinds import KIND, PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, PODS, Kind
from k8slite.api.meta import Obj, deleting, make_key, name, namespace, uid
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, patch_metadata
from k8slite.controllers.context import Context, enqueue_to
from k8slite.controllers.execute import carry_out

CLAIM_FINALIZER = "kubernetes.io/pvc-protection"
VOLUME_FINALIZER = "kubernetes.io/pv-protection"
ATTRIBUTES_FINALIZER = "kubernetes.io/vac-protection"
ATTRIBUTES_CLASSES = KIND["volumeattributesclasses.storage.k8s.io"]


def plan(kind: Kind, obj: Obj, finalizer: str, *, in_use: bool) -> list[Action]:
    """Add the finalizer to an object, or remove it from a terminating one that is unused (pure)."""
    held = obj["metadata"].get("finalizers") or []
    if not deleting(obj):
        if finalizer in held:
            return []
        return [patch_metadata(kind, obj, {"finalizers": [*held, finalizer]})]
    if finalizer not in held or in_use:
        return []
    rest = [each for each in held if each != finalizer]
    return [patch_metadata(kind, obj, {"finalizers": rest})]


def claims_of(pod: Obj) -> list[str]:
    """Return the names of the pod's claims, including those of ephemeral volumes (pure)."""
    names = []
    for volume in pod["spec"].get("volumes") or ():
        if volume.get("persistentVolumeClaim"):
            names.append(volume["persistentVolumeClaim"]["claimName"])
        elif volume.get("ephemeral"):
            names.append(f"{name(pod)}-{volume['name']}")
    return names


def claim_index(pod: Obj) -> list[str]:
    """Index pods by the keys of their claims."""
    return [make_key(namespace(pod), claim) for claim in claims_of(pod)]


def in_use(claim: Obj, pods: Iterable[Obj]) -> bool:
    """Return whether a scheduled pod uses the claim (pure)."""
    return any(
        pod["spec"].get("nodeName") and name(claim) in claims_of(pod)
        for pod in pods
        if namespace(pod) == namespace(claim)
    )


async def run_claim_protection(context: Context) -> None:
    """Protect claims that pods use from deletion, until cancelled."""
    queue: WorkQueue[str] = WorkQueue()
    recorder = context.recorder("pvc-protection-controller")
    claims = context.informer(PERSISTENT_VOLUME_CLAIMS)
    pods = context.informer(PODS, claims=claim_index)

    def on_pod(old: Obj | None, new: Obj | None) -> None:
        # After a relist, a pod that was deleted and created again looks like an update.
        if old is not None and (new is None or uid(new) != uid(old)):
            for where in claim_index(old):
                queue.add(where)

    async def reconcile(where: str) -> None:
        claim = claims.get(where)
        if claim is None:
            return
        used = deleting(claim) and in_use(claim, pods.by_index("claims", where))
        actions = plan(PERSISTENT_VOLUME_CLAIMS, claim, CLAIM_FINALIZER, in_use=used)
        if actions and deleting(claim):
            live = await context.api.list(PODS, namespace(claim))
            used = in_use(claim, live.items)
            actions = plan(PERSISTENT_VOLUME_CLAIMS, claim, CLAIM_FINALIZER, in_use=used)
        await carry_out(context.api, recorder, actions)

    claims.add_handler(enqueue_to(queue))
    pods.add_handler(on_pod)
    await claims.wait_synced()
    await pods.wait_synced()
    await context.run_workers("pvc-protection", queue, reconcile, object_of=claims.get)


async def run_volume_protection(context: Context) -> None:
    """Protect bound volumes from deletion, until cancelled."""
    queue: WorkQueue[str] = WorkQueue()
    recorder = context.recorder("pv-protection-controller")
    volumes = context.informer(PERSISTENT_VOLUMES)

    async def reconcile(where: str) -> None:
        volume = volumes.get(where)
        if volume is not None:
            bound = (volume.get("status") or {}).get("phase") == "Bound"
            actions = plan(PERSISTENT_VOLUMES, volume, VOLUME_FINALIZER, in_use=bound)
            await carry_out(context.api, recorder, actions)

    volumes.add_handler(enqueue_to(queue))
    await volumes.wait_synced()
    await context.run_workers("pv-protection", queue, reconcile, object_of=volumes.get)


def attributes_index(obj: Obj) -> list[str]:
    """Index claims and volumes by their current and future VolumeAttributesClasses."""
    return attributes_classes(obj)


async def run_attributes_protection(context: Context) -> None:
    """Protect VolumeAttributesClasses that claims or volumes use. Runs until cancelled."""
    queue: WorkQueue[str] = WorkQueue()
    recorder = context.recorder("vac-protection-controller")
    classes = context.informer(ATTRIBUTES_CLASSES)
    users = [
        context.informer(kind, attributes=attributes_index)
        for kind in (PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES)
    ]

    def on_user(old: Obj | None, new: Obj | None) -> None:
        """Enqueue the classes that an object used, since it may have been their last user."""
        for own in attributes_index(old) if old is not None else ():
            queue.add(own)

    async def reconcile(where: str) -> None:
        found = classes.get(where)
        if found is not None:
            used = any(informer.by_index("attributes", where) for informer in users)
            actions = plan(ATTRIBUTES_CLASSES, found, ATTRIBUTES_FINALIZER, in_use=used)
            await carry_out(context.api, recorder, actions)

    classes.add_handler(enqueue_to(queue))
    for informer in users:
        informer.add_handler(on_user)
    for informer in (classes, *users):
        await informer.wait_synced()
    await context.run_workers("vac-protection", queue, reconcile, object_of=classes.get)
