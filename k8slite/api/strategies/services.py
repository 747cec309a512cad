"""Services: keeps addresses and node ports, unless the new type does not use them."""

from __future__ import annotations

from k8slite.api.defaults.core import externally_accessible
from k8slite.api.meta import Obj, copy


def create_service(o: Obj) -> None:
    spec = o["spec"]
    if spec.get("clusterIP") and not spec.get("clusterIPs"):
        spec["clusterIPs"] = [spec["clusterIP"]]
    _drop_by_type(spec)


def _drop_by_type(spec: Obj) -> None:
    """Drop fields set by defaults that the Service's type does not use."""
    if spec.get("type") == "ExternalName":
        for field in ("ipFamilies", "ipFamilyPolicy", "internalTrafficPolicy"):
            spec.pop(field, None)


def update_service(new: Obj, old: Obj) -> None:
    """Keep allocated addresses and node ports that the client has left out."""
    spec = new["spec"]
    was = old.get("spec") or {}
    type_ = spec.get("type")
    before = was.get("type")
    if type_ != "ExternalName" and before != "ExternalName":
        _keep_addresses(spec, was)
        for field in ("ipFamilies", "ipFamilyPolicy"):
            if field in was:
                spec.setdefault(field, copy(was[field]))
        if spec.get("ipFamilyPolicy") == "SingleStack":
            for field in ("clusterIPs", "ipFamilies"):
                if spec.get(field) == was.get(field) and len(was.get(field) or ()) == 2:
                    spec[field] = was[field][:1]  # only the policy has changed
    if type_ != "ExternalName" and spec.get("clusterIP") and not spec.get("clusterIPs"):
        spec["clusterIPs"] = [spec["clusterIP"]]
    if _gets_node_ports(spec) and _gets_node_ports(was):
        _keep_node_ports(spec, was)
    if _checks_health(spec) and _checks_health(was) and not spec.get("healthCheckNodePort"):
        spec["healthCheckNodePort"] = was.get("healthCheckNodePort", 0)
    _forget_unused(spec, was)
    _drop_by_type(spec)
    if type_ != "LoadBalancer" and (new.get("status") or {}).get("loadBalancer"):
        new["status"] = {**new["status"], "loadBalancer": {}}


def _keep_addresses(spec: Obj, was: Obj) -> None:
    """Keep `clusterIP` and `clusterIPs` consistent for clients that know only the former."""
    ip = was.get("clusterIP")
    ips = was.get("clusterIPs")
    if not spec.get("clusterIP") and ip:
        spec["clusterIP"] = ip
    if ips and (spec.get("clusterIP") == ip) and not spec.get("clusterIPs"):
        spec["clusterIPs"] = copy(ips)
    elif spec.get("clusterIP") != ip and spec.get("clusterIPs") == ips:
        spec["clusterIPs"] = [spec["clusterIP"]]


_WITH_NODE_PORTS = ("NodePort", "LoadBalancer")


def _gets_node_ports(spec: Obj) -> bool:
    balanced = spec.get("type") == "LoadBalancer"
    return spec.get("type") == "NodePort" or (
        balanced and spec.get("allocateLoadBalancerNodePorts") is not False
    )


def _keep_node_ports(spec: Obj, was: Obj) -> None:
    """Carry over allocated node ports by port name, unless another port now uses them."""
    given = {port.get("name", ""): port.get("nodePort") for port in was.get("ports") or ()}
    ports = spec.get("ports") or ()
    used = {port.get("nodePort") for port in ports}
    for port in ports:
        node_port = given.get(port.get("name", ""))
        if node_port and node_port not in used and not port.get("nodePort"):
            port["nodePort"] = node_port


def _checks_health(spec: Obj) -> bool:
    return spec.get("type") == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local"


def _forget_unused(spec: Obj, was: Obj) -> None:
    """Drop values that only the old Service used, unless the client changed them."""
    type_ = spec.get("type")
    before = was.get("type")

    def forget(*fields: str) -> None:
        for field in fields:
            if spec.get(field) == was.get(field):
                spec.pop(field, None)

    if type_ == "ExternalName" != before:
        forget("clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy")
    if type_ not in _WITH_NODE_PORTS and before in _WITH_NODE_PORTS:
        given = {port.get("nodePort") for port in was.get("ports") or ()} | {None}
        ports = spec.get("ports") or ()
        if all(port.get("nodePort") in given for port in ports):  # none is new
            for port in ports:
                port.pop("nodePort", None)
    if _checks_health(was) and not _checks_health(spec):
        forget("healthCheckNodePort")
    if before == "LoadBalancer" != type_:
        forget("allocateLoadBalancerNodePorts", "loadBalancerClass")
    if externally_accessible(was) and not externally_accessible(spec):
        forget("externalTrafficPolicy")
