"""The HTTP endpoints for enabling API faults and reading the recorded requests.

    POST   /k8slite/faults       a step, {"api": {...}}   the fault, with its `id` and `notes`
    GET    /k8slite/faults       {"faults": [...]}
    PUT    /k8slite/faults/ID?lease=SECONDS               renews one that was made with `lease`
    DELETE /k8slite/faults[/ID]  {"faults": [...]}        as they were at their end
    POST   /k8slite/requests     {"identity": ...}        begins to record its requests
    GET    /k8slite/requests?identity=...&after=NUMBER    {"requests": [...]} of this server
    GET    /k8slite/changes?after=REVISION                {"revision": ..., "changes": [...]}

The owner is whoever authenticates as a member of system:masters. No role grants these paths, and
impersonation does not count, so an operator that is a cluster-admin cannot use them.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

import attrs
import orjson

from k8slite.api.status import ApiError, bad_request, method_not_supported
from k8slite.apiserver.auth.authorize import MASTERS
from k8slite.apiserver.http.message import Request
from k8slite.apiserver.objects import storage_kind
from k8slite.apiserver.watching.events import Event
from k8slite.lab.faults.api_faults import ApiFault, user_name
from k8slite.lab.faults.api_requests import ApiRequest
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.api.board import FaultTable, StoredFault
from k8slite.lab.injection.api.identities import names_of
from k8slite.lab.injection.api.server_access import CONTROL_PATH, ServerAccess

FAULTS_MAX: Final = 1_000


@attrs.frozen
class FaultEndpoints:
    """Answers the requests for the paths below /k8slite/."""

    parts: ServerAccess
    board: FaultTable
    requests: Iterable[ApiRequest]

    async def answer(self, request: Request) -> dict[str, Any]:
        """The body of the response. Raises ApiError."""
        user = await self.parts.authenticator.authenticate(request, self.parts.host.now())
        if MASTERS not in user.groups or b"impersonate-user" in request.headers:
            text = f"only the cluster's owner (group {MASTERS}) may use {CONTROL_PATH}"
            raise ApiError(403, "Forbidden", text)
        await self.parts.watch_cache.wait_fresh()
        match request.method, *request.path.removeprefix(CONTROL_PATH).split("/"):
            case "POST", "faults":
                return await self._add(_body(request), self._lease(request))
            case "PUT", "faults", name:
                lease = self._lease(request)
                renewed = await self.board.update(name, lambda old: attrs.evolve(old, lease=lease))
                return {"faults": [self._shown(renewed)] if renewed else []}
            case "GET", "faults":
                return {"faults": [self._shown(each) for each in self.board.all().values()]}
            case "DELETE", "faults":
                return await self._remove(list(self.board.all()))
            case "DELETE", "faults", name:
                return await self._remove([name])
            case "POST", "requests":
                await self.board.record(_identity(_body(request).get("identity")))
                return {}
            case "GET", "requests":
                name = _identity(request.param("identity"))
                after = _number(request, "after")
                found = (r for r in self.requests if r.number > after and r.user == name)
                return {"requests": [attrs.asdict(each) for each in found]}
            case "GET", "changes":
                return self._changes(_number(request, "after"))
        raise method_not_supported()

    def _lease(self, request: Request) -> float | None:
        seconds = _number(request, "lease")
        return self.parts.host.now() + seconds if seconds else None

    def _shown(self, aimed: StoredFault) -> dict[str, Any]:
        left = aimed.end - self.parts.host.now()
        seconds = None if aimed.until is None else max(0.0, left)
        return {**aimed.to_json(), "active": left > 0, "seconds": seconds}

    async def _add(self, step: dict[str, Any], lease: float | None) -> dict[str, Any]:
        try:
            fault = parse_step(step)
        except ValueError as error:
            raise bad_request(str(error)) from None
        if not isinstance(fault, ApiFault):
            raise bad_request(f"{fault.kind} is no fault of the API")
        if fault.revision > self.parts.watch_cache.revision:
            raise bad_request(f"revision {fault.revision} lies in the future")
        if len(self.board.all()) >= FAULTS_MAX:
            raise bad_request(f"there are {FAULTS_MAX} faults of the API already: heal them")
        known = frozenset().union(*map(names_of, self.parts.kinds.all()))
        notes = [
            f"the cluster has no resource {name!r} at present"
            for name in (fault.resource, fault.watches)
            if name and name.lower() not in known
        ]
        return {**self._shown(await self.board.add(fault, lease)), "notes": notes}

    async def _remove(self, names: list[str]) -> dict[str, Any]:
        removed = []
        for name in names:
            if (aimed := self.board.all().get(name)) is not None:
                removed.append(self._shown(aimed))
                await self.board.remove(name)
        return {"faults": removed}

    def _changes(self, after: int) -> dict[str, Any]:
        """The changes of all objects but Events, in order, as far as the caches remember them."""
        watch_cache = self.parts.watch_cache
        watch_cache.keeps_history = True  # the caller may move the clock before it asks again
        kinds = {storage_kind(kind).resource: kind for kind in self.parts.kinds.all()}
        found: list[tuple[int, dict[str, Any]]] = []
        for cache in watch_cache.caches():
            resource = f"{cache.plural}.{cache.group}".rstrip(".")
            if cache.revision > after and resource in kinds and resource != "events":
                for event in cache.history(max(after, cache.floor)) or ():
                    found.append((event.revision, _change(resource, kinds[resource].kind, event)))
        found.sort(key=lambda each: each[0])
        return {"revision": watch_cache.revision, "changes": [change for _, change in found]}


def _change(resource: str, kind: str, event: Event) -> dict[str, Any]:
    return {
        "type": event.type,
        "revision": event.revision,
        "resource": resource,
        "kind": kind,
        "object": event.entry.peek(),
    }


def _body(request: Request) -> dict[str, Any]:
    try:
        body = orjson.loads(request.body)
    except ValueError:
        body = None
    if not isinstance(body, dict):
        raise bad_request("the body must be a JSON object")
    return body


def _identity(given: object) -> str:
    if not isinstance(given, str) or not given:
        raise bad_request("`identity` must be a user name, or NAMESPACE/NAME of a service account")
    return user_name(given)


def _number(request: Request, name: str) -> int:
    try:
        return int(request.param(name) or 0)
    except ValueError:
        raise bad_request(f"`{name}` must be a number") from None
