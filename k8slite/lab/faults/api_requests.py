"""The record that an API server keeps of each request by an observed client. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import attrs

from k8slite.api.equality import json_equal

WRITES: Final = ("create", "update", "patch", "delete", "deletecollection")
_MAINTAINED: Final = (
    "apiVersion", "kind", "metadata.resourceVersion", "metadata.managedFields",
    "metadata.generation",
)  # fmt: skip
_FIELDS_SHOWN: Final = 3


def _as_tuple(items: Iterable[str]) -> tuple[str, ...]:
    return tuple(items)


@attrs.frozen(kw_only=True)
class ApiRequest:
    """One request and its outcome."""

    number: int = 0
    """The sequence number on its server, in the order of the responses."""
    time: float = 0.0
    """When it arrived, in seconds since 1970."""
    user: str = ""
    credential: str = ""
    """Identifies the token or certificate, and so tells replicas apart."""
    verb: str = ""
    path: str = ""
    resource: str = ""
    """The resource with its group, such as `deployments.apps`; empty for paths such as /version."""
    namespace: str = ""
    name: str = ""
    generate_name: str = ""
    subresource: str = ""
    any_version: bool = False
    """Whether it is a read that accepts old data: `resourceVersion=0`."""
    unconditional: bool = False
    """Whether it is an update without a resourceVersion."""
    status: int = 0
    """The status that the client got; 0 if it got none."""
    message: str = ""
    """The server's explanation of an error."""
    effect: str = ""
    """`created`, `changed` or `deleted` for a write that changed the stored object."""
    changes: tuple[str, ...] = attrs.field(default=(), converter=_as_tuple)
    """The paths of the fields that the request changed; see `changed_fields`."""
    revision: int = 0
    """The revision of its effect."""
    faults: tuple[str, ...] = attrs.field(default=(), converter=_as_tuple)
    """The perturbations that hit the request, or that the request triggered."""

    @property
    def action(self) -> str:
        """The request in words, such as `patch widgets.example.com/status default/web`."""
        name = self.name or (self.generate_name and f"{self.generate_name}*")
        resource = "/".join(filter(None, (self.resource or self.path, self.subresource)))
        path = "/".join(filter(None, (self.namespace, name)))
        return " ".join(filter(None, (self.verb, resource, path)))

    @property
    def outcome(self) -> str:
        """The response and its effect in words, such as `200, changed status.phase`."""
        words = str(self.status or "no answer")
        if self.effect:
            fields = self.changes if self.effect == "changed" else ()
            more = " ..." if len(fields) > _FIELDS_SHOWN else ""
            words += f", {self.effect} {', '.join(fields[:_FIELDS_SHOWN])}{more}".rstrip()
        if self.faults:
            return f"{words} [{', '.join(self.faults)}]"
        return f"{words}: {self.message}" if self.message else words

    def __str__(self) -> str:
        minutes, milliseconds = divmod(int(self.time * 1000), 60_000)
        clock = f"{minutes // 60 % 24:02}:{minutes % 60:02}:{milliseconds / 1000:06.3f}"
        return f"{clock} {self.action} -> {self.outcome}"


def changed_fields(old: Mapping[str, Any], new: Mapping[str, Any]) -> tuple[str, ...]:
    """The paths of the values that differ, such as `spec.replicas`. A list is one value.

    Fields that the server changes with every write are left out.
    """
    return tuple(sorted(_differing(old, new, "")))


def _differing(old: Mapping[str, Any], new: Mapping[str, Any], prefix: str) -> Iterator[str]:
    for key in old.keys() | new.keys():
        path = prefix + key
        before = old.get(key)
        after = new.get(key)
        if json_equal(before, after) or path in _MAINTAINED:
            continue
        if isinstance(before, dict | None) and isinstance(after, dict | None) and (before or after):
            yield from _differing(before or {}, after or {}, f"{path}.")
        else:
            yield path
