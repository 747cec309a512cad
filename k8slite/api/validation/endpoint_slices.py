"""Validates EndpointSlices, which have at most 1000 endpoints."""

from __future__ import annotations

from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    invalid_value,
    required,
    too_many,
)
from k8slite.api.validation.common import Errors, check_all, one_of, required_one_of, unique
from k8slite.api.validation.ips import check_ip, family
from k8slite.api.validation.objectmeta import IMMUTABLE
from k8slite.api.validation.services import PROTOCOLS, not_special
from k8slite.api.values import names

_MOST_ADDRESSES, _MOST_ENDPOINTS, _MOST_PORTS = 100, 1000, 20000
_MOST_HINTS = 8


def validate_endpoint_slice(o: Obj) -> list[FieldError]:
    errors: Errors = []
    type_ = o.get("addressType", "")
    endpoints = o.get("endpoints") or []
    required_one_of(type_, ("FQDN", "IPv4", "IPv6"), "addressType", errors)
    if len(endpoints) > _MOST_ENDPOINTS:
        errors.append(too_many("endpoints", len(endpoints), _MOST_ENDPOINTS))
        endpoints = []
    for i, endpoint in enumerate(endpoints):
        _endpoint(endpoint, type_, f"endpoints[{i}]", errors)
    _ports(o.get("ports") or [], errors)
    return errors


def _endpoint(endpoint: Obj, type_: str, path: str, errors: Errors) -> None:
    addresses = endpoint.get("addresses") or []
    if not addresses:
        errors.append(required(f"{path}.addresses", "must contain at least 1 address"))
    elif len(addresses) > _MOST_ADDRESSES:
        errors.append(too_many(f"{path}.addresses", len(addresses), _MOST_ADDRESSES))
    for i, address in enumerate(addresses):
        _address(address, type_, f"{path}.addresses", i, errors)
    if endpoint.get("nodeName") is not None:
        value = endpoint["nodeName"]
        check_all(names.check_dns_subdomain(value), f"{path}.nodeName", value, errors)
    if endpoint.get("hostname") is not None:
        value = endpoint["hostname"]
        check_all(names.check_dns_label(value), f"{path}.hostname", value, errors)
    hints = endpoint.get("hints") or {}
    at = f"{path}.hints"
    if _hints(hints.get("forZones") or [], f"{at}.forZones", names.check_label_value, errors):
        _hints(hints.get("forNodes") or [], f"{at}.forNodes", names.check_dns_subdomain, errors)


def _address(address: str, type_: str, path: str, i: int, errors: Errors) -> None:
    at = f"{path}[{i}]"
    if type_ == "FQDN":
        check_all(names.check_dns_subdomain(address), at, address, errors)
    elif type_ in ("IPv4", "IPv6") and check_ip(address, at, errors, canonical=type_ == "IPv6"):
        if family(address) != int(type_[-1]):
            errors.append(invalid_value(path, address, f"must be an {type_} address"))
        not_special(address, at, errors)


def _hints(items: list[Obj], path: str, check: names.Check, errors: Errors) -> bool:
    """Validate a list of topology hints.

    Returns False if there are too many, so that other errors about hints are omitted.
    """
    if len(items) > _MOST_HINTS:
        errors.append(too_many(path, len(items), _MOST_HINTS))
        return False
    seen: set[str] = set()
    for i, item in enumerate(items):
        name = item.get("name", "")
        at = f"{path}[{i}].name"
        unique(name, seen, at, errors)
        check_all(check(name), at, name, errors)
    return True


def _ports(ports: list[Obj], errors: Errors) -> None:
    if len(ports) > _MOST_PORTS:
        errors.append(too_many("ports", len(ports), _MOST_PORTS))
        return
    seen: set[str] = set()
    for i, port in enumerate(ports):
        at = f"ports[{i}]"
        name = port.get("name", "")
        if name:
            check_all(names.check_dns_label(name), f"{at}.name", name, errors)
        unique(name, seen, f"{at}.name", errors)
        one_of(port.get("protocol"), PROTOCOLS, f"{at}.protocol", errors)
        if port.get("appProtocol") is not None:
            value = port["appProtocol"]
            check_all(names.check_qualified_name(value), f"{at}.appProtocol", value, errors)


def validate_endpoint_slice_update(new: Obj, old: Obj) -> list[FieldError]:
    same = new.get("endpoints") == old.get("endpoints")  # unchanged values remain valid
    errors = validate_endpoint_slice({**new, "endpoints": []} if same else new)
    if new.get("addressType") != old.get("addressType"):
        errors.append(invalid_value("addressType", new.get("addressType"), IMMUTABLE))
    return errors
