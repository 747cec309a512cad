"""Warnings about parts of several kinds: addresses, quantities, node labels."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator

from k8slite.api.meta import Obj
from k8slite.api.status import quote
from k8slite.api.values import names, quantity

OUTDATED_LABELS = {
    "beta.kubernetes.io/arch": 'deprecated since v1.14; use "kubernetes.io/arch" instead',
    "beta.kubernetes.io/os": 'deprecated since v1.14; use "kubernetes.io/os" instead',
    "failure-domain.beta.kubernetes.io/region": (
        'deprecated since v1.17; use "topology.kubernetes.io/region" instead'
    ),
    "failure-domain.beta.kubernetes.io/zone": (
        'deprecated since v1.17; use "topology.kubernetes.io/zone" instead'
    ),
    "beta.kubernetes.io/instance-type": (
        'deprecated since v1.17; use "node.kubernetes.io/instance-type" instead'
    ),
}
"""Deprecated node labels."""


def address_warnings(text: str, path: str) -> Iterator[str]:
    """Warn about an IP address that is not in canonical form."""
    try:
        usual = ipaddress.ip_address(text)
    except ValueError:
        return
    if usual.version == 6 and str(usual) != text:
        yield (
            f"{path}: IPv6 address {quote(text)} should be in RFC 5952 canonical format "
            f"({quote(str(usual))})"
        )


def range_warnings(text: str, path: str) -> Iterator[str]:
    """Warn about a CIDR that is not in canonical form."""
    try:
        usual = ipaddress.ip_network(text)
    except ValueError:
        return
    if usual.version == 6 and str(usual) != text:
        yield (
            f"{path}: IPv6 CIDR value {quote(text)} should be in RFC 5952 canonical format "
            f"({quote(str(usual))})"
        )


_MAYBE_PARTS = re.compile(r"[.mun]|[eE]-")


def byte_warnings(amounts: Obj, path: str, *resources: str) -> Iterator[str]:
    """Warn about fractional byte values."""
    for name in resources:
        text = str(amounts.get(name, ""))
        if _MAYBE_PARTS.search(text) and quantity.milli_value(text) % 1000:
            shown = quote(text)
            yield f"{path}[{name}]: fractional byte value {shown} is invalid, must be an integer"


def claim_spec_warnings(spec: Obj, path: str) -> Iterator[str]:
    """Yield the warnings about the spec of a PersistentVolumeClaim."""
    resources = spec.get("resources") or {}
    for field in ("requests", "limits"):
        yield from byte_warnings(resources.get(field) or {}, f"{path}.resources.{field}", "storage")


def term_warnings(term: Obj, path: str, *, preferred: bool = False) -> Iterator[str]:
    """Yield the warnings about the expressions of a node selector term."""
    for i, expression in enumerate(term.get("matchExpressions") or ()):
        at = f"{path}.matchExpressions[{i}]"
        key = expression.get("key", "")
        if key in OUTDATED_LABELS:
            yield f"{at}.key: {key} is {OUTDATED_LABELS[key]}"
        for j, value in enumerate(expression.get("values") or () if preferred else ()):
            for problem in names.check_label_value(value):
                yield f"{at}.values[{j}]: {value} is invalid, {problem}"
