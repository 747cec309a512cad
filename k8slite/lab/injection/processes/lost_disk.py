"""Simulates the loss of a store member's disk, and replaces that member.

A member without its data must never come back under its old id, since it would have forgotten its
votes. So the old id is removed from the store, and a new member joins in its place. Until then the
member counts as having lost its directory: `k8slite repair` finishes what a stop has interrupted.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.cluster.store import members
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.injection.processes.active import Active, Mechanism, SupervisorView
from k8slite.lab.injection.processes.targets import admin_context
from raftkv.errors import KvError, MemberNotFound

log = logging.getLogger(__name__)

ATTEMPT_SECONDS: Final = 5.0
RETRY_SECONDS: Final = 0.2
END_SECONDS: Final = 10.0
"""How long healing waits for the replacement. Without a quorum, it goes on in the background."""


class LostDisks(Mechanism):
    """Carries out the loss of disks."""

    def __init__(self, cluster: SupervisorView, nursery: trio.Nursery) -> None:
        self._cluster = cluster
        self._nursery = nursery
        self._turn = trio.Lock()
        self._lost: dict[int, dict[SupervisedProcess, int]] = {}
        """By fault, its members with their former ids."""

    async def begin(self, active: Active) -> None:
        victims = list(active.held.values())
        layout = self._cluster.layout
        async with self._turn:
            await self._check_majority(victims)
            try:
                ids = {child: self._id_of(child) for child in victims}
                for child, member_id in ids.items():
                    self._lost.setdefault(active.id, {})[child] = member_id
                    await self._erase(child)
                    active.observed.append(f"{child.name} (id {member_id}) has lost its data")
            except (OSError, ValueError) as error:
                raise control.Refused(f"cannot erase data in {layout.root}: {error}") from error

    async def end(self, active: Active) -> None:
        replaced = trio.Event()
        self._nursery.start_soon(self._replace_all, self._lost.pop(active.id, {}), replaced)
        with trio.move_on_after(END_SECONDS):
            await replaced.wait()

    async def evidence(self, active: Active) -> Evidence:
        counters = {active.fault.evidence.counter: len(active.observed)}
        return Evidence(bool(active.observed), "; ".join(active.observed), counters)

    def _id_of(self, child: SupervisedProcess) -> int:
        return members.load(self._cluster.layout, self._cluster.spec).id_of(child.component.number)

    async def _check_majority(self, victims: Sequence[SupervisedProcess]) -> None:
        """Refuse a loss that only a backup could mend."""
        cluster = self._cluster
        store = [child for child in cluster.children.values() if child.component.role == "raftkv"]
        statuses = [await child.status() for child in store]
        newest = max(statuses, key=lambda status: status.get("raft_applied", -1))
        voters = {members.number_of(id_): id_ for id_ in newest.get("members", ())}
        intact = [
            child
            for child in store
            if child not in victims
            and voters.get(child.component.number) == self._id_of(child)
            and any(cluster.layout.data(child.name).glob("*.wal"))
        ]
        if len(intact) <= len(store) // 2:
            raise control.Refused(
                f"only {len(intact)} of the store's {len(store)} members would be known to keep "
                "their data, and it takes a majority to replace the others"
            )

    async def _erase(self, child: SupervisedProcess) -> None:
        with child.held_dead():
            self._cluster.kill(child, math.inf)
            await child.wait_ended()
            members.set_aside(self._cluster.layout, child.component.number)

    async def _replace_all(self, lost: dict[SupervisedProcess, int], done: trio.Event) -> None:
        cluster = self._cluster
        try:
            for child, member_id in lost.items():
                await self._remove(child, member_id)
            for child, member_id in lost.items():
                with child.held_dead():
                    if self._is_still(child, member_id):
                        await child.end(graceful=False)  # in case it was started without its data
                        record = members.load(cluster.layout, cluster.spec)
                        members.renew(cluster.layout, record, [child.component.number])
                        child.start_afresh()
        except (OSError, ValueError) as error:
            log.error("cannot replace a member; run `k8slite repair`: %s", error)
        done.set()

    def _is_still(self, child: SupervisedProcess, member_id: int) -> bool:
        """Whether the member is unchanged: neither repaired nor removed by a scale-down."""
        return self._cluster.children.get(child.name) is child and self._id_of(child) == member_id

    async def _remove(self, child: SupervisedProcess, member_id: int) -> None:
        from raftkv.client import open_client

        context = admin_context(self._cluster)
        host = context.host
        tls = context.tls("store-ca", "store-client")
        endpoints = self._cluster.place.raft_clients()
        async with open_client(endpoints, host.net, tls=tls, rng=host.rng) as store:
            while self._is_still(child, member_id):
                with trio.move_on_after(ATTEMPT_SECONDS), suppress(KvError):
                    with suppress(MemberNotFound):
                        await store.member_remove(member_id)
                    return
                await trio.sleep(RETRY_SECONDS)
