"""Decides which policies and webhooks are called a second time.

The mutating phase runs once. If a policy or webhook changed the object, it runs once more: the
built-in plugins, then policies and webhooks with `reinvocationPolicy: IfNeeded` that have not seen
the latest change. Pure.
"""

from __future__ import annotations

from collections.abc import Hashable

from k8slite.api.equality import json_equal
from k8slite.api.meta import Obj, copy


class Reinvocation:
    """State that the passes of one request share."""

    def __init__(self) -> None:
        self.wanted = False
        """Whether the object was changed."""
        self.again = False
        """Whether this is the second run."""


class Pass:
    """The calls of one group, policies or webhooks, in both runs."""

    def __init__(self, shared: Reinvocation) -> None:
        self._shared = shared
        self._seen: set[Hashable] = set()
        self._due: set[Hashable] = set()
        self._left: Obj | None = None

    @property
    def round(self) -> int:
        """The number of the current pass: 0 for the first, and 1 for reinvocation."""
        return int(self._shared.again)

    def begin(self, obj: Obj | None) -> None:
        """Start the group's pass, scheduling reinvocation if the object changed since its last."""
        if self._shared.again and not json_equal(obj, self._left):
            self._call_back()

    def wants(self, who: Hashable) -> bool:
        """Return whether to call this policy or webhook in this run."""
        return not self._shared.again or who in self._due

    def changed(self) -> None:
        """Record that the policy or webhook just called has changed the object."""
        self._shared.wanted = True
        self._call_back()

    def allow_reinvocation(self, who: Hashable) -> None:
        """Register a caller with `IfNeeded` that was just called."""
        self._seen.add(who)

    def end(self, obj: Obj | None) -> None:
        """Remember the object as this group left it."""
        self._left = copy(obj)

    def _call_back(self) -> None:
        self._due |= self._seen
        self._seen = set()
