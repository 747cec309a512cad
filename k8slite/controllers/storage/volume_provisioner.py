"""Provisions volumes of the built-in storage class from the cloud provider.

Plans are pure. A volume's name contains the uid of its claim, so it is created only once. It is
empty, or a copy of the claim's data source. A volume created for a node has affinity to it, unless
its class has `anyNode` or `zonal`. The class `standard` has one of them.
"""

from __future__ import annotations

import re

from k8slite.api import meta
from k8slite.api.helpers.volume_match import ATTACHED_TO, claim_reference, class_of, requested
from k8slite.api.kinds import (
    NODES,
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    STORAGE_CLASSES,
)
from k8slite.api.meta import Obj, deleting, labels, name, namespace, uid
from k8slite.api.status import CONFLICT, ignoring
from k8slite.api.values import quantity
from k8slite.client.api import Api
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Create, Note, Patch, delete, patch_metadata
from k8slite.controllers.context import Context, object_among
from k8slite.controllers.execute import carry_out, find
from k8slite.controllers.storage.one_node_volumes import is_shared
from k8slite.controllers.storage.volume_binder import PROVISIONED_BY, PROVISIONER, SELECTED_NODE
from k8slite.controllers.storage.volume_snapshots import (
    SNAPSHOTS,
    content_of,
    is_ours,
    volume_of,
)
from k8slite.controllers.volume_provider import NAME, RETRY_SECONDS

HOSTNAME = "kubernetes.io/hostname"
ANY_NODE = "anyNode"
"""A class parameter. "true": volumes are usable on all nodes, since these share the machine's file
system.
"""
ZONAL = "zonal"
"""A class parameter. "true": volumes are usable on all nodes of one zone, like cloud disks."""
ZONE = "topology.kubernetes.io/zone"
STANDARD: Obj = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {
        "name": "standard",
        "annotations": {"storageclass.kubernetes.io/is-default-class": "true"},
    },
    "provisioner": NAME,
    "parameters": {ANY_NODE: "true"},
    "reclaimPolicy": "Delete",
    "volumeBindingMode": "WaitForFirstConsumer",
    "allowVolumeExpansion": True,
}
"""Created if there is no class with this provisioner: at the start, and when a class that an add-on
had put in its place is deleted."""
DATA_SOURCES = (("", PERSISTENT_VOLUME_CLAIMS.kind), (SNAPSHOTS.group, SNAPSHOTS.kind))
"""Claims with other sources are left to their volume populators."""
_OUR_VOLUME = re.compile(r"pvc-[0-9a-z-]+")


class BadSource(Exception):
    """Raised when a claim's data source cannot be copied, at least not yet."""


def plan_provision(
    claim: Obj, storage_class: Obj | None, node: Obj | None, source: Obj
) -> list[Action]:
    """Create the volume for a waiting claim.

    `node` is the selected node, if it exists. See `VolumeProvider.source` for `source`.
    """
    data = claim["spec"].get("dataSourceRef")
    if (
        storage_class is None
        or meta.annotations(claim).get(PROVISIONER) != NAME
        or claim["spec"].get("volumeName")
        or deleting(claim)
        or (data and (data.get("apiGroup") or "", data["kind"]) not in DATA_SOURCES)
    ):
        return []
    chosen = meta.annotations(claim).get(SELECTED_NODE)
    if storage_class.get("volumeBindingMode") == "WaitForFirstConsumer" and not chosen:
        return []
    if chosen and node is None:  # the node was deleted, so clear the selection
        cleared = {"annotations": {SELECTED_NODE: None}}
        return [patch_metadata(PERSISTENT_VOLUME_CLAIMS, claim, cleared)]
    if claim["spec"].get("volumeMode") == "Block":
        message = f"{NAME} makes file systems, and no block devices"
        return [Note(claim, "Warning", "ProvisioningFailed", message)]
    volume = volume_for(claim, storage_class, node, source)
    message = f"Successfully provisioned volume {name(volume)}"
    return [
        Create(PERSISTENT_VOLUMES, volume),
        Note(claim, "Normal", "ProvisioningSucceeded", message),
    ]


def volume_for(claim: Obj, storage_class: Obj, node: Obj | None, source: Obj) -> Obj:
    own = f"pvc-{uid(claim)}"
    spec: Obj = {
        "capacity": {"storage": requested(claim)},
        "accessModes": claim["spec"].get("accessModes") or ["ReadWriteOnce"],
        "claimRef": claim_reference(claim),
        "persistentVolumeReclaimPolicy": storage_class.get("reclaimPolicy", "Delete"),
        "storageClassName": class_of(claim),
        "volumeMode": "Filesystem",
        **source,
    }
    if storage_class.get("mountOptions"):
        spec["mountOptions"] = storage_class["mountOptions"]
    if node is not None and (label := _topology(storage_class, node, spec["accessModes"])):
        key, value = label
        term = {"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]}
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [term]}}
    metadata = {"name": own, "annotations": {PROVISIONED_BY: NAME}}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}


def _topology(storage_class: Obj, node: Obj, access_modes: list[str]) -> tuple[str, str] | None:
    """Return the label of the nodes that can use a new volume, or None if all nodes can."""
    parameters = storage_class.get("parameters") or {}
    is_zonal = parameters.get(ZONAL) == "true"
    # In production, ReadWriteMany means a network file system, which every zone can mount.
    if parameters.get(ANY_NODE) == "true" or (is_zonal and "ReadWriteMany" in access_modes):
        return None
    if is_zonal and ZONE in labels(node):
        return ZONE, labels(node)[ZONE]
    return HOSTNAME, labels(node).get(HOSTNAME) or name(node)


def _with_zonal_default(storage_class: Obj) -> Obj:
    """Treat `standard` as zonal in a cluster that became realistic after it created that class.

    The parameters of a class cannot be changed, and replacing it could lose the user's edits.
    """
    is_portable = storage_class.get("parameters") == STANDARD["parameters"]
    is_standard = is_portable and name(storage_class) == name(STANDARD)
    return {**storage_class, "parameters": {ZONAL: "true"}} if is_standard else storage_class


def plan_reclaim(volume: Obj, source: Obj) -> tuple[bool, list[Action]]:
    """Plan how to reclaim a volume. Returns whether to delete its data, and further actions."""
    spec = volume["spec"]
    ours = is_ours(volume) and _OUR_VOLUME.fullmatch(name(volume))
    released = (volume.get("status") or {}).get("phase") == "Released"
    if not ours or not released or spec.get("persistentVolumeReclaimPolicy") != "Delete":
        return False, []
    if any(spec.get(field) != value for field, value in source.items()):
        message = "its data is not where this cluster keeps volumes: remove both by hand"
        return False, [Note(volume, "Warning", "VolumeFailedDelete", message)]
    return True, [] if deleting(volume) else [delete(PERSISTENT_VOLUMES, volume)]


def plan_expand(claim: Obj, volume: Obj | None, storage_class: Obj | None) -> list[Action]:
    """Expand a claim's volume. This only changes its recorded capacity."""
    status = claim.get("status") or {}
    held = (status.get("capacity") or {}).get("storage")
    wanted = requested(claim)
    if status.get("phase") != "Bound" or volume is None or held is None:
        return []
    if not is_ours(volume) or quantity.parse(wanted) <= quantity.parse(held):
        return []
    if not (storage_class or {}).get("allowVolumeExpansion"):
        return []
    size = {"storage": wanted}
    grown = {"metadata": {"uid": uid(volume)}, "spec": {"capacity": size}}
    told = {"metadata": {"uid": uid(claim)}, "status": {"capacity": size}}
    where = namespace(claim), name(claim)
    message = "MountVolume.NodeExpandVolume succeeded for volume " + f'"{name(volume)}"'
    return [
        Patch(PERSISTENT_VOLUMES, "", name(volume), grown),
        Patch(PERSISTENT_VOLUME_CLAIMS, *where, told, "status"),
        Note(claim, "Normal", "FileSystemResizeSuccessful", message),
    ]


async def run_local_provisioner(context: Context) -> None:
    """Provision volumes until cancelled. Returns immediately if there is no volume provider."""
    provider = context.volumes
    if provider is None:
        return
    queue: WorkQueue[tuple[str, str]] = WorkQueue()
    recorder = context.recorder(NAME)
    standard = {**STANDARD, "parameters": {ZONAL: "true"}} if context.zonal_volumes else STANDARD
    claims = context.informer(PERSISTENT_VOLUME_CLAIMS)
    volumes = context.informer(PERSISTENT_VOLUMES)
    classes = context.informer(STORAGE_CLASSES)
    nodes = context.informer(NODES)

    def on_claim(old: Obj | None, new: Obj | None) -> None:
        if new is not None:
            queue.add(("claim", meta.key(new)))

    def on_volume(old: Obj | None, new: Obj | None) -> None:
        if new is not None:
            queue.add(("volume", name(new)))

    def on_class(old: Obj | None, new: Obj | None) -> None:
        if old and not new and name(old) == name(STANDARD) and old["provisioner"] != NAME:
            queue.add(("class", name(STANDARD)))

    async def reclaim(volume: Obj) -> None:
        due, actions = plan_reclaim(volume, provider.source(name(volume)))
        if due:
            await provider.delete(name(volume))
        await carry_out(context.api, recorder, actions)

    async def provision(claim: Obj) -> None:
        storage_class = classes.get(class_of(claim))
        if storage_class and context.zonal_volumes:
            storage_class = _with_zonal_default(storage_class)
        own = f"pvc-{uid(claim)}"
        bound = volumes.get(claim["spec"].get("volumeName") or "")
        await carry_out(context.api, recorder, plan_expand(claim, bound, storage_class))
        if volumes.get(own) is not None:
            return
        node = nodes.get(meta.annotations(claim).get(SELECTED_NODE, ""))
        for action in plan_provision(claim, storage_class, node, provider.source(own)):
            if isinstance(action, Create):
                if context.zonal_volumes and not is_shared(action.obj):
                    action.obj["metadata"]["annotations"][ATTACHED_TO] = ""
                await provider.create(own, await _original(context.api, claim))
                if not await _create_once(context, action):
                    return
            else:
                await carry_out(context.api, recorder, [action])

    steps = {
        "claim": (claims, provision, "ProvisioningFailed"),
        "volume": (volumes, reclaim, "VolumeFailedDelete"),
    }

    async def reconcile(item: tuple[str, str]) -> float | None:
        which, where = item
        if which == "class":
            if not any(each["provisioner"] == NAME for each in classes.list()):
                await _create_once(context, Create(STORAGE_CLASSES, standard))
            return None
        informer, step, failure = steps[which]
        if obj := informer.get(where):
            try:
                await step(obj)
            except (OSError, BadSource) as error:
                recorder.event(obj, "Warning", failure, str(error))
                return RETRY_SECONDS
        return None

    for informer in (claims, volumes, classes, nodes):
        await informer.wait_synced()
    queue.add(("class", STANDARD["metadata"]["name"]))
    await claims.add_handler_stepwise(on_claim)
    await volumes.add_handler_stepwise(on_volume)
    classes.add_handler(on_class)
    object_of = object_among({"claim": claims, "volume": volumes, "class": classes})
    await context.run_workers("local-provisioner", queue, reconcile, object_of=object_of)


async def _create_once(context: Context, action: Create) -> bool:
    """Create an object. Returns False if it already exists, which the cache will show later."""
    with ignoring(CONFLICT):
        await context.api.create(action.kind, action.obj)
        return True
    return False


async def _original(api: Api, claim: Obj) -> str:
    """Return the provider's volume that a claim wants a copy of, or "" if none.

    Raises BadSource.
    """
    data = claim["spec"].get("dataSourceRef")
    if not data:
        return ""
    key = meta.make_key(namespace(claim), data["name"])
    what = f'{data["kind"]} "{data["name"]}"'
    if data["kind"] == SNAPSHOTS.kind:
        snapshot = await find(api, SNAPSHOTS, namespace(claim), data["name"])
        content = snapshot and await content_of(api, snapshot)
        status = (content or {}).get("status") or {}
        if not status.get("readyToUse") or not status.get("snapshotHandle"):
            raise BadSource(f"{what} is not a ready snapshot of {NAME}")
        original = status["snapshotHandle"]
        size = str(status.get("restoreSize", 0))
    else:
        volume = await volume_of(api, key)
        if volume is None or not is_ours(volume):
            raise BadSource(f"{what} is not bound to a volume of {NAME}")
        original = name(volume)
        size = volume["spec"]["capacity"]["storage"]
    if quantity.parse(requested(claim)) < quantity.parse(size):
        raise BadSource(f"requested size {requested(claim)} is less than the size {size} of {what}")
    return str(original)
