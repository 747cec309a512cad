"""ResourceClaims of pods: created from templates, released when no pod uses them.

`plan_pod` and `plan_claim` are pure. A generated claim's name is derived from the pod's uid, so it
is created only once. It is deleted with its pod. The scheduler allocates claims and adds pods to
`reservedFor`. This controller removes finished pods from it, and deallocates claims without users.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence

from k8slite.api import meta
from k8slite.api.kinds import KIND, PODS
from k8slite.api.meta import (
    Obj,
    copy,
    deleting,
    is_controlled_by,
    key,
    make_key,
    name,
    namespace,
    owner_reference,
    split_key,
    uid,
)
from k8slite.api.status import ApiError
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Create, Note, Patch, Update, delete
from k8slite.controllers.context import Context, object_among
from k8slite.controllers.execute import carry_out, find
from k8slite.controllers.ownership import controller_key
from k8slite.controllers.workloads.pods import is_terminal

CLAIMS = KIND["resourceclaims.resource.k8s.io"]
TEMPLATES = KIND["resourceclaimtemplates.resource.k8s.io"]
POD_CLAIM = "resource.kubernetes.io/pod-claim-name"
FOR_RESOURCES = "resource.kubernetes.io/extended-resource-claim"
"""Claims created by the scheduler for extended resources that are backed by devices."""
FINALIZER = "resource.kubernetes.io/delete-protection"
NAME_LENGTH = 63
USERS_MAX = 256
Lookup = Callable[[str], Obj | None]


def claim_name(pod: Obj, own: str) -> str:
    digest = hashlib.sha256(f"{uid(pod)}/{own}".encode()).hexdigest()[:5]
    return f"{name(pod)}-{own}"[: NAME_LENGTH - 6] + f"-{digest}"


def is_done(pod: Obj) -> bool:
    """Return whether the pod will not use its claims any more."""
    return is_terminal(pod) or (deleting(pod) and not pod["spec"].get("nodeName"))


def plan_pod(pod: Obj, claim_named: Lookup, template_named: Lookup) -> list[Action]:
    """Create the pod's missing claims, and write their names to its status."""
    if is_done(pod) or deleting(pod):
        return []
    actions: list[Action] = []
    statuses: list[Obj] = []
    for wanted in pod["spec"].get("resourceClaims") or ():
        template_name = wanted.get("resourceClaimTemplateName")
        if not template_name:
            continue
        own = claim_name(pod, wanted["name"])
        found = claim_named(make_key(namespace(pod), own))
        if found is None:
            template = template_named(make_key(namespace(pod), template_name))
            if template is None:
                message = f'resourceclaimtemplate.resource.k8s.io "{template_name}" not found'
                told = f"PodResourceClaim {wanted['name']}: {message}"
                actions.append(Note(pod, "Warning", "FailedResourceClaimCreation", told))
                continue
            actions.append(Create(CLAIMS, new_claim(pod, wanted["name"], own, template)))
        elif not is_controlled_by(found, pod):
            told = f"ResourceClaim {own} was not created for this pod"
            actions.append(Note(pod, "Warning", "FailedResourceClaimCreation", told))
            continue
        statuses.append({"name": wanted["name"], "resourceClaimName": own})
    now = (pod.get("status") or {}).get("resourceClaimStatuses") or []
    if statuses and sorted(statuses, key=str) != sorted(now, key=str):
        patch = {"metadata": {"uid": uid(pod)}, "status": {"resourceClaimStatuses": statuses}}
        actions.append(Patch(PODS, namespace(pod), name(pod), patch, "status"))
    return actions


def new_claim(pod: Obj, wanted: str, own: str, template: Obj) -> Obj:
    body = template["spec"]
    given = body.get("metadata") or {}
    metadata = {
        "name": own,
        "namespace": namespace(pod),
        "labels": copy(given.get("labels") or {}),
        "annotations": {**(given.get("annotations") or {}), POD_CLAIM: wanted},
        "ownerReferences": [owner_reference(PODS, pod)],
    }
    api = {"apiVersion": CLAIMS.api_version, "kind": CLAIMS.kind}
    return {**api, "metadata": metadata, "spec": copy(body["spec"])}


def plan_claim(claim: Obj, is_using: Callable[[Obj], bool], owner: Obj | None) -> list[Action]:
    """Plan the cleanup of a ResourceClaim's stale reservations and allocation.

    `is_using` says whether an entry in reservedFor is still valid. `owner` is the pod for which the
    claim was created, if it exists.
    """
    status = claim.get("status") or {}
    users: Sequence[Obj] = status.get("reservedFor") or ()
    left = [user for user in users if is_using(user)]
    allocation = status.get("allocation")
    frees = allocation is not None and not left and (bool(users) or deleting(claim))
    if len(left) != len(users) or frees:
        changed = {k: v for k, v in status.items() if k != "reservedFor"}
        if left:
            changed["reservedFor"] = left
        if frees:
            changed = {k: v for k, v in changed.items() if k not in ("allocation", "devices")}
        return [Update(CLAIMS, {**claim, "status": changed}, "status")]
    held = claim["metadata"].get("finalizers") or []
    if allocation is None and not users and FINALIZER in held:
        kept = [each for each in held if each != FINALIZER]
        metadata = {**claim["metadata"], "finalizers": kept}
        return [Update(CLAIMS, {**claim, "metadata": metadata})]
    notes = meta.annotations(claim)
    made_for_pod = POD_CLAIM in notes or notes.get(FOR_RESOURCES) == "true"
    if made_for_pod and owner is not None and is_done(owner) and not deleting(claim):
        return [delete(CLAIMS, claim)]
    return []


def plan_reservations(pod: Obj, claim_named: Lookup) -> list[Action]:
    """Reserve claims for a pod that was created with a node, so without the scheduler."""
    if not pod["spec"].get("nodeName") or is_done(pod) or deleting(pod):
        return []
    names = (pod.get("status") or {}).get("resourceClaimStatuses") or ()
    made = {each["name"]: each.get("resourceClaimName") for each in names}
    actions: list[Action] = []
    for wanted in pod["spec"].get("resourceClaims") or ():
        own = wanted.get("resourceClaimName") or made.get(wanted["name"])
        claim = claim_named(make_key(namespace(pod), own)) if own else None
        status = (claim or {}).get("status") or {}
        users = status.get("reservedFor") or []
        full = len(users) >= USERS_MAX or any(user["uid"] == uid(pod) for user in users)
        if claim is None or deleting(claim) or not status.get("allocation") or full:
            continue
        user = {"resource": "pods", "name": name(pod), "uid": uid(pod)}
        changed = {**status, "reservedFor": [*users, user]}
        actions.append(Update(CLAIMS, {**claim, "status": changed}, "status"))
    return actions


async def run_resource_claim_controller(context: Context) -> None:
    """Create and release the ResourceClaims of pods until cancelled."""
    await _Controller(context).run()


def _named_templates(pod: Obj) -> list[str]:
    """Index pods by the keys of their ResourceClaimTemplates."""
    wanted = pod["spec"].get("resourceClaims") or ()
    names = [claim.get("resourceClaimTemplateName") for claim in wanted]
    return [make_key(namespace(pod), template) for template in names if template]


class _Controller:
    """Reconciles pods and ResourceClaims, queued as ("pod", key) and ("claim", key)."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._queue: WorkQueue[tuple[str, str]] = WorkQueue()
        self._recorder = context.recorder("resource_claim")
        self._pods = context.informer(PODS, claimed=_named_claims, templates=_named_templates)
        self._claims = context.informer(CLAIMS)
        self._templates = context.informer(TEMPLATES)

    async def run(self) -> None:
        self._templates.add_handler(self._on_template)
        self._claims.add_handler(self._on_claim)
        self._pods.add_handler(self._on_pod)
        for informer in (self._pods, self._claims, self._templates):
            await informer.wait_synced()
        object_of = object_among({"pod": self._pods, "claim": self._claims})
        await self._context.run_workers(
            "resource_claim", self._queue, self._reconcile, object_of=object_of
        )

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        for pod in (old, new):
            if pod is None or not pod["spec"].get("resourceClaims"):
                continue
            self._queue.add(("pod", key(pod)))
            if new is None or is_done(new):
                for wanted in pod["spec"]["resourceClaims"]:
                    own = wanted.get("resourceClaimName") or claim_name(pod, wanted["name"])
                    self._queue.add(("claim", make_key(namespace(pod), own)))

    def _on_claim(self, old: Obj | None, new: Obj | None) -> None:
        claim = new or old
        assert claim is not None
        self._queue.add(("claim", key(claim)))
        owner = controller_key(claim, PODS)
        if owner is not None:
            self._queue.add(("pod", owner))
        if new is not None and not _is_allocated(old) and _is_allocated(new):
            for pod in self._pods.by_index("claimed", key(claim)):
                self._queue.add(("pod", key(pod)))

    def _on_template(self, old: Obj | None, new: Obj | None) -> None:
        """Enqueue the pods that may be waiting for a new template."""
        if old is None and new is not None:
            for pod in self._pods.by_index("templates", key(new)):
                self._queue.add(("pod", key(pod)))

    async def _live_pod(self, where: str, wanted_uid: str) -> Obj | None:
        """Return the pod with this uid, from the API server if it is not in the cache, or None if
        deleted.
        """
        pod = self._pods.get(where)
        if pod is None or uid(pod) != wanted_uid:
            pod = await find(self._context.api, PODS, *split_key(where))
        return pod if pod is not None and uid(pod) == wanted_uid else None

    async def _reconcile(self, item: tuple[str, str]) -> None:
        what, where = item
        if what == "pod":
            pod = self._pods.get(where)
            if pod is not None:
                await self._make_claims(pod)
        elif (claim := self._claims.get(where)) is not None:
            await self._release(claim)

    async def _release(self, claim: Obj) -> None:
        """Remove the reservations of pods that no longer need the claim."""
        users: dict[str, Obj | None] = {}
        for user in (claim.get("status") or {}).get("reservedFor") or ():
            if user.get("resource") == "pods":
                at = make_key(namespace(claim), user["name"])
                users[user["uid"]] = await self._live_pod(at, user["uid"])

        def is_using(user: Obj) -> bool:
            pod = users.get(user["uid"])
            return user.get("resource") != "pods" or (pod is not None and not is_done(pod))

        owner = controller_key(claim, PODS)
        actions = plan_claim(claim, is_using, self._pods.get(owner) if owner else None)
        await carry_out(self._context.api, self._recorder, actions)

    async def _make_claims(self, pod: Obj) -> None:
        wanted = plan_pod(pod, self._claims.get, self._templates.get) + plan_reservations(
            pod, self._claims.get
        )
        for action in wanted:
            try:
                await carry_out(self._context.api, self._recorder, [action])
            except ApiError as error:
                if not isinstance(action, Create) or error.reason != "AlreadyExists":
                    raise


def _named_claims(pod: Obj) -> list[str]:
    """Index pods by the existing claims that they refer to."""
    wanted = (each.get("resourceClaimName") for each in pod["spec"].get("resourceClaims") or ())
    return [make_key(namespace(pod), own) for own in wanted if own]


def _is_allocated(claim: Obj | None) -> bool:
    return bool(((claim or {}).get("status") or {}).get("allocation"))
