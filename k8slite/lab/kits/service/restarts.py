"""Finds the container restarts that no fault requested, and their reasons. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from k8slite.lab.checkers.crashes import PROBE_KILL, STOP_SIGNALS, log_of
from k8slite.lab.checkers.fixes.workloads import workload_of
from k8slite.lab.journal import Journal, PodEvent
from k8slite.lab.journal.causes import was_repeated
from k8slite.lab.journal.cluster_records import ContainerExit
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fatal_errors import fatal_error
from k8slite.lab.journal.service_records import ContainerRestarted
from k8slite.lab.journal.traits import Trait
from k8slite.lab.kits.service.causes import ServiceCause
from k8slite.lab.kits.service.episodes import (
    LAG_SECONDS,
    RETURN_SECONDS,
    faults_on,
    services_of,
    short,
    state_at,
    was_ready_between,
)
from k8slite.lab.kits.service.probe_failures import explain_probe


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
        Restart(max(t, begin), pod, workload_of(journal, pod).blamed(diagnosis))
        for key in {**restarts, **kills}
        for t, pod, diagnosis in _of_container(
            journal, *key, restarts.get(key, []), kills.get(key, [])
        )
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
            why = Diagnosis(
                ServiceCause.OOM_KILLED, text, "raise its memory limit, or make it use less"
            )
            yield Restart(each.t, each.pod, why)
        elif own or not _was_requested(journal, each, since):
            if kill := next(iter(own or alike), None):
                own_kill = kill._replace(t=min(kill.t, each.t))
                yield Restart(each.t, pod, _by_probe(journal, own_kill, container, name))
            else:
                yield Restart(each.t, pod, _by_exit(journal, each, since, name))
        since = each.t
    # A container that ignores SIGTERM may still be in its grace period when the run ends.
    for kill in [kill for result, kill in results if result is None][-1:]:
        yield Restart(kill.t, kill.pod, _by_probe(journal, kill, container, name))


def _by_exit(journal: Journal, restart: ContainerRestarted, since: float, name: str) -> Diagnosis:
    """Explain a restart that no probe caused. The container's previous restart was at `since`."""
    if restart.reason == "ContainerStatusUnknown":  # its log has no cause, as it did not exit
        text = f"{name} was restarted because its node rebooted"
        return Diagnosis(ServiceCause.CRASHED, text, "", True)
    events = (event for event in journal.of(PodEvent) if event.pod == restart.pod)
    if any(e.reason == "FailedPostStartHook" and since - 1 < e.t <= restart.t for e in events):
        text = f"{name} was restarted because its postStart hook failed"
        return Diagnosis(ServiceCause.HOOK_FAILED, text, "", True)
    exits = [
        exit_
        for exit_ in journal.of(ContainerExit)
        if (exit_.pod, exit_.container, exit_.code)
        == (restart.pod, restart.container, restart.code)
        and since - LAG_SECONDS < exit_.t <= restart.t
    ]
    log = log_of(journal, exits[-1]) if exits else []
    text = f"{name} was restarted because it exited with code {restart.code}"
    if error := fatal_error([line.text for line in log]):
        text += f"; its log ends with: {error}"
    service = _lost_service(journal, restart.pod, exits[-1].t if exits else restart.t)
    # A signal may have come from a probe whose Event was lost.
    if not service or restart.code in STOP_SIGNALS:
        return Diagnosis(ServiceCause.CRASHED, text, "", True)
    fix = f"if it exited because {service} was down, handle that error and retry instead"
    return Diagnosis(ServiceCause.CRASHED, text, fix)


def _lost_service(journal: Journal, pod: str, t: float) -> str:
    """Name another Service whose pods a fault was all keeping down at about `t`, or return ""."""
    for service in journal.derived(services_of).values():
        for span in journal.faults if pod not in service.pods else ():
            # The API tells the time of an exit only to the second.
            is_near = span.start - 1 <= t <= span.end + RETURN_SECONDS
            if is_near and span.has(Trait.STOPS | Trait.CUTS_LINKS | Trait.ENDS_CONTAINERS):
                pods = service.at(span.start).pods
                if pods and all(span in faults_on(journal, other) for other in pods):
                    return service.name
    return ""


def _by_probe(journal: Journal, kill: PodEvent, container: str, name: str) -> Diagnosis:
    probe = "startup" if "failed startup probe" in kill.text else "liveness"
    cause = ServiceCause.STARTUP_PROBE if probe == "startup" else ServiceCause.LIVENESS_PROBE
    text = f"{name} was restarted because its {probe} probe failed"
    for span in faults_on(journal, kill.pod):
        if span.has(Trait.FREEZES) and span.start - 1 <= kill.t <= span.end + LAG_SECONDS:
            return Diagnosis(cause, f"{text} while it was frozen")  # as a probe should
    failed = explain_probe(journal, [kill.pod], probe, kill.t, [container])
    return Diagnosis(cause, text + failed.detail, failed.fix, failed.depends_on_speed)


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
    """The first diagnosis of each cause and workload, or the first that speed cannot excuse."""
    first: dict[tuple[str, str], Diagnosis] = {}
    for _, _, diagnosis in restarts:
        earlier = first.setdefault(diagnosis.key, diagnosis)
        if earlier.depends_on_speed and not diagnosis.depends_on_speed:
            first[diagnosis.key] = diagnosis
    return list(first.values())
