"""Binds PersistentVolumeClaims and PersistentVolumes. `plan_claim` and `plan_volume` are pure.

First the volume's claimRef is set, on condition that the volume is unchanged, so only one claim
gets it. Then the claim is updated. After a crash between these writes, the next pass finds the
volume by its claimRef and continues.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from k8slite.api import meta
from k8slite.api.helpers.volume_match import (
    best_volume,
    capacity,
    claim_reference,
    class_of,
    default_class,
    is_for,
    names_class,
    why_not,
)
from k8slite.api.kinds import (
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    PODS,
    STORAGE_CLASSES,
)
from k8slite.api.meta import Obj, make_key, name, namespace, split_key, uid
from k8slite.client.informer import Informer
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Note, Patch, Update
from k8slite.controllers.context import Context, object_among
from k8slite.controllers.execute import carry_out, find
from k8slite.controllers.storage.volume_protection import claim_index

BOUND_BY_US = "pv.kubernetes.io/bound-by-controller"
COMPLETED = "pv.kubernetes.io/bind-completed"
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
PROVISIONER = "volume.kubernetes.io/storage-provisioner"
PROVISIONER_BETA = "volume.beta.kubernetes.io/storage-provisioner"
NO_PROVISIONER = "kubernetes.io/no-provisioner"
NOTHING_HELD: Obj = {"accessModes": None, "capacity": None}
CONSUMER_SECONDS = 15.0
"""After this time without a node, a pod is named in the events of its pending claims."""


def plan_claim(
    claim: Obj,
    volumes: Iterable[Obj],
    storage_class: Obj | None,
    default: str = "",
    consumers: Sequence[str] = (),
) -> list[Action]:
    """Plan the next step in binding a PersistentVolumeClaim.

    `volumes` holds all volumes. `storage_class` is the claim's class, if it exists. `default` is
    the class for claims without one. `consumers` holds unscheduled pods that use the claim.
    """
    volumes = [*volumes]
    named = claim["spec"].get("volumeName")
    if meta.annotations(claim).get(COMPLETED):
        return _bound_claim(claim, next((v for v in volumes if name(v) == named), None))
    if named:
        return _wanted_volume(claim, next((v for v in volumes if name(v) == named), None))
    is_delayed = (storage_class or {}).get("volumeBindingMode") == "WaitForFirstConsumer"
    waits = is_delayed and SELECTED_NODE not in meta.annotations(claim)
    # Only the scheduler knows which free volumes the pod's node can reach.
    volume = best_volume(claim, volumes, prebound_only=is_delayed)
    if volume is not None:
        return _bind(claim, volume)
    if default and not names_class(claim):  # no default class existed at its creation
        spec = {**claim["spec"], "storageClassName": default}
        return [Update(PERSISTENT_VOLUME_CLAIMS, {**claim, "spec": spec})]
    if waits and consumers:
        pods = f"pod{'s' if len(consumers) > 1 else ''} {','.join(consumers)}"
        message = f"waiting for {pods} to be scheduled"
        return [*_pending(claim), Note(claim, "Normal", "WaitForPodScheduled", message)]
    if waits:
        message = "waiting for first consumer to be created before binding"
        return [*_pending(claim), Note(claim, "Normal", "WaitForFirstConsumer", message)]
    return [*_pending(claim), *_provision(claim, storage_class)]


def _wanted_volume(claim: Obj, volume: Obj | None) -> list[Action]:
    """Bind a claim that names its volume."""
    if volume is None:
        return _pending(claim)
    if volume["spec"].get("claimRef") is None:
        problem = why_not(volume, claim)
        if problem:
            message = f'Cannot bind to requested volume "{name(volume)}": {problem}'
            return [*_pending(claim), Note(claim, "Warning", "VolumeMismatch", message)]
        return _bind(claim, volume)
    if is_for(volume, claim):
        return _bind(claim, volume)
    message = f'volume "{name(volume)}" already bound to a different claim.'
    return [*_pending(claim), Note(claim, "Warning", "FailedBinding", message)]


def _bound_claim(claim: Obj, volume: Obj | None) -> list[Action]:
    """Check a bound claim, whose volume may have been deleted or assigned to another one."""
    if volume is None:
        what = "its" if claim["spec"].get("volumeName") else "reference to"
        message = f"Bound claim has lost {what} PersistentVolume. Data on the volume is lost!"
        return _lost(claim, "ClaimLost", message)
    if volume["spec"].get("claimRef") is None or is_for(volume, claim):
        return _bind(claim, volume)
    message = (
        "Two claims are bound to the same volume, this one is bound incorrectly"
        if volume["spec"]["claimRef"].get("uid")
        else "Bound claim has lost its PersistentVolume."
    )
    return _lost(claim, "ClaimMisbound", message)


def _bind(claim: Obj, volume: Obj) -> list[Action]:
    """Return the remaining steps to bind the two to each other, in order."""
    actions: list[Action] = []
    reference = volume["spec"].get("claimRef")
    if reference is None or reference.get("uid") != uid(claim):
        metadata = dict(volume["metadata"])
        if reference is None:
            metadata["annotations"] = {**meta.annotations(volume), BOUND_BY_US: "yes"}
        spec = {**volume["spec"], "claimRef": claim_reference(claim)}
        actions.append(Update(PERSISTENT_VOLUMES, {**volume, "metadata": metadata, "spec": spec}))
    if (volume.get("status") or {}).get("phase") != "Bound":
        actions.append(_phase(volume, "Bound"))
    notes = dict(meta.annotations(claim))
    notes[COMPLETED] = "yes"
    if not claim["spec"].get("volumeName"):
        notes[BOUND_BY_US] = "yes"
    if notes != meta.annotations(claim) or claim["spec"].get("volumeName") != name(volume):
        metadata = {**claim["metadata"], "annotations": notes}
        spec = {**claim["spec"], "volumeName": name(volume)}
        actions.append(
            Update(PERSISTENT_VOLUME_CLAIMS, {**claim, "metadata": metadata, "spec": spec})
        )
    modes = volume["spec"].get("accessModes") or []
    old = claim.get("status") or {}
    held = (old.get("capacity") or {}).get("storage")
    if old.get("phase") != "Bound" or old.get("accessModes") != modes or held is None:
        status = {"phase": "Bound", "accessModes": modes}
        if old.get("phase") != "Bound" or held is None:  # resizing changes it later
            status["capacity"] = {"storage": capacity(volume)}
            if volume["spec"].get("volumeAttributesClassName"):
                attributes = volume["spec"]["volumeAttributesClassName"]
                status["currentVolumeAttributesClassName"] = attributes
        actions.append(_status(claim, status))
    return actions


def _pending(claim: Obj) -> list[Action]:
    phase = (claim.get("status") or {}).get("phase")
    return [] if phase == "Pending" else [_status(claim, {"phase": "Pending", **NOTHING_HELD})]


def _lost(claim: Obj, reason: str, message: str) -> list[Action]:
    if (claim.get("status") or {}).get("phase") == "Lost":
        return []
    status = {"phase": "Lost", **NOTHING_HELD}
    return [_status(claim, status), Note(claim, "Warning", reason, message)]


def _provision(claim: Obj, storage_class: Obj | None) -> list[Action]:
    """Request a volume from the provisioner of the claim's class, if there is one."""
    if storage_class is None:
        wanted = class_of(claim)
        if wanted:
            message = f'storageclass.storage.k8s.io "{wanted}" not found'
            return [Note(claim, "Warning", "ProvisioningFailed", message)]
        message = "no persistent volumes available for this claim and no storage class is set"
        return [Note(claim, "Normal", "FailedBinding", message)]
    provisioner = storage_class["provisioner"]
    if provisioner == NO_PROVISIONER:
        message = "no volume plugin matched name: " + NO_PROVISIONER
        return [Note(claim, "Warning", "ProvisioningFailed", message)]
    actions: list[Action] = []
    if meta.annotations(claim).get(PROVISIONER) != provisioner:
        notes = {PROVISIONER: provisioner, PROVISIONER_BETA: provisioner}
        metadata = {"uid": uid(claim), "annotations": notes}
        actions.append(
            Patch(PERSISTENT_VOLUME_CLAIMS, namespace(claim), name(claim), {"metadata": metadata})
        )
    message = (
        f"Waiting for a volume to be created either by the external provisioner '{provisioner}' "
        "or manually by the system administrator. If volume creation is delayed, please verify "
        "that the provisioner is running and correctly registered."
    )
    return [*actions, Note(claim, "Normal", "ExternalProvisioning", message)]


def plan_volume(volume: Obj, claim: Obj | None) -> list[Action]:
    """Plan the next step for a PersistentVolume. `claim` is its claimRef's target, or None."""
    reference = volume["spec"].get("claimRef")
    phase = (volume.get("status") or {}).get("phase")
    if not reference or not reference.get("uid"):
        return [] if phase == "Available" else [_phase(volume, "Available")]
    if claim is None or uid(claim) != reference["uid"]:
        if phase in ("Released", "Failed"):
            return _reclaim(volume) if phase == "Released" else []
        return [_phase(volume, "Released")]
    if claim["spec"].get("volumeName") in (None, "", name(volume)):
        done = claim["spec"].get("volumeName") and phase != "Bound"
        return [_phase(volume, "Bound")] if done else []
    # The claim was bound to another volume meanwhile.
    notes = meta.annotations(volume)
    if PROVISIONED_BY in notes and volume["spec"].get("persistentVolumeReclaimPolicy") == "Delete":
        return [] if phase == "Released" else [_phase(volume, "Released")]
    spec = {**volume["spec"]}
    metadata = {**volume["metadata"]}
    if BOUND_BY_US in notes:
        del spec["claimRef"]
        metadata["annotations"] = {k: v for k, v in notes.items() if k != BOUND_BY_US}
    else:
        spec["claimRef"] = {
            k: v for k, v in reference.items() if k not in ("uid", "resourceVersion")
        }
    return [Update(PERSISTENT_VOLUMES, {**volume, "metadata": metadata, "spec": spec})]


def _reclaim(volume: Obj) -> list[Action]:
    """Report that a manually created volume cannot be recycled or deleted. Other volumes are
    handled by their provisioner.
    """
    policy = volume["spec"].get("persistentVolumeReclaimPolicy")
    if policy not in ("Delete", "Recycle") or PROVISIONED_BY in meta.annotations(volume):
        return []
    reason, message = "VolumeFailedRecycle", "No recycler plugin found for the volume!"
    if policy == "Delete":
        reason = "VolumeFailedDelete"
        about = f'deleter volume plugin for volume "{name(volume)}"'
        message = f"error getting {about}: no deletable volume plugin matched"
    patch = {"metadata": {"uid": uid(volume)}, "status": {"phase": "Failed", "message": message}}
    failed = Patch(PERSISTENT_VOLUMES, "", name(volume), patch, "status")
    return [failed, Note(volume, "Warning", reason, message)]


def _phase(volume: Obj, phase: str) -> Patch:
    patch = {"metadata": {"uid": uid(volume)}, "status": {"phase": phase}}
    return Patch(PERSISTENT_VOLUMES, "", name(volume), patch, "status")


def _status(claim: Obj, status: Obj) -> Patch:
    patch = {"metadata": {"uid": uid(claim)}, "status": status}
    return Patch(PERSISTENT_VOLUME_CLAIMS, namespace(claim), name(claim), patch, "status")


def free_index(volume: Obj) -> list[str]:
    """Index volumes by their claim as "ns/name", unclaimed ones by their class as "class/"."""
    reference = volume["spec"].get("claimRef")
    if reference:
        return [make_key(reference.get("namespace"), reference.get("name", ""))]
    return [f"class/{class_of(volume)}"]


async def run_volume_binder(context: Context) -> None:
    """Bind PersistentVolumeClaims to PersistentVolumes until cancelled."""
    await _Binder(context).run()


def _volume_index(claim: Obj) -> list[str]:
    return [claim["spec"]["volumeName"]] if claim["spec"].get("volumeName") else []


def _pending_index(claim: Obj) -> list[str]:
    """Index the claims that wait for a volume by their storage class."""
    is_pending = (claim.get("status") or {}).get("phase") in (None, "Pending")
    return [class_of(claim)] if is_pending else []


class _Binder:
    """Reconciles claims and volumes, queued as ("claim", key) and ("volume", name)."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._queue: WorkQueue[tuple[str, str]] = WorkQueue()
        self._recorder = context.recorder("persistentvolume-controller")
        self._claims = context.informer(
            PERSISTENT_VOLUME_CLAIMS, volume=_volume_index, pending=_pending_index
        )
        self._volumes = context.informer(PERSISTENT_VOLUMES, binding=free_index)
        self._classes = context.informer(STORAGE_CLASSES)
        self._pods = context.informer(PODS, claims=claim_index)

    async def run(self) -> None:
        for informer in (self._claims, self._volumes, self._classes, self._pods):
            await informer.wait_synced()
        await self._pods.add_handler_stepwise(self._on_pod)
        await self._claims.add_handler_stepwise(self._on_claim)
        await self._volumes.add_handler_stepwise(self._on_volume)
        self._classes.add_handler(self._on_class)
        object_of = object_among({"claim": self._claims, "volume": self._volumes})
        await self._context.run_workers(
            "persistentvolume-binder", self._queue, self._reconcile, object_of=object_of
        )

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        if old is None and new is not None and not new["spec"].get("nodeName"):
            for where in claim_index(new):
                self._queue.add_after(("claim", where), CONSUMER_SECONDS)

    def _on_claim(self, old: Obj | None, new: Obj | None) -> None:
        claim = new or old
        assert claim is not None
        self._queue.add(("claim", meta.key(claim)))
        if claim["spec"].get("volumeName"):
            self._queue.add(("volume", claim["spec"]["volumeName"]))
        for volume in self._volumes.by_index("binding", meta.key(claim)):
            self._queue.add(("volume", name(volume)))

    def _on_volume(self, old: Obj | None, new: Obj | None) -> None:
        volume = new or old
        assert volume is not None
        self._queue.add(("volume", name(volume)))
        reference = volume["spec"].get("claimRef")
        if reference:
            self._queue.add(
                ("claim", make_key(reference.get("namespace"), reference.get("name", "")))
            )
        elif new is not None:
            self._wake_pending(class_of(volume))
        for claim in self._claims.by_index("volume", name(volume)) if new is None else ():
            self._queue.add(("claim", meta.key(claim)))

    def _wake_pending(self, wanted: str) -> None:
        for claim in self._claims.by_index("pending", wanted):
            self._queue.add(("claim", meta.key(claim)))

    def _on_class(self, old: Obj | None, new: Obj | None) -> None:
        if new is not None:
            self._wake_pending(name(new))
            if default_class([new]):
                self._wake_pending("")

    async def _reconcile(self, item: tuple[str, str]) -> None:
        which, where = item
        actions: Sequence[Action] = ()
        if which == "claim":
            if (claim := self._claims.get(where)) is not None:
                actions = self._plan_claim(where, claim)
        elif (volume := self._volumes.get(where)) is not None:
            actions = plan_volume(volume, await _claim_of(self._context, volume, self._claims))
        await carry_out(self._context.api, self._recorder, actions)

    def _plan_claim(self, where: str, claim: Obj) -> Sequence[Action]:
        candidates = [*self._volumes.by_index("binding", where)]
        candidates += self._volumes.by_index("binding", f"class/{class_of(claim)}")
        named = claim["spec"].get("volumeName")
        chosen = self._volumes.get(named) if named else None
        if chosen is not None and chosen not in candidates:
            candidates.append(chosen)
        users = self._pods.by_index("claims", where)
        waiting = [name(pod) for pod in users if not pod["spec"].get("nodeName")]
        storage_class = self._classes.get(class_of(claim))
        default = default_class(self._classes.list())
        return plan_claim(claim, candidates, storage_class, default, waiting)


async def _claim_of(context: Context, volume: Obj, claims: Informer) -> Obj | None:
    """Return the volume's claim. The API server is asked before a claim counts as deleted."""
    reference = volume["spec"].get("claimRef")
    if not reference or not reference.get("name"):
        return None
    where = make_key(reference.get("namespace"), reference["name"])
    claim = claims.get(where)
    if claim is not None and uid(claim) == reference.get("uid"):
        return claim
    return await find(context.api, PERSISTENT_VOLUME_CLAIMS, *split_key(where))
