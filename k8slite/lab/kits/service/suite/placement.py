"""Says when a PASS rests on a placement that nothing enforces. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object
from k8slite.lab.checkers.fixes.scheduling import HOSTNAME, SEPARATING_KEYS, ZONE, tighten
from k8slite.lab.objects.draining import controller_of
from k8slite.lab.objects.servers import spread_rules_of
from k8slite.lab.targets.pods import PodInfo


def unenforced_spread(pods: Sequence[PodInfo], place: str) -> str:
    """Return a caveat unless a rule keeps these pods from sharing one `node` or `zone`."""
    keys = SEPARATING_KEYS[place]
    selectors = [pod.obj["spec"].get("nodeSelector", {}) for pod in pods]
    is_pinned = any(len({labels.get(key) for labels in selectors} - {None}) > 1 for key in keys)
    if is_pinned or any(key in keys for pod in pods for key in _enforced_keys(pod, pods)):
        return ""
    rules = (rule for pod in pods for rule in spread_rules_of(pod.obj))
    fix = tighten(rules, place) or (
        "add a topology spread constraint with DoNotSchedule, or required pod anti-affinity, "
        f"on {keys[0]}"
    )
    return (
        "nothing enforces the placement that this relied on, so all replicas may share one "
        f"{place}: {fix}"
    )


def _enforced_keys(pod: PodInfo, pods: Sequence[PodInfo]) -> Iterator[str]:
    """Yield the topology keys by which the scheduler must separate a pod from another."""
    spec = pod.obj["spec"]
    if controller_of(pod).get("kind") == "DaemonSet":
        yield ZONE
    ports = (port for container in spec["containers"] for port in container.get("ports", ()))
    if any(port.get("hostPort") for port in ports):
        yield HOSTNAME
    repulsion = spec.get("affinity", {}).get("podAntiAffinity", {})
    for term in repulsion.get("requiredDuringSchedulingIgnoredDuringExecution", ()):
        if _count(term.get("labelSelector"), [other for other in pods if other != pod]):
            yield term["topologyKey"]
    for rule in spec.get("topologySpreadConstraints", ()):
        is_binding = _count(rule.get("labelSelector"), pods) > rule["maxSkew"]
        if is_binding and rule["whenUnsatisfiable"] == "DoNotSchedule":
            yield rule["topologyKey"]


def _count(selector: Obj | None, pods: Sequence[PodInfo]) -> int:
    return sum(from_object(selector).matches(pod.labels) for pod in pods)
