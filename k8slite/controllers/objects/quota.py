"""ResourceQuotas: recounts the usage of each namespace.

The API server adds usage to a quota in the commit that causes it (`apiserver/admission/quota`). So
a count is exact if it is based on a state at least as new as the quota, and written on condition
that the quota is unchanged. This controller subtracts the usage of deleted objects.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import trio

from k8slite.api.helpers.quota import NEVER, Amounts, added, given_up_at, plain_kind, selects, usage
from k8slite.api.kinds import KIND, PODS, RESOURCE_QUOTAS, Kind
from k8slite.api.meta import Obj, deleting, key, namespace, resource_version
from k8slite.api.values import quantity
from k8slite.client.informer import Informer, metadata_only
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Update
from k8slite.controllers.context import Context, enqueue_to
from k8slite.controllers.custom_kinds import CustomKinds, follow
from k8slite.controllers.execute import carry_out
from k8slite.controllers.services.service_pods import namespace_index
from k8slite.controllers.workloads.pods import is_terminal

WHOLE = ("pods", "services", "persistentvolumeclaims", "resourcequotas")
"""Kinds that need complete objects for counting. Metadata is enough for the others."""


def plan(quota: Obj, objects: Iterable[tuple[Kind, Obj]], now: float = 0.0) -> list[Action]:
    """Update the status with the usage of these objects (pure). `now` is the wall-clock time."""
    if deleting(quota):
        return []
    hard = dict(quota["spec"].get("hard") or {})
    total: Amounts = {}
    for kind, obj in objects:
        if selects(quota, kind, obj):
            total = added(total, usage(kind, obj, now))
    used = {name: total.get(name, "0") for name in hard}
    old = quota.get("status") or {}
    if old.get("hard") == hard and _same(old.get("used") or {}, used):
        return []
    return [Update(RESOURCE_QUOTAS, {**quota, "status": {"hard": hard, "used": used}}, "status")]


def _same(a: Amounts, b: Amounts) -> bool:
    return a.keys() == b.keys() and all(
        a[name] == b[name] or quantity.parse(a[name]) == quantity.parse(b[name]) for name in a
    )


def counted_kinds(quota: Obj, custom: Iterable[Kind] = ()) -> list[Kind]:
    """Return the existing kinds that a quota limits."""
    kinds = {kind.resource: kind for kind in custom} | KIND
    names = dict.fromkeys(plain_kind(r) for r in quota["spec"].get("hard") or {})
    return [kinds[name] for name in names if name in kinds and kinds[name].namespaced]


async def run_quota_controller(context: Context) -> None:
    """Keep the usage of ResourceQuotas up to date, until cancelled."""
    await _Counting(context).run()


class _Counting:
    """Starts informers for kinds when the first quota needs them."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._queue: WorkQueue[str] = WorkQueue(spacing_seconds=context.timings.coalesce)
        self._recorder = context.recorder("resourcequota-controller")
        self._quotas = context.informer(RESOURCE_QUOTAS, namespace=namespace_index)
        self._counted: dict[Kind, Informer] = {RESOURCE_QUOTAS: self._quotas}
        self._quotas.add_handler(enqueue_to(self._queue))
        self._quotas.add_handler(self._on_freed)
        self._followed: dict[Kind, tuple[Informer, trio.CancelScope]] = {}
        self._custom = CustomKinds(context, self._on_kind, self._on_kind_gone)

    async def run(self) -> None:
        await self._quotas.wait_synced()
        await self._context.run_workers(
            "resourcequota", self._queue, self._reconcile, object_of=self._quotas.get
        )

    async def _reconcile(self, where: str) -> float | None:
        quota = self._quotas.get(where)
        if quota is None:
            return None
        objects: list[tuple[Kind, Obj]] = []
        for kind in counted_kinds(quota, self._custom.all()):
            objects += [(kind, obj) for obj in await self._objects(kind, quota)]
        now = self._context.host.now()
        await carry_out(self._context.api, self._recorder, plan(quota, objects, now))
        ends = [given_up_at(obj) - now for kind, obj in objects if kind == PODS]
        soon = min((seconds for seconds in ends if seconds >= 0), default=NEVER)
        return min(self._context.timings.quota_resync, soon + 1)

    async def _objects(self, kind: Kind, quota: Obj) -> Sequence[Obj]:
        """Return the namespace's objects, at least as new as the quota."""
        if kind.resource in KIND:
            informer = self._informer(kind)
            await informer.wait_synced()
        else:
            if kind not in self._followed:
                self._followed[kind] = follow(self._context, kind, namespace=namespace_index)
                self._followed[kind][0].add_handler(self._on_freed)
            informer, _ = self._followed[kind]
        if informer.seen(resource_version(quota)):
            return informer.by_index("namespace", namespace(quota))
        live = await self._context.api.list(kind, namespace(quota))
        return live.items

    def _informer(self, kind: Kind) -> Informer:
        informer = self._counted.get(kind)
        if informer is None:
            trim = None if kind.resource in WHOLE else metadata_only
            informers = self._context.informers
            informer = informers.of(kind, {"namespace": namespace_index}, trim=trim)
            self._counted[kind] = informer
            informer.add_handler(self._on_freed)
        return informer

    def _on_kind(self, kind: Kind) -> None:
        """Enqueue the quotas that limit a new kind, since they may have been created before it."""
        for quota in self._quotas.list():
            if kind in counted_kinds(quota, (kind,)):
                self._queue.add(key(quota))

    def _on_kind_gone(self, kind: Kind, gone: bool) -> None:
        if kind in self._followed:
            self._followed.pop(kind)[1].cancel()
            self._on_kind(kind)

    def _on_freed(self, old: Obj | None, new: Obj | None) -> None:
        """Recount when an object was deleted or has ended. The API server counts new ones."""
        if old is None or (new is not None and not _frees(old, new)):
            return
        for quota in self._quotas.by_index("namespace", namespace(old)):
            self._queue.add(key(quota))


def _frees(old: Obj, new: Obj) -> bool:
    """Return whether the change may reduce the object's usage."""
    if new.get("kind") == PODS.kind:
        ends = given_up_at(new) != given_up_at(old)
        return ends or is_terminal(new) != is_terminal(old) or new["spec"] != old["spec"]
    if new.get("kind") == "PersistentVolumeClaim" and new.get("status") != old.get("status"):
        return True  # it has the allocated size and the current classes
    return "spec" in new and new["spec"] != old["spec"]
