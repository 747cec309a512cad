"""Undoes the rolling update of a `rollout` test."""

from __future__ import annotations

import contextlib
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.objects.replacement import REPLICA_SETS, RESTARTED_AT, NotReplaceable, Replacer
from k8slite.lab.objects.states import why_not_ready
from k8slite.lab.service_tests.scenarios import APP, Backends
from k8slite.lab.targets.apps import App
from k8slite.lab.world import World, WorldError

POLL_SECONDS: Final = 0.5
RESTORE_SECONDS: Final = 120.0


@attrs.define
class Rollback:
    """Remembers workloads as they were before the tests."""

    _workloads: dict[str, tuple[Kind, Obj]] = attrs.Factory(dict)
    _replica_sets: set[str] = attrs.Factory(set)

    @property
    def workloads(self) -> list[Obj]:
        return [workload for _, workload in self._workloads.values()]

    async def remember(self, own: Backends, client: Client) -> str:
        """Remember the workloads that a rollout changes. Returns why there can be none, or ""."""
        replacer = Replacer(App(name=APP, pods=own.selection), client, lambda pod: None)
        try:
            names = dict.fromkeys([await replacer.workload_of(pod) for pod in own.pods])
        except NotReplaceable as error:
            return str(error)
        for kind, name in names:
            workload = await client.get(kind, name, own.namespace)
            self._workloads[meta.uid(workload)] = kind, workload
        self._replica_sets.update(
            map(meta.uid, (await client.list(REPLICA_SETS, own.namespace)).items)
        )
        return ""

    async def undo(self, world: World) -> None:
        """Return the workloads to their first pod templates. Raises WorldError."""
        async with world.open_api(2) as client:
            with trio.move_on_after(RESTORE_SECONDS):
                while True:
                    with contextlib.suppress(*REQUEST_ERRORS):
                        done = [
                            await self._undo(*each, client) for each in self._workloads.values()
                        ]
                        if all(done):
                            return
                    await trio.sleep(POLL_SECONDS)
        raise WorldError("the pods have not rolled back yet: see `kubectl get pods`")

    async def _undo(self, kind: Kind, first: Obj, client: Client) -> bool:
        """Take the next step of one workload's rollback, and return whether it is complete."""
        place = meta.name(first), meta.namespace(first)
        now = await client.get(kind, *place)
        if _stamp(now) != _stamp(first):
            template = {"metadata": {"annotations": {RESTARTED_AT: _stamp(first)}}}
            await client.patch(kind, *place, {"spec": {"template": template}})
            return False
        status = now.get("status", {})
        if why_not_ready(now) or status.get("updatedReplicas") != status.get("replicas"):
            return False
        for each in (await client.list(REPLICA_SETS, place[1])).items:
            owners = [owner["uid"] for owner in each["metadata"].get("ownerReferences", ())]
            is_new = meta.uid(first) in owners and meta.uid(each) not in self._replica_sets
            if is_new and _stamp(each) != _stamp(first):
                await client.delete(REPLICA_SETS, meta.name(each), place[1])
        return True


def _stamp(workload: Obj) -> str | None:
    notes: dict[str, str] = workload["spec"]["template"]["metadata"].get("annotations") or {}
    return notes.get(RESTARTED_AT)
