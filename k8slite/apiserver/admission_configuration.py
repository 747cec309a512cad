"""Reads an AdmissionConfiguration, the file with the configuration of plugins.

The file is that of kube-apiserver's `--admission-control-config-file`. All errors are ValueErrors
that name the field.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

from attrs import field, frozen

from k8slite.api.encoding import yaml_codec
from k8slite.api.meta import Obj
from k8slite.api.pod_security import policy_of
from k8slite.apiserver.auth.configuration import read_document
from raftkv.base.text_files import read_referenced, read_yaml_text

LIMIT_TYPES: Final = ("Server", "Namespace", "User", "SourceAndObject")
MODES: Final = ("enforce", "audit", "warn")
PREFIX: Final = "pod-security.kubernetes.io/"


@frozen
class EventLimit:
    """Allows `per_second` events and bursts of `burst`, for each key of this type."""

    type: str
    per_second: float
    burst: int
    keys_max: int = 4096


@frozen
class PodSecurity:
    """The configuration of the PodSecurity admission plugin.

    `defaults` holds the labels assumed for namespaces that lack them. The other fields are
    exemptions.
    """

    defaults: Obj = field(factory=dict)
    users: frozenset[str] = frozenset()
    namespaces: frozenset[str] = frozenset()
    runtime_classes: frozenset[str] = frozenset()


@frozen
class LimitedResource:
    """A resource that may only be used in a namespace if a quota covers it."""

    kind: str
    contains: tuple[str, ...] = ()
    """Substrings of names such as "requests.cpu"."""
    scopes: tuple[Obj, ...] = ()


@frozen
class Settings:
    pod_security: PodSecurity = PodSecurity()
    limited: tuple[LimitedResource, ...] = ()
    event_limits: tuple[EventLimit, ...] = ()


def read_admission(text: str, directory: Path | None = None) -> Settings:
    """Parse an AdmissionConfiguration.

    Relative paths are resolved against `directory`. If it is None, referenced files are not read.
    """
    document = read_document(text, "AdmissionConfiguration")
    settings: dict[str, Any] = {}
    for i, plugin in enumerate(document.get("plugins") or ()):
        where = f"plugins[{i}]"
        name = plugin.get("name")
        if name not in READERS:
            known = ", ".join(READERS)
            raise ValueError(f'{where}.name: "{name}" takes no configuration here, but {known}')
        given = plugin.get("configuration")
        if given is None and plugin.get("path"):
            if directory is None:
                continue
            where = plugin["path"]
            given = yaml_codec.load(read_referenced(directory / plugin["path"], read_yaml_text))
        if not isinstance(given, dict):
            raise ValueError(f"{where}: configuration or path must be given")
        field, read = READERS[name]
        settings[field] = read(given, where)
    return Settings(**settings)


def _read_pod_security(given: Obj, where: str) -> PodSecurity:
    defaults = given.get("defaults") or {}
    for key in defaults:
        if key.removesuffix("-version") not in MODES:
            raise ValueError(f"{where}.defaults: unknown field {key!r}")
    labels = {f"{PREFIX}{key}": str(value) for key, value in defaults.items()}
    errors = policy_of(labels).errors
    if errors:
        raise ValueError(f"{where}.defaults: {errors[0].body()}")
    let_off = given.get("exemptions") or {}
    return PodSecurity(
        labels,
        frozenset(let_off.get("usernames") or ()),
        frozenset(let_off.get("namespaces") or ()),
        frozenset(let_off.get("runtimeClasses") or ()),
    )


def _read_event_limits(given: Obj, where: str) -> tuple[EventLimit, ...]:
    found = []
    for i, limit in enumerate(given.get("limits") or ()):
        place = f"{where}.limits[{i}]"
        if limit.get("type") not in LIMIT_TYPES:
            raise ValueError(f"{place}.type: must be one of {', '.join(LIMIT_TYPES)}")
        for key in ("qps", "burst"):
            if not isinstance(limit.get(key), int) or limit[key] <= 0:
                raise ValueError(f"{place}.{key}: must be a whole number above 0")
        keys = limit.get("cacheSize") or 4096
        found.append(EventLimit(limit["type"], limit["qps"], limit["burst"], keys))
    if not found:
        raise ValueError(f"{where}.limits: at least one must be given")
    return tuple(found)


def _read_limited(given: Obj, where: str) -> tuple[LimitedResource, ...]:
    found = []
    for i, limit in enumerate(given.get("limitedResources") or ()):
        if not limit.get("resource"):
            raise ValueError(f"{where}.limitedResources[{i}].resource: must be given")
        kind = ".".join(filter(None, (limit["resource"], limit.get("apiGroup"))))
        contains = limit.get("matchContains") or ()
        scopes = limit.get("matchScopes") or ()
        found.append(LimitedResource(kind, tuple(contains), tuple(scopes)))
    return tuple(found)


READERS: Final = {
    "ResourceQuota": ("limited", _read_limited),
    "PodSecurity": ("pod_security", _read_pod_security),
    "EventRateLimit": ("event_limits", _read_event_limits),
}
