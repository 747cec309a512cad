"""Applies, reads and deletes a scenario's objects, tolerating API outages."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Container, Iterable
from functools import partial
from typing import Any, Final

import attrs
import orjson
import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, KINDS, PERSISTENT_VOLUME_CLAIMS, Kind, by_gvk, by_name
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS, ClientError
from k8slite.client.responses import error_of
from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.objects import requests as r
from k8slite.lab.objects.blockers import why_not_scaled
from k8slite.lab.objects.ownership import claim_patterns
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.startup import Startup
from k8slite.lab.objects.states import is_running_job, why_not_ready
from k8slite.lab.objects.templates import AUTOSCALER, of_kind

MANAGER: Final = "k8slite-chaos"
RETRY_SECONDS: Final = 0.25
ATTEMPT_SECONDS: Final = 10.0
SETTLE_SECONDS: Final = 5.0
"""How long 403 and 404 are retried, since a new kind or a new namespace's account may come."""
FIRST: Final = ("Namespace", "CustomResourceDefinition")


class ManifestRefused(Exception):
    """The API refuses a manifest. The message is for the user."""

    code = 0
    """The HTTP status of the refusal, if there was one."""


@attrs.define
class ObjectClient:
    """Changes objects, retrying while the API is unavailable. Callers must set a timeout."""

    _client: Client
    created: list[Obj] = attrs.field(factory=list)
    """The objects that did not exist before they were applied."""
    last_error: str = ""
    """What the API has answered to the request that is being repeated, if anything."""
    tracks_claims: bool = False
    """Whether `delete_created` is to find the claims of StatefulSets."""
    _earlier_claims: set[str] | None = None
    """The uids of the claims that existed before the first StatefulSet was applied."""

    @property
    def api(self) -> Client:
        return self._client

    async def apply(self, objects: Iterable[Obj]) -> list[Obj]:
        """Apply on the server, and return the stored objects. Raises ManifestRefused."""
        applied = []
        for obj in sorted(objects, key=lambda each: each["kind"] not in FIRST):
            if self.tracks_claims and self._earlier_claims is None and _is_stateful(obj):
                self._earlier_claims = set(map(meta.uid, await self._claims()))
            try:
                status, stored = await self._send(obj, _apply)
            except ManifestRefused as error:
                if not _may_suit_kubectl(obj, error):
                    raise
                status, stored = await self._apply_as_kubectl(obj, error)
            applied.append(stored)
            if status == 201:
                self.created.append(stored)
        return applied

    async def _apply_as_kubectl(self, obj: Obj, first: ManifestRefused) -> tuple[int, Obj]:
        """Create or patch an object that server-side apply has refused."""
        obj = _portable(obj)
        try:
            status, stored = await self._send(_without_nulls(obj), _create, tolerated=(409,))
            return await self._send(obj, _merge) if status == 409 else (status, stored)
        except ManifestRefused as second:
            if str(second) == str(first):
                raise
            reason = str(first).partition(": ")[2]
            raise ManifestRefused(f"{second} (server-side apply: {reason})") from None

    async def create(self, obj: Obj, manager: str = MANAGER) -> Obj | None:
        """Create an object, or return None if its name is in use. Raises ManifestRefused."""
        status, stored = await self._send(obj, partial(_create, manager=manager), tolerated=(409,))
        return None if status == 409 else stored

    async def set_owners(self, stored: Obj, owners: list[Obj]) -> None:
        """Replace the owner references of an object. Raises ManifestRefused."""

        def patch(resource: r.Resource, namespace: str, obj: Obj) -> r.Request:
            body = {"metadata": {"uid": meta.uid(obj), "ownerReferences": owners}}
            path = resource.path(namespace, meta.name(obj))
            return r.Request("PATCH", path, body, "application/merge-patch+json")

        await self._send(stored, patch, tolerated=(404, 409))

    async def change_managers(self, stored: Obj, change: Callable[[Obj], list[Obj]]) -> None:
        """Set an object's `managedFields` to what `change` makes of it. Raises ManifestRefused."""

        def patch(resource: r.Resource, namespace: str, obj: Obj) -> r.Request:
            fields = {"resourceVersion": meta.resource_version(obj), "managedFields": change(obj)}
            path = resource.path(namespace, meta.name(obj))
            return r.Request("PATCH", path, {"metadata": fields}, "application/merge-patch+json")

        while latest := await self.current(stored):
            status, _ = await self._send(latest, patch, tolerated=(404, 409))
            if status < 300:
                return
        raise ManifestRefused(f"{label_of(stored)}: it was deleted meanwhile")

    async def delete(self, objects: Iterable[Obj]) -> None:
        """Delete the objects that exist, without waiting for them. Raises ManifestRefused."""
        for obj in reversed(list(objects)):
            if obj["metadata"].get("name"):
                await self._send(obj, _delete, tolerated=(404,))

    async def current(self, stored: Obj) -> Obj | None:
        """Return the latest state of a stored object, or None if it is gone."""
        found = await self.named(stored)
        return found if found and meta.uid(found) == meta.uid(stored) else None

    async def named(self, obj: Obj) -> Obj | None:
        """Return the object that now has this one's kind and name, if there is one."""
        status, found = await self._send(obj, _get, tolerated=(404,))
        return None if status == 404 else found

    async def discard(self, stored: Obj) -> None:
        """Delete an object if `apply` has created it, and wait until it is gone."""
        if meta.uid(stored) in map(meta.uid, self.created):
            await self._send(stored, _delete_by_uid, tolerated=(404, 409))
            while await self.current(stored):
                await trio.sleep(RETRY_SECONDS)
            self.created = [obj for obj in self.created if meta.uid(obj) != meta.uid(stored)]

    async def delete_created(self) -> None:
        """Delete the objects that `apply` created, along with their StatefulSets' claims.

        The next run would otherwise start on this one's data. Raises ManifestRefused.
        """
        await self.delete(self.created)
        sets = filter(_is_stateful, self.created)
        patterns = [f"{meta.namespace(s)}/{each}" for s in sets for each in claim_patterns(s)]
        if patterns and (earlier := self._earlier_claims) is not None:
            new = (each for each in await self._claims() if meta.uid(each) not in earlier)
            await self.delete(e for e in new if re.fullmatch("|".join(patterns), meta.key(e)))

    async def _claims(self) -> list[Obj]:
        while True:
            with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(ATTEMPT_SECONDS):
                return (await self._client.list(PERSISTENT_VOLUME_CLAIMS)).items
            await trio.sleep(RETRY_SECONDS)

    async def running_jobs(self) -> list[Obj]:
        """The Jobs that have neither ended nor been suspended, if the API answers."""
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(ATTEMPT_SECONDS):
            return list(filter(is_running_job, (await self._client.list(KIND["jobs.batch"])).items))
        return []

    async def problem_of(self, obj: Obj) -> str:
        """Why an object is not ready, or "" if it is. Raises ManifestRefused."""
        _, stored = await self._send(obj, _get)
        if of_kind([obj], AUTOSCALER):
            return await self._problem_of_target(stored)
        problem = why_not_ready(stored)
        return problem and f"{label_of(obj)}: {problem}"

    async def _problem_of_target(self, autoscaler: Obj) -> str:
        target = autoscaler["spec"]["scaleTargetRef"]
        if (kind := by_gvk(target.get("apiVersion", ""), target["kind"])) is None:
            return ""
        try:
            workload = await self._client.get(kind, target["name"], meta.namespace(autoscaler))
        except REQUEST_ERRORS as error:
            return "" if isinstance(error, ApiError) and error.code == 404 else str(error)
        problem = why_not_scaled(workload, [autoscaler])
        return problem and f"{label_of(workload)}: {problem}"

    def startup(self, is_awaited: Callable[[Obj], bool]) -> Startup:
        return Startup(self._client, is_awaited)

    async def _send(
        self,
        obj: Obj,
        make: Callable[[r.Resource, str, Obj], r.Request],
        tolerated: Container[int] = (),
    ) -> tuple[int, Obj]:
        """The status and the answer of the request that `make` makes for an object."""
        settled_at = trio.current_time() + SETTLE_SECONDS
        namespace = obj["metadata"].get("namespace") or "default"
        self.last_error = ""
        while True:
            try:
                with trio.fail_after(ATTEMPT_SECONDS):
                    resource = await _resource(self._client, obj["kind"], obj["apiVersion"])
                    answer = await _exchange(self._client, make(resource, namespace, obj))
                self.last_error = ""
                return answer
            except (ApiError, r.UnknownResource) as raised:
                error = raised if isinstance(raised, ApiError) else ApiError(404, "", str(raised))
                if error.code in tolerated:
                    return error.code, obj
                may_settle = error.code in (403, 404, 409) and trio.current_time() < settled_at
                if not r.is_transient(error) and not may_settle:
                    refusal = ManifestRefused(f"{label_of(obj)}: {redacted(error.message)}")
                    refusal.code = error.code
                    raise refusal from None
                self.last_error = redacted(error.message)
            except (ClientError, trio.TooSlowError):
                pass
            await trio.sleep(RETRY_SECONDS)


def _is_stateful(obj: Obj) -> bool:
    return bool(obj["apiVersion"] == "apps/v1" and obj["kind"] == "StatefulSet")


def _apply(resource: r.Resource, namespace: str, obj: Obj) -> r.Request:
    return resource.apply(_portable(obj), namespace, MANAGER)


def _may_suit_kubectl(obj: Obj, refusal: ManifestRefused) -> bool:
    """Whether the refusal may be about nulls or list keys, which only server-side apply minds."""
    has_nulls = refusal.code == 422 and _without_nulls(obj) != obj
    return has_nulls or "failed to create typed" in str(refusal)


def _portable(obj: Obj) -> Obj:
    """Remove what ties an exported object to the cluster that it came from."""
    own = ("uid", "resourceVersion", "managedFields")
    return {**obj, "metadata": {k: v for k, v in obj["metadata"].items() if k not in own}}


def _without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _without_nulls(item) for key, item in value.items() if item is not None}
    return list(map(_without_nulls, value)) if isinstance(value, list) else value


def _merge(resource: r.Resource, namespace: str, obj: Obj) -> r.Request:
    query = f"?fieldManager={MANAGER}&fieldValidation=Strict"
    path = resource.path(namespace, meta.name(obj)) + query
    # Only a strategic merge keeps the list items that others have added.
    style = "strategic-merge" if by_gvk(obj["apiVersion"], obj["kind"]) else "merge"
    return r.Request("PATCH", path, obj, f"application/{style}-patch+json")


def _create(resource: r.Resource, namespace: str, obj: Obj, manager: str = MANAGER) -> r.Request:
    path = f"{resource.path(namespace)}?fieldManager={manager}&fieldValidation=Strict"
    return r.Request("POST", path, obj)


def _delete(resource: r.Resource, namespace: str, obj: Obj) -> r.Request:
    return resource.delete(namespace, obj["metadata"]["name"])


def _delete_by_uid(resource: r.Resource, namespace: str, obj: Obj) -> r.Request:
    options = {"propagationPolicy": "Background", "preconditions": {"uid": meta.uid(obj)}}
    return r.Request("DELETE", resource.path(namespace, meta.name(obj)), options)


def _get(resource: r.Resource, namespace: str, obj: Obj) -> r.Request:
    return r.Request("GET", resource.path(namespace, obj["metadata"]["name"]))


async def _exchange(client: Client, request: r.Request, accept: str = r.JSON) -> tuple[int, Obj]:
    method, path, body, content_type = request
    data = None if body is None else orjson.dumps(body, str)
    response = await client.raw(method, path, data, content_type=content_type, accept=accept)
    if response.status >= 300:
        raise error_of(response)
    return response.status, orjson.loads(response.body)


async def _resource(client: Client, name: str, api_version: str = "") -> r.Resource:
    """Look up a resource, using discovery unless it is built in. Raises UnknownResource."""
    if kind := by_gvk(api_version, name):
        return r.Resource(kind.group, kind.version, kind.kind, kind.plural, kind.namespaced)
    _, document = await _exchange(client, r.Request("GET", "/apis"), r.DISCOVERY)
    return r.find_resource(r.resources_in(document), name, api_version)


async def kind_named(client: Client, word: str) -> Kind | None:
    """The built-in or custom kind that kubectl would take this word for."""
    if kind := by_name(word):
        return kind
    try:
        found = await _resource(client, word)
    except r.UnknownResource:
        return None
    return Kind(found.group, found.version, found.kind, found.plural, namespaced=found.namespaced)


async def custom_kinds(client: Client) -> list[Kind]:
    """The kinds that are not built in and can be listed, each in its preferred version."""
    _, document = await _exchange(client, r.Request("GET", "/apis"), r.DISCOVERY)
    built_in = {kind.group for kind in KINDS}
    kinds: dict[tuple[str, str], Kind] = {}
    for found in r.resources_in(document):
        if found.group not in built_in and "watch" in found.verbs:
            names = found.group, found.version, found.kind, found.plural
            kinds.setdefault((found.group, found.kind), Kind(*names, namespaced=found.namespaced))
    return list(kinds.values())
