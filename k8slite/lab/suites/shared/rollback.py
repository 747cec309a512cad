"""Undoes the rolling update of a `rollout` test."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Final, Protocol

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.objects.provenance import owner_uids
from k8slite.lab.objects.replacement import (
    REPLICA_SETS,
    RESTARTED_AT,
    NotReplaceable,
    Replacer,
    restart_stamp,
)
from k8slite.lab.objects.states import why_not_ready
from k8slite.lab.targets.apps import App
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.world import World, WorldError, open_own_api

POLL_SECONDS: Final = 0.5
RESTORE_SECONDS: Final = 120.0


class PodGroup(Protocol):
    """The pods that match a label selector."""

    @property
    def namespace(self) -> str: ...

    @property
    def selection(self) -> str:
        """NAMESPACE/SELECTOR, as in a scenario's `apps`."""

    @property
    def pods(self) -> Sequence[PodInfo]: ...


@attrs.define
class Rollback:
    """Remembers workloads as they were before the tests."""

    _workloads: dict[str, tuple[Kind, Obj]] = attrs.Factory(dict)
    _replica_sets: set[str] = attrs.Factory(set)

    @property
    def workloads(self) -> list[Obj]:
        return [workload for _, workload in self._workloads.values()]

    async def remember(self, own: PodGroup, client: Client) -> str:
        """Remember the workloads that a rollout changes. Returns why there can be none, or ""."""
        replacer = Replacer(App(name="rollout", pods=own.selection), client, lambda pod: None)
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
        async with open_own_api(world, 2) as client:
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
        if restart_stamp(now) != restart_stamp(first):
            template = {"metadata": {"annotations": {RESTARTED_AT: restart_stamp(first)}}}
            await client.patch(kind, *place, {"spec": {"template": template}})
            return False
        status = now.get("status", {})
        if why_not_ready(now) or status.get("updatedReplicas") != status.get("replicas"):
            return False
        for revision in (await client.list(REPLICA_SETS, place[1])).items:
            uid = meta.uid(revision)
            if uid not in self._replica_sets and is_restart_of(revision, first):
                name = meta.name(revision)
                await client.delete(REPLICA_SETS, name, place[1], uid=uid, propagation="Orphan")
                return False
        return True


def is_restart_of(replica_set: Obj, workload: Obj) -> bool:
    """Whether a revision of the workload differs only by a restart, and so records no edit."""
    is_revision = meta.uid(workload) in owner_uids(replica_set)
    is_restarted = is_revision and restart_stamp(replica_set) != restart_stamp(workload)
    return is_restarted and _unstamped(replica_set) == _unstamped(workload)


def _unstamped(workload: Obj) -> list[Obj]:
    template = workload["spec"]["template"]
    labels = {**meta.labels(template), "pod-template-hash": ""}
    return [template["spec"], labels, {**meta.annotations(template), RESTARTED_AT: ""}]
