"""The garbage collector: deletes objects without owners, by the requested propagation policy.

`ownership_graph` has the graph and the decisions. The loop watches the metadata of all kinds,
including custom ones. Before it deletes an object, it asks the API server about owners that it has
not seen, as their creation may not have arrived yet. Deletions are conditional on uid and
resourceVersion, so an object that has got a new owner meanwhile is kept.
"""

from __future__ import annotations

import logging
from collections import OrderedDict

import trio

from k8slite.api.kinds import KINDS, Kind
from k8slite.api.meta import Obj, namespace, owner_references, resource_version, uid
from k8slite.api.status import NOT_FOUND, ignoring
from k8slite.client.informer import Informer, metadata_only
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.context import Context
from k8slite.controllers.custom_kinds import CustomKinds, follow
from k8slite.controllers.execute import find
from k8slite.controllers.objects.ownership_graph import (
    ORPHAN,
    Decision,
    Identity,
    Node,
    OwnershipGraph,
    OwnerState,
    decide,
    is_elsewhere,
    node_of,
)

log = logging.getLogger(__name__)

ABSENT_OWNERS_MAX = 500
"""Uids that do not exist, with the namespace searched. A uid is never used again."""
IGNORED = ("events",)


def _collected_kinds() -> tuple[Kind, ...]:
    by_resource: dict[tuple[str, str], Kind] = {}
    for kind in KINDS:
        complete = {"list", "watch", "delete", "get"} <= {*kind.verbs}
        if complete and kind.plural not in IGNORED:
            by_resource.setdefault((kind.group, kind.plural), kind)
    return tuple(by_resource.values())


COLLECTED_KINDS = _collected_kinds()


async def run_garbage_collector(context: Context) -> None:
    """Delete objects whose owners are gone, until cancelled."""
    if context.timings.collector_delay:
        await trio.sleep(context.timings.collector_delay)
    collector = _Collector(context)
    await collector.watch()
    for informer in collector.informers:
        # Do not wait for custom kinds, as their conversion webhook may be unavailable. Unseen
        # owners are looked up anyway.
        await informer.wait_synced()
    await context.run_workers(
        "garbage-collector", collector.queue, collector.reconcile, object_of=collector.object_of
    )


class _Collector:
    """The garbage collector's state. Its work queue holds object UIDs."""

    def __init__(self, context: Context) -> None:
        self.queue: WorkQueue[str] = WorkQueue()
        self._context = context
        self._api = context.api
        self._recorder = context.recorder("garbage-collector-controller")
        self._graph = OwnershipGraph()
        self._absent: OrderedDict[tuple[str, str], None] = OrderedDict()
        self.informers = [
            context.informers.of(kind, trim=metadata_only) for kind in COLLECTED_KINDS
        ]
        self._followed: dict[Kind, tuple[Informer, trio.CancelScope]] = {}
        self._custom = CustomKinds(context, self._follow, self._unfollow)

    async def watch(self) -> None:
        for informer in self.informers:
            await informer.add_handler_stepwise(self._on_change)

    def object_of(self, object_uid: str) -> Obj | None:
        """Return as much of an object as an Event about it needs."""
        node = self._graph.get(object_uid)
        if node is None:
            return None
        api_version, kind, space, own, _ = node.identity
        metadata = {"namespace": space, "name": own, "uid": object_uid}
        return {"apiVersion": api_version, "kind": kind, "metadata": metadata}

    def _follow(self, kind: Kind) -> None:
        self._followed[kind] = informer, _ = follow(self._context, kind)
        informer.add_handler(self._on_change)

    def _unfollow(self, kind: Kind, gone: bool) -> None:
        informer, scope = self._followed.pop(kind)
        scope.cancel()
        for obj in informer.list() if gone else ():
            self._on_change(obj, None)

    def _on_change(self, old: Obj | None, new: Obj | None) -> None:
        look: list[str] = []
        if old is not None and (new is None or uid(old) != uid(new)):
            self._note_absent(uid(old), namespace(old))
            look += self._graph.remove(uid(old))
        if new is not None:
            look += self._graph.put(new)
        for object_uid in look:
            self.queue.add(object_uid)

    def _note_absent(self, object_uid: str, space: str) -> None:
        self._absent[object_uid, space] = None
        if len(self._absent) > ABSENT_OWNERS_MAX:
            self._absent.popitem(last=False)

    async def reconcile(self, object_uid: str) -> None:
        seen = self._graph.get(object_uid)
        if seen is None:
            return
        states = {}
        for reference in seen.owners:
            states[reference["uid"]] = await self._owner_state(seen, reference)
        decision = decide(seen, self._graph.dependents(object_uid), lambda r: states[r["uid"]])
        for other in decision.look:
            self.queue.add(other)
        if decision.orphan:
            await self._orphan(seen, decision)
        elif decision.keep_owners is not None or decision.delete or decision.drop_finalizer:
            await self._change(seen, decision)

    async def _owner_state(self, dependent: Node, reference: Obj) -> OwnerState:
        owner = self._graph.get(reference["uid"])
        if owner is not None and is_elsewhere(owner, dependent):
            self._warn(dependent.identity, reference)
        elif owner is not None:
            return OwnerState.WAITING if owner.waits_for_dependents else OwnerState.SOLID
        if any((reference["uid"], at) in self._absent for at in (dependent.identity.namespace, "")):
            return OwnerState.ABSENT
        kind = self._custom.find(reference["apiVersion"], reference["kind"])
        if kind is None:
            return OwnerState.SOLID  # the kind is unknown, but may exist: never delete
        space = dependent.identity.namespace if kind.namespaced else ""
        if kind.namespaced and not space:
            return OwnerState.SOLID  # an invalid reference, to be fixed by a user
        live = await find(self._api, kind, space, reference["name"])
        if live is None or uid(live) != reference["uid"]:
            self._note_absent(reference["uid"], space)
            return OwnerState.ABSENT
        return OwnerState.WAITING if node_of(live).waits_for_dependents else OwnerState.SOLID

    def _warn(self, dependent: Identity, reference: Obj) -> None:
        version, kind, space, own, object_uid = dependent
        metadata = {"name": own, "namespace": space, "uid": object_uid}
        shown = (
            f"[{reference['apiVersion']}/{reference['kind']}, namespace: {space}, "
            f"name: {reference['name']}, uid: {reference['uid']}]"
        )
        self._recorder.event(
            {"apiVersion": version, "kind": kind, "metadata": metadata},
            "Warning",
            "OwnerRefInvalidNamespace",
            f'ownerRef {shown} does not exist in namespace "{space}"',
        )

    async def _change(self, seen: Node, decision: Decision) -> None:
        """Carry out a decision on the live object, as the decision was based on a cache."""
        where = seen.identity
        kind = self._custom.find(where.api_version, where.kind)
        if kind is None:
            return  # deleted with its definition
        live = await find(self._api, kind, where.namespace, where.name)
        if live is None or uid(live) != where.uid:
            return  # the deletion event has not arrived yet
        if [*owner_references(live)] != [*seen.owners]:
            self.queue.add_after(where.uid, 0.1)  # wait until the cache has the new owners
            return
        if decision.delete:
            await self._delete(kind, where, live, decision.delete)
            return
        metadata: Obj = {"uid": where.uid, "resourceVersion": resource_version(live)}
        if decision.drop_finalizer:
            finalizers = live["metadata"].get("finalizers") or []
            if decision.drop_finalizer not in finalizers:
                return
            rest = [f for f in finalizers if f != decision.drop_finalizer]
            metadata["finalizers"] = rest or None
        else:
            metadata["ownerReferences"] = [*(decision.keep_owners or ())] or None
        await self._patch(kind, where, metadata)

    async def _delete(self, kind: Kind, where: Identity, live: Obj, policy: str) -> None:
        log.info("delete kind=%s key=%s/%s", kind.resource, where.namespace, where.name)
        with ignoring(NOT_FOUND):
            await self._api.delete(
                kind,
                where.name,
                where.namespace or None,
                uid=where.uid,
                resource_version=resource_version(live),
                propagation=policy,
            )

    async def _orphan(self, owner: Node, decision: Decision) -> None:
        """Remove the owner from the references of its dependents, then remove its finalizer."""
        for dependent in decision.orphan:
            kind = self._custom.find(dependent.identity.api_version, dependent.identity.kind)
            if kind is None:
                continue
            rest = [r for r in dependent.owners if r["uid"] != owner.identity.uid]
            metadata = {
                "uid": dependent.identity.uid,
                "resourceVersion": dependent.resource_version,
                "ownerReferences": rest or None,
            }
            await self._patch(kind, dependent.identity, metadata)
        await self._change(owner, Decision(drop_finalizer=ORPHAN))

    async def _patch(self, kind: Kind, where: Identity, metadata: Obj) -> None:
        patch = {"metadata": metadata}
        with ignoring(NOT_FOUND):
            await self._api.patch(kind, where.name, where.namespace or None, patch)
