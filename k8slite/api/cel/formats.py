"""Kubernetes' named formats and their checks. Pure."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from k8slite.api.cel.values import NONE, Opaque, Optional
from k8slite.api.custom.formats import has_format
from k8slite.api.values import names

_Check = Callable[[str], list[str]]


def _prefix(check: _Check) -> _Check:
    """Adapt a name validator to name prefixes, which may end with a dash."""
    return lambda text: check(names.as_prefix(text))


def _schema_format(form: str, complaint: str) -> _Check:
    return lambda text: [] if has_format(form, text) else [complaint]


_FORMATS: dict[str, _Check] = {
    "dns1123Label": names.check_dns_label,
    "dns1123Subdomain": names.check_dns_subdomain,
    "dns1035Label": names.check_dns_1035_label,
    "qualifiedName": names.check_qualified_name,
    "dns1123LabelPrefix": _prefix(names.check_dns_label),
    "dns1123SubdomainPrefix": _prefix(names.check_dns_subdomain),
    "dns1035LabelPrefix": _prefix(names.check_dns_1035_label),
    "labelValue": names.check_label_value,
    "uri": _schema_format("uri", "invalid URI for request"),
    "uuid": _schema_format("uuid", "does not match the UUID format"),
    "byte": _schema_format("byte", "invalid base64"),
    "date": _schema_format("date", "invalid date"),
    "datetime": _schema_format("datetime", "invalid datetime"),
}


def _named(name: str) -> Optional:
    return Optional(Opaque("F", name)) if name in _FORMATS else NONE


def _validate(name: str, text: str) -> Optional:
    problems = list(_FORMATS[name](text))
    return Optional(problems) if problems else NONE


def _always(name: str) -> Callable[[], str]:
    return lambda: name


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    ("format.named", "s", "o", _named),
    (".validate", "Fs", "o", _validate),
    *((f"format.{name}", "", "F", _always(name)) for name in _FORMATS),
)
