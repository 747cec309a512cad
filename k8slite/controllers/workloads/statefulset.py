"""The StatefulSet controller's loop. The decisions are in `stateful_plan`."""

from __future__ import annotations

from collections.abc import Sequence

from k8slite.api.kinds import CONTROLLER_REVISIONS, PERSISTENT_VOLUME_CLAIMS, STATEFUL_SETS
from k8slite.api.meta import Obj, deleting, key, labels, name
from k8slite.api.status import ApiError
from k8slite.client.errors import ClientError
from k8slite.controllers.actions import Action, Create, Update
from k8slite.controllers.context import Context
from k8slite.controllers.execute import carry_out
from k8slite.controllers.ownership import controller_uid_index
from k8slite.controllers.workloads.history import HASH_LABEL, plan_history
from k8slite.controllers.workloads.pod_fleet import PodFleet
from k8slite.controllers.workloads.stateful_claims import (
    claim_stems,
    hindered,
    is_claim_of,
    plan_owners,
)
from k8slite.controllers.workloads.stateful_plan import numbers_of, ordinal_of, plan, status_of


async def run_statefulset_controller(context: Context) -> None:
    """Reconcile StatefulSets until cancelled."""
    await _Controller(context).run()


class _Controller:
    """Keeps the pods, claims, revisions and status of each StatefulSet."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._recorder = context.recorder("statefulset-controller")
        self._fleet = PodFleet(
            context,
            STATEFUL_SETS,
            self._recorder,
            created="create Pod {pod} in StatefulSet {owner} successful",
            deleted="delete Pod {pod} in StatefulSet {owner} successful",
            failed="{do} Pod {pod} in StatefulSet {owner} failed error: {error}",
        )
        self._revisions = context.informer(CONTROLLER_REVISIONS, controller=controller_uid_index)
        self._claims = context.informer(PERSISTENT_VOLUME_CLAIMS)

    async def run(self) -> None:
        self._fleet.owners.add_index("claims", claim_stems)
        self._claims.add_handler(self._on_claim)
        await self._fleet.wait_synced()
        await self._revisions.wait_synced()
        await self._claims.wait_synced()
        await self._context.run_workers(
            "statefulset", self._fleet.queue, self._reconcile, object_of=self._fleet.owners.get
        )

    async def _create_claims(self, stateful_set: Obj, actions: Sequence[Action]) -> None:
        owner = name(stateful_set)
        for action in actions:
            assert isinstance(action, Create)
            if self._claims.get(key(action.obj)) is not None:
                continue
            claim = name(action.obj)
            pod = f"{owner}-{claim.rpartition('-')[2]}"
            try:
                await carry_out(self._context.api, self._recorder, [action])
            except ApiError as error:
                if error.reason != "AlreadyExists":  # it is from an earlier pod with this ordinal
                    message = (
                        f"create Claim {claim} for Pod {pod} in StatefulSet {owner} "
                        f"failed error: {error}"
                    )
                    self._recorder.event(stateful_set, "Warning", "FailedCreate", message)
                    raise
            else:
                message = f"create Claim {claim} Pod {pod} in StatefulSet {owner} success"
                self._recorder.event(stateful_set, "Normal", "SuccessfulCreate", message)

    def _creatable(self, stateful_set: Obj, actions: Sequence[Action]) -> list[Action]:
        """Return the pod creations that need not wait for a claim to finish being deleted."""
        left: list[Action] = []
        for action in actions:
            assert isinstance(action, Create)
            claim = hindered(action.obj, self._claims.get)
            if not claim:
                left.append(action)
                continue
            message = (
                f"create Pod {name(action.obj)} in StatefulSet {name(stateful_set)} "
                f"failed error: pvc {claim} is being deleted"
            )
            self._recorder.event(stateful_set, "Warning", "FailedCreate", message)
        return left

    def _on_claim(self, old: Obj | None, new: Obj | None) -> None:
        if old is not None and (new is None or _owners(new) != _owners(old)):
            for stateful_set in self._fleet.owners.by_index("claims", key(old).rpartition("-")[0]):
                if is_claim_of(stateful_set, old):
                    self._fleet.queue.add(key(stateful_set))

    async def _reconcile(self, where: str) -> float | None:
        stateful_set = self._fleet.owners.get(where)
        if stateful_set is None:
            self._fleet.forget(where)
            return None
        pods = await self._fleet.claimed(where, stateful_set, finished=True)
        history = await self._fleet.claimed_revisions(stateful_set, self._revisions)
        if not deleting(stateful_set):
            live = _live_hashes(stateful_set, pods)
            actions = plan_history(STATEFUL_SETS, stateful_set, history, live)
            await carry_out(self._context.api, self._recorder, actions)
        templates = {name(r): r["data"]["spec"]["template"] for r in history}
        planned = plan(stateful_set, pods, templates, self._context.host.now())
        error: ApiError | ClientError | None = None
        await carry_out(self._context.api, self._recorder, planned.notes)
        try:
            await self._create_claims(stateful_set, planned.claims)
            if stateful_set["spec"].get("volumeClaimTemplates") and not deleting(stateful_set):
                numbered = [(n, p) for p in pods if (n := ordinal_of(stateful_set, p)) is not None]
                owners = plan_owners(
                    stateful_set, numbered, numbers_of(stateful_set), self._claims.get
                )
                await carry_out(self._context.api, self._recorder, owners)
            for changes in (planned.deletions, self._creatable(stateful_set, planned.creations)):
                if changes:
                    await self._fleet.change(where, stateful_set, changes)
        except (ApiError, ClientError) as caught:
            error = caught
        status = status_of(
            stateful_set, self._fleet.refreshed(where, pods), self._context.host.now()
        )
        if status != stateful_set.get("status"):
            update = Update(STATEFUL_SETS, {**stateful_set, "status": status}, "status")
            await carry_out(self._context.api, self._recorder, [update])
        if error is not None:
            raise error
        return planned.again


def _owners(claim: Obj) -> object:
    return claim["metadata"].get("ownerReferences")


def _live_hashes(stateful_set: Obj, pods: Sequence[Obj]) -> list[str]:
    """Return the hashes of revisions that pods or the status refer to."""
    status = stateful_set.get("status") or {}
    names = [*(labels(p).get(HASH_LABEL, "") for p in pods), status.get("currentRevision", "")]
    return [revision.rpartition("-")[2] for revision in names]
