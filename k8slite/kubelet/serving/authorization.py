"""Authentication and authorization for the kubelet's server, delegated to the API server.

Owns a cache of the results, with Kubernetes' lifetimes. It has at most REMEMBERED_MAX entries; when
it is full, it is cleared. Each path needs a permission on a subresource of the node: see
_SUBRESOURCES. `kubectl auth can-i` shows them.
"""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Iterable

import orjson
import trio
from attrs import define, field

from k8slite.api.kinds import KIND, Kind
from k8slite.api.meta import Obj
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from raftkv.base.http.server import Request

log = logging.getLogger(__name__)

ACCESS = KIND["subjectaccessreviews.authorization.k8s.io"]
TOKENS = KIND["tokenreviews.authentication.k8s.io"]
ALLOWED_SECONDS, DENIED_SECONDS, TOKEN_SECONDS = 300.0, 30.0, 120.0
REMEMBERED_MAX = 1024
_ANONYMOUS: Obj = {"user": "system:anonymous", "groups": ["system:unauthenticated"]}
_VERBS = {"GET": "get", "POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
_SUBRESOURCES = {
    "stats": ("stats",),
    "metrics": ("metrics",),
    "logs": ("log",),
    "checkpoint": ("checkpoint",),
    "statusz": ("statusz",),
    "flagz": ("configz",),
    "pods": ("pods", "proxy"),
    "runningpods": ("pods", "proxy"),
    "configz": ("configz", "proxy"),
    "healthz": ("healthz", "proxy"),
}
"""The subresources for a path's first segment; permission for any of them is sufficient. All other
paths need `proxy`."""


class Refusal(Exception):
    """An error response: 401, 403 or 500."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.message = message


@define
class Gate:
    """Authorizes kubelet requests. The users and groups in `always` need no access review."""

    api: Api
    node_name: str
    always: frozenset[str]
    _decisions: dict[bytes, tuple[bool, float]] = field(factory=dict)
    _tokens: dict[bytes, tuple[Obj | None, float]] = field(factory=dict)

    async def require(self, request: Request) -> None:
        """Authenticate and authorize a request. Raises Refusal if either step fails."""
        who = await self._authenticate(request)
        if who is None:
            raise Refusal(401, "Unauthorized")
        verb = _VERBS.get(request.method, "")
        first = request.path.strip("/").split("/")[0]
        ways = _SUBRESOURCES.get(first, ("proxy",))
        asked = f"verb={verb}, resource=nodes, subresource(s)=[{' '.join(ways)}]"
        node = {"verb": verb, "version": "v1", "resource": "nodes", "name": self.node_name}
        permissions = [{"resourceAttributes": {**node, "subresource": each}} for each in ways]
        await self._authorize(who, permissions, asked)

    async def require_path(self, request: Request) -> None:
        """Require permission for the non-resource URL, as kube-scheduler does. Raises Refusal."""
        who = await self._authenticate(request)
        if who is None and b"authorization" in request.headers:
            raise Refusal(401, "Unauthorized")
        verb = request.method.lower()
        path = request.path
        permission = {"nonResourceAttributes": {"verb": verb, "path": path}}
        await self._authorize(who or _ANONYMOUS, [permission], f"verb={verb}, path={path}")

    async def _authorize(self, who: Obj, permissions: Iterable[Obj], asked: str) -> None:
        """Raise Refusal unless the user has one of the permissions."""
        if self.always & {who["user"], *who["groups"]}:
            return
        about = f"(user={who['user']}, {asked})"
        try:
            allowed = False
            for permission in permissions:
                allowed = allowed or await self._may({**who, **permission})
        except REQUEST_ERRORS as error:
            log.warning("cannot ask whether access is allowed %s: %s", about, error)
            raise Refusal(500, f"Authorization error {about}") from None
        if not allowed:
            raise Refusal(403, f"Forbidden {about}")

    async def _may(self, spec: Obj) -> bool:
        key = orjson.dumps(spec)
        known = self._decisions.get(key)
        if known is not None and known[1] > trio.current_time():
            return known[0]
        answer = await self.api.create(ACCESS, _review(ACCESS, spec))
        allowed = bool((answer.get("status") or {}).get("allowed"))
        if len(self._decisions) >= REMEMBERED_MAX:
            self._decisions.clear()
        seconds = ALLOWED_SECONDS if allowed else DENIED_SECONDS
        self._decisions[key] = allowed, trio.current_time() + seconds
        return allowed

    async def _authenticate(self, request: Request) -> Obj | None:
        """Return the client's user, as the fields of a SubjectAccessReview, or None if it is
        unknown.
        """
        if request.identity is not None:
            return _user(request.identity.user, request.identity.groups)
        header = request.headers.get(b"authorization", b"").decode("latin-1")
        scheme, _, token = header.partition(" ")
        if scheme.lower() != "bearer" or not token.strip():
            return None
        key = hashlib.sha256(token.encode()).digest()
        known = self._tokens.get(key)
        if known is not None and known[1] > trio.current_time():
            return known[0]
        try:
            review = _review(TOKENS, {"token": token.strip()})
            status = (await self.api.create(TOKENS, review)).get("status") or {}
        except REQUEST_ERRORS as error:
            log.warning("cannot ask whose token it is: %s", error)
            return None
        who: Obj | None = None
        if status.get("authenticated"):
            user = status.get("user") or {}
            who = _user(user.get("username", ""), user.get("groups") or ())
            who.update({key: user[key] for key in ("uid", "extra") if user.get(key)})
        if len(self._tokens) >= REMEMBERED_MAX:
            self._tokens.clear()
        self._tokens[key] = who, trio.current_time() + TOKEN_SECONDS
        return who


def _user(name: str, groups: Iterable[str]) -> Obj:
    return {"user": name, "groups": [*dict.fromkeys([*groups, "system:authenticated"])]}


def _review(kind: Kind, spec: Obj) -> Obj:
    return {"apiVersion": kind.api_version, "kind": kind.kind, "metadata": {}, "spec": spec}
