"""Builds the scenario of each service test. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.cluster.timings import Timings
from k8slite.grammar.fields import duration_text
from k8slite.lab.checkers.windows import PROPAGATION_SECONDS
from k8slite.lab.objects.draining import is_drained
from k8slite.lab.targets.pods import PodInfo

QUESTIONS: Final = {
    "crash": "Does the service stay up when one pod crashes?",
    "node": "Does the service serve again once Kubernetes has noticed the loss of a node?",
    "zone": "Does the service serve again once Kubernetes has noticed the loss of a zone?",
    "dependency": "Does the service recover, without restarts, from an outage of a dependency?",
    "drain": "Does a node drain drop requests, or never finish?",
    "rollout": "Does a rolling update drop requests?",
}
"""The tests in the order in which they run. Those that move pods come last, so that the others
find the pods where the user's manifests have put them."""
APP: Final = "service"
MEASURED_SECONDS: Final = 7.0
OUTAGE_SECONDS: Final = (15.0, 120.0)
"""The shortest and the longest outage of a dependency."""
STRAY_ERRORS: Final = "5%"
"""After a node loss, conntrack still sends a few of the pods' own connections to dead pods."""
NO_ERRORS: Final = {"load": "http", "max": "0%"}


@attrs.frozen
class Backends:
    """A Service, as NAMESPACE/NAME, with its label selector and its pods."""

    service: str
    selector: str = ""
    pods: Sequence[PodInfo] = ()
    has_ended_pods: bool = False
    """Whether the selector also matches pods that have ended, such as those of a Job."""

    @property
    def namespace(self) -> str:
        return self.service.partition("/")[0]

    @property
    def selection(self) -> str:
        return f"{self.namespace}/{self.selector}"


@attrs.frozen(kw_only=True)
class Deployed:
    """The Service under test and its surroundings."""

    own: Backends
    dependencies: Sequence[Backends] = ()
    zones: Mapping[str, str]
    """The zone of each schedulable node."""
    timings: Timings
    why_no_rollout: str = ""


@attrs.frozen
class ServiceTest:
    """A test with the `spec` of its scenario, or with the reason why it does not apply."""

    name: str
    kind: str
    spec: Mapping[str, Any] = attrs.field(factory=dict)
    skipped: str = ""


def plan_tests(
    deployed: Deployed, load: Mapping[str, Any], kinds: Sequence[str]
) -> Iterator[ServiceTest]:
    """Yield the tests of these kinds. `load` has the options of their `http` load."""
    for kind in (each for each in QUESTIONS if each in kinds):
        if kind == "dependency" and not deployed.dependencies:
            yield ServiceTest(
                kind, kind, skipped="name the Services that it needs with --depends-on"
            )
        for victim in deployed.dependencies if kind == "dependency" else [deployed.own]:
            label = victim.service.removeprefix(f"{deployed.own.namespace}/").replace("/", ".")
            name = f"{kind}-{label}" if kind == "dependency" else kind
            if reason := _why_not(kind, deployed, victim):
                yield ServiceTest(name, kind, skipped=reason)
                continue
            steps, expect = _steps_and_checks(kind, deployed, victim)
            spec = {
                "description": QUESTIONS[kind],
                "apps": [{"name": APP, "pods": deployed.own.selection}],
                "load": [{"http": dict(load)}],
                "steps": [{"wait": "2s"}, *steps],
                "expect": expect,
            }
            yield ServiceTest(name, kind, spec)


def _why_not(kind: str, deployed: Deployed, victim: Backends) -> str:
    if kind == "rollout":
        return deployed.why_no_rollout
    if kind in ("node", "drain") and len(deployed.zones) < 2:
        return "the cluster has only one schedulable node: create it with --nodes 3"
    if kind == "drain":
        is_evicted = any(map(is_drained, victim.pods))
        return "" if is_evicted else "a drain evicts neither DaemonSet pods nor bare pods"
    if kind == "zone" and len(set(deployed.zones.values())) < 2:
        return "the cluster has only one zone: create it with --zones 3"
    if not victim.pods:
        return f"{victim.service} has no pods in this cluster that could be stopped"
    if kind == "dependency" and any(pod in deployed.own.pods for pod in victim.pods):
        return f"{victim.service} is served by the same pods"
    mortal = (pod for pod in victim.pods if pod.obj["spec"].get("restartPolicy") == "Never")
    return next(
        (f"{pod.name} would not come back: its restartPolicy is Never" for pod in mortal), ""
    )


def _steps_and_checks(
    kind: str, deployed: Deployed, victim: Backends
) -> tuple[list[Any], list[Any]]:
    def kill(target: str, seconds: float) -> dict[str, Any]:
        return {"kill": {"target": target, "for": duration_text(seconds)}}

    noticed = {"errors": {**NO_ERRORS, "window": "noticed"}}
    measured, timings, own = PROPAGATION_SECONDS + MEASURED_SECONDS, deployed.timings, deployed.own
    if kind == "crash":
        restart = {"errors": {"name": "restart", **NO_ERRORS, "window": "after"}}
        return [kill(f"any:{APP}", timings.container_poll + measured)], [noticed, restart]
    if kind in ("node", "zone"):
        serves = {"errors": {**noticed["errors"], "max": STRAY_ERRORS}}
        # The controller sees the last heartbeat up to a period late, and the silence as well.
        detection = timings.node_grace + 2 * timings.node_monitor
        return [kill(f"{kind}-of:{APP}", detection + measured)], [serves]
    if kind == "dependency":
        pods = {"ref": "pods", "namespace": own.namespace, "selector": own.selector}
        count = {"count": len(own.pods)} if own.has_ended_pods else {}
        ready = {"name": "ready", **pods, "condition": "Ready", **count, "within": "2m"}
        outage = kill(f"pods:{victim.selection}", _outage_seconds(own.pods))
        return [outage], [{"restarts": {"of": APP, "max": 0}}, {"object": ready}]
    task = {"task": "drain", "appOnly": True} if kind == "drain" else {"task": "rolling-restart"}
    timeout = duration_text(60.0 * max(2, len(own.pods)))
    return [{"maintenance": {**task, "timeout": timeout}}], [{"errors": dict(NO_ERRORS)}]


def _outage_seconds(pods: Sequence[PodInfo]) -> float:
    """Choose an outage that is long enough to trip a liveness probe that needs the dependency."""
    probes = (each.get("livenessProbe") for pod in pods for each in pod.obj["spec"]["containers"])
    needed = (
        each.get("initialDelaySeconds", 0)
        + (each["failureThreshold"] + 1) * (each["periodSeconds"] + each["timeoutSeconds"])
        for each in probes
        if each
    )
    shortest, longest = OUTAGE_SECONDS
    return float(min(longest, max([shortest, *needed])))
