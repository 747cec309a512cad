"""The mechanism that resets the connections of pods."""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Sequence

import trio

from k8slite.lab.faults.effect_values import Resets
from k8slite.lab.injection.processes.pods.connections import Endpoint, connections_of, reset
from k8slite.lab.injection.processes.pods.mechanism import Part, PodCluster, PodMechanism
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget

log = logging.getLogger(__name__)


class ConnectionResets(PodMechanism[Resets]):
    """Resets connections when a fault begins, and then at its intervals."""

    def __init__(self, cluster: PodCluster) -> None:
        super().__init__(cluster)
        self._repeating: dict[int, trio.CancelScope] = {}
        """The scope of each fault's repeating task, by fault id. A fault has only one part."""
        self._turn = trio.Lock()

    async def begin(self, part: Part[Resets], rng: random.Random) -> None:
        try:
            await self._reset(part)
        except OSError as error:
            raise NoTarget(
                f"reset of pods cannot reach their sockets ({error.strerror}): that needs Linux "
                "5.6 and the right to trace their processes, as root or the runtime oci give it"
            ) from error

    async def apply(self, parts: Sequence[Part[Resets]]) -> None:
        for fault_id in self._repeating.keys() - {part.id for part in parts}:
            self._repeating.pop(fault_id).cancel()
            async with self._turn:  # so that no reset follows the end
                pass
        for part in (part for part in parts if part.id not in self._repeating):
            self._repeating[part.id] = trio.CancelScope()
            self.cluster.nursery.start_soon(self._repeat, part, self._repeating[part.id])

    async def _repeat(self, part: Part[Resets], scope: trio.CancelScope) -> None:
        with scope:
            while True:
                await trio.sleep(part.effect.every)
                try:
                    await self._reset(part)
                except OSError as error:
                    log.error("cannot reset the connections of pods: %s", error)

    async def _reset(self, part: Part[Resets]) -> None:
        async with self._turn:
            pods = self.cluster.pods.all()
            own, peers = part.aimed.update(pods)
            between = self.cluster.filter_of(part, pods)
            sides: list[tuple[list[PodInfo], Callable[[Endpoint], bool]]] = [
                (own, lambda far: far.address in between.peers or between.is_peer(*far)),
                # A client sees only the address of a Service, but its server sees the client.
                (peers, lambda far: far.address in between.own),
            ]
            for side, is_hit in (each for each in sides if each[0]):
                count = await trio.to_thread.run_sync(self._reset_from, side, is_hit)
                self.ledger.counters[part.id]["connections reset"] += count

    def _reset_from(self, pods: Sequence[PodInfo], is_hit: Callable[[Endpoint], bool]) -> int:
        """Reset the pods' connections to the affected peers, and return how many were reset."""
        table = self.cluster.list_processes()
        found = []
        for pod in pods:
            found += connections_of(pid for each in table.containers_of(pod) for pid in each.pids)
        return sum(reset(each) for each in found if is_hit(each.remote))
