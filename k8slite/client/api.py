"""The calls that components make to the API server, as a protocol.

`Client` implements it over HTTP, and the tests have implementations in memory. Objects are plain
dicts in the shape of their JSON. All calls raise ApiError for a response with an error status, and
Unreachable if no server answered. Writes raise UnknownOutcome if the response was lost
(`k8slite.client.errors`).
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager
from typing import Any, NamedTuple, Protocol

from k8slite.api.fencing import Claim
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj


class ObjList(NamedTuple):
    """One page of a list. `continue_` is the token for the next page, or "" on the last."""

    items: list[Obj]
    resource_version: str
    continue_: str


class Api(Protocol):
    """Reads and writes objects, which are plain dicts in the shape of their JSON.

    All calls raise ApiError for an error status, and Unreachable if no server answered. Writes
    raise UnknownOutcome if their response was lost.
    """

    def claiming(self, claim: Claim) -> Api:
        """Return the same API, whose writes fail with 409 LeadershipLost once the claim
        has ended.
        """
        ...

    async def get(
        self,
        kind: Kind,
        name: str,
        namespace: str | None = None,
        *,
        subresource: str = "",
        resource_version: str | None = None,
    ) -> Obj:
        """Return an object or its `subresource`. `resource_version="0"` allows an older state."""

    async def list(
        self,
        kind: Kind,
        namespace: str | None = None,
        *,
        labels: str = "",
        fields: str = "",
        limit: int = 0,
        continue_: str = "",
        resource_version: str | None = None,
        query: Mapping[str, str] | None = None,
    ) -> ObjList:
        """Return one page of at most `limit` objects (0: all of them).

        `labels` and `fields` are selectors as in kubectl. `query` holds further query parameters.
        """
        ...

    async def create(
        self,
        kind: Kind,
        obj: Obj,
        *,
        namespace: str | None = None,
        name: str = "",
        subresource: str = "",
    ) -> Obj:
        """Create and return an object, by default in its namespace. A subresource needs `name`."""
        ...

    async def update(self, kind: Kind, obj: Obj, *, subresource: str = "") -> Obj:
        """Replace an object, and return it as stored. A stale resourceVersion fails with 409."""
        ...

    async def patch(
        self,
        kind: Kind,
        name: str,
        namespace: str | None,
        patch: Any,
        *,
        type: str = "merge",  # noqa: A002 - the API's own word
        subresource: str = "",
    ) -> Obj:
        """Patch an object, and return it as stored. `type` is merge, strategic or json."""
        ...

    async def delete(
        self,
        kind: Kind,
        name: str,
        namespace: str | None = None,
        *,
        grace_period_seconds: int | None = None,
        propagation: str | None = None,
        uid: str | None = None,
        resource_version: str | None = None,
    ) -> Obj:
        """Delete an object. A `uid` or `resource_version` that does not match fails with 409."""
        ...

    async def delete_collection(
        self,
        kind: Kind,
        namespace: str | None = None,
        *,
        labels: str = "",
        fields: str = "",
        grace_period_seconds: int | None = None,
        propagation: str | None = None,
    ) -> Obj:
        """Delete all objects of a kind that the selectors match."""

    def watch(
        self,
        kind: Kind,
        namespace: str | None = None,
        *,
        resource_version: str = "",
        labels: str = "",
        fields: str = "",
        bookmarks: bool = True,
        timeout_seconds: int = 0,
    ) -> AbstractAsyncContextManager[AsyncIterator[tuple[str, Obj]]]:
        """Yield (type, object) for each change after `resource_version`, as `Watch` does.

        The server ends the watch after `timeout_seconds` (0: whenever it likes).
        """
        ...
