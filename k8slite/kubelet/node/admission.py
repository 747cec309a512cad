"""Checks whether a pod bound to this node can run here. Pure.

The scheduler's check is not enough: anyone may bind pods, and resources may have become scarce
since. Reasons and messages are the kubelet's.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from k8slite.api.helpers.node_affinity import allows
from k8slite.api.helpers.qos import BEST_EFFORT, qos_class
from k8slite.api.helpers.quota import pod_total
from k8slite.api.helpers.taints import tolerates
from k8slite.api.meta import Obj
from k8slite.api.values.quantity import milli_value, value
from k8slite.kubelet.eviction.ranking import is_critical
from k8slite.kubelet.node.apparmor import wants_profile
from k8slite.kubelet.pods import all_containers, is_static

MEMORY_PRESSURE: Final = "MemoryPressure"
MEMORY_TAINT: Final = {"key": "node.kubernetes.io/memory-pressure", "effect": "NoSchedule"}
SAFE_SYSCTLS: Final = frozenset(
    {
        "kernel.shm_rmid_forced",
        "net.ipv4.ip_local_port_range",
        "net.ipv4.ip_local_reserved_ports",
        "net.ipv4.ip_unprivileged_port_start",
        "net.ipv4.ping_group_range",
        "net.ipv4.tcp_fin_timeout",
        "net.ipv4.tcp_keepalive_intvl",
        "net.ipv4.tcp_keepalive_probes",
        "net.ipv4.tcp_keepalive_time",
        "net.ipv4.tcp_rmem",
        "net.ipv4.tcp_syncookies",
        "net.ipv4.tcp_wmem",
    }
)
"""Sysctls that pods may set without being on an allowlist."""


class Rejection(NamedTuple):
    """Reason and message for the status of the pod, which then is Failed."""

    reason: str
    message: str


def admit(
    pod: Obj,
    others: Iterable[Obj],
    *,
    allocatable: Mapping[str, str],
    conditions: Iterable[str],
    node: Obj | None = None,
    apparmor: bool = True,
) -> Rejection | None:
    """Return why the node must reject a pod, or None to admit it.

    `others` are the running and starting pods. `conditions` are the node conditions that are true,
    such as MemoryPressure. `node` is the Node, if known, and `apparmor` says whether the host
    supports AppArmor.
    """
    system = (pod["spec"].get("os") or {}).get("name") or "linux"
    if system != "linux":
        why = "Failed to admit pod as the OS field doesn't match node OS"
        return Rejection("PodOSNotSupported", why)
    forbidden = forbidden_sysctl(pod)
    if forbidden is not None:
        return forbidden
    if not apparmor and wants_profile(pod):
        return Rejection("AppArmor", "Cannot enforce AppArmor: AppArmor is not enabled on the host")
    pressed = sorted(conditions)
    if pressed and not is_critical(pod) and not _endures(pod, pressed):
        return Rejection("Evicted", f"The node had condition: [{' '.join(pressed)}]. ")
    known = list(others)
    free = int(value(str(allocatable.get("pods", "0"))))
    short: Shortage | None = Shortage("pods", (1, len(known), free))
    if len(known) + 1 <= free:
        short = out_of_resource(pod, known, allocatable)
    if short is not None:
        return Rejection(f"OutOf{short.resource}", short.message)
    return unfit(pod, known, node)


def unfit(pod: Obj, others: Iterable[Obj], node: Obj | None) -> Rejection | None:
    """Repeat the scheduler's checks, for pods that were bound without it."""
    if node is not None:
        meta = node["metadata"]
        if not allows(pod["spec"], meta.get("labels") or {}, meta["name"]):
            return _failed("NodeAffinity", "node(s) didn't match Pod's node affinity/selector")
    ports = _node_ports(pod)
    if any(_collide(mine, theirs) for o in others for theirs in _node_ports(o) for mine in ports):
        why = "node(s) didn't have free ports for the requested pod ports"
        return _failed("NodePorts", why)
    for taint in (node or {}).get("spec", {}).get("taints") or ():
        borne = any(tolerates(each, taint) for each in pod["spec"].get("tolerations") or ())
        if taint["effect"] == "NoExecute" and not borne and not is_static(pod):
            return _failed("TaintToleration", "node(s) had taints that the pod didn't tolerate")
    return None


def depends_on_node(rejection: Rejection) -> bool:
    """Return whether a newer version of the Node could change the result."""
    return rejection.reason in ("NodeAffinity", "TaintToleration")


def _failed(predicate: str, why: str) -> Rejection:
    return Rejection(predicate, f"Predicate {predicate} failed: {why}")


def _node_ports(pod: Obj) -> list[tuple[str, str, int]]:
    """IP address, protocol and number of the pod's host ports."""
    return [
        (port.get("hostIP") or "0.0.0.0", port.get("protocol") or "TCP", port["hostPort"])
        for container in all_containers(pod)
        for port in container.get("ports") or ()
        if port.get("hostPort")
    ]


def _collide(one: tuple[str, str, int], other: tuple[str, str, int]) -> bool:
    return one[1:] == other[1:] and (one[0] == other[0] or "0.0.0.0" in (one[0], other[0]))


def forbidden_sysctl(pod: Obj) -> Rejection | None:
    """Reject a pod whose sysctls are unsafe or not namespaced. Returns None if all are allowed."""
    context = pod["spec"].get("securityContext") or {}
    for entry in context.get("sysctls") or ():
        name = entry["name"].replace("/", ".")
        if name not in SAFE_SYSCTLS:
            why = "not allowlisted"
        elif name.startswith("net.") and pod["spec"].get("hostNetwork"):
            why = "not allowed with host net enabled"
        elif name.startswith("kernel.") and pod["spec"].get("hostIPC"):
            why = "not allowed with host ipc enabled"
        else:
            continue
        return Rejection("SysctlForbidden", f'forbidden sysctl: "{name}" {why}')
    return None


class Shortage(NamedTuple):
    """A resource that a node has too little of.

    `amounts` is (requested, used, capacity), with CPU in millicores.
    """

    resource: str
    amounts: tuple[int, int, int]

    @property
    def message(self) -> str:
        asked, taken, capacity = self.amounts
        return (
            f"Node didn't have enough resource: {self.resource}, requested: {asked}, "
            f"used: {taken}, capacity: {capacity}"
        )


def out_of_resource(
    pod: Obj, others: Iterable[Obj], allocatable: Mapping[str, str]
) -> Shortage | None:
    """Return the first resource of which the node has not enough left for the pod."""
    wanted = pod_total(pod["spec"], "requests")
    known = list(others)
    for resource, amount in wanted.items():
        if "/" in resource and resource not in allocatable:
            continue  # not checked: an extended resource unknown to this node
        measure = milli_value if resource == "cpu" else value
        asked = measure(amount)
        capacity = measure(str(allocatable.get(resource, "0")))
        taken = sum(
            measure(pod_total(other["spec"], "requests").get(resource, "0")) for other in known
        )
        if asked and taken + asked > capacity:
            return Shortage(resource, (asked, taken, capacity))
    return None


def _endures(pod: Obj, pressed: list[str]) -> bool:
    """Return whether the pod may start although the node has memory pressure (and no other)."""
    if pressed != [MEMORY_PRESSURE]:
        return False
    if qos_class(pod) != BEST_EFFORT:
        return True
    return any(tolerates(each, MEMORY_TAINT) for each in pod["spec"].get("tolerations") or ())
