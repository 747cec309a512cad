"""Helpers for the checks of all levels: the pod, and the wording of violations."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from k8slite.api.meta import Obj

LATEST = 1_000_000
"""The minor version that represents `latest`."""


class Found(NamedTuple):
    """A violation: the reason, and details."""

    reason: str
    detail: str

    def __str__(self) -> str:
        return f"{self.reason} ({self.detail})" if self.detail else self.reason


class Pod(NamedTuple):
    """A pod or pod template, and the minor version whose checks apply."""

    metadata: Obj
    spec: Obj
    containers: list[Obj]
    minor: int

    @staticmethod
    def of(metadata: Obj, spec: Obj, minor: int) -> Pod:
        """Wrap a pod spec, with its containers in the order in which violations list them."""
        fields = ("initContainers", "containers", "ephemeralContainers")
        return Pod(metadata, spec, [c for f in fields for c in spec.get(f) or ()], minor)

    def context(self) -> Obj:
        """Return the pod's own security context."""
        return self.spec.get("securityContext") or {}

    def contexts(self) -> list[tuple[str, Obj]]:
        """Return the names and security contexts of the containers."""
        return [(c.get("name", ""), c.get("securityContext") or {}) for c in self.containers]

    def is_windows(self) -> bool:
        """Return whether it is a Windows pod, which matters since 1.25."""
        return self.minor >= 25 and (self.spec.get("os") or {}).get("name") == "windows"

    def has_own_users(self) -> bool:
        """Return whether it has its own user namespace."""
        return self.spec.get("hostUsers") is False


Check = Callable[[Pod], Found | None]


def plural(one: str, things: Iterable[object], many: str = "") -> str:
    """Choose the singular or plural word for a count."""
    return one if len(list(things)) == 1 else many or f"{one}s"


def quoted(names: Iterable[str]) -> str:
    """Format names as `"a", "b"`."""
    return ", ".join(f'"{name}"' for name in names)


def containers(names: list[str]) -> str:
    """Format container names as `containers "a", "b"`."""
    return f"{plural('container', names)} {quoted(names)}"


def setters(pod: Pod, is_bad: Callable[[Obj], Any]) -> str:
    """Name the offending security contexts, as in `pod and container "a"`, or return ""."""
    named = ["pod"] if is_bad(pod.context()) else []
    bad = [name for name, context in pod.contexts() if is_bad(context)]
    return " and ".join([*named, containers(bad)] if bad else named)


def values(pod: Pod, is_bad: Callable[[Obj], Any]) -> list[str]:
    """Return the results of `is_bad` for all bad security contexts, sorted."""
    all_contexts = [pod.context(), *(context for _, context in pod.contexts())]
    return sorted({str(value) for context in all_contexts if (value := is_bad(context))})
