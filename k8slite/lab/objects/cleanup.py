"""Moves a run's objects to the trash of a cluster that others use too, and describes what stays.

The objects are saved before the first change. Then every volume gets the Retain policy, so that no
deletion can reach its data, even if an operator deletes the claim or this process is killed. A
volume moves to the trash when its claim is gone.
"""

from __future__ import annotations

import math
import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import by_gvk
from k8slite.api.meta import Obj
from k8slite.api.status import CONFLICT, NOT_FOUND, ignoring
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.trash import Keeper, holds_files
from k8slite.lab.objects.cleanup_plan import (
    DEFINITION,
    RECLAIM_POLICY,
    Kept,
    Plan,
    Reason,
    plan_cleanup,
)
from k8slite.lab.objects.impact import CLAIM, Impact
from k8slite.lab.objects.ownership import Inventory, Ref, ref_of
from k8slite.lab.objects.provenance import BINDINGS, Provenance, claim_reference, owner_uids
from k8slite.lab.objects.removal import (
    FINALIZE_SECONDS,
    POLL_SECONDS,
    RETRY_SECONDS,
    Remover,
    due_for_deletion,
    mounts_any,
)
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.templates import REPLICATED, of_kind
from k8slite.lab.objects.volume_origins import empty_dirs_of, origin_of

RETENTION: Final = "persistentVolumeClaimRetentionPolicy"
ADOPTING: Final = (*REPLICATED, "DaemonSet", "Job")
"""The kinds whose controllers adopt an orphan again, unless they are being deleted."""
REASONS: Final = {
    Reason.EXTERNAL: "the trash cannot take the data of another storage driver",
    Reason.RETAINED: "the reclaim policy is Retain",
    Reason.UNLISTED: "some of the contents cannot be listed",
    Reason.UNPROVEN: "creator unknown",
    Reason.FOREIGN: "created by another client",
}
UNFINISHED: Final = "the cleanup did not finish"
DELETE: Final = ("delete", "delete", "--cascade=orphan")
INSPECT: Final = ("inspect", "get")
"""The purpose of a printed command, and its words after `kubectl`."""
NAMED_MAX: Final = 3


@attrs.define(kw_only=True)
class Cleaner(Remover):
    """Deletes only the objects that a run provably created. Callers must set a timeout."""

    _provenance: Provenance
    _new_records: Callable[[], Iterable[bytes]]
    _layout: Layout
    _keeper: Keeper
    _keeps_retained: bool = False
    _has_collector: bool = True
    """Whether the garbage collector runs. Without it nothing cascades, and orphaning never ends."""
    limit: trio.CancelScope = attrs.Factory(trio.CancelScope)
    """The caller's timeout. It stands still while data is copied to the trash."""
    _saved: dict[str, Obj] = attrs.Factory(dict)
    """The objects in the trash by their UIDs, as they were before the cleanup changed them."""
    plan: Plan | None = None
    """The latest plan, which tells what is left after a timeout."""

    async def look(self) -> tuple[Inventory, Plan]:
        """List all objects, and plan their cleanup."""
        if self.unlisted:
            self.unlisted.clear()
        now = await self.inventory()
        self._provenance.read(self._new_records())
        self._provenance.identify(now, self._kinds)
        self.plan = plan_cleanup(
            self._provenance,
            now,
            can_keep=lambda volume: origin_of(volume, self._layout) is not None,
            is_retained=self._is_retained,
            unlisted=self.unlisted or (),
        )
        return now, self.plan

    def _is_retained(self, volume: Obj) -> bool:
        original = self._saved.get(meta.uid(volume), volume)
        return self._keeps_retained and original["spec"].get(RECLAIM_POLICY) == "Retain"

    async def clean(self, now: Inventory, plan: Plan) -> None:
        """Start from the result of `look`, and return when containers and volumes are gone too."""
        pods: dict[str, Obj] = {}
        patient_until = trio.current_time() + FINALIZE_SECONDS
        while True:
            ours = [obj for obj in plan.delete if self._has_controllers or not meta.deleting(obj)]
            staying = {meta.uid(entry.obj) for entry in plan.kept}
            pods |= {meta.uid(pod): pod for pod in of_kind(ours, "Pod")}
            pods = {u: pod for u, pod in pods.items() if u not in staying and self._is_on_node(pod)}
            if not (ours or pods):
                return
            self.problem = f"{label_of([*pods.values(), *ours][0])} is still there"
            is_patient = trio.current_time() < patient_until
            try:
                await self._save(ours)
                if await self._disarm(ours, is_patient):
                    for obj in due_for_deletion(ours, bool(pods), is_patient):
                        with ignoring(NOT_FOUND, CONFLICT):
                            await self._release_dependents(obj, now, plan)
                            if await self._keep_data(obj, now, plan):
                                await self._delete_alone(obj, plan)
            except (*REQUEST_ERRORS, OSError) as error:
                self.problem += f" ({error})"
                await trio.sleep(RETRY_SECONDS)
            await trio.sleep(POLL_SECONDS)
            now, plan = await self.look()  # others may have begun to use an object meanwhile

    async def _save(self, ours: Sequence[Obj]) -> None:
        """Put the objects that are not yet in the trash there, with their emptyDir volumes."""
        if not (new := [obj for obj in ours if meta.uid(obj) not in self._saved]):
            return
        for pod in of_kind(new, "Pod"):
            for origin in empty_dirs_of(pod, self._layout):
                if holds_files(origin.directory):
                    await self._in_thread(partial(self._keeper.move_volume, origin))
        await self._in_thread(partial(self._keeper.keep_objects, new))
        self._saved |= {meta.uid(obj): obj for obj in new}

    async def _keep_data(self, obj: Obj, now: Inventory, plan: Plan) -> bool:
        """Move a volume's data to the trash. Returns False if the object cannot be deleted yet."""
        origin = origin_of(obj, self._layout) if meta.uid(obj) in plan.provisioned else None
        if origin is None:
            return True
        if claim_reference(obj).get("uid") in {meta.uid(other) for other in now.values()}:
            return False
        await self._in_thread(partial(self._keeper.move_unused_volume, origin))
        return True

    async def _in_thread(self, work: Callable[[], None]) -> None:
        seconds_left = self.limit.deadline - trio.current_time()
        self.limit.deadline = math.inf
        try:
            await trio.to_thread.run_sync(work)
        finally:
            self.limit.deadline = trio.current_time() + seconds_left

    async def _disarm(self, ours: Sequence[Obj], is_patient: bool) -> bool:
        """Switch off the policies that may delete data. Returns whether that is complete."""
        is_complete = True
        for obj in ours:
            if spec := _retaining_spec(obj):
                await self._patch(obj, {}, spec=spec)
                is_complete = False
            elif of_kind([obj], "StatefulSet") and self._has_controllers and is_patient:
                seen = obj.get("status", {}).get("observedGeneration")
                is_complete &= meta.deleting(obj) or seen == obj["metadata"]["generation"]
        return is_complete

    async def _release_dependents(self, owner: Obj, now: Inventory, plan: Plan) -> None:
        """Orphan the dependents that stay, since the garbage collector may not know their kind."""
        would_adopt = of_kind([owner], *ADOPTING) and self._has_collector
        for obj in now.values():
            if would_adopt and by_gvk(obj["apiVersion"], obj["kind"]):
                continue  # the garbage collector orphans built-in kinds during the deletion
            if meta.uid(owner) in owner_uids(obj) and obj not in plan.delete:
                references = obj["metadata"]["ownerReferences"]
                others = [other for other in references if other["uid"] != meta.uid(owner)]
                await self._patch(obj, {"ownerReferences": others or None})

    async def _patch(self, obj: Obj, metadata: Obj, **fields: Obj) -> None:
        """Patch an object, unless it has changed or was replaced since it was listed."""
        ref = ref_of(obj)
        metadata = {**metadata, "resourceVersion": obj["metadata"]["resourceVersion"]}
        patch = {"metadata": metadata, **fields}
        kind = self._kinds[ref.group, ref.kind]
        await self._client.patch(kind, ref.name, ref.namespace or None, patch)

    async def _delete_alone(self, obj: Obj, plan: Plan) -> None:
        ref = ref_of(obj)
        graces: Sequence[int | None] = () if meta.deleting(obj) else (None,)
        if of_kind([obj], "Pod") and not mounts_any(obj, set(map(meta.key, plan.written_claims))):
            graces = 1, 0  # a kubelet kills at once only if a deletion that it has seen is forced
        orphans = self._has_collector and not of_kind([obj], "Namespace", DEFINITION)
        # A claim or a volume may have been bound to somebody else's since it was listed.
        may_bind = of_kind([obj], CLAIM, "PersistentVolume")
        for grace in graces:
            await self._client.delete(
                self._kinds[ref.group, ref.kind],
                ref.name,
                ref.namespace or None,
                grace_period_seconds=grace,
                propagation="Orphan" if orphans else "Background",
                uid=meta.uid(obj),
                resource_version=obj["metadata"]["resourceVersion"] if may_bind else None,
            )


def _retaining_spec(obj: Obj) -> Obj | None:
    """Return the patch that keeps an object's deletion from reaching data, if it needs one."""
    ref = ref_of(obj)
    if of_kind([obj], "StatefulSet") and "Delete" in obj["spec"].get(RETENTION, {}).values():
        return {RETENTION: {"whenDeleted": "Retain", "whenScaled": "Retain"}}
    if (ref.group, ref.kind) in BINDINGS:
        field = "deletionPolicy" if ref.group else RECLAIM_POLICY
        if obj["spec"].get(field) != "Retain":
            return {field: "Retain"}
    return None


def describe_leftovers(plan: Plan, older: Inventory, kubeconfig: str) -> Iterator[str]:
    """List the new objects that are left, with the reason and a kubectl command.

    Only the command for an unfinished cleanup deletes, and it leaves dependents alone as the
    cleanup does. What the cleanup has spared is somebody's data, which kubectl would not keep.
    """
    older_uids = set(map(meta.uid, older.values()))
    owners = older_uids | {meta.uid(entry.obj) for entry in plan.kept}
    left = [
        (entry.obj, _why(entry, plan.impact))
        for entry in plan.kept
        if owners.isdisjoint(owner_uids(entry.obj)) and not meta.deleting(entry.obj)
        if claim_reference(entry.obj).get("uid") not in older_uids
    ]
    left += [(obj, UNFINISHED) for obj in plan.delete]
    groups: dict[tuple[str, str], list[Obj]] = {}
    for obj, why in left:
        groups.setdefault((why, meta.namespace(obj)), []).append(obj)
    for (why, namespace), objects in groups.items():
        names = _some(list(map(ref_of, objects)))
        purpose, *verb = DELETE if why == UNFINISHED else INSPECT
        command = ["kubectl", *verb, *map(_qualified_name, objects)]
        if namespace:
            command += "-n", namespace
        command += "--kubeconfig", kubeconfig
        yield f"kept {names} ({why}). To {purpose}: {shlex.join(command)}"


def _why(kept: Kept, impact: Impact) -> str:
    if kept.needed_by:
        return f"needed by {label_of(kept.needed_by)}"
    if kept.reason is Reason.CHANGED:
        return describe_changes(impact)
    return REASONS[kept.reason]


def describe_changes(impact: Impact) -> str:
    verb = "changed or deleted" if impact.is_observed else "may have changed or deleted"
    return f"the run {verb} {_some(impact.changed)}, which it did not create"


def _some(refs: Sequence[Ref]) -> str:
    names = ", ".join(f"{ref.kind.lower()}/{ref.name}" for ref in refs[:NAMED_MAX])
    return f"{names} and {len(refs) - NAMED_MAX} more" if refs[NAMED_MAX:] else names


def _qualified_name(obj: Obj) -> str:
    ref = ref_of(obj)
    return f"{ref.kind.lower()}{ref.group and '.'}{ref.group}/{ref.name}"
