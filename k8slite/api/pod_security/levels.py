"""Parses the Pod Security labels of namespaces, and evaluates the checks of each level."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from k8slite.api.meta import Obj
from k8slite.api.pod_security.baseline import BASELINE
from k8slite.api.pod_security.checks import LATEST, Found, Pod
from k8slite.api.pod_security.restricted import OVERRIDDEN, RESTRICTED
from k8slite.api.status import FieldError, invalid_value

PREFIX = "pod-security.kubernetes.io/"
PRIVILEGED = "privileged"
_LEVELS = (PRIVILEGED, "baseline", "restricted")
_VERSION = re.compile(r"v1\.(0|[1-9][0-9]*)")


class Policy(NamedTuple):
    """A level, and the Kubernetes version whose checks apply."""

    level: str = PRIVILEGED
    version: str = "latest"

    def __str__(self) -> str:
        return f"{self.level}:{self.version}"

    def is_stricter_than(self, other: Policy) -> bool:
        """Return whether this policy's level is stricter than another's, ignoring versions."""
        return _LEVELS.index(self.level) > _LEVELS.index(other.level)


class Asked(NamedTuple):
    """The policies in a namespace's labels, and errors in the labels."""

    enforce: Policy
    audit: Policy
    warn: Policy
    errors: list[FieldError]


def policy_of(labels: Mapping[str, str]) -> Asked:
    """Parse the labels. An invalid `enforce` becomes restricted; others are ignored."""
    errors: list[FieldError] = []

    def read(mode: str, otherwise: str) -> Policy:
        key = f"{PREFIX}{mode}"
        level = labels.get(key, PRIVILEGED)
        version = labels.get(f"{key}-version", "latest")
        if level not in _LEVELS:
            hint = f"must be one of {', '.join(_LEVELS)}"
            errors.append(invalid_value(f"metadata.labels[{key}]", level, hint))
            level = otherwise
        if version != "latest" and not _VERSION.fullmatch(version):
            where = f"metadata.labels[{key}-version]"
            errors.append(invalid_value(where, version, 'must be "latest" or "v1.x"'))
            version = "latest"
        return Policy(level, version)

    enforce = read("enforce", "restricted")
    enforce_is_read = not errors
    audit = read("audit", PRIVILEGED)
    warn = read("warn", PRIVILEGED)
    if f"{PREFIX}warn" not in labels and enforce_is_read and enforce.is_stricter_than(warn):
        named = f"{PREFIX}warn-version" in labels
        warn = Policy(enforce.level, warn.version if named else enforce.version)
    return Asked(enforce, audit, warn, errors)


def violations(policy: Policy, metadata: Obj, spec: Obj) -> list[Found]:
    """Return the violations of the policy by a pod, in Kubernetes' order."""
    if policy.level == PRIVILEGED:
        return []
    minor = LATEST if policy.version == "latest" else int(policy.version.removeprefix("v1."))
    pod = Pod.of(metadata, spec, minor)
    strict = policy.level == "restricted"
    checks = [
        check
        for name, since, check in BASELINE
        if minor >= since and not (strict and minor >= OVERRIDDEN.get(name, LATEST + 1))
    ]
    if strict:
        checks += [check for since, check in RESTRICTED if minor >= since]
    return [found for check in checks if (found := check(pod)) is not None]
