"""The interface through which API faults access their API server."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final
from urllib.parse import urlencode

import attrs
import orjson

from k8slite.apiserver.auth.authenticate import Authenticator
from k8slite.apiserver.auth.authorize import Authorizer
from k8slite.apiserver.http.message import (
    Handler,
    Peer,
    Request,
    Response,
    StreamResponse,
    UpgradeResponse,
)
from k8slite.apiserver.kind_table import KindTable
from k8slite.apiserver.store.base import Store
from k8slite.apiserver.user import User
from k8slite.apiserver.watching.watch_cache import WatchCache
from raftkv.base.host import Host

Answer = Response | StreamResponse | UpgradeResponse

CONTROL_PATH: Final = "/k8slite/"
_CHAOS: Final = User("k8slite:chaos", "", ("system:masters",))


@attrs.frozen
class ServerAccess:
    """The parts of an API server that faults use, and a way to send it requests from within."""

    host: Host
    store: Store
    watch_cache: WatchCache
    kinds: KindTable
    authenticator: Authenticator
    authorizer: Authorizer
    handle: Handler
    """Answers a request as if there were no faults."""
    serve_as: Callable[[Request, User], Awaitable[Answer]]
    """Like `handle`, as a given user and without authentication, authorization and audit."""

    async def call(
        self, method: str, path: str, query: dict[str, str] | None = None, patch: Any = None
    ) -> tuple[int, Any]:
        """Make a request as the user k8slite:chaos. Returns the status and the decoded body."""
        headers = {b"user-agent": b"k8slite-chaos"}
        if patch is not None:
            headers[b"content-type"] = b"application/merge-patch+json"
        body = b"" if patch is None else orjson.dumps(patch)
        request = Request(method, path, urlencode(query or {}), headers, body, Peer(None, None))
        return await self.ask(request, _CHAOS)

    async def ask(self, request: Request, user: User) -> tuple[int, Any]:
        """Serve a non-streaming request, and return its status and decoded body."""
        request.received_at = self.host.now()
        answer = await self.serve_as(request, user)
        assert isinstance(answer, Response), request.path
        is_json = answer.content_type == b"application/json"
        return answer.status, orjson.loads(answer.body) if is_json else {}
