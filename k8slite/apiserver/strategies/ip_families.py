"""Determines the IP families of a Service. Pure.

Sets `ipFamilyPolicy` and `ipFamilies` like kube-apiserver, before addresses are allocated. An
existing Service changes between single-stack and dual-stack only if its fields are changed, never
because the cluster's configuration changed.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from k8slite.api.meta import Obj
from k8slite.api.status import FieldError, invalid_value

SINGLE: Final = "SingleStack"
REQUIRED: Final = "RequireDualStack"
OTHER: Final = {"IPv4": "IPv6", "IPv6": "IPv4"}
FIELDS: Final = ("ipFamilyPolicy", "ipFamilies", "clusterIPs")


def family_of(ip: str) -> str:
    return "IPv6" if ":" in ip else "IPv4"


def settle_families(spec: Obj, old: Obj, configured: Sequence[str]) -> list[FieldError]:
    """Set both fields in the spec of a Service that is not an ExternalName. Returns errors.

    `old` is the previous spec, {} for a new Service. `configured` lists the cluster's families, the
    default first.
    """
    ips = [ip for ip in spec.get("clusterIPs") or () if ip != "None"]
    is_free = spec.get("clusterIP") == "None" and not spec.get("selector")
    if old.get("ipFamilyPolicy") == "PreferDualStack" and all(
        spec.get(field) == old.get(field) for field in FIELDS
    ):
        return []
    if not spec.get("ipFamilyPolicy"):
        default = REQUIRED if is_free and not spec.get("ipFamilies") else SINGLE
        spec["ipFamilyPolicy"] = old.get("ipFamilyPolicy") or default
    policy = spec["ipFamilyPolicy"]
    families = [*(spec.get("ipFamilies") or ())]
    errors = []
    for what, count in (("clusterIPs", len(ips)), ("ipFamilies", len(families))):
        if policy == SINGLE and count == 2:
            detail = (
                f"must be RequireDualStack or PreferDualStack when multiple {what} are specified"
            )
            errors.append(invalid_value("spec.ipFamilyPolicy", policy, detail))
    for place, ip in enumerate(ips):
        if place < len(families):
            continue
        if family_of(ip) not in configured:
            detail = f"{family_of(ip)} is not configured on this cluster"
            errors.append(invalid_value(f"spec.clusterIPs[{place}]", ips, detail))
        families.append(family_of(ip))
    if not is_free:
        if policy == REQUIRED and len(configured) < 2:
            detail = "this cluster is not configured for dual-stack services"
            errors.append(invalid_value("spec.ipFamilyPolicy", policy, detail))
        for place, family in enumerate(spec.get("ipFamilies") or ()):
            if family not in configured:
                detail = "not configured on this cluster"
                errors.append(invalid_value(f"spec.ipFamilies[{place}]", family, detail))
    if errors:
        return errors
    families = families or [configured[0]]
    if policy != SINGLE and len(families) == 1 and (is_free or len(configured) == 2):
        families.append(OTHER[families[0]])
    spec["ipFamilies"] = families
    return []
