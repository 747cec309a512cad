"""Lists all objects of a cluster, and removes those of a run together with their data."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Sequence
from typing import Final

import attrs
import orjson
import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, Kind, by_gvk
from k8slite.api.meta import Obj
from k8slite.api.status import CONFLICT, NOT_FOUND, ApiError, ignoring
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.responses import error_of
from k8slite.lab.objects.ownership import Footprint, Inventory, Ref, ref_of
from k8slite.lab.objects.requests import DISCOVERY, label_of, resources_in

POLL_SECONDS: Final = 0.05
RETRY_SECONDS: Final = 0.25
FINALIZE_SECONDS: Final = 10.0
"""How long an operator is kept, so that it can finish the deletion of its custom objects."""
NOT_LISTED: Final = ("Event", "IPAddress")
"""The kinds that are not listed: Events expire, and addresses go with their Services."""
AFTER_PODS: Final = ("PersistentVolumeClaim", "Namespace", "CustomResourceDefinition")
LAST: Final = ("PersistentVolume", "StorageClass", "VolumeAttachment")
PROVISIONED_BY: Final = "pv.kubernetes.io/provisioned-by"


@attrs.define
class Remover:
    """Lists and deletes objects, retrying through API outages. Callers must set a timeout."""

    _client: Client
    _is_on_node: Callable[[Obj], bool]
    """Whether a node still has containers or volumes of a pod."""
    _has_controllers: bool = True
    """Whether controllers run. Without them, an object with a finalizer never goes."""
    problem: str = "the API does not answer"
    """Why the method that runs has not returned yet."""
    _kinds: dict[tuple[str, str], Kind] = attrs.Factory(dict)
    unlisted: set[tuple[str, str]] | None = None
    """If given, it collects the kinds whose conversion webhook fails, instead of retrying them."""

    async def inventory(self) -> Inventory:
        """List all deletable objects, including custom resources."""
        while True:
            try:
                await self._discover()
                return await self._list(self._kinds.values())
            except REQUEST_ERRORS as error:
                self.problem = f"the objects cannot be listed: {error}"
            await trio.sleep(RETRY_SECONDS)

    async def remove(self, footprint: Footprint, now: Inventory) -> Inventory:
        """Delete the run's objects among those that exist `now`, and return what is left.

        It returns when their containers have ended and their volumes are gone. Deletions cascade,
        so a user's cluster needs the `Cleaner` instead.
        """
        pods: dict[str, Obj] = {}
        patient_until = trio.current_time() + FINALIZE_SECONDS
        inherited = set(map(meta.key, footprint.inherited_claims(now)))
        is_whole = True
        while True:
            ours = footprint.objects_in(now)
            ours = [each for each in ours if self._has_controllers or not meta.deleting(each)]
            pods |= {meta.uid(each): each for each in ours if each["kind"] == "Pod"}
            pods = {uid: pod for uid, pod in pods.items() if self._is_on_node(pod)}
            if not (ours or pods):
                if is_whole:
                    return now
                now = await self.inventory()
                is_whole = True
                continue
            self.problem = f"{label_of([*pods.values(), *ours][0])} is still there"
            try:
                for obj in due_for_deletion(ours, bool(pods), trio.current_time() < patient_until):
                    await self._delete(obj, keeps_data=_has_older_data(obj, footprint, inherited))
                await trio.sleep(POLL_SECONDS)
                kinds = {(ref.group, ref.kind) for ref in map(ref_of, ours)}
                others = {r: obj for r, obj in now.items() if (r.group, r.kind) not in kinds}
                now = others | await self._list(self._kinds[k] for k in kinds)
                is_whole = False
            except REQUEST_ERRORS as error:
                self.problem += f" ({error})"
                await trio.sleep(RETRY_SECONDS)
                now = await self.inventory()
                is_whole = True

    async def remove_events(self, namespaces: Iterable[str]) -> None:
        for namespace in namespaces:
            with contextlib.suppress(*REQUEST_ERRORS):
                await self._client.delete_collection(KIND["events"], namespace)

    async def _discover(self) -> None:
        self._kinds = {}
        for path in ("/api", "/apis"):
            response = await self._client.raw("GET", path, accept=DISCOVERY)
            if response.status != 200:
                raise error_of(response)
            for each in resources_in(orjson.loads(response.body)):
                if {"list", "delete"} <= set(each.verbs) and each.kind not in NOT_LISTED:
                    names = each.group, each.version, each.kind, each.plural
                    kind = Kind(*names, namespaced=each.namespaced)
                    self._kinds.setdefault((each.group, each.kind), kind)

    async def _list(self, kinds: Iterable[Kind]) -> dict[Ref, Obj]:
        found: dict[Ref, Obj] = {}
        for kind in kinds:
            try:
                with ignoring(NOT_FOUND, CONFLICT):  # its definition may have been deleted
                    found |= {ref_of(obj): obj for obj in (await self._client.list(kind)).items}
            except ApiError as error:
                if self.unlisted is None or "conversion webhook" not in str(error):
                    raise
                self.unlisted.add((kind.group, kind.kind))
        return found

    async def _delete(self, obj: Obj, *, keeps_data: bool) -> None:
        ref = ref_of(obj)
        kind, place = self._kinds[ref.group, ref.kind], (ref.name, ref.namespace or None)
        is_provisioned = ref.kind == "PersistentVolume" and PROVISIONED_BY in meta.annotations(obj)
        with ignoring(NOT_FOUND, CONFLICT):
            if is_provisioned and not keeps_data:
                # Only its provisioner can delete the data, and does so once the claim is gone.
                if obj["spec"].get("persistentVolumeReclaimPolicy") != "Delete":
                    policy = {"spec": {"persistentVolumeReclaimPolicy": "Delete"}}
                    await self._client.patch(kind, *place, policy)
            elif ref.kind == "Pod" and not keeps_data:
                # Its data is about to go, so it need not shut down. A kubelet kills at once only
                # if a deletion that it has seen is forced.
                for grace in (1, 0):
                    uid = meta.uid(obj)
                    await self._client.delete(kind, *place, uid=uid, grace_period_seconds=grace)
            elif not meta.deleting(obj):
                await self._client.delete(kind, *place, uid=meta.uid(obj), propagation="Background")


def _has_older_data(obj: Obj, footprint: Footprint, inherited: set[str]) -> bool:
    """Whether this is a volume that a manifest attaches, or a pod with an `inherited` claim."""
    if obj["kind"] == "PersistentVolume":
        named = (ref_of(manifest)._replace(namespace="") for manifest in footprint.manifests)
        return ref_of(obj) in named
    return obj["kind"] == "Pod" and mounts_any(obj, inherited)


def mounts_any(pod: Obj, claims: set[str]) -> bool:
    """Whether a pod mounts one of these claims, which are given as NAMESPACE/NAME."""
    sources = (volume.get("persistentVolumeClaim") for volume in pod["spec"].get("volumes") or ())
    return any(f"{meta.namespace(pod)}/{s['claimName']}" in claims for s in sources if s)


def due_for_deletion(objects: Sequence[Obj], has_pods: bool, is_patient: bool) -> list[Obj]:
    """Select the objects to delete next, so that each is deleted before its controllers."""
    stages: dict[int, list[Obj]] = {}
    for obj in objects:
        is_custom = not by_gvk(obj["apiVersion"], obj["kind"])
        stage = 2 if obj["kind"] in AFTER_PODS else 3 if obj["kind"] in LAST else 1
        stages.setdefault(0 if is_custom and is_patient else stage, []).append(obj)
    first = min(stages, default=1)
    due = [] if has_pods and first > 1 else stages.get(first, [])
    if first == 2 and due:  # a namespace or a definition may take long, and volumes do not wait
        due = [*due, *(each for each in stages.get(3, ()) if each["kind"] == "PersistentVolume")]
    # Controllers go before their pods, which they would otherwise replace.
    return sorted(due, key=lambda each: each["kind"] == "Pod")
