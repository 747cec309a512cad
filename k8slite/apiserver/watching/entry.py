"""An object in the watch cache: its bytes, and what has been decoded from them."""

from __future__ import annotations

from functools import lru_cache
from typing import Any

import orjson

from k8slite.api.kinds import Kind
from k8slite.api.selectors import field_value
from k8slite.api.status import ApiError, internal
from k8slite.apiserver.objects import body_at, body_of, version_of
from k8slite.apiserver.store.base import Sealed

_NOTHING: dict[str, Any] = {}
"""Shared, because most entries are never converted or selected."""


class Entry:
    """One object at one revision. `version` is the apiVersion stored with it, if any."""

    __slots__ = (
        "_obj",
        "_selected",
        "body",
        "converted",
        "key",
        "message",
        "name",
        "namespace",
        "read_by",
        "revision",
        "stored",
        "version",
    )

    def __init__(self, key: str, revision: int, body: bytes, version: str = "") -> None:
        self.key = key
        self.version = version
        self.converted: dict[str, tuple[Kind, dict[str, Any]]] = _NOTHING
        """Conversions by a webhook: version -> (the kind at that time, the object)."""
        self.read_by: object = None
        """The schema that was last applied to it, if newer than the object."""
        self.stored = b""
        """The stored body, if applying the schema has changed it."""
        self.namespace, _, self.name = key.rpartition("/")
        self.revision = revision
        self.body = body
        self.message = b""
        """The same in protobuf, once a client has asked for that."""
        self._obj: dict[str, Any] | None = None
        self._selected = _NOTHING
        """What selectors have looked at, by path."""

    @classmethod
    def of(cls, key: str, revision: int, value: bytes) -> Entry:
        """Create an entry from a stored value. Raises ApiError 500 if it could not be decrypted."""
        if isinstance(value, Sealed):
            raise unreadable(value.why)
        return cls(key, revision, body_of(value, revision), version_of(value))

    def at(self, revision: int) -> Entry:
        """Return the same object with another resourceVersion."""
        moved = Entry(self.key, revision, body_at(self.body, revision), self.version)
        for version, (kind, obj) in self.converted.items():
            metadata = {**obj["metadata"], "resourceVersion": str(revision)}
            moved.converted = {**moved.converted, version: (kind, {**obj, "metadata": metadata})}
        return moved

    @property
    def scopes(self) -> tuple[str, str, str]:
        """The watch scopes that include this entry: its key, "NAMESPACE/", and "" for all."""
        return self.key, f"{self.namespace}/", ""

    @property
    def reshaped(self) -> bool:
        """Whether a newer schema has changed the object."""
        return bool(self.stored)

    def reshape(self, value: bytes) -> None:
        """Replace the object by this value, keeping the stored one."""
        self.stored = self.stored or self.body
        self.body, self._obj, self._selected = body_of(value, self.revision), None, _NOTHING

    def restore(self) -> None:
        """Return to the stored object."""
        if self.stored:
            self.body, self._obj, self._selected, self.stored = self.stored, None, _NOTHING, b""

    def shrink(self) -> None:
        """Drop the cached decoded data of an entry that is now only part of the history."""
        self._obj, self.message = None, b""

    def parsed(self) -> dict[str, Any]:
        """Return the decoded object without apiVersion and kind. It is shared: never change it."""
        obj = self._obj
        if obj is None:
            obj = self._obj = _decoded(self.body)
        return obj

    def peek(self) -> dict[str, Any]:
        """Decode the object without caching the result.

        A decoded pod takes eight times as much memory as its bytes.
        """
        return self._obj or _decoded(self.body)

    def labels(self) -> dict[str, str]:
        """Return the object's labels. They are shared: never change them."""
        found: dict[str, str] | None = self._selected.get("metadata.labels")
        if found is None:
            found = self.peek()["metadata"].get("labels") or _NOTHING
            self._selected = {**self._selected, "metadata.labels": found}
        return found

    def field(self, path: str) -> str:
        """Return the value of a selectable field; see `field_value`."""
        found: str | None = self._selected.get(path)
        if found is None:
            found = field_value(self.peek(), path)
            self._selected = {**self._selected, path: found}
        return found


@lru_cache(maxsize=4)
def _decoded(body: bytes) -> dict[str, Any]:
    """Decode a body. Cached, because every watcher's selector examines the same event."""
    obj: dict[str, Any] = orjson.loads(b"{" + body)
    return obj


def unreadable(why: str) -> ApiError:
    return internal(f"unable to transform key {why}")
