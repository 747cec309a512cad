"""Deletes the contents of terminating namespaces.

Such a namespace accepts no new objects. Its pods are deleted first, so that they do not outlive its
policies, then all other objects including custom resources. This is repeated until nothing is left.
Then the finalizer `kubernetes` is removed from the spec.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from k8slite.api.kinds import KINDS, NAMESPACES, PODS, Kind
from k8slite.api.meta import Obj, copy, deleting, format_time, name, namespace, set_condition, uid
from k8slite.api.status import ApiError
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Update
from k8slite.controllers.context import Context
from k8slite.controllers.custom_kinds import CustomKinds
from k8slite.controllers.execute import carry_out

FINALIZER = "kubernetes"
NOT_SERVED = (404, 405)


class Remaining(NamedTuple):
    """The remaining objects of a kind, and how many of them have each finalizer."""

    kind: Kind
    objects: int
    finalizers: dict[str, int]


def _content_kinds() -> tuple[Kind, ...]:
    by_resource: dict[tuple[str, str], Kind] = {}
    for kind in KINDS:
        if kind.namespaced and {"list", "delete"} <= {*kind.verbs}:
            by_resource.setdefault((kind.group, kind.plural), kind)
    # The same Events are in two API groups.
    by_resource.pop(("events.k8s.io", "events"), None)
    return tuple(by_resource.values())


CONTENT_KINDS = _content_kinds()


def plan(
    space: Obj, remaining: Sequence[Remaining], now: float, failures: Sequence[str] = ()
) -> list[Action]:
    """Report what remains in the status, or complete the deletion (pure).

    `failures` holds kinds that could not be deleted, and why.
    """
    finalizers = (space.get("spec") or {}).get("finalizers") or []
    if not deleting(space) or FINALIZER not in finalizers:
        return []
    if not remaining and not failures:
        rest = [f for f in finalizers if f != FINALIZER]
        spec = {**(space.get("spec") or {}), "finalizers": rest}
        return [Update(NAMESPACES, {**space, "spec": spec}, "finalize")]
    status = copy(space.get("status") or {})
    status["phase"] = "Terminating"
    changed = [set_condition(status, c, format_time(now)) for c in _conditions(remaining, failures)]
    if not any(changed):
        return []
    return [Update(NAMESPACES, {**space, "status": status}, "status")]


def _conditions(remaining: Sequence[Remaining], failures: Sequence[str]) -> list[Obj]:
    left = sorted(
        f"{r.kind.plural}.{r.kind.group} has {r.objects} resource instances" for r in remaining
    )
    held: dict[str, int] = {}
    for kind_left in remaining:
        for finalizer, count in kind_left.finalizers.items():
            held[finalizer] = held.get(finalizer, 0) + count
    finalizers = [f"{f} in {held[f]} resource instances" for f in sorted(held)]
    shown = failures[0] if len(failures) == 1 else f"[{', '.join(failures)}]"
    return [
        _condition(
            "NamespaceDeletionDiscoveryFailure",
            "",
            ("ResourcesDiscovered", "All resources successfully discovered"),
        ),
        _condition(
            "NamespaceDeletionGroupVersionParsingFailure",
            "",
            ("ParsedGroupVersions", "All legacy kube types successfully parsed"),
        ),
        _condition(
            "NamespaceDeletionContentFailure",
            f"Failed to delete all resource types, {len(failures)} remaining: {shown}"
            if failures
            else "",
            (
                "ContentDeleted",
                "All content successfully deleted, may be waiting on finalization",
            ),
            "ContentDeletionFailed",
        ),
        _condition(
            "NamespaceContentRemaining",
            f"Some resources are remaining: {', '.join(left)}" if left else "",
            ("ContentRemoved", "All content successfully removed"),
            "SomeResourcesRemain",
        ),
        _condition(
            "NamespaceFinalizersRemaining",
            f"Some content in the namespace has finalizers remaining: {', '.join(finalizers)}"
            if held
            else "",
            ("ContentHasNoFinalizers", "All content-preserving finalizers finished"),
            "SomeFinalizersRemain",
        ),
    ]


def _condition(of_type: str, trouble: str, fine: tuple[str, str], reason: str = "") -> Obj:
    """Return a condition that is True with a reason if there is a problem."""
    told, message = (reason, trouble) if trouble else fine
    return {"type": of_type, "status": str(bool(trouble)), "reason": told, "message": message}


async def run_namespace_controller(context: Context) -> None:
    """Empty and finalize terminating namespaces until cancelled."""
    queue: WorkQueue[str] = WorkQueue()
    recorder = context.recorder("namespace-controller")
    spaces = context.informer(NAMESPACES)
    custom = CustomKinds(context)
    pods = context.informer(PODS, namespace=lambda pod: [namespace(pod)])

    async def delete_pods(space: str) -> tuple[list[Remaining], list[str]]:
        # Many pods take long to stop, and listing them at each retry would be quadratic work. The
        # cache only ever delays the namespace: the API server confirms that no pod is left.
        cached = pods.by_index("namespace", space)
        if cached and all(map(deleting, cached)):
            return [_remaining(PODS, cached)], []
        return await _delete_contents(context, [PODS], space)

    async def reconcile(key: str) -> float | None:
        space = spaces.get(key)
        if space is None or not deleting(space):
            return None
        if FINALIZER not in ((space.get("spec") or {}).get("finalizers") or []):
            return None
        kinds = [*CONTENT_KINDS, *(kind for kind in custom.all() if kind.namespaced)]
        remaining, failures = await delete_pods(name(space))
        if not remaining and not failures:
            remaining, failures = await _delete_contents(context, kinds, name(space))
        now = context.host.now()
        await carry_out(context.api, recorder, plan(space, remaining, now, failures))
        return context.timings.namespace_retry if remaining or failures else None

    def on_namespace(old: Obj | None, new: Obj | None) -> None:
        # Each pass writes how many objects are left. If that write started the next pass, the
        # controller would run without a pause until all pods have stopped.
        if new is not None and (old is None or _deletion_state(old) != _deletion_state(new)):
            queue.add(name(new))

    spaces.add_handler(on_namespace)
    await spaces.wait_synced()
    await custom.definitions.wait_synced()
    await context.run_workers("namespace", queue, reconcile, object_of=spaces.get)


def _deletion_state(space: Obj) -> tuple[object, ...]:
    """The fields that decide whether a namespace has to be emptied."""
    return uid(space), deleting(space), space.get("spec")


async def _delete_contents(
    context: Context, kinds: Sequence[Kind], space: str
) -> tuple[list[Remaining], list[str]]:
    """Delete all objects in a namespace, continuing past errors.

    Returns the remaining objects and the error messages.
    """
    remaining, failures = [], []
    for kind in kinds:
        try:
            left = await _delete_kind(context, kind, space)
        except ApiError as error:
            if error.code not in NOT_SERVED:
                failures.append(str(error))
            continue
        if left.objects:
            remaining.append(left)
    return remaining, failures


async def _delete_kind(context: Context, kind: Kind, space: str) -> Remaining:
    """Request the deletion of all objects of a kind. Returns what remains."""
    items = (await context.api.list(kind, space)).items
    if not all(map(deleting, items)):
        if "deletecollection" in kind.verbs:
            await context.api.delete_collection(kind, space, propagation="Background")
        else:
            for item in items:
                await context.api.delete(kind, name(item), space, propagation="Background")
        items = (await context.api.list(kind, space)).items
    return _remaining(kind, items)


def _remaining(kind: Kind, items: Sequence[Obj]) -> Remaining:
    finalizers: dict[str, int] = {}
    for item in items:
        for finalizer in item["metadata"].get("finalizers") or ():
            finalizers[finalizer] = finalizers.get(finalizer, 0) + 1
    return Remaining(kind, len(items), finalizers)
