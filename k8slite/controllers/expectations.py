"""Remembers a controller's creations and deletions until its cache shows them (pure).

A controller that creates a pod and then plans from a cache without that pod would create another
one. So it adds its own writes to what the cache shows, until the cache contains the object or is
newer than its creation.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from k8slite.api.meta import Obj, deleting, resource_version, uid

DELETED_BY_US = "1970-01-01T00:00:00Z"
"""The deletionTimestamp of what we deleted, until the cache shows the real one."""


def is_known_deleted(obj: Obj) -> bool:
    """Return whether we deleted the object, but the cache does not show that yet."""
    return bool(obj["metadata"].get("deletionTimestamp") == DELETED_BY_US)


class Expectations:
    """Tracks each owner's creations and deletions until the informer cache shows them."""

    def __init__(self) -> None:
        self._created: dict[str, dict[str, Obj]] = {}
        self._deleted: dict[str, dict[str, None]] = {}

    def created(self, key: str, obj: Obj) -> None:
        self._created.setdefault(key, {})[uid(obj)] = obj

    def deleted(self, key: str, object_uid: str) -> None:
        self._deleted.setdefault(key, {})[object_uid] = None

    def forget(self, key: str) -> None:
        """Drop the expectations of an owner that no longer exists."""
        self._created.pop(key, None)
        self._deleted.pop(key, None)

    def overlay(self, key: str, observed: Iterable[Obj], seen: Callable[[str], bool]) -> list[Obj]:
        """Return the cached objects, plus those we created, with those we deleted marked as
        terminating.

        `seen(resource_version)`: whether the cache is at least that new. Whatever the cache shows
        is forgotten here, so `observed` must come from the cache.
        """
        objects = {uid(obj): obj for obj in observed}
        created = self._created.get(key, {})
        deleted = self._deleted.get(key, {})
        for object_uid, obj in [*created.items()]:
            if object_uid in objects or seen(resource_version(obj)):
                del created[object_uid]
        for object_uid in [*deleted]:
            shown = objects.get(object_uid)
            if object_uid not in created and (shown is None or deleting(shown)):
                del deleted[object_uid]
        for entries in (self._created, self._deleted):
            if key in entries and not entries[key]:
                del entries[key]
        return self.applied(key, objects.values())

    def applied(self, key: str, objects: Iterable[Obj]) -> list[Obj]:
        """These objects with our creations and deletions. Forgets nothing."""
        result = {uid(obj): obj for obj in objects}
        for object_uid, obj in self._created.get(key, {}).items():
            result.setdefault(object_uid, obj)
        for object_uid in self._deleted.get(key, {}):
            shown = result.get(object_uid)
            if shown is not None and not deleting(shown):
                metadata = {**shown["metadata"], "deletionTimestamp": DELETED_BY_US}
                result[object_uid] = {**shown, "metadata": metadata}
        return [*result.values()]
