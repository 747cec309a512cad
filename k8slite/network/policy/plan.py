"""What NetworkPolicies allow for each pod of a node. Pure.

As in Kubernetes, a pod accepts everything in a direction for which no policy selects it. Otherwise
only what one of its policies allows. Replies always pass, and so does traffic of the pod's own
node, which probes need. Pods with hostNetwork are neither selected nor matched as peers. Each IP
family has its own plan.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from k8slite.api.meta import Obj
from k8slite.api.selectors import LabelSelector, from_object

INGRESS: Final = "Ingress"
EGRESS: Final = "Egress"
TERMINAL: Final = ("Succeeded", "Failed")


class PodView(NamedTuple):
    """The parts of a pod that policies depend on. `ports` holds numbers by (name, protocol)."""

    namespace: str
    ip: str
    node: str
    labels: Mapping[str, str]
    ports: Mapping[tuple[str, str], int]


class Peers(NamedTuple):
    """Peers of a rule: an address range, or pods. Neither means everybody.

    `selector` identifies the selection of pods, `ips` are their sorted addresses.
    """

    cidr: str = ""
    except_: tuple[str, ...] = ()
    selector: str = ""
    ips: tuple[str, ...] = ()


class Ports(NamedTuple):
    """The ports of one protocol that a rule allows.

    `ranges` holds (first, last) pairs, and is empty for all ports. For a named port, `named` holds
    the peers' sorted (address, number) pairs and `name` identifies that set.
    """

    protocol: str
    ranges: tuple[tuple[int, int], ...] = ()
    name: str = ""
    named: tuple[tuple[str, int], ...] = ()


class Allowed(NamedTuple):
    """Allows any of `peers` on any of `ports`, or on all ports and protocols if that is None."""

    peers: tuple[Peers, ...]
    ports: tuple[Ports, ...] | None


class Plan(NamedTuple):
    """Allowed traffic by address of a local pod. Only contains restricted pods."""

    ingress: dict[str, tuple[Allowed, ...]]
    egress: dict[str, tuple[Allowed, ...]]


def view_of_pod(pod: Obj, family: str = "IPv4") -> PodView | None:
    """Extract the fields of a pod that network policies depend on.

    None for a pod without its own address in this IP family.
    """
    spec = pod["spec"]
    status = pod.get("status") or {}
    metadata = pod["metadata"]
    ips = [each["ip"] for each in status.get("podIPs") or [{"ip": status.get("podIP") or ""}]]
    ip = next((ip for ip in ips if ip and is_of(family, ip)), "")
    if spec.get("hostNetwork") or status.get("phase") in TERMINAL or not ip:
        return None
    ports: dict[tuple[str, str], int] = {}
    containers = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    for container in containers:
        for port in container.get("ports") or ():
            if port.get("name"):
                key = (port["name"], port.get("protocol") or "TCP")
                ports.setdefault(key, port["containerPort"])
    labels = metadata.get("labels") or {}
    return PodView(metadata["namespace"], ip, spec.get("nodeName") or "", labels, ports)


def is_of(family: str, address: str) -> bool:
    return (":" in address) == (family == "IPv6")


def make_plan(
    policies: Iterable[Obj],
    pods: Iterable[PodView],
    namespaces: Iterable[Obj],
    node: str,
    family: str = "IPv4",
) -> Plan:
    """Return the plan for the pods of `node`.

    `pods` holds those of all nodes, in this IP family.
    """
    return _Planner(list(pods), namespaces, node, family).plan(policies)


class _Planner:
    def __init__(
        self, pods: Sequence[PodView], namespaces: Iterable[Obj], node: str, family: str
    ) -> None:
        self._family = family
        self._by_namespace: dict[str, list[PodView]] = {}
        for pod in pods:
            self._by_namespace.setdefault(pod.namespace, []).append(pod)
        self._namespaces = {
            one["metadata"]["name"]: one["metadata"].get("labels") or {} for one in namespaces
        }
        self._node = node
        self._known: dict[tuple[str, str, str], list[PodView]] = {}

    def plan(self, policies: Iterable[Obj]) -> Plan:
        ingress: dict[str, list[Allowed]] = {}
        egress: dict[str, list[Allowed]] = {}
        ordered = sorted(
            policies, key=lambda p: (p["metadata"]["namespace"], p["metadata"]["name"])
        )
        for policy in ordered:
            spec, namespace = policy["spec"], policy["metadata"]["namespace"]
            selector = from_object(spec.get("podSelector") or {})
            own = [
                pod
                for pod in self._by_namespace.get(namespace, ())
                if pod.node == self._node and selector.matches(pod.labels)
            ]
            if not own:
                continue
            types = spec.get("policyTypes") or _default_types(spec)
            for pod in own:
                if INGRESS in types:
                    rules = ingress.setdefault(pod.ip, [])
                    rules += self._ingress(namespace, spec.get("ingress") or (), pod)
            if EGRESS in types:
                allowed = self._egress(namespace, spec.get("egress") or ())
                for pod in own:
                    egress.setdefault(pod.ip, []).extend(allowed)
        return Plan(_sorted(ingress), _sorted(egress))

    def _ingress(self, namespace: str, rules: Iterable[Obj], pod: PodView) -> list[Allowed]:
        found = []
        for rule in rules:
            peers = self._peers(namespace, rule.get("from") or ())
            wanted = rule.get("ports") or ()
            ports = [_ports_of(port, [pod]) for port in wanted]
            kept = tuple(_anonymous(port) for port in ports if port is not None)
            if kept or not wanted:
                found.append(Allowed(peers, kept if wanted else None))
        return found

    def _egress(self, namespace: str, rules: Iterable[Obj]) -> list[Allowed]:
        found = []
        for rule in rules:
            to = rule.get("to") or ()
            peers = self._peers(namespace, to)
            wanted = rule.get("ports") or ()
            targets = self._targets(namespace, to)
            ports = [_ports_of(port, targets) for port in wanted]
            kept = tuple(port for port in ports if port is not None)
            if kept or not wanted:
                found.append(Allowed(peers, kept if wanted else None))
        return found

    def _targets(self, namespace: str, to: Iterable[Obj]) -> list[PodView]:
        """Return the possible destination pods of a rule, to resolve named ports.

        These also apply to pods in an allowed address range.
        """
        found: dict[str, PodView] = {}
        for peer in to or ({"namespaceSelector": {}},):
            block = peer.get("ipBlock")
            pods = self._in_block(block) if block else self._pods_of(namespace, peer)[1]
            found |= {pod.ip: pod for pod in pods}
        return [found[ip] for ip in sorted(found)]

    def _in_block(self, block: Obj) -> list[PodView]:
        network = ipaddress.ip_network(block["cidr"], strict=False)
        but = [ipaddress.ip_network(each, strict=False) for each in block.get("except") or ()]
        return [
            pod
            for pods in self._by_namespace.values()
            for pod in pods
            if (address := ipaddress.ip_address(pod.ip)) in network
            and not any(address in each for each in but)
        ]

    def _peers(self, namespace: str, peers: Iterable[Obj]) -> tuple[Peers, ...]:
        found = []
        for peer in peers:
            block = peer.get("ipBlock")
            if block is None:
                selector, pods = self._pods_of(namespace, peer)
                ips = tuple(sorted({pod.ip for pod in pods}))
                found.append(Peers(selector=selector, ips=ips))
            elif is_of(self._family, block["cidr"]):
                found.append(Peers(block["cidr"], tuple(block.get("except") or ())))
            else:
                found.append(Peers(selector="nobody"))
        return tuple(found) or (Peers(),)

    def _pods_of(self, namespace: str, peer: Obj) -> tuple[str, list[PodView]]:
        """Return an identifier for a peer's selection, and the pods that it selects."""
        of_namespaces = peer.get("namespaceSelector")
        of_pods = peer.get("podSelector")
        pods = from_object(of_pods or {})
        where = str(from_object(of_namespaces)) if of_namespaces is not None else ""
        home = namespace if of_namespaces is None else ""
        key = (home, where, str(pods))
        known = self._known.get(key)
        if known is None:
            names = [home] if home else self._matching(from_object(of_namespaces))
            known = [
                pod
                for name in names
                for pod in self._by_namespace.get(name, ())
                if pods.matches(pod.labels)
            ]
            self._known[key] = known
        return "|".join(key), known

    def _matching(self, selector: LabelSelector) -> list[str]:
        return [name for name, labels in self._namespaces.items() if selector.matches(labels)]


def _default_types(spec: Mapping[str, Any]) -> list[str]:
    return [INGRESS, EGRESS] if spec.get("egress") else [INGRESS]


def _sorted(rules: dict[str, list[Allowed]]) -> dict[str, tuple[Allowed, ...]]:
    return {ip: tuple(dict.fromkeys(rules[ip])) for ip in sorted(rules)}


def _ports_of(port: Obj, targets: Sequence[PodView]) -> Ports | None:
    """Return one entry of `ports`, or None if no pod has a port with this name."""
    protocol = port.get("protocol") or "TCP"
    number = port.get("port")
    if number is None:
        return Ports(protocol)
    if isinstance(number, int):
        return Ports(protocol, ((number, port.get("endPort") or number),))
    named = [(pod.ip, pod.ports.get((number, protocol), 0)) for pod in targets]
    found = tuple((ip, there) for ip, there in named if there)
    return Ports(protocol, (), number, found) if found else None


def _anonymous(port: Ports) -> Ports:
    """Replace a named port by its number, if there is only one pod."""
    if not port.name:
        return port
    ((_, number),) = port.named
    return Ports(port.protocol, ((number, number),))
