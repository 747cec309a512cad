"""The downward API: values of `fieldRef` and `resourceFieldRef`. Pure."""

from __future__ import annotations

import re
from decimal import ROUND_CEILING
from typing import Any

import attrs

from k8slite.api.meta import Obj
from k8slite.api.values.quantity import parse
from k8slite.kubelet.pods import all_containers, pod_addresses
from k8slite.kubelet.runtime.interface import ConfigFailure

SUBSCRIPT = re.compile(r"metadata\.(labels|annotations)\['(.*)'\]")


@attrs.frozen
class NodeFacts:
    """The node's addresses and allocatable resources, for the downward API."""

    name: str
    ips: tuple[str, ...]
    allocatable: dict[str, str] = attrs.field(factory=dict)
    pod_cidr: str = ""
    """The node's pod CIDRs."""


def field_value(pod: Obj, path: str, node: NodeFacts, pod_ip: str) -> str:
    """Resolve a downward API field path. Raises ConfigFailure if it is unsupported."""
    meta = pod["metadata"]
    addresses = pod_addresses(pod, pod_ip, node.ips, node.pod_cidr)
    simple: dict[str, Any] = {
        "metadata.name": meta["name"],
        "metadata.namespace": meta["namespace"],
        "metadata.uid": meta["uid"],
        "spec.nodeName": node.name,
        "spec.serviceAccountName": pod["spec"].get("serviceAccountName", ""),
        "status.hostIP": node.ips[0],
        "status.hostIPs": ",".join(node.ips),
        "status.podIP": addresses[0] if addresses else "",
        "status.podIPs": ",".join(addresses),
    }
    if path in simple:
        return str(simple[path])
    if path in ("metadata.labels", "metadata.annotations"):
        entries = sorted((meta.get(path.partition(".")[2]) or {}).items())
        return "\n".join(f"{key}={_quote(text)}" for key, text in entries)
    match = SUBSCRIPT.fullmatch(path)
    if match is None:
        raise ConfigFailure(f"unsupported fieldPath: {path}")
    return str((meta.get(match[1]) or {}).get(match[2], ""))


def _quote(text: str) -> str:
    """Quote a label or annotation value like Go's strconv.Quote."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return '"' + escaped.replace("\t", "\\t").replace("\r", "\\r") + '"'


def resource_value(pod: Obj, container_name: str, reference: Obj, node: NodeFacts) -> str:
    """Return a limit or request in units of the divisor, rounded up.

    Without a limit, the node's allocatable value is used.
    """
    name = reference.get("containerName") or container_name
    container = next((c for c in all_containers(pod) if c["name"] == name), None)
    if container is None:
        raise ConfigFailure(f"container {name} not found")
    group, _, resource = reference["resource"].partition(".")
    found = (container.get("resources") or {}).get(group, {}).get(resource)
    if found is None and group == "limits":
        found = node.allocatable.get(resource)
    divisor = reference.get("divisor") or "0"
    if parse(str(divisor)) == 0:
        divisor = "1"
    amount = parse(str(found or "0")) / parse(str(divisor))
    return str(int(amount.to_integral_value(ROUND_CEILING)))


def cpu_shares(milli: int) -> int:
    """Return the kernel's CPU shares for a request in millicores."""
    return max(2, min(262144, milli * 1024 // 1000)) if milli else 2
