"""Describes an API request's target, its intended change and its actual change."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import attrs
import orjson

from k8slite.api.encoding.codec import IGNORE, decode
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.apiserver.http.message import Request, Response, UpgradeResponse
from k8slite.apiserver.http.request_info import RequestInfo
from k8slite.apiserver.user import User
from k8slite.apiserver.watching.events import ADDED, DELETED, Event
from k8slite.lab.faults.api_requests import WRITES, ApiRequest, changed_fields
from k8slite.lab.injection.api.identities import credential_of
from k8slite.lab.injection.api.server_access import Answer, ServerAccess
from k8slite.streaming.upgrade import is_upgrade

MESSAGE_LENGTH_MAX = 300
_STORED = ("", "status", "scale", "finalize", "approval", "resize", "ephemeralcontainers")
"""The subresources whose writes change their object. Others, such as exec, are not writes."""


def _metadata(body: bytes, content_type: str, kind: Kind | None) -> Obj:
    """The metadata of the object in a request or response; empty if there is none."""
    found: Any = None
    with suppress(ApiError, ValueError, AttributeError):
        if "json" in content_type or not content_type:
            found = orjson.loads(body).get("metadata")
        elif kind is not None:
            found = decode(body, content_type, kind, IGNORE).obj.get("metadata")
    return found if isinstance(found, dict) else {}


def described(request: Request, info: RequestInfo, kind: Kind | None, user: User) -> ApiRequest:
    """The record of a request that has just arrived."""
    metadata: Obj = {}
    if info.verb == "update" or (info.verb == "create" and not info.name):
        metadata = _metadata(request.body, request.header(b"content-type"), kind)
    is_stream = is_upgrade(request.headers) or info.subresource == "proxy"
    return ApiRequest(
        time=request.received_at,
        user=user.name,
        credential=credential_of(user),
        verb="connect" if is_stream and info.subresource else info.verb,
        path=info.path,
        resource=".".join(filter(None, (info.resource, info.group))) if info.resource else "",
        namespace=info.namespace if kind is None or kind.namespaced else "",
        name=info.name or str(metadata.get("name") or ""),
        generate_name=str(metadata.get("generateName") or ""),
        subresource=info.subresource,
        any_version=request.param("resourceVersion") == "0",
        unconditional=info.verb == "update" and not metadata.get("resourceVersion"),
    )


def _stores(request: Request, seen: ApiRequest, kind: Kind | None) -> bool:
    is_write = seen.verb in WRITES and seen.subresource in _STORED
    return is_write and kind is not None and "watch" in kind.verbs and "dryRun" not in request.query


async def previewed(
    parts: ServerAccess, request: Request, seen: ApiRequest, kind: Kind | None, user: User
) -> ApiRequest:
    """The record of a write with the effect that it would have, as a dry run shows it."""
    if kind is None or not _stores(request, seen, kind):
        return seen
    await parts.watch_cache.wait_fresh()
    entry = parts.watch_cache.cache(kind).get(seen.namespace, seen.name)
    headers = {**request.headers, b"accept": b"application/json"}
    query = "&".join(filter(None, (request.query_string, "dryRun=All")))
    dry = Request(request.method, request.path, query, headers, request.body, request.peer)
    status, new = await parts.ask(dry, user)
    if status >= 300:
        return seen
    if seen.verb in ("delete", "deletecollection"):
        again = entry is not None and "deletionTimestamp" in entry.peek()["metadata"]
        return seen if again or new.get("items") == [] else attrs.evolve(seen, effect="deleted")
    old = {} if entry is None else entry.peek()
    if seen.subresource == "scale":
        old = {**new, "spec": {"replicas": old.get("spec", {}).get("replicas")}}
    changes = changed_fields(old, new)
    effect = "created" if entry is None else "changed" if changes else ""
    return attrs.evolve(seen, effect=effect, changes=changes)


async def answered(
    parts: ServerAccess,
    request: Request,
    seen: ApiRequest,
    kind: Kind | None,
    answer: Answer,
    since: int,
) -> ApiRequest:
    """The record with the answer, and the effect of a write that began after revision `since`."""
    status = 101 if isinstance(answer, UpgradeResponse) else answer.status
    seen = attrs.evolve(seen, status=status)
    if not isinstance(answer, Response):
        return seen
    if status >= 300:
        with suppress(ValueError, LookupError, TypeError):
            seen = attrs.evolve(
                seen, message=orjson.loads(answer.body)["message"][:MESSAGE_LENGTH_MAX]
            )
        return seen
    if kind is None or not _stores(request, seen, kind):
        return seen
    metadata = _metadata(answer.body, answer.content_type.decode(), kind)
    seen = attrs.evolve(seen, name=seen.name or metadata.get("name", ""))
    with suppress(ApiError):
        await parts.watch_cache.wait_fresh()
    events = parts.watch_cache.cache(kind).history(since) or ()
    event = next((each for each in events if _is_effect(each, seen, metadata)), None)
    if event is None:
        return seen
    old = {} if event.previous is None else event.previous.peek()
    changes = changed_fields(old, event.entry.peek())
    effect = "created" if event.type is ADDED else "changed"
    if seen.verb.startswith("delete"):
        effect, changes = "deleted", ()
    elif event.type is DELETED:  # its last finalizer was removed
        changes = ("metadata.finalizers",)
    return attrs.evolve(seen, effect=effect, changes=changes, revision=event.revision)


def _is_effect(event: Event, seen: ApiRequest, answered_with: Obj) -> bool:
    """Whether an event that came during a write was caused by that write, and no other."""
    entry = event.entry
    if entry.namespace != seen.namespace or seen.name not in ("", entry.name):
        return False
    if seen.verb.startswith("delete"):
        return event.type is DELETED or "deletionTimestamp" in entry.peek()["metadata"]
    if event.type is DELETED:
        return "deletionTimestamp" in answered_with and not answered_with.get("finalizers")
    return str(event.revision) == answered_with.get("resourceVersion")
