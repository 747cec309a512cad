"""Finds the container restarts that no fault requested, and their reasons. Pure."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from k8slite.lab.checkers.diagnosis.episodes import (
    LAG_SECONDS,
    faults_on,
    short,
    state_at,
    was_ready_between,
)
from k8slite.lab.journal import Journal, PodEvent
from k8slite.lab.journal.causes import was_repeated
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.service_records import ContainerRestarted
from k8slite.lab.journal.traits import Trait

PROBE_KILL: Final = re.compile(r"Container (\S+) failed (liveness|startup) probe")
"""The kubelet's Event, which is the only trace of why it killed a container."""
SLOW_PROBE: Final = re.compile(r"(?i)time(d )?out|deadline")
FIXES: Final = {
    "liveness": "let the liveness probe check only the process itself, never its dependencies",
    "startup": "raise the startup probe's failureThreshold",
}
RETURN_SECONDS: Final = 15.0
"""How long the kubelet of a healed node may take to report that a container has ended."""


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
    restarts: dict[tuple[str, str], list[ContainerRestarted]] = {}
    kills: dict[tuple[str, str], list[PodEvent]] = {}
    for each in (each for each in journal.of(ContainerRestarted) if each.t >= begin):
        restarts.setdefault((each.pod, each.container), []).append(each)
    for event in journal.of(PodEvent):
        match = PROBE_KILL.match(event.text)
        if match and event.reason == "Killing" and event.t > begin - 1:
            kills.setdefault((event.pod, match[1]), []).append(event)
    found = [
        each._replace(t=max(each.t, begin))
        for key in {**restarts, **kills}
        for each in _of_container(journal, *key, restarts.get(key, []), kills.get(key, []))
    ]
    return sorted(found, key=lambda each: each.t)


def _of_container(
    journal: Journal,
    pod: str,
    container: str,
    restarts: Sequence[ContainerRestarted],
    kills: Sequence[PodEvent],
) -> Iterator[Restart]:
    """Explain the restarts of one container, given the Events of its kills by probes."""
    # An Event's time is rounded down to the second, but may be taken a moment after the kill.
    results = [(next((e for e in restarts if e.t > kill.t - 0.5), None), kill) for kill in kills]
    since = -math.inf
    name = short(pod)
    if f"-{container}-" not in f"-{name}-":  # it may be a sidecar
        name = f"the container {container} of {name}"
    for each in restarts:
        own = [kill for result, kill in results if result is each]
        # Repeated kills share one Event, which has the time of the last. They end alike.
        repeated = (pair for pair in results if was_repeated(journal, pair[1]))
        alike = [kill for result, kill in repeated if result is None or result.code == each.code]
        if each.reason == "OOMKilled":
            text = f"{name} was restarted because it ran out of memory (OOMKilled)"
            why = Diagnosis("oomKilled", text, "raise its memory limit, or make it use less")
            yield Restart(each.t, each.pod, why)
        elif own or not _was_requested(journal, each, since):
            text = f"{name} was restarted because it exited with code {each.code}"
            why = Diagnosis("crashed", text, "see its log, and retry instead of exiting", True)
            kill = next(iter(own or alike), None)
            yield Restart(each.t, each.pod, _by_probe(journal, kill, name) if kill else why)
        since = each.t
    # A container that ignores SIGTERM may still be in its grace period when the run ends.
    for kill in [kill for result, kill in results if result is None][-1:]:
        yield Restart(kill.t, kill.pod, _by_probe(journal, kill, name))


def _by_probe(journal: Journal, kill: PodEvent, name: str) -> Diagnosis:
    probe = "startup" if "failed startup probe" in kill.text else "liveness"
    events = (e for e in journal.of(PodEvent) if (e.pod, e.reason) == (kill.pod, "Unhealthy"))
    failures = [each.text for each in events if each.text.lower().startswith(probe)]
    text = f"{name} was restarted because its {probe} probe failed"
    for span in faults_on(journal, kill.pod):
        if span.has(Trait.FREEZES) and span.start - 1 <= kill.t <= span.end + LAG_SECONDS:
            return Diagnosis(f"{probe}Probe", f"{text} while it was frozen")  # as a probe should
    is_slow = probe == "startup" or all(map(SLOW_PROBE.search, failures))
    return Diagnosis(f"{probe}Probe", text, FIXES[probe], is_slow)


def _was_requested(journal: Journal, restart: ContainerRestarted, previous: float) -> bool:
    """Whether a fault may have ended the container on purpose, after its `previous` restart."""
    for span in faults_on(journal, restart.pod):
        if not span.has(Trait.MAY_END_CONTAINERS):
            continue
        # A pod that has worked since the fault ended was restarted for another reason.
        latest, settled = restart.t - 2 * LAG_SECONDS, span.end + RETURN_SECONDS
        has_worked = was_ready_between(journal, restart.pod, span.end, latest) or (
            settled < latest and state_at(journal, restart.pod, settled).state == "ready"
        )
        if span.start <= restart.t and previous < max(span.start, span.end - 1) and not has_worked:
            return True
    return False


def causes_of(restarts: Iterable[Restart]) -> Sequence[Diagnosis]:
    """The first diagnosis of each cause."""
    first: dict[str, Diagnosis] = {}
    for each in restarts:
        first.setdefault(each.diagnosis.cause, each.diagnosis)
    return list(first.values())
