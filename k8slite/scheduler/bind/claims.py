"""Writes the allocation of ResourceClaims before their pod is bound, and waits for their devices.

Some devices must be prepared first. Drivers report success or failure by conditions in the claim's
status. After a failure, the claim is deallocated and the pod is scheduled again.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

import trio

from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj, copy, format_time, key, name, namespace, parse_time, uid
from k8slite.api.status import CONFLICT, NOT_FOUND, ApiError
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS, ClientError
from k8slite.client.events import EventRecorder
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.devices.extended import RESOURCE_CLAIMS, mappings_of
from k8slite.scheduler.results import BindFailed
from raftkv.base.host import Host

log = logging.getLogger(__name__)
INTERNAL_ERROR = 500
ATTEMPTS = 5
LOOK_UP_SECONDS = 0.5
PREPARED_SECONDS = 1.0
"""How often to check whether devices are ready."""
FINALIZER = "resource.kubernetes.io/delete-protection"


def results_of(claim: Obj) -> Sequence[Obj]:
    allocation = (claim.get("status") or {}).get("allocation") or {}
    results: Sequence[Obj] = (allocation.get("devices") or {}).get("results") or ()
    return results


def unready(claim: Obj) -> bool:
    """Return whether a device is still being prepared. Raises BindFailed if that has failed."""
    told = {
        (each["driver"], each["pool"], each["device"]): {
            condition["type"]: condition for condition in each.get("conditions") or ()
        }
        for each in (claim.get("status") or {}).get("devices") or ()
    }
    waits = False
    for result in results_of(claim):
        if not result.get("bindingConditions"):
            continue
        found = told.get((result["driver"], result["pool"], result["device"]), {})
        held = [own for own, condition in found.items() if condition["status"] == "True"]
        for own in result.get("bindingFailureConditions") or ():
            if own in held:
                reason = found[own].get("reason", "")
                message = found[own].get("message", "")
                text = f'binding failed: reason={reason}, message="{message}"'
                raise BindFailed(f"claim {name(claim)} {text}")
        waits = waits or not all(own in held for own in result["bindingConditions"])
    return waits


def is_reserved(claim: Obj, pod: PodInfo) -> bool:
    """Return whether the claim is allocated and reserved for the pod."""
    status = claim.get("status") or {}
    users = status.get("reservedFor") or ()
    return bool(status.get("allocation")) and any(user.get("uid") == pod.uid for user in users)


class ClaimBinder:
    """Writes allocations and reservations of claims."""

    def __init__(self, api: Api, snapshot: Snapshot, host: Host, recorder: EventRecorder) -> None:
        self._api = api
        self._snapshot = snapshot
        self._host = host
        self._recorder = recorder

    async def reserve(self, pod: PodInfo, claim_key: str, promised: Obj | None) -> None:
        """Reserve the claim for the pod. Raises BindFailed or REQUEST_ERRORS."""
        claim = self._snapshot.devices.claims.get(claim_key)
        if claim is None:
            raise BindFailed(f"resourceclaim {claim_key} is gone")
        for _ in range(ATTEMPTS):
            try:
                await self._write(pod, claim, promised)
                return
            except ApiError as error:
                if error.code != CONFLICT and error.code < INTERNAL_ERROR:
                    raise
            except ClientError as error:  # the outcome is unknown
                log.info("claim=%s error=%s", claim_key, error)
            live = await self._look_up(claim)
            if live is None or uid(live) != uid(claim):
                raise BindFailed(f"resourceclaim {claim_key} is another one by now")
            claim = live
        if not is_reserved(claim, pod):
            raise BindFailed(f"resourceclaim {claim_key} could not be written")

    async def create(self, pod: PodInfo, claim: Obj) -> None:
        """Create the claim for the pod's extended resources, and describe it in the pod's status.
        Raises REQUEST_ERRORS.
        """
        classes = self._snapshot.devices.extended
        wanted = {r["exactly"]["deviceClassName"] for r in claim["spec"]["devices"]["requests"]}
        resources = [r for r in pod.requests if classes.get(r) in wanted]
        try:
            made = await self._api.create(RESOURCE_CLAIMS, claim)
        except ApiError as error:
            if error.code != CONFLICT:
                raise
            made = await self._api.get(RESOURCE_CLAIMS, name(claim), namespace(claim))
        self._snapshot.devices.claims.setdefault(key(made), made)
        told = {"resourceClaimName": name(made), "requestMappings": mappings_of(pod.pod, resources)}
        patch = {"metadata": {"uid": pod.uid}, "status": {"extendedResourceClaimStatus": told}}
        await self._api.patch(PODS, name(pod.pod), pod.namespace, patch, subresource="status")

    async def discard(self, claim: Obj) -> None:
        """Delete the claim, which frees its devices."""
        try:
            finalizers = claim["metadata"].get("finalizers") or []
            if FINALIZER in finalizers:
                others = [each for each in finalizers if each != FINALIZER]
                patch = {"metadata": {"uid": uid(claim), "finalizers": others}}
                await self._api.patch(RESOURCE_CLAIMS, name(claim), namespace(claim), patch)
            await self._api.delete(RESOURCE_CLAIMS, name(claim), namespace(claim), uid=uid(claim))
        except REQUEST_ERRORS as error:
            log.info("claim=%s not deleted error=%s", name(claim), error)  # retried next time

    async def _look_up(self, claim: Obj) -> Obj | None:
        """Return the claim's current state, or None. Retries until the API server answers."""
        while True:
            try:
                return await self._api.get(RESOURCE_CLAIMS, name(claim), namespace(claim))
            except ApiError as error:
                if error.code == NOT_FOUND:
                    return None
            except ClientError as error:
                log.info("claim=%s error=%s", name(claim), error)
            await trio.sleep(LOOK_UP_SECONDS)

    async def _write(self, pod: PodInfo, claim: Obj, promised: Obj | None) -> None:
        status = copy(claim.get("status") or {})
        users = status.setdefault("reservedFor", [])
        if is_reserved(claim, pod):
            return
        if not status.get("allocation"):
            if promised is None:
                raise BindFailed(f"resourceclaim {name(claim)} lost its allocation")
            finalizers = claim["metadata"].get("finalizers") or []
            if FINALIZER not in finalizers:
                kept = {**claim["metadata"], "finalizers": [*finalizers, FINALIZER]}
                claim = await self._api.update(RESOURCE_CLAIMS, {**claim, "metadata": kept})
            now = format_time(self._host.now())
            status["allocation"] = {**promised, "allocationTimestamp": now}
        if all(user.get("uid") != pod.uid for user in users):
            users.append({"resource": "pods", "name": name(pod.pod), "uid": pod.uid})
        await self._api.update(RESOURCE_CLAIMS, {**claim, "status": status}, subresource="status")

    async def wait_prepared(self, pod: PodInfo, claim_keys: Sequence[str], seconds: float) -> None:
        """Wait until all devices are ready. Raises BindFailed or REQUEST_ERRORS."""
        told = False
        for claim_key in claim_keys:
            while True:
                claim = self._snapshot.devices.claims.get(claim_key)
                if claim is None:
                    raise BindFailed(f"resourceclaim {claim_key} is gone")
                try:
                    if is_reserved(claim, pod) and not unready(claim):
                        break
                    self._check_time(claim, seconds)
                except BindFailed:
                    await self._give_back(pod, claim)
                    raise
                if results_of(claim) and not told:
                    told = True
                    message = f"waiting for binding conditions for device on node {pod.node}"
                    self._recorder.event(pod.pod, "Normal", "BindingConditionsPending", message)
                await trio.sleep(PREPARED_SECONDS)

    def _check_time(self, claim: Obj, seconds: float) -> None:
        allocation = (claim.get("status") or {}).get("allocation") or {}
        since = allocation.get("allocationTimestamp")
        if since and parse_time(since) + seconds < self._host.now():
            raise BindFailed(f"claim {name(claim)} binding timeout")

    async def _give_back(self, pod: PodInfo, claim: Obj) -> None:
        """Remove the pod from the claim. Deallocate it if no other pod uses it."""
        status = copy(claim["status"])
        left = [user for user in status.get("reservedFor") or () if user.get("uid") != pod.uid]
        status["reservedFor"] = left
        if not left:
            for field in ("reservedFor", "allocation", "devices"):
                status.pop(field, None)
        await self._api.update(RESOURCE_CLAIMS, {**claim, "status": status}, subresource="status")
