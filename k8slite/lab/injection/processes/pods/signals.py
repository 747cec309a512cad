"""Implements the faults that kill or pause a pod's containers."""

from __future__ import annotations

import random
import signal
from collections.abc import Sequence
from typing import Final, assert_never

import trio

from k8slite.api.kinds import PODS
from k8slite.api.status import CONFLICT, NOT_FOUND, ignoring
from k8slite.lab.faults.effect_values import Deleted, Killed, KilledOnce, Paused
from k8slite.lab.faults.pod_faults import PodEffect, SignalEffect
from k8slite.lab.injection.processes.pods.mechanism import (
    API_SECONDS,
    Part,
    PodCluster,
    PodMechanism,
)
from k8slite.lab.injection.processes.pods.processes import Container, ProcessTable, send
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget
from k8slite.lab.targets.system_pods import is_static

SIGNAL_SECONDS: Final = 2.0
POLL_SECONDS: Final = 0.01
KILLED: Final = "containers killed"
STATIC: Final = "is a static pod, which runs on if its mirror pod is deleted: use kill or restart"


class Signals(PodMechanism[SignalEffect]):
    """Kills, stops and continues containers, and deletes pods."""

    @property
    def _is_fake(self) -> bool:
        return self.cluster.context.spec.runtime == "fake"

    async def check(self, part: Part[SignalEffect]) -> list[str]:
        if isinstance(part.effect, Deleted):
            reasons = [f"{pod.key} {STATIC}" for pod in part.pods if is_static(pod.obj)]
            if reasons and len(reasons) == len(part.pods):
                raise NoTarget("; ".join(reasons))
            return reasons
        table = self.cluster.list_processes()
        return [
            f"no process of {pod.key} was hit, since it has no running container"
            for pod in part.pods
            if not self._is_fake and not _containers_of(part, pod, table)
        ]

    async def begin(self, part: Part[SignalEffect], rng: random.Random) -> None:
        match part.effect:
            case KilledOnce():
                await signal_containers(self.cluster, signal.SIGKILL, [part])
            case Deleted(grace_seconds):
                await self._delete(part, grace_seconds)
            case Killed() if self._is_fake:
                await self._delete(part, 0)
            case Killed() | Paused():
                pass  # `apply` does that for as long as they last
            case _:
                assert_never(part.effect)

    async def apply(self, parts: Sequence[Part[SignalEffect]]) -> None:
        if not self._is_fake:
            killed = [part for part in parts if isinstance(part.effect, Killed)]
            paused = [part for part in parts if isinstance(part.effect, Paused)]
            await signal_containers(self.cluster, signal.SIGKILL, killed)
            self._continue_others(await signal_containers(self.cluster, signal.SIGSTOP, paused))

    async def _delete(self, part: Part[SignalEffect], grace: int) -> None:
        for pod in (pod for pod in part.pods if not is_static(pod.obj)):
            with ignoring(NOT_FOUND, CONFLICT):
                with trio.fail_after(API_SECONDS):
                    await self.cluster.client.delete(
                        PODS, pod.name, pod.namespace, grace_period_seconds=grace, uid=pod.uid
                    )
                self.ledger.counters[part.id]["pods deleted"] += 1

    def _continue_others(self, paused: Sequence[int]) -> None:
        """Continue the processes that we have stopped and that no fault holds any more."""
        stopped = self.ledger.stopped
        if healed := [pid for pid in stopped if pid not in paused]:
            table = self.cluster.list_processes()
            # Those of a paused node continue with it.
            free = [pid for pid in healed if not table.is_below_stopped(pid, stopped)]
            send(signal.SIGCONT, reversed(free))
            self.ledger.remember_stopped(paused)


def _containers_of(part: Part[PodEffect], pod: PodInfo, table: ProcessTable) -> list[Container]:
    """The running containers of a pod that a fault aims at."""
    names = part.fault.containers
    return [found for found in table.containers_of(pod) if not names or found.name in names]


async def signal_containers(
    cluster: PodCluster, number: signal.Signals, parts: Sequence[Part[PodEffect]]
) -> list[int]:
    """Signal containers until none of their processes runs, and count those that are hit.

    Returns their processes. One may fork after they were listed, so one round is not enough.
    """
    found: list[tuple[int, Container]] = []
    ledger = cluster.ledger
    deadline = trio.current_time() + SIGNAL_SECONDS
    counter = "containers stopped" if number == signal.SIGSTOP else KILLED
    while any(part.pods for part in parts):
        table = cluster.list_processes()
        is_first = not found
        if is_first or number == signal.SIGSTOP:  # one that restarts is not killed again
            found = [
                (part.id, container)
                for part in parts
                for pod in part.pods
                for container in _containers_of(part, pod, table)
            ]
        pids = [pid for _, container in found for pid in container.pids if table.runs(pid)]
        if number == signal.SIGSTOP:
            ledger.remember_stopped([*ledger.stopped, *pids])
            if is_first:  # a traced process also looks stopped while it only waits for its tracer
                send(number, pids)
            pids = [pid for pid in pids if not table.is_stopped(pid)]
        send(number, pids)
        if not pids or trio.current_time() > deadline:
            for fault_id, container in found:
                if container.pids[0] not in pids:
                    ledger.count_once(fault_id, counter, container.id)
            break
        await trio.sleep(POLL_SECONDS)
    return [pid for _, container in found for pid in container.pids]
