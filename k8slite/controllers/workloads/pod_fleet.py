"""Manages the pods of a kind of workload: watches, adopts, creates and deletes them.

Avoids duplicate pods with an outdated cache: created pods are remembered until the cache contains
them (`expectations`). If the outcome of a creation is unknown, pods are listed from the API server.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from math import inf

from k8slite.api.kinds import PODS, REPLICATION_CONTROLLERS, Kind
from k8slite.api.meta import Obj, deleting, key, labels, name, namespace, uid
from k8slite.api.selectors import LabelSelector, from_map, from_object
from k8slite.api.status import ApiError
from k8slite.client.errors import ClientError
from k8slite.client.events import EventRecorder
from k8slite.client.informer import Informer
from k8slite.client.throttle import Throttle
from k8slite.client.workqueue import RateLimiter, WorkQueue
from k8slite.controllers.actions import Action, Create, Delete
from k8slite.controllers.context import Context, enqueue_to
from k8slite.controllers.execute import (
    carry_out,
    carry_out_together,
    is_about_ending_namespace,
)
from k8slite.controllers.expectations import Expectations
from k8slite.controllers.ownership import (
    adoption,
    claim,
    controller_key,
    controller_uid_index,
    is_orphan,
    release,
)
from k8slite.controllers.workloads.pods import is_terminal


def selector_of(kind: Kind, owner: Obj) -> LabelSelector:
    """Return the owner's pod selector. In a ReplicationController it is a plain map."""
    selector = owner["spec"].get("selector")
    return from_map(selector) if kind is REPLICATION_CONTROLLERS else from_object(selector)


POD_BURST = 30
"""The default of kube-controller-manager's --kube-api-burst."""


class PodFleet:
    """Informers for owners and pods, and a queue with the keys of owners to reconcile."""

    def __init__(
        self,
        context: Context,
        owner_kind: Kind,
        recorder: EventRecorder,
        created: str = "Created pod: {pod}",
        deleted: str = "Deleted pod: {pod}",
        failed: str = "Error {doing}: {error}",
        finalizer: str | None = None,
        retry_max: float = inf,
    ) -> None:
        """Set up the work queue and the informers for pods and their owners.

        `created`, `deleted` and `failed` are event messages with the placeholders {pod} and
        {owner}; `failed` also has {error}, {do} ("create") and {doing} ("creating"). `finalizer` is
        added to all pods. `retry_max` lowers the longest delay after a failed pass.
        """
        self._finalizer = finalizer
        self._created, self._deleted, self._failed = created, deleted, failed
        timings = context.timings
        limiter = RateLimiter[str](seconds_max=min(retry_max, timings.workload_retry_max))
        self.queue = WorkQueue(limiter, spacing_seconds=timings.coalesce)
        self._throttle = Throttle(timings.pod_rate, POD_BURST)
        self.owners = context.informer(owner_kind, controller=controller_uid_index)
        self.pods = context.informer(PODS, controller=controller_uid_index)
        self._api = context.api
        self._kind = owner_kind
        self._selector_of = partial(selector_of, owner_kind)
        self._recorder = recorder
        self._expectations = Expectations()
        self._doubtful: dict[str, None] = {}
        self.owners.add_handler(enqueue_to(self.queue))
        self.pods.add_handler(self._on_pod)

    async def wait_synced(self) -> None:
        await self.owners.wait_synced()
        await self.pods.wait_synced()

    def forget(self, where: str) -> None:
        """Drop all state about an owner that was deleted."""
        self._expectations.forget(where)
        self._doubtful.pop(where, None)

    async def claimed(self, where: str, owner: Obj, *, finished: bool = False) -> list[Obj]:
        """Return the owner's pods, after adopting matching orphans and releasing pods that no
        longer match.

        Finished pods are only included if `finished`.
        """
        selector = self._selector_of(owner)
        observed = await self._observe(where, owner, selector)
        claims = claim(owner, selector, [p for p in observed if finished or not is_terminal(p)])
        if claims.adopt:
            await self._check_alive(owner)
        actions = [
            *(adoption(PODS, self._kind, owner, pod, self._finalizer) for pod in claims.adopt),
            *(release(PODS, owner, pod, self._finalizer) for pod in claims.release),
        ]
        if actions:
            await carry_out(self._api, self._recorder, actions)
        return [*claims.owned, *claims.adopt]

    async def claimed_revisions(self, owner: Obj, revisions: Informer) -> list[Obj]:
        """Return the owner's ControllerRevisions, after adopting matching orphans.

        An owner that was deleted with `--cascade=orphan` and created again needs their names.
        """
        owned = [*revisions.by_index("controller", uid(owner))]
        selector = self._selector_of(owner)
        orphans = revisions.select(namespace(owner), selector, is_orphan)
        adopted = claim(owner, selector, orphans).adopt
        if adopted:
            await self._check_alive(owner)
        for orphan in adopted:
            patch = adoption(revisions.kind, self._kind, owner, orphan).patch
            owned.append(
                await self._api.patch(revisions.kind, name(orphan), namespace(owner), patch)
            )
        return owned

    def refreshed(self, where: str, pods: Sequence[Obj]) -> list[Obj]:
        """Return the pods, updated by what `change` has done."""
        return self._expectations.applied(where, pods)

    async def change(self, where: str, owner: Obj, actions: Sequence[Action]) -> None:
        """Either create or delete pods, and record events.

        Creation is silently skipped in a terminating namespace.

        Raises ApiError or ClientError. Earlier successes are remembered.
        """

        left = {id(action): action for action in actions}

        def done(action: Action, answer: Obj | None) -> None:
            left.pop(id(action), None)
            if isinstance(action, Create):
                assert answer is not None
                self._expectations.created(where, answer)
                message = self._created.format(pod=name(answer), owner=name(owner))
                told = "SuccessfulCreate", message
            else:
                assert isinstance(action, Delete)
                self._expectations.deleted(where, action.uid)
                message = self._deleted.format(pod=action.name, owner=name(owner))
                told = "SuccessfulDelete", message
            self._recorder.event(owner, "Normal", *told)

        try:
            await carry_out_together(self._api, self._recorder, actions, done, self._throttle)
        except (ApiError, ClientError) as error:
            if isinstance(error, ClientError):
                self._doubtful[where] = None
            elif is_about_ending_namespace(error):
                return
            first = next(iter(left.values()), actions[0])
            if isinstance(first, Create):
                reason, do, doing, pod = "FailedCreate", "create", "creating", first.obj["metadata"]
            else:
                assert isinstance(first, Delete)
                reason, do, doing, pod = "FailedDelete", "delete", "deleting", {"name": first.name}
            told = self._failed.format(
                pod=pod.get("name", ""), owner=name(owner), error=error, do=do, doing=doing
            )
            self._recorder.event(owner, "Warning", reason, told)
            raise

    async def _observe(self, where: str, owner: Obj, selector: LabelSelector) -> list[Obj]:
        if where in self._doubtful:
            live = await self._api.list(PODS, namespace(owner), labels=str(selector))
            del self._doubtful[where]
            owned = self.pods.by_index("controller", uid(owner))
            relabelled = [pod for pod in owned if not selector.matches(labels(pod))]
            return self._expectations.overlay(where, [*relabelled, *live.items], lambda _: True)
        cached = [
            *self.pods.by_index("controller", uid(owner)),
            *self.pods.select(namespace(owner), selector, is_orphan),
        ]
        return self._expectations.overlay(where, cached, self.pods.seen)

    async def _check_alive(self, owner: Obj) -> None:
        """Check with the API server that the owner still exists. Deleted owners must not adopt."""
        live = await self._api.get(self._kind, name(owner), namespace(owner))
        if uid(live) != uid(owner) or deleting(live):
            message = f"{name(owner)} is being deleted: it adopts no pods"
            raise ApiError(409, "Conflict", message)

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        for pod in (old, new):
            if pod is None:
                continue
            owner = controller_key(pod, self._kind)
            if owner is not None:
                self.queue.add(owner)
            elif pod is new and not pod["metadata"].get("ownerReferences"):
                self._enqueue_candidates(pod)

    def _enqueue_candidates(self, orphan: Obj) -> None:
        for owner in self.owners.selecting(self._selector_of, orphan):
            self.queue.add(key(owner))
