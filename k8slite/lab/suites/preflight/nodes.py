"""Gives the nodes of a temporary cluster the labels and the capacity that pods ask for."""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.api.helpers.node_affinity import REQUIRED, allows, matches_term, required_terms
from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object
from k8slite.api.values import quantity
from k8slite.cluster.settings.node_settings import ZONE
from k8slite.kubelet.node.apparmor import wants_profile
from k8slite.lab.objects.templates import Template
from k8slite.lab.suites.preflight.findings import Supply
from k8slite.lab.suites.preflight.host_paths import NodeFiles

HOSTNAME: Final = "kubernetes.io/hostname"
ZONE_KEYS: Final = (ZONE, "failure-domain.beta.kubernetes.io/zone")
SYSTEM: Final = {"kubernetes.io/os": "linux", "beta.kubernetes.io/os": "linux"}
ARCH_KEYS: Final = ("kubernetes.io/arch", "beta.kubernetes.io/arch")
APPARMOR: Final = "container.apparmor.security.beta.kubernetes.io/"
GIB: Final = 2**30
ALLOCATABLE: Final = 0.9
"""The share of a node's capacity that eviction thresholds leave to pods, at least."""


@attrs.frozen(kw_only=True)
class Hardware:
    """The nodes that the flags ask for, on this machine."""

    nodes: int
    zones: int
    may_grow: bool
    """Whether the number of nodes is only a default."""
    architecture: str
    has_apparmor: bool
    files: NodeFiles
    capacity: Mapping[str, float]

    @property
    def labels(self) -> dict[str, str]:
        return {**SYSTEM, **dict.fromkeys(ARCH_KEYS, self.architecture)}

    def default_labels(self, index: int) -> dict[str, str]:
        zone = f"local-{chr(ord('a') + index % self.zones)}"
        return {**self.labels, HOSTNAME: f"node-{index + 1}", ZONE: zone}


@attrs.frozen
class Nodes:
    """The planned nodes, each with all its labels."""

    hardware: Hardware
    labels: Sequence[dict[str, str]]
    capacity: Mapping[str, str]

    def _added(self) -> Iterator[dict[str, str]]:
        for index, labels in enumerate(self.labels):
            yield dict(sorted(labels.items() - self.hardware.default_labels(index).items()))

    @property
    def settings(self) -> int | list[dict[str, Any]]:
        """The field `nodes` of a scenario's `cluster`."""
        nodes = []
        for labels in self._added():
            node = {"name": labels.pop(HOSTNAME, ""), "labels": labels, "capacity": self.capacity}
            nodes.append({key: value for key, value in node.items() if value})
        return nodes if any(nodes) else len(nodes)

    @property
    def supplied(self) -> Iterator[Supply]:
        pairs = [f"{key}={value}" for labels in self._added() for key, value in labels.items()]
        for pair in dict.fromkeys(pairs):
            yield Supply("node label", pair, f"on {pairs.count(pair)} of {len(self.labels)} nodes")
        for name, amount in self.capacity.items():
            yield Supply("node capacity", f"{name}={amount}", "more than this machine has")

    def why_no_room(self, pod: Template) -> tuple[str, str] | None:
        """Return the problem and its remedy, if some replica would never get a node."""
        if _wants_apparmor(pod) and not self.hardware.has_apparmor:
            remedy = "remove its AppArmor annotation or appArmorProfile in an overlay"
            return "asks for an AppArmor profile, but this machine has no AppArmor", remedy
        usable = [node for node in self.labels if allows(pod.spec, node, node[HOSTNAME])]
        if not usable:
            wanted = ", ".join(
                f"{e['key']} {e['operator']} {e.get('values', '')}" for e in _rules(pod)
            )
            remedy = "change the selector in an overlay, or raise --nodes or --zones"
            return f"selects nodes that this cluster cannot have ({wanted})", remedy
        for term in _pod_terms(pod, "podAntiAffinity"):
            key = term["topologyKey"]
            places = len({node.get(key) for node in usable})
            if from_object(term.get("labelSelector")).matches(pod.labels) and (
                key in (HOSTNAME, *ZONE_KEYS) and places < pod.replicas
            ):
                nodes = math.ceil((pod.replicas + 1) * len(self.labels) / places)
                flag = f"--nodes {nodes}" if key == HOSTNAME else f"--zones {pod.replicas}"
                problem = f"needs a different {key} for each of {pod.replicas} replicas"
                return f"{problem}, and its nodes have {places}", f"add {flag}"
        return None


def plan_nodes(pods: Sequence[Template], hardware: Hardware) -> Nodes:
    """Label all nodes alike. Only selectors that contradict each other get separate node pools."""
    pools = _pools(pods, hardware)
    count = hardware.nodes
    if hardware.may_grow:  # a pool in one zone, or on one node, would fail tests for our reasons
        count = max(count, len(pools) * max(2, hardware.zones))
    nodes = [hardware.default_labels(n) | pools[n * len(pools) // count] for n in range(count)]
    rules = [rule for pod in pods for rule in _rules(pod)]
    _rename(nodes, ZONE, [rule for rule in rules if rule["key"] in ZONE_KEYS])
    _rename(nodes, HOSTNAME, [rule for rule in rules if rule["key"] == HOSTNAME])
    keys = [rule["key"] for rule in rules if rule["key"] in ZONE_KEYS]
    for pod in pods:
        spread = pod.spec.get("topologySpreadConstraints") or ()
        terms = [term for term in spread if term["whenUnsatisfiable"] == "DoNotSchedule"]
        keys += [term["topologyKey"] for term in (*terms, *_pod_terms(pod, "podAffinity"))]
        apart = (term["topologyKey"] for term in _pod_terms(pod, "podAntiAffinity"))
        keys += [key for key in apart if key in ZONE_KEYS]
    for node, key in itertools.product(nodes, keys):
        node.setdefault(key, node[ZONE])
    return Nodes(hardware, nodes, dict(_capacity(pods, nodes, hardware)))


def _wants_apparmor(pod: Template) -> bool:
    metadata = pod.owner["spec"].get("template", pod.owner).get("metadata") or {}
    # The API server turns these annotations into fields only when it creates the pod.
    annotations = (metadata.get("annotations") or {}).items()
    profiles = {value for key, value in annotations if key.startswith(APPARMOR)}
    return bool(profiles - {"unconfined"}) or wants_profile({"spec": pod.spec})


def _pod_terms(pod: Template, affinity: str) -> list[Obj]:
    return list(pod.spec.get("affinity", {}).get(affinity, {}).get(REQUIRED) or ())


def _rules(pod: Template) -> list[Obj]:
    """Return node selector expressions that suffice for a pod. Of several terms, one must hold."""
    selector = dict(pod.spec.get("nodeSelector") or {})
    if name := pod.spec.get("nodeName"):
        selector[HOSTNAME] = name
    rules = [{"key": key, "operator": "In", "values": [value]} for key, value in selector.items()]
    terms = [term.get("matchExpressions") or [] for term in required_terms(pod.spec) or ()]
    possible = (term for term in terms if _labels_for([*rules, *term], SYSTEM) is not None)
    return [*rules, *next(possible, terms[0] if terms else [])]


def _pools(pods: Sequence[Template], hardware: Hardware) -> list[dict[str, str]]:
    pools: list[list[Obj]] = [[]]
    for pod in pods:
        rules = [rule for rule in _rules(pod) if rule["key"] not in (HOSTNAME, *ZONE_KEYS)]
        for pool in pools:
            if _labels_for([*pool, *rules], hardware.labels) is not None:
                pool += rules
                break
        else:
            if _labels_for(rules, hardware.labels) is not None:
                pools.append(rules)
    return [_labels_for(pool, hardware.labels) or {} for pool in pools]


def _labels_for(rules: Sequence[Obj], given: Mapping[str, str]) -> dict[str, str] | None:
    """Return the labels to add so that all rules hold, or None if there are no such labels."""
    labels = {}
    for key in dict.fromkeys(rule["key"] for rule in rules):
        term = {"matchExpressions": [rule for rule in rules if rule["key"] == key]}
        if matches_term(term, given, ""):
            continue
        values = [value for rule in term["matchExpressions"] for value in rule.get("values", ())]
        near = [str(abs(int(v) + step)) for v in values if v.isdecimal() for step in (1, -1)]
        fitting = [v for v in (*values, "true", *near) if matches_term(term, {key: v}, "")]
        if key in SYSTEM or not fitting:
            return None
        labels[key] = fitting[0]
    return labels


def _rename(nodes: Sequence[dict[str, str]], key: str, rules: Sequence[Obj]) -> None:
    """Give zones or nodes the names that pods select, so that a pinned pod stays pinned."""
    choices = sorted((rule["values"] for rule in rules if rule["operator"] == "In"), key=len)
    wanted = dict.fromkeys([*(values[0] for values in choices), *itertools.chain(*choices)])
    present = dict.fromkeys(node[key] for node in nodes)
    spare = (name for name in present if name not in wanted)
    names = dict(zip(spare, (name for name in wanted if name not in present), strict=False))
    for node in nodes:
        node[key] = names.get(node[key], node[key])


def _capacity(
    pods: Sequence[Template], nodes: Sequence[dict[str, str]], hardware: Hardware
) -> Iterator[tuple[str, str]]:
    """Yield the resources that would run out during a rollout, or with half of the nodes."""
    needed: dict[str, float] = {}
    for pod in pods:
        usable = sum(allows(pod.spec, node, node[HOSTNAME]) for node in nodes)
        per_node = math.ceil((pod.replicas + 1) / max(1, usable // 2))
        for part in (pod.spec, *pod.containers):
            resources = part.get("resources") or {}
            requests = {**resources.get("limits", {}), **resources.get("requests", {})}
            for name, amount in requests.items():
                needed[name] = needed.get(name, 0) + per_node * float(quantity.parse(amount))
    for name, amount in needed.items():
        if amount > ALLOCATABLE * hardware.capacity.get(name, 0):
            is_count = name == "cpu" or "/" in name
            ample = 2 * amount  # an autoscaler may add pods
            yield name, str(math.ceil(ample)) if is_count else f"{math.ceil(ample / GIB)}Gi"
