"""The mechanism for the graceful restart of pods.

Their kubelet stops them, because it alone knows hooks, stop signals and the order of sidecars.
"""

from __future__ import annotations

import random
import signal
import time
from collections.abc import Sequence
from typing import Final

import trio

from k8slite.cluster.control_socket import control
from k8slite.kubelet.pods import grace_seconds
from k8slite.lab.faults.effect_values import ShutDown
from k8slite.lab.faults.pod_traits import SHUT_DOWN
from k8slite.lab.injection.processes.pods.kubelet_requests import (
    Exit,
    Ping,
    RestartPod,
    kubelet_socket,
)
from k8slite.lab.injection.processes.pods.mechanism import Part, PodMechanism
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget

PING_SECONDS: Final = 5.0
WAIT_SECONDS: Final = 34.0
"""The wait for a shutdown: more than the default grace period, less than the supervisor waits."""


class Restarts(PodMechanism[ShutDown]):
    """Shuts pods down gracefully. Beginning waits for that, so restarts in a row are rolling."""

    async def check(self, part: Part[ShutDown]) -> list[str]:
        if not part.pods:
            raise NoTarget(f"no running pod matches {','.join(map(str, part.fault.pods))}")
        for node, pod in {pod.node: pod for pod in part.pods}.items():
            try:
                with trio.fail_after(PING_SECONDS):
                    await control.request(kubelet_socket(self.cluster.context.layout, node), Ping())
            except (control.NotRunning, trio.TooSlowError) as error:
                raise NoTarget(
                    f"restart of {pod.key} needs the kubelet of {node}, which does not answer: "
                    "heal that node first, or use kill"
                ) from error
        return []

    async def begin(self, part: Part[ShutDown], rng: random.Random) -> None:
        await self.cluster.wait_for_starts(part.pods)
        ended = [(pod, trio.Event()) for pod in part.pods]
        for pod, event in ended:
            self.cluster.nursery.start_soon(self._shut_down, part.id, pod, event)
        with trio.move_on_after(WAIT_SECONDS):
            for _, event in ended:
                await event.wait()
        self.ledger.observed[part.id] += [
            f"{pod.key} had not ended after {WAIT_SECONDS:g} s"
            for pod, e in ended
            if not e.is_set()
        ]

    async def apply(self, parts: Sequence[Part[ShutDown]]) -> None:
        """Do nothing: the injector itself keeps the containers from starting."""

    async def _shut_down(self, fault_id: int, pod: PodInfo, ended: trio.Event) -> None:
        path = kubelet_socket(self.cluster.context.layout, pod.node)
        began = time.time()
        exits: Sequence[Exit] = ()
        try:
            exits = (await control.request(path, RestartPod(pod.uid))).containers
            words = [_words_of(each, pod, began) for each in exits]
        except (control.NotRunning, control.Refused) as error:
            words = [f"the kubelet of {pod.key} has failed: {error}"]
        if fault_id in self.ledger.faults:
            self.ledger.counters[fault_id][SHUT_DOWN] += len(exits)
            self.ledger.observed[fault_id] += words
        ended.set()


def _words_of(ended: Exit, pod: PodInfo, began: float) -> str:
    seconds = max(0.0, ended.finished_at - began)
    grace = grace_seconds(pod.obj)
    if ended.code == 128 + signal.SIGKILL and seconds >= grace:
        return f"{ended.name} of {pod.key} was killed at the end of its grace period of {grace} s"
    return f"{ended.name} of {pod.key} exited with {ended.code} after {seconds:.1f} s"
