"""Validates ServiceCIDRs and IPAddresses."""

from __future__ import annotations

from k8slite.api.encoding.internal_types import internal
from k8slite.api.meta import Obj
from k8slite.api.status import FieldError, invalid_value, required
from k8slite.api.validation.common import Errors, check_all
from k8slite.api.validation.ips import check_range
from k8slite.api.validation.objectmeta import IMMUTABLE
from k8slite.api.values import names


def validate_ip_address(o: Obj) -> list[FieldError]:
    errors: Errors = []
    at = "spec.parentRef"
    parent = (o.get("spec") or {}).get("parentRef")
    if parent is None:
        return [required(at)]
    if parent.get("group"):
        group = parent["group"]
        check_all(names.check_dns_subdomain(group), f"{at}.group", group, errors)
    for field in ("resource", "name", "namespace"):
        value = parent.get(field, "")
        if value:
            check_all(names.check_path_segment(value), f"{at}.{field}", value, errors)
        elif field != "namespace":
            errors.append(required(f"{at}.{field}"))
    return errors


def validate_ip_address_update(new: Obj, old: Obj) -> list[FieldError]:
    now, was = ((o.get("spec") or {}).get("parentRef") for o in (new, old))
    if now == was:
        return []
    return [invalid_value("spec.parentRef", internal("ParentReference", now), IMMUTABLE)]


def validate_service_cidr(o: Obj) -> list[FieldError]:
    errors: Errors = []
    at = "spec.cidrs"
    ranges = (o.get("spec") or {}).get("cidrs") or []
    if not ranges:
        return [required(at, "at least one CIDR required")]
    if len(ranges) > 2:
        return [invalid_value(at, {"CIDRs": ranges}, "may only hold up to 2 values")]
    good = [
        check_range(value, f"{at}[{i}]", errors, canonical=True) for i, value in enumerate(ranges)
    ]
    if len(ranges) == 2 and all(good) and (":" in ranges[0]) is (":" in ranges[1]):
        detail = (
            "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and"
            " 2001:db8::/64"
        )
        errors.append(invalid_value(at, ranges, detail))
    return errors


def validate_service_cidr_update(new: Obj, old: Obj) -> list[FieldError]:
    """Validate a ServiceCIDR update, which may only add a second IP family."""
    now, was = ((o.get("spec") or {}).get("cidrs") or [] for o in (new, old))
    grows = (len(was), len(now)) == (1, 2)
    if len(now) != len(was) and not grows:
        return [invalid_value("spec.cidrs", now, IMMUTABLE)]
    errors = [
        invalid_value(f"spec.cidrs[{i}]", now[i], IMMUTABLE)
        for i, value in enumerate(was)
        if now[i] != value
    ]
    return errors + (validate_service_cidr(new) if grows else [])
