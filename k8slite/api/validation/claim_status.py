"""Validates the status of a ResourceClaim, which the scheduler and device drivers write."""

from __future__ import annotations

import re
from typing import Any

from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    required,
    too_long,
    too_many,
)
from k8slite.api.validation.common import Errors, check_all, required_one_of, unique
from k8slite.api.validation.conditions import validate_conditions
from k8slite.api.validation.devices import (
    binding_conditions,
    configuration,
    known_requests,
    reference,
    references,
)
from k8slite.api.validation.ips import parse_ip
from k8slite.api.validation.objectmeta import IMMUTABLE
from k8slite.api.validation.pods import scheduling
from k8slite.api.validation.pods.volumes import csi_driver_name
from k8slite.api.values import names
from k8slite.api.values.numbers import is_count

_MOST_USERS, _MOST_RESULTS, _MOST_CONFIGURATIONS, _MOST_CONDITIONS = 256, 32, 64, 8
_MOST_IPS = 16
_UUID = re.compile("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_UUID_LENGTH = 36
_PLACE = ("driver", "pool", "device")


def validate_claim_status(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    now = new.get("status") or {}
    was = old.get("status") or {}
    allocation = now.get("allocation")
    before = was.get("allocation")
    users = now.get("reservedFor") or []
    _users(users, errors)
    _devices(now.get("devices") or [], allocation or {}, errors)
    at = "status.reservedFor"
    if users and allocation is None:
        errors.append(forbidden_field(at, "may not be specified when `allocated` is not set"))
    elif new["metadata"].get("deletionTimestamp") and any(
        user not in (was.get("reservedFor") or ()) for user in users
    ):
        detail = (
            "new entries may not be added while `deallocationRequested` or `deletionTimestamp`"
            " are set"
        )
        errors.append(forbidden_field(at, detail))
    if allocation is not None and before is not None:
        if allocation != before:
            errors.append(invalid_value("status.allocation", allocation, IMMUTABLE))
    elif allocation is not None:
        _allocation(allocation, known_requests(new.get("spec") or {}), errors)
    return errors


def _users(users: list[Obj], errors: Errors) -> None:
    if len(users) > _MOST_USERS:
        errors.append(too_many("status.reservedFor", len(users), _MOST_USERS))
        return
    seen: set[str] = set()
    for i, user in enumerate(users):
        at = f"status.reservedFor[{i}]"
        errors += [required(f"{at}.{f}") for f in ("resource", "name", "uid") if not user.get(f)]
        unique(user.get("uid", ""), seen, at, errors)


def _place(device: Obj, path: str, errors: Errors) -> None:
    driver, pool, name = (device.get(field, "") for field in _PLACE)
    csi_driver_name(driver, f"{path}.driver", errors)
    if not pool:
        errors.append(required(f"{path}.pool"))
    for part in pool.split("/") if pool else ():
        check_all(names.check_dns_subdomain(part), f"{path}.pool", part, errors)
    check_all(names.check_dns_label(name), f"{path}.device", name, errors)
    share = device.get("shareID")
    if share is not None and not _UUID.fullmatch(share):
        why = f"error validating uid: invalid UUID length: {len(share)}"
        if len(share) == _UUID_LENGTH:
            why = "uid must be in RFC 4122 normalized form"
        errors.append(invalid_value(f"{path}.shareID", share, why))


def _network(data: Obj, path: str, errors: Errors) -> None:
    for field, most in (("interfaceName", 256), ("hardwareAddress", 128)):
        if len(data.get(field, "").encode()) > most:
            errors.append(too_long(f"{path}.{field}", most))
    ips = data.get("ips") or []
    if len(ips) > _MOST_IPS:
        errors.append(too_many(f"{path}.ips", len(ips), _MOST_IPS))
        return
    for i, text in enumerate(ips):
        host, _, length = text.partition("/")
        address = parse_ip(host)
        if address is None or not is_count(length) or int(length) > address.max_prefixlen:
            why = "must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)"
            errors.append(invalid_value(f"{path}.ips[{i}]", text, why))
        if text in ips[:i]:
            errors.append(duplicate(f"{path}.ips[{i}]", text))


def _devices(devices: list[Obj], allocation: Obj, errors: Errors) -> None:
    given = [
        tuple(result.get(field) for field in _PLACE)
        for result in (allocation.get("devices") or {}).get("results") or ()
    ]
    for i, device in enumerate(devices):
        at = f"status.devices[{i}]"
        place = tuple(device.get(field) for field in _PLACE)
        _place(device, at, errors)
        if place not in given:
            shown = "/".join(str(part or "") for part in place)
            errors.append(invalid_value(at, shown, "must be an allocated device in the claim"))
        conditions = device.get("conditions") or []
        if len(conditions) > _MOST_CONDITIONS:
            errors.append(too_many(f"{at}.conditions", len(conditions), _MOST_CONDITIONS))
        validate_conditions(conditions, f"{at}.conditions", errors)
        _network(device.get("networkData") or {}, f"{at}.networkData", errors)


def _allocation(allocation: Obj, requests: dict[Any, list[Any]], errors: Errors) -> None:
    at = "status.allocation.devices"
    devices = allocation.get("devices") or {}
    results = devices.get("results") or []
    configurations = devices.get("config") or []
    if len(results) > _MOST_RESULTS:
        errors.append(too_many(f"{at}.results", len(results), _MOST_RESULTS))
    for i, result in enumerate(results[:_MOST_RESULTS]):
        where = f"{at}.results[{i}]"
        reference(result.get("request", ""), requests, f"{where}.request", errors)
        _place(result, where, errors)
        binding_conditions(result, where, errors)
    if len(configurations) > _MOST_CONFIGURATIONS:
        errors.append(too_many(f"{at}.config", len(configurations), _MOST_CONFIGURATIONS))
    for i, config in enumerate(configurations[:_MOST_CONFIGURATIONS]):
        where = f"{at}.config[{i}]"
        source = config.get("source", "")
        required_one_of(source, ("FromClaim", "FromClass"), f"{where}.source", errors)
        references(config.get("requests") or [], requests, f"{where}.requests", errors)
        configuration(config, where, errors)
    selector = allocation.get("nodeSelector")
    if selector is not None:
        scheduling.node_selector(selector, "status.allocation.nodeSelector", errors)
