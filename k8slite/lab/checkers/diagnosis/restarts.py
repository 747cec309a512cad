"""Finds the container restarts that no fault requested, and their reasons. Pure."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from k8slite.lab.journal import FaultSpan, Journal, PodEvent, Readiness
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.service_records import ContainerRestarted
from k8slite.lab.targets.tasks import BUILT_IN_TASKS

SPARES_CONTAINERS: Final = (
    "pause", "partition", "delay", "drop", "bandwidth", "reset", "fail-dns", "slow-disk",
    "hang-disk", "fill", "skew", "stress", "api",
)  # fmt: skip
PROBE_KILL: Final = re.compile(r"Container (\S+) failed (liveness|startup) probe")
"""The kubelet's Event, which is the only trace of why it killed a container."""
SLOW_PROBE: Final = re.compile(r"(?i)time(d )?out|deadline")
FIXES: Final = {
    "liveness": "let the liveness probe check only the process itself, never its dependencies",
    "startup": "raise the startup probe's failureThreshold",
}


class Restart(NamedTuple):
    """A container was ended at about `t`, in order to be restarted."""

    t: float
    pod: str
    diagnosis: Diagnosis


def unrequested_restarts(journal: Journal) -> list[Restart]:
    """List the restarts since the first step that no fault asked for, in order."""
    begin = journal.phase("steps")
    if begin is None:
        return []
    kills = {
        (event.pod, match[1]): Restart(
            max(event.t, begin), event.pod, _by_probe(journal, event, match[2])
        )
        for event in journal.of(PodEvent)
        if event.reason == "Killing" and event.t > begin - 1
        if (match := PROBE_KILL.match(event.text))
    }
    found, previous = [], dict[tuple[str, str], float]()
    for each in (each for each in journal.of(ContainerRestarted) if each.t >= begin):
        key, name = (each.pod, each.container), each.pod.partition("/")[2]
        since, previous[key] = previous.get(key, -math.inf), each.t
        if each.reason == "OOMKilled":
            text = f"{name} was restarted because it ran out of memory (OOMKilled)"
            why = Diagnosis("oomKilled", text, "raise its memory limit, or make it use less")
        elif any(
            e.start <= each.t and since < max(e.start, e.end - 1)
            for e in _killers(journal, each.pod)
        ):
            continue
        elif key in kills:
            why = kills[key].diagnosis
        else:
            text = f"{name} was restarted because it exited with code {each.code}"
            why = Diagnosis("crashed", text, "see its log, and retry instead of exiting", True)
        found.append(Restart(each.t, each.pod, why))
    # A container that ignores SIGTERM may still be in its grace period when the run ends.
    told = {each.diagnosis for each in found}
    found += [each for each in kills.values() if each.diagnosis not in told]
    return sorted(found, key=lambda each: each.t)


def _by_probe(journal: Journal, kill: PodEvent, probe: str) -> Diagnosis:
    events = (e for e in journal.of(PodEvent) if (e.pod, e.reason) == (kill.pod, "Unhealthy"))
    failures = [each.text for each in events if each.text.lower().startswith(probe)]
    text = f"{kill.pod.partition('/')[2]} was restarted because its {probe} probe failed"
    is_slow = probe == "startup" or all(map(SLOW_PROBE.search, failures))
    return Diagnosis(f"{probe}Probe", text, FIXES[probe], is_slow)


def _killers(journal: Journal, pod: str) -> Iterator[FaultSpan]:
    """The faults that may have ended a container of this pod on purpose."""
    places = {pod, *(each.place for each in journal.of(Readiness) if each.name == pod)}
    for span in journal.faults:
        hit = span.fault.aims.union(*(each.pods for each in span.evidence))
        task = span.fault.step.get("maintenance")
        task = task.get("task") if isinstance(task, dict) else task
        if hit & places and span.fault.kind not in SPARES_CONTAINERS and task not in BUILT_IN_TASKS:
            yield span


def causes_of(restarts: Iterable[Restart]) -> Sequence[Diagnosis]:
    """The first diagnosis of each cause."""
    first: dict[str, Diagnosis] = {}
    for each in restarts:
        first.setdefault(each.diagnosis.cause, each.diagnosis)
    return list(first.values())
