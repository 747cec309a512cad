"""Validates NetworkPolicies, Ingresses and IngressClasses."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import IPv4Network, IPv6Network

from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from k8slite.api.validation.common import (
    Errors,
    check_all,
    domain_prefixed_path,
    label_selector,
    one_of,
    port_number,
    port_number_or_name,
    required_name,
)
from k8slite.api.validation.ips import check_range, is_ip
from k8slite.api.validation.objectmeta import IMMUTABLE
from k8slite.api.values import names

_PROTOCOLS = ("TCP", "UDP", "SCTP")


def validate_network_policy(o: Obj, kept: Collection[str] = ()) -> list[FieldError]:
    """Validate a NetworkPolicy. The old object's CIDRs, given in `kept`, remain valid."""
    errors: Errors = []
    spec = o.get("spec") or {}
    label_selector(spec.get("podSelector") or {}, "spec.podSelector", errors)
    for direction, peers in (("ingress", "from"), ("egress", "to")):
        for i, rule in enumerate(spec.get(direction) or ()):
            at = f"spec.{direction}[{i}]"
            for j, port in enumerate(rule.get("ports") or ()):
                _policy_port(port, f"{at}.ports[{j}]", errors)
            for j, peer in enumerate(rule.get(peers) or ()):
                _policy_peer(peer, kept, f"{at}.{peers}[{j}]", errors)
    types = spec.get("policyTypes") or []
    if len(types) > 2:
        detail = "may not specify more than two policyTypes"
        errors.append(invalid_value("spec.policyTypes", types, detail))
        return errors
    for i, type_ in enumerate(types):
        one_of(type_, ("Ingress", "Egress"), f"spec.policyTypes[{i}]", errors)
    return errors


def _policy_port(port: Obj, path: str, errors: Errors) -> None:
    protocol = port.get("protocol")
    if protocol is not None:
        one_of(protocol, _PROTOCOLS, f"{path}.protocol", errors)
    number = port.get("port")
    end = port.get("endPort")
    at = f"{path}.endPort"
    if isinstance(number, int):
        port_number(number, f"{path}.port", errors)
        if end is not None:
            if end < number:
                errors.append(invalid_value(at, end, "must be greater than or equal to `port`"))
            port_number(end, at, errors)
        return
    if end is not None:
        how = "not specified" if number is None else "non-numeric"
        errors.append(invalid_value(at, end, f"may not be specified when `port` is {how}"))
    if number is not None:
        port_number_or_name(number, f"{path}.port", errors)


def validate_network_policy_update(new: Obj, old: Obj) -> list[FieldError]:
    return validate_network_policy(new, list(_ranges(old.get("spec") or {})))


def _ranges(spec: Obj) -> Iterator[str]:
    for direction, peers in (("ingress", "from"), ("egress", "to")):
        for rule in spec.get(direction) or ():
            for peer in rule.get(peers) or ():
                block = peer.get("ipBlock") or {}
                yield from (block.get("cidr", ""), *(block.get("except") or ()))


def _policy_peer(peer: Obj, kept: Collection[str], path: str, errors: Errors) -> None:
    for field in ("podSelector", "namespaceSelector"):
        if peer.get(field):
            label_selector(peer[field], f"{path}.{field}", errors)
    block = peer.get("ipBlock")
    if block is not None:
        at = f"{path}.ipBlock"
        if not block.get("cidr"):
            errors.append(required(f"{at}.cidr"))
        else:
            whole = check_range(block["cidr"], f"{at}.cidr", errors, kept)
            if whole is not None:
                for i, hole in enumerate(block.get("except") or ()):
                    _hole(hole, whole, kept, f"{at}.except[{i}]", errors)
        if "podSelector" in peer or "namespaceSelector" in peer:
            detail = "may not specify both ipBlock and another peer"
            errors.append(forbidden_field(path, detail))
    elif not ({"podSelector", "namespaceSelector"} & peer.keys()):
        errors.append(required(path, "must specify a peer"))


def _hole(
    text: str, whole: IPv4Network | IPv6Network, kept: Collection[str], path: str, errors: Errors
) -> None:
    part = check_range(text, path, errors, kept)
    if part is None:
        return
    if part.network_address not in whole or part.prefixlen <= whole.prefixlen:
        errors.append(invalid_value(path, text, "must be a strict subset of `cidr`"))


_CLASS = "kubernetes.io/ingress.class"


def validate_new_ingress(o: Obj) -> list[FieldError]:
    errors = validate_ingress(o)
    noted = (o["metadata"].get("annotations") or {}).get(_CLASS)
    class_ = (o.get("spec") or {}).get("ingressClassName")
    if noted is not None and class_ is not None and noted != class_:
        detail = "must match `ingressClassName` when both are specified"
        errors.append(invalid_value(f"annotations.{_CLASS}", noted, detail))
    return errors


def validate_ingress_update(new: Obj, _old: Obj) -> list[FieldError]:
    return validate_ingress(new)


def validate_ingress(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    rules = spec.get("rules") or []
    backend = spec.get("defaultBackend")
    if not rules and backend is None:
        detail = "either `defaultBackend` or `rules` must be specified"
        errors.append(invalid_value("spec", [], detail))
    if backend is not None:
        _backend(backend, "spec.defaultBackend", errors)
    for i, rule in enumerate(rules):
        _ingress_rule(rule, f"spec.rules[{i}]", errors)
    for i, tls in enumerate(spec.get("tls") or ()):
        for j, host in enumerate(tls.get("hosts") or ()):
            check = names.check_wildcard_subdomain if "*" in host else names.check_dns_subdomain
            check_all(check(host), f"spec.tls[{i}].hosts[{j}]", host, errors)
        secret = tls.get("secretName")
        if secret:
            at = f"spec.tls[{i}].secretName"
            check_all(names.check_dns_subdomain(secret), at, secret, errors)
    class_ = spec.get("ingressClassName")
    if class_ is not None:
        check_all(names.check_dns_subdomain(class_), "spec.ingressClassName", class_, errors)
    return errors


def _ingress_rule(rule: Obj, path: str, errors: Errors) -> None:
    host = rule.get("host", "")
    if host:
        if is_ip(host):
            errors.append(
                invalid_value(f"{path}.host", host, "must be a DNS name, not an IP address")
            )
        check = names.check_wildcard_subdomain if "*" in host else names.check_dns_subdomain
        check_all(check(host), f"{path}.host", host, errors)
    http = rule.get("http")
    if http is None:
        return
    if not http.get("paths"):
        errors.append(required(f"{path}.http.paths"))
    for i, item in enumerate(http.get("paths") or ()):
        _ingress_path(item, f"{path}.http.paths[{i}]", errors)


_BAD_IN_PATHS = ("//", "/./", "/../", "%2f", "%2F")


def _ingress_path(item: Obj, path: str, errors: Errors) -> None:
    type_ = item.get("pathType")
    where = item.get("path", "")
    if type_ is None:
        errors.append(required(f"{path}.pathType", "pathType must be specified"))
        return
    at = f"{path}.path"
    if type_ in ("Exact", "Prefix"):
        if not where.startswith("/"):
            errors.append(invalid_value(at, where, "must be an absolute path"))
        for bad in _BAD_IN_PATHS:
            if bad in where:
                errors.append(invalid_value(at, where, f"must not contain '{bad}'"))
        for bad in ("/..", "/."):
            if where.endswith(bad):
                errors.append(invalid_value(at, where, f"cannot end with '{bad}'"))
    elif type_ == "ImplementationSpecific":
        if where and not where.startswith("/"):
            errors.append(invalid_value(at, where, "must be an absolute path"))
    else:
        known = ("Exact", "ImplementationSpecific", "Prefix")
        errors.append(not_supported(f"{path}.pathType", type_, known))
    _backend(item.get("backend") or {}, f"{path}.backend", errors)


def _backend(backend: Obj, path: str, errors: Errors) -> None:
    service = backend.get("service")
    resource = backend.get("resource")
    if service is not None and resource is not None:
        detail = "cannot set both resource and service backends"
        errors.append(invalid_value(path, "", detail))
    elif resource is not None:
        _reference(resource, f"{path}.resource", errors)
    elif service is not None:
        _backend_service(service, path, errors)
    else:
        errors.append(invalid_value(path, "", "resource or service backend is required"))


def _reference(reference: Obj, path: str, errors: Errors) -> None:
    """Validate a reference to an object of any kind."""
    group = reference.get("apiGroup")
    if group is not None:
        check_all(names.check_dns_subdomain(group), f"{path}.apiGroup", group, errors)
    for field in ("kind", "name"):
        value = reference.get(field)
        at = f"{path}.{field}"
        if value:
            check_all(names.check_path_segment(value), at, value, errors)
        else:
            errors.append(required(at))


def _backend_service(service: Obj, path: str, errors: Errors) -> None:
    name = service.get("name", "")
    port = service.get("port") or {}
    required_name(name, names.check_dns_label, f"{path}.service.name", errors)
    if port.get("name") and port.get("number"):
        detail = "cannot set both port name & port number"
        errors.append(invalid_value(path, "", detail))
    elif port.get("name"):
        at = f"{path}.service.port.name"
        check_all(names.check_port_name(port["name"]), at, port["name"], errors)
    elif port.get("number"):
        at = f"{path}.service.port.number"
        check_all(names.check_port_number(port["number"]), at, port["number"], errors)
    else:
        errors.append(required(path, "port name or number is required"))


def validate_ingress_class(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    controller = spec.get("controller", "")
    if controller and len(controller) > 250:
        errors.append(
            FieldError("Too long", "spec.controller", "", "may not be more than 250 bytes")
        )
    domain_prefixed_path(controller, "spec.controller", errors)
    parameters = spec.get("parameters")
    if parameters is None:
        return errors
    at = "spec.parameters"
    _reference(parameters, at, errors)
    scope = parameters.get("scope")
    space = parameters.get("namespace")
    if scope is None:
        errors.append(required(f"{at}.scope"))
    elif scope not in ("Cluster", "Namespace"):
        errors.append(not_supported(f"{at}.scope", scope, ("Cluster", "Namespace")))
    elif scope == "Cluster" and space is not None:
        detail = "`parameters.scope` is set to 'Cluster'"
        errors.append(forbidden_field(f"{at}.namespace", detail))
    elif scope == "Namespace":
        if space is None:
            errors.append(required(f"{at}.namespace", "`parameters.scope` is set to 'Namespace'"))
        else:
            check_all(names.check_dns_label(space), f"{at}.namespace", space, errors)
    return errors


def validate_ingress_class_update(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    now = (new.get("spec") or {}).get("controller")
    was = (old.get("spec") or {}).get("controller")
    if now != was:
        errors.append(invalid_value("spec.controller", now, IMMUTABLE))
    return errors + validate_ingress_class(new)
