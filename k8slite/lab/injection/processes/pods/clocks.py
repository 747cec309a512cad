"""Implements pod clock skew, using each pod's tracer to shift its clock."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Final

from k8slite.lab.faults.effect_values import ClockOffset
from k8slite.lab.injection.processes.pods import vdso
from k8slite.lab.injection.processes.pods.mechanism import Part, PodMechanism
from k8slite.lab.injection.processes.pods.tracers import ALL
from k8slite.lab.injection.processes.pods.vdso import IS_ARM64
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget

SENTENCES_MAX: Final = 6
SKEWED: Final = "clocks skewed"
OBSERVED: Final = "read back" if IS_ARM64 else "measured"
MISSED: Final = "not skewed in"
LATE_WITH_CRI: Final = (
    "with the runtime cri, containers and commands that start later are skewed only after a moment"
)


def offsets_of(skews: Sequence[tuple[Sequence[str], float]]) -> dict[str, int]:
    """The nanoseconds for each container, from the containers and seconds of a pod's skews."""
    names = {name for containers, _ in skews for name in containers or (ALL,)}
    return {
        name: sum(round(by * 1e9) for containers, by in skews if name in (containers or (name,)))
        for name in names
    }


class PodClocks(PodMechanism[ClockOffset]):
    """Keeps the wall clock of each pod off by the sum of its skews."""

    async def check(self, part: Part[ClockOffset]) -> list[str]:
        try:
            vdso.layout()
        except OSError as error:
            raise NoTarget(f"skew of pods is not possible here: {error}") from error
        return [LATE_WITH_CRI] if self.cluster.context.spec.runtime == "cri" else []

    async def begin(self, part: Part[ClockOffset], rng: random.Random) -> None:
        for pod, answer in self.cluster.tracers.answers(part.pods):
            for name, reason in answer.refused.items():
                if _applies(part, pod, name):
                    raise NoTarget(f"skew cannot reach the container {name} of {pod.key}: {reason}")
            if answer.missed and not answer.measured:
                raise NoTarget(
                    f"skew cannot reach {pod.key}: {answer.missed[0]} is a 32-bit program"
                )

    async def apply(self, parts: Sequence[Part[ClockOffset]]) -> None:
        pods = {pod.uid: pod for p in parts for pod in p.pods}
        skews: dict[str, list[tuple[Sequence[str], float]]] = {}
        for part in parts:
            for pod in part.pods:
                skews.setdefault(pod.uid, []).append((_containers(part, pod), part.effect.seconds))
        wishes = [(pod, {"offsets": offsets_of(skews[uid])}) for uid, pod in pods.items()]
        await self.cluster.tracers.update(self, wishes)
        for part in parts:
            self._count(part)

    def _count(self, part: Part[ClockOffset]) -> None:
        """Count as evidence the skews that a process of their container has read."""
        observed = [text for text in self.ledger.observed[part.id] if not text.startswith(MISSED)]
        lacks = []
        for pod, answer in self.cluster.tracers.answers(part.pods):
            for name, nanoseconds in answer.measured.items():
                key = f"{pod.uid}/{name}"
                if _applies(part, pod, name) and self.ledger.count_once(part.id, SKEWED, key):
                    observed.append(f"{nanoseconds / 1e9:+.3f}s {OBSERVED} in {pod.key} ({name})")
            refused = (each for each in answer.refused.items() if _applies(part, pod, each[0]))
            lacks += [f"{MISSED} {pod.key} ({name}): {reason}" for name, reason in refused]
            lacks += [f"{MISSED} {pod.key}: {each} is a 32-bit program" for each in answer.missed]
        if part.pods:
            self.ledger.observed[part.id] = observed[:SENTENCES_MAX] + lacks[:SENTENCES_MAX]


def _containers(part: Part[ClockOffset], pod: PodInfo) -> Sequence[str]:
    """The containers that a skew is limited to; none if it applies to all."""
    first = (pod.obj["spec"].get("containers") or [])[: part.effect.in_first_container]
    return part.fault.containers or [each["name"] for each in first]


def _applies(part: Part[ClockOffset], pod: PodInfo, container: str) -> bool:
    return container in (_containers(part, pod) or (container,))
