"""Derives the waits of the service tests from the pods' own settings. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from k8slite.api.meta import Obj
from k8slite.lab.targets.pods import PodInfo

START_SECONDS: Final = 60.0
"""The time for a pod to start, on top of what its probes allow."""
RECONNECT_SECONDS: Final = 60.0
"""The time for a client to find a new address: two lifetimes of a DNS record."""
OUTAGE_SECONDS_MIN: Final = 15.0
OUTAGE_SECONDS_MAX: Final = 300.0
EFFECT_SECONDS: Final = 4.0
"""The time from a probe's last failure until requests show its effect."""


def start_seconds(pods: Sequence[PodInfo]) -> float:
    """The longest time that one of these pods may need to become ready."""
    startup = (_delay(probe) + _failing(probe) for probe in _probes(pods, "startupProbe"))
    delays = map(_delay, _probes(pods, "readinessProbe"))
    return START_SECONDS + max(startup, default=0) + max(delays, default=0) + ready_seconds(pods)


def ready_seconds(pods: Sequence[PodInfo]) -> float:
    """The longest time until the readiness probes notice that a pod works again."""
    probes = _probes(pods, "readinessProbe")
    return float(max((probe["successThreshold"] * _round(probe) for probe in probes), default=0))


def grace_seconds(pods: Sequence[PodInfo]) -> float:
    periods = (pod.obj["spec"].get("terminationGracePeriodSeconds", 30) for pod in pods)
    return float(max(periods, default=0))


def restart_seconds(pods: Sequence[PodInfo]) -> float:
    """How long a container that has failed its liveness probe may go on serving."""
    probes = _probes(pods, "livenessProbe")
    periods = (probe.get("terminationGracePeriodSeconds", grace_seconds(pods)) for probe in probes)
    return float(min(OUTAGE_SECONDS_MAX, max(periods, default=0)))


def outage_seconds(
    pods: Sequence[PodInfo], age: float = 0.0, *, with_readiness: bool = True
) -> float:
    """The outage that trips each probe that needs the dependency, in pods at least this old."""
    liveness = (
        max(0.0, _delay(probe) - age) + _failing(probe) for probe in _probes(pods, "livenessProbe")
    )
    readiness = map(_failing, _probes(pods, "readinessProbe") if with_readiness else ())
    return max(OUTAGE_SECONDS_MIN, max([0.0, *liveness, *readiness]) + EFFECT_SECONDS)


def sleep_seconds(pods: Sequence[PodInfo]) -> float:
    """The shortest preStop `sleep` action among the containers, or 0 if any has none."""
    containers = (container for pod in pods for container in pod.obj["spec"]["containers"])
    hooks = (container.get("lifecycle", {}).get("preStop", {}) for container in containers)
    return float(min((hook.get("sleep", {}).get("seconds", 0) for hook in hooks), default=0))


def _probes(pods: Sequence[PodInfo], kind: str) -> Iterator[Obj]:
    for pod in pods:
        spec = pod.obj["spec"]
        for container in (*spec.get("initContainers", ()), *spec["containers"]):
            if probe := container.get(kind):
                yield probe


def _delay(probe: Obj) -> float:
    return float(probe.get("initialDelaySeconds", 0))


def _round(probe: Obj) -> float:
    return float(probe["periodSeconds"] + probe["timeoutSeconds"])


def _failing(probe: Obj) -> float:
    """The longest time until a probe that hangs has reached its failure threshold."""
    return float(probe["failureThreshold"] * _round(probe))
