"""Validates Services and Endpoints."""

from __future__ import annotations

from typing import Any

from k8slite.api.defaults.core import externally_accessible
from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from k8slite.api.validation.common import (
    Errors,
    check_all,
    one_of,
    port_number,
    port_number_or_name,
    required_one_of,
    unique,
    with_repeats,
)
from k8slite.api.validation.ips import (
    check_ip,
    check_range,
    family,
    one_family_each,
    parse_ip,
)
from k8slite.api.validation.objectmeta import IMMUTABLE, validate_labels
from k8slite.api.values import names

_TYPES = ("ClusterIP", "ExternalName", "LoadBalancer", "NodePort")
PROTOCOLS = ("SCTP", "TCP", "UDP")
_NOT_SET = "may only be used when `type` is 'LoadBalancer'"


_HINTS = "service.kubernetes.io/topology-aware-hints"
_MODE = "service.kubernetes.io/topology-mode"
_SOURCES = "loadBalancerSourceRanges"
_RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"


def validate_service(o: Obj) -> list[FieldError]:
    return _service(o, {})


def _service(o: Obj, old: Obj) -> list[FieldError]:
    """Validate a Service. `old` is {} on creation."""
    errors: Errors = []
    spec = o.get("spec") or {}
    annotations = o["metadata"].get("annotations") or {}
    hints = annotations.get(_HINTS)
    mode = annotations.get(_MODE)
    if None not in (hints, mode) and hints != mode:
        detail = f"must match annotations[{_HINTS}] when both are specified"
        errors.append(invalid_value(f"metadata.annotations[{_MODE}]", mode, detail))
    type_ = spec.get("type", "")
    headless = spec.get("clusterIP") == "None"
    ports = spec.get("ports") or []
    _type_and_ports(spec, type_, headless, ports, errors)
    names_seen: set[str] = set()
    for i, port in enumerate(ports):
        _port(port, len(ports) > 1, names_seen, headless, f"spec.ports[{i}]", errors)
    if spec.get("selector"):
        validate_labels(spec["selector"], "spec.selector", errors)
    affinity = spec.get("sessionAffinity")
    if affinity not in ("ClientIP", "None"):
        at = "spec.sessionAffinity"
        known = ("ClientIP", "None")
        errors.append(not_supported(at, affinity, known) if affinity else required(at))
    elif affinity == "ClientIP":
        _affinity_timeout(spec, errors)
    elif spec.get("sessionAffinityConfig") is not None:
        detail = "must not be set when session affinity is None"
        errors.append(forbidden_field("spec.sessionAffinityConfig", detail))
    was = old.get("spec") or {}
    _cluster_ips(spec, was, type_, errors)
    for i, ip in enumerate(spec.get("externalIPs") or ()):
        at = f"spec.externalIPs[{i}]"
        if check_ip(ip, at, errors, was.get("externalIPs") or ()):
            not_special(ip, at, errors)
    required_one_of(type_, _TYPES, "spec.type", errors)
    _node_ports(type_, ports, errors)
    _source_ranges(spec, annotations, old, errors)
    _balancer(spec, type_, errors)
    _policies(spec, type_, errors)
    return errors


def _type_and_ports(
    spec: Obj, type_: str, headless: bool, ports: list[Obj], errors: Errors
) -> None:
    if not ports and not headless and type_ != "ExternalName":
        errors.append(required("spec.ports"))
    if type_ in ("LoadBalancer", "NodePort") and headless:
        detail = f"may not be set to 'None' for {type_} services"
        errors.append(invalid_value("spec.clusterIPs[0]", "None", detail))
    if type_ == "ExternalName":
        if spec.get("clusterIP"):
            detail = "may not be set for ExternalName services"
            errors.append(forbidden_field("spec.clusterIPs", detail))
        external = (spec.get("externalName") or "").removesuffix(".")
        if external:
            check_all(names.check_dns_subdomain(external), "spec.externalName", external, errors)
        else:
            errors.append(required("spec.externalName"))


def _port(
    port: Obj, need_name: bool, seen: set[str], headless: bool, path: str, errors: Errors
) -> None:
    name = port.get("name", "")
    if not name:
        if need_name:
            errors.append(required(f"{path}.name"))
    else:
        check_all(names.check_dns_label(name), f"{path}.name", name, errors)
        unique(name, seen, f"{path}.name", errors)
    port_number(port.get("port", 0), f"{path}.port", errors)
    required_one_of(port.get("protocol"), PROTOCOLS, f"{path}.protocol", errors)
    target = port.get("targetPort", 0)
    port_number_or_name(target, f"{path}.targetPort", errors)
    if port.get("appProtocol") is not None:
        value = port["appProtocol"]
        check_all(names.check_qualified_name(value), f"{path}.appProtocol", value, errors)


def _affinity_timeout(spec: Obj, errors: Errors) -> None:
    client = (spec.get("sessionAffinityConfig") or {}).get("clientIP")
    if client is None or client.get("timeoutSeconds") is None:
        detail = "when session affinity type is ClientIP"
        errors.append(required("spec.sessionAffinityConfig", detail))
        return
    seconds = client["timeoutSeconds"]
    if not 0 < seconds <= 86400:
        at = "spec.sessionAffinityConfig.clientIP.timeoutSeconds"
        errors.append(invalid_value(at, seconds, "must be greater than 0 and less than 86400"))


def _cluster_ips(spec: Obj, was: Obj, type_: str, errors: Errors) -> None:
    families = spec.get("ipFamilies") or []
    policy = spec.get("ipFamilyPolicy")
    for i, name, again in with_repeats(families):
        one_of(name, ("IPv4", "IPv6"), f"spec.ipFamilies[{i}]", errors)
        if again:
            errors.append(duplicate(f"spec.ipFamilies[{i}]", name))
    if policy is not None:
        known = ("PreferDualStack", "RequireDualStack", "SingleStack")
        one_of(policy, known, "spec.ipFamilyPolicy", errors)
    ip = spec.get("clusterIP", "")
    ips = spec.get("clusterIPs") or []
    if type_ == "ExternalName":
        return
    if ips and not ip:
        detail = "must be empty when `clusterIP` is not specified"
        errors.append(invalid_value("spec.clusterIPs", ips, detail))
    elif ips and ips[0] != ip:
        detail = "first value must match `clusterIP`"
        errors.append(invalid_value("spec.clusterIPs", ips, detail))
    if ips != ["None"]:
        _given_ips(ips, was.get("clusterIPs") or [], families, errors)


def _given_ips(ips: list[str], kept: list[str], families: list[str], errors: Errors) -> None:
    at, good = "spec.clusterIPs", True
    for i, value in enumerate(ips):
        if i == 0 and value == "None":
            detail, good = "'None' must be the first and only value", False
            errors.append(invalid_value(at, ips, detail))
        else:
            good &= check_ip(value, f"{at}[{i}]", errors, kept)
    if len(ips) > 2:
        errors.append(invalid_value(at, ips, "may only hold up to 2 values"))
    if not good:
        return
    if len(ips) > 1 and not one_family_each(ips[:2]):
        detail = "may specify no more than one IP for each IP family"
        errors.append(invalid_value(at, ips, detail))
    for i, (value, wanted) in enumerate(zip(ips, families, strict=False)):
        if wanted in ("IPv4", "IPv6") and family(value) != int(wanted[-1]):
            detail = f"expected an {wanted} value as indicated by `ipFamilies[{i}]`"
            errors.append(invalid_value(f"{at}[{i}]", value, detail))


def _node_ports(type_: str, ports: list[Obj], errors: Errors) -> None:
    if type_ == "ClusterIP":
        for i, port in enumerate(ports):
            if port.get("nodePort"):
                detail = "may not be used when `type` is 'ClusterIP'"
                errors.append(forbidden_field(f"spec.ports[{i}].nodePort", detail))
    seen: set[tuple[Any, Any]] = set()
    for i, port in enumerate(ports):
        key = (port.get("protocol"), port.get("nodePort"))
        if key[1] and key in seen:
            errors.append(duplicate(f"spec.ports[{i}].nodePort", key[1]))
        seen.add(key)
    pairs: set[tuple[Any, Any]] = set()
    for i, port in enumerate(ports):
        pair = (port.get("protocol"), port.get("port"))
        if pair in pairs:
            shown = {
                "Name": "",
                "Protocol": pair[0],
                "AppProtocol": None,
                "Port": pair[1],
                "TargetPort": 0,
                "NodePort": 0,
            }
            errors.append(duplicate(f"spec.ports[{i}]", shown))
        pairs.add(pair)


def _source_ranges(spec: Obj, annotations: dict[str, str], old: Obj, errors: Errors) -> None:
    """Validate the field, or else the old annotation if it is new."""
    ranges = spec.get(_SOURCES) or []
    noted = annotations.get(_RANGES)
    at = "spec.LoadBalancerSourceRanges" if ranges else f"metadata.annotations[{_RANGES}]"
    if not ranges and noted is None:
        return
    if spec.get("type") != "LoadBalancer":
        errors.append(forbidden_field(at, _NOT_SET))
    for i, value in enumerate(ranges):
        kept = [each.strip() for each in (old.get("spec") or {}).get(_SOURCES) or ()]
        check_range(value.strip(), f"{at}[{i}]", errors, kept)
    before = ((old.get("metadata") or {}).get("annotations") or {}).get(_RANGES)
    if not ranges and noted and noted.strip() and noted != before:
        for value in noted.split(","):
            check_range(value.strip(), at, errors)


def _balancer(spec: Obj, type_: str, errors: Errors) -> None:
    if type_ != "LoadBalancer" and spec.get("allocateLoadBalancerNodePorts") is not None:
        errors.append(forbidden_field("spec.allocateLoadBalancerNodePorts", _NOT_SET))
    if type_ == "LoadBalancer" and spec.get("allocateLoadBalancerNodePorts") is None:
        detail = "must be set when `type` is 'LoadBalancer'"
        errors.append(required("spec.allocateLoadBalancerNodePorts", detail))
    class_ = spec.get("loadBalancerClass")
    if class_ is not None:
        if type_ == "LoadBalancer":
            at = "spec.loadBalancerClass"
            check_all(names.check_qualified_name(class_), at, class_, errors)
        else:
            errors.append(forbidden_field("spec.loadBalancerClass", _NOT_SET))


def _policies(spec: Obj, type_: str, errors: Errors) -> None:
    external = spec.get("externalTrafficPolicy")
    internal = spec.get("internalTrafficPolicy")
    if external is not None and not externally_accessible(spec):
        detail = "may only be set for externally-accessible services"
        errors.append(invalid_value("spec.externalTrafficPolicy", external, detail))
    elif external is not None:
        one_of(external, ("Cluster", "Local"), "spec.externalTrafficPolicy", errors)
    health = spec.get("healthCheckNodePort", 0)
    if health and not (type_ == "LoadBalancer" and external == "Local"):
        detail = (
            "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"
        )
        errors.append(invalid_value("spec.healthCheckNodePort", health, detail))
    if internal is not None:
        one_of(internal, ("Cluster", "Local"), "spec.internalTrafficPolicy", errors)
    distribution = spec.get("trafficDistribution")
    if distribution is not None:
        known = ("PreferClose", "PreferSameZone", "PreferSameNode")
        one_of(distribution, known, "spec.trafficDistribution", errors)


_ONCE = "may not change once set"


def validate_service_update(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = new.get("spec") or {}
    was = old.get("spec") or {}
    if "ExternalName" not in (spec.get("type"), was.get("type")):
        headless, before = (s.get("clusterIPs") == ["None"] for s in (spec, was))
        if not (headless and before):
            _kept_ips(spec, was, errors)
        if not headless and not before:
            _kept_families(spec, was, errors)
    value = spec.get("loadBalancerClass")
    balanced = spec.get("type") == was.get("type") == "LoadBalancer"
    if balanced and value != was.get("loadBalancerClass"):
        errors.append(invalid_value("spec.loadBalancerClass", value, _ONCE))
    local = spec.get("externalTrafficPolicy") == was.get("externalTrafficPolicy") == "Local"
    port = spec.get("healthCheckNodePort")
    before_port = was.get("healthCheckNodePort")
    if balanced and local and port != before_port:
        errors.append(forbidden_field("spec.healthCheckNodePort", IMMUTABLE))
    return errors + _service(new, old)


def _kept_ips(spec: Obj, was: Obj, errors: Errors) -> None:
    """Validate an update to a Service's cluster IPs.

    The primary IP cannot change. A secondary one can be added, and removed by the policy.
    """
    at = "spec.clusterIPs"
    now = spec.get("clusterIPs") or []
    before = was.get("clusterIPs") or []
    if before and not now:
        detail = "primary clusterIP can not be unset"
        errors.append(invalid_value(f"{at}[0]", None, detail))
    kept = len(before) if len(before) == len(now) else min(1, len(before), len(now))
    for i in range(kept):
        if now[i] != before[i]:
            errors.append(invalid_value(f"{at}[{i}]", now, _ONCE))
    _released(spec, len(before) > len(now) == 1, "clusterIP", errors)


def _kept_families(spec: Obj, was: Obj, errors: Errors) -> None:
    now = spec.get("ipFamilies") or []
    before = was.get("ipFamilies") or []
    kept = len(before) if len(before) == len(now) else min(1, len(before), len(now))
    for i in range(kept):
        if now[i] != before[i]:
            shown = now if len(before) == len(now) else spec.get("clusterIPs") or None
            errors.append(invalid_value("spec.ipFamilies[0]", shown, _ONCE))
    _released(spec, len(before) > len(now) == 1, "ipFamily", errors)


def _released(spec: Obj, released: bool, what: str, errors: Errors) -> None:
    policy = spec.get("ipFamilyPolicy")
    if released and policy != "SingleStack":
        detail = f"must be set to 'SingleStack' when releasing the secondary {what}"
        errors.append(invalid_value("spec.ipFamilyPolicy", policy, detail))


def validate_endpoints(o: Obj) -> list[FieldError]:
    errors: Errors = []
    for i, subset in enumerate(o.get("subsets") or ()):
        at = f"subsets[{i}]"
        ports = subset.get("ports") or []
        if not subset.get("addresses") and not subset.get("notReadyAddresses"):
            detail = "must specify `addresses` or `notReadyAddresses`"
            errors.append(required(at, detail))
        for field in ("addresses", "notReadyAddresses"):
            for j, address in enumerate(subset.get(field) or ()):
                _endpoint_address(address, f"{at}.{field}[{j}]", errors)
        for j, port in enumerate(ports):
            _endpoint_port(port, len(ports) > 1, f"{at}.ports[{j}]", errors)
    return errors


def _endpoint_address(address: Obj, path: str, errors: Errors) -> None:
    ip = address.get("ip", "")
    check_ip(ip, f"{path}.ip", errors)
    if address.get("hostname"):
        value = address["hostname"]
        check_all(names.check_dns_label(value), f"{path}.hostname", value, errors)
    if address.get("nodeName") is not None:
        value = address["nodeName"]
        check_all(names.check_dns_subdomain(value), f"{path}.nodeName", value, errors)
    not_special(ip, f"{path}.ip", errors)


def not_special(ip: str, path: str, errors: Errors) -> None:
    """Reject loopback and link-local addresses, which have another meaning on each node."""
    parsed = parse_ip(ip)
    if parsed is None:
        errors.append(invalid_value(path, ip, "must be a valid IP address"))
        return
    if parsed.is_unspecified:
        errors.append(invalid_value(path, ip, f"may not be unspecified ({ip})"))
    if parsed.is_loopback:
        shown = "may not be in the loopback range (127.0.0.0/8, ::1/128)"
        errors.append(invalid_value(path, ip, shown))
    if parsed.is_link_local:
        shown = "may not be in the link-local range (169.254.0.0/16, fe80::/10)"
        errors.append(invalid_value(path, ip, shown))
    if parsed.is_multicast and parsed.is_link_local:
        shown = "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)"
        errors.append(invalid_value(path, ip, shown))


def _endpoint_port(port: Obj, need_name: bool, path: str, errors: Errors) -> None:
    name = port.get("name", "")
    if need_name and not name:
        errors.append(required(f"{path}.name"))
    elif name:
        check_all(names.check_dns_label(name), f"{path}.name", name, errors)
    port_number(port.get("port", 0), f"{path}.port", errors)
    required_one_of(port.get("protocol"), PROTOCOLS, f"{path}.protocol", errors)
    if port.get("appProtocol") is not None:
        value = port["appProtocol"]
        check_all(names.check_qualified_name(value), f"{path}.appProtocol", value, errors)


def validate_endpoints_update(new: Obj, old: Obj) -> list[FieldError]:
    same = new.get("subsets") == old.get("subsets")  # unchanged values remain valid
    return [] if same else validate_endpoints(new)
