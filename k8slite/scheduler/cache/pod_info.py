"""What the scheduler needs to know about a pod, computed once (pure).

Amounts are integers: `cpu` in millicores, everything else in whole units (bytes, devices).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

import orjson
from attrs import define, field

from k8slite.api.meta import (
    Obj,
    controller_of,
    deleting,
    get_condition,
    key,
    make_key,
    name,
    namespace,
    uid,
)
from k8slite.api.values import quantity
from k8slite.scheduler.cache.terms import REQUIRED, Choice, Term, read_terms, selector_of

HostPort = tuple[str, str, int]
"""(address, protocol, port). The address "0.0.0.0" means all."""
SCORE_CPU_MIN = 100
SCORE_MEMORY_MIN = 200 * 1024 * 1024
"""The assumed requests of containers without any, for scoring."""


def amounts(resources: Mapping[str, str] | None) -> dict[str, int]:
    """Convert a ResourceList's quantities to integers."""
    return {
        resource: quantity.milli_value(text) if resource == "cpu" else quantity.value(text)
        for resource, text in (resources or {}).items()
    }


def add_to(total: dict[str, int], more: Mapping[str, int]) -> None:
    for resource, amount in more.items():
        total[resource] = total.get(resource, 0) + amount


def raise_to(total: dict[str, int], least: Mapping[str, int]) -> None:
    for resource, amount in least.items():
        if amount > total.get(resource, 0):
            total[resource] = amount


def granted(pod: Obj) -> dict[str, Obj]:
    """Return the allocated requests by container, where a pending or refused resize makes them
    differ.
    """
    statuses = (pod.get("status") or {}).get("containerStatuses") or ()
    found = {s["name"]: s["allocatedResources"] for s in statuses if s.get("allocatedResources")}
    if not found:
        return found
    asked = {c["name"]: c.get("resources") or {} for c in pod["spec"].get("containers") or ()}
    return {
        own: given for own, given in found.items() if asked.get(own, {}).get("requests") != given
    }


def pod_requests(pod: Obj, *, cpu_min: int = 0, memory_min: int = 0) -> dict[str, int]:
    """Return the resources that a pod occupies on a node.

    That is the larger of the sum over its containers and sidecars, and its largest init container
    plus the sidecars started before it. The RuntimeClass overhead is added. During a resize the
    larger of the old and new values counts, or the old one if the resize is infeasible.
    """
    spec = pod["spec"]
    before = granted(pod)
    pending = get_condition(pod, "PodResizePending") if before else None
    infeasible = pending is not None and pending.get("reason") == "Infeasible"

    def requests(container: Obj) -> dict[str, int]:
        wanted = amounts((container.get("resources") or {}).get("requests"))
        if container.get("name") in before:
            if infeasible:
                wanted = {}
            raise_to(wanted, amounts(before[container["name"]]))
        if cpu_min or memory_min:
            wanted.setdefault("cpu", cpu_min)
            wanted.setdefault("memory", memory_min)
        return wanted

    total: dict[str, int] = {}
    for container in spec.get("containers") or ():
        add_to(total, requests(container))
    sidecars: dict[str, int] = {}
    peak: dict[str, int] = {}
    for container in spec.get("initContainers") or ():
        wanted = requests(container)
        if container.get("restartPolicy") == "Always":
            add_to(sidecars, wanted)
            raise_to(peak, sidecars)
        else:
            add_to(wanted, sidecars)
            raise_to(peak, wanted)
    add_to(total, sidecars)
    raise_to(total, peak)
    whole_pod = (spec.get("resources") or {}).get("requests")
    if whole_pod:
        total.update(amounts(whole_pod))
    add_to(total, amounts(spec.get("overhead")))
    return total


def host_ports(spec: Obj) -> tuple[HostPort, ...]:
    sidecars = [c for c in spec.get("initContainers") or () if c.get("restartPolicy") == "Always"]
    return tuple(
        (port.get("hostIP") or "0.0.0.0", port.get("protocol") or "TCP", port["hostPort"])
        for container in [*(spec.get("containers") or ()), *sidecars]
        for port in container.get("ports") or ()
        if port.get("hostPort")
    )


def claim_keys(pod: Obj) -> Iterator[str]:
    """Yield the keys of the pod's claims, including those of ephemeral volumes."""
    for volume in pod["spec"].get("volumes") or ():
        if volume.get("persistentVolumeClaim"):
            yield make_key(namespace(pod), volume["persistentVolumeClaim"]["claimName"])
        elif "ephemeral" in volume:
            yield make_key(namespace(pod), f"{name(pod)}-{volume['name']}")


@define(eq=False)
class PodInfo:
    """A pod and values derived from its spec. `node` is "" until it is bound or assumed."""

    pod: Obj
    key: str
    uid: str
    node: str
    namespace: str
    labels: Mapping[str, str]
    priority: int
    requests: dict[str, int]
    score_cpu: int
    score_memory: int
    ports: tuple[HostPort, ...]
    owner: str
    """The uid of its controller, or "". Pods of the same controller are spread."""
    owner_kind: str = ""
    claims: tuple[str, ...] = ()
    """Keys of its PersistentVolumeClaims."""
    resource_claims: bool = False
    affinity: Obj = field(factory=dict)
    tolerations: Iterable[Obj] = ()
    node_selector: Mapping[str, str] = field(factory=dict)
    spread: tuple[Obj, ...] = ()
    terms: tuple[Term, ...] = ()
    scheduler_name: str = "default-scheduler"
    stopping: bool = False
    nominated: str = ""
    """The node reserved for it, see `Snapshot.nominate`."""
    _shape: bytes = b""
    _chooses: bytes = b""
    _constraints: tuple[tuple[Obj, Choice], ...] | None = None

    @property
    def shape(self) -> bytes:
        """A key shared by pods that fit on the same nodes, ignoring inter-pod affinity."""
        if not self._shape:
            spec = self.pod["spec"]
            signature = [
                self.requests,
                [self.score_cpu, self.score_memory, self.ports],
                self.tolerations,
                self.node_selector,
                self.affinity.get("nodeAffinity"),
                spec.get("nodeName"),
                [c.get("image") for c in spec.get("containers") or ()],
            ]
            self._shape = orjson.dumps(signature, option=orjson.OPT_SORT_KEYS)
        return self._shape

    @property
    def chooses(self) -> bytes:
        """A key shared by pods with the same constraints on node labels, names and taints."""
        if not self._chooses:
            required = (self.affinity.get("nodeAffinity") or {}).get(REQUIRED)
            signature = [self.node_selector, required, self.tolerations]
            self._chooses = orjson.dumps(signature, option=orjson.OPT_SORT_KEYS)
        return self._chooses

    @property
    def constraints(self) -> tuple[tuple[Obj, Choice], ...]:
        """The pod's topology spread constraints, each with the selection of pods to count."""
        if self._constraints is None:
            self._constraints = tuple(
                (rule, Choice(selector_of(rule, self.labels), (self.namespace,), living=True))
                for rule in self.spread
            )
        return self._constraints


def pod_info(pod: Obj) -> PodInfo:
    spec = pod["spec"]
    for_score = pod_requests(pod, cpu_min=SCORE_CPU_MIN, memory_min=SCORE_MEMORY_MIN)
    owner = controller_of(pod)
    info = PodInfo(
        pod=pod,
        key=key(pod),
        uid=uid(pod),
        node=spec.get("nodeName") or "",
        namespace=namespace(pod),
        labels=pod["metadata"].get("labels") or {},
        priority=spec.get("priority") or 0,
        requests={r: n for r, n in pod_requests(pod).items() if n},
        score_cpu=for_score.get("cpu", 0),
        score_memory=for_score.get("memory", 0),
        ports=host_ports(spec),
        owner=owner["uid"] if owner else "",
        owner_kind=owner["kind"] if owner else "",
        affinity=spec.get("affinity") or {},
        tolerations=tuple(spec.get("tolerations") or ()),
        node_selector=spec.get("nodeSelector") or {},
        spread=tuple(spec.get("topologySpreadConstraints") or ()),
        claims=tuple(claim_keys(pod)) if spec.get("volumes") else (),
        resource_claims=bool(spec.get("resourceClaims")),
        scheduler_name=spec.get("schedulerName") or "default-scheduler",
        stopping=deleting(pod),
    )
    if info.affinity:
        info.terms = read_terms(info)
    return info
