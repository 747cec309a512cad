"""Applies and deletes the objects of manifests, and tells whether they are ready."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Final
from urllib.parse import quote

import attrs
import orjson
import trio

from k8slite.api.kinds import PODS, Kind, by_gvk
from k8slite.api.meta import Obj, condition_is, get_condition
from k8slite.api.status import ApiError
from k8slite.client.client import JSON, PATCH_TYPES, Client, error_of
from k8slite.client.errors import REQUEST_ERRORS, ClientError

__all__ = ["Objects", "Refused", "label_of", "why_not_ready"]

OPTIONS: Final = "?fieldManager=k8slite-chaos&fieldValidation=Strict"
RETRY_SECONDS: Final = 0.25
ATTEMPT_SECONDS: Final = 10.0
SETTLE_SECONDS: Final = 5.0
"""For so long 403 and 404 are retried: a new kind, or the account of a new namespace, may come."""
FIRST: Final = ("Namespace", "CustomResourceDefinition")


class Refused(Exception):
    """The API refuses a manifest. The message is for the user."""


def label_of(obj: Obj) -> str:
    """Such as `deployment/web`."""
    metadata = obj["metadata"]
    return f"{obj['kind'].lower()}/{metadata.get('name') or metadata['generateName']}"


def why_not_ready(obj: Obj) -> str:
    """What an object still lacks, or "" if it is ready. Pure."""
    kind, spec, status = obj["kind"], obj.get("spec") or {}, obj.get("status") or {}
    if obj["apiVersion"] == "apps/v1" and kind != "ControllerRevision":
        if status.get("observedGeneration", 0) < obj["metadata"].get("generation", 0):
            return "its controller has not seen it yet"
        wanted, ready = spec.get("replicas", 1), status.get("readyReplicas", 0)
        if kind == "DaemonSet":
            wanted, ready = status.get("desiredNumberScheduled", 0), status.get("numberReady", 0)
        elif kind == "Deployment":
            old = status.get("replicas", 0) - status.get("updatedReplicas", 0)
            ready = max(ready - old, 0)
        return f"{ready} of {wanted} pods are ready" if ready < wanted else ""
    match obj["apiVersion"], kind:
        case "v1", "Pod":
            is_ready = condition_is(obj, "Ready") or status.get("phase") == "Succeeded"
        case "batch/v1", "Job":
            is_ready = condition_is(obj, "Complete") or status.get("ready") or spec.get("suspend")
        case _, "CustomResourceDefinition":
            is_ready = condition_is(obj, "Established")
        case _:
            is_ready = get_condition(obj, "Ready") is None or condition_is(obj, "Ready")
    return "" if is_ready else "it is not ready"


def _pod_problem(pod: Obj) -> str:
    scheduled = get_condition(pod, "PodScheduled") or {}
    if scheduled.get("status") == "False":
        return str(scheduled.get("message", ""))
    status = pod.get("status") or {}
    for container in (
        *status.get("initContainerStatuses", ()),
        *status.get("containerStatuses", ()),
    ):
        waiting = container.get("state", {}).get("waiting", {})
        if waiting.get("message"):
            return f"{waiting.get('reason')}: {waiting['message']}"
    return ""


@attrs.define
class Objects:
    """Changes objects. It retries while the API is away, so the caller limits the time."""

    _client: Client
    created: list[Obj] = attrs.field(factory=list)
    """The objects that did not exist before they were applied."""

    async def apply(self, objects: Iterable[Obj]) -> list[Obj]:
        """Apply on the server, and return the objects as they are stored. Raises Refused."""
        applied = []
        for obj in sorted(objects, key=lambda each: each["kind"] not in FIRST):
            if obj["metadata"].get("name"):
                status, stored = await self._send("PATCH", obj, f"{OPTIONS}&force=true")
            else:
                status, stored = await self._send("POST", obj, OPTIONS)
            applied.append(stored)
            if status == 201:
                self.created.append(stored)
        return applied

    async def delete(self, objects: Iterable[Obj]) -> None:
        """Delete those that exist, without waiting until they are gone. Raises Refused."""
        for obj in reversed(list(objects)):
            if obj["metadata"].get("name"):
                await self._send("DELETE", obj, "?propagationPolicy=Background")

    async def problem_of(self, obj: Obj) -> str:
        """Why an object is not ready, or "" if it is. Raises Refused."""
        _, stored = await self._send("GET", obj)
        problem = why_not_ready(stored)
        return problem and f"{label_of(obj)}: {problem}"

    async def pod_problem(self, namespace: str | None) -> str:
        """Why a pod of the namespace does not start, if one says so."""
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(ATTEMPT_SECONDS):
            for pod in (await self._client.list(PODS, namespace)).items:
                if problem := _pod_problem(pod):
                    return f"{label_of(pod)}: {problem}"
        return ""

    async def _kind_of(self, obj: Obj) -> Kind:
        api_version, name = obj["apiVersion"], obj["kind"]
        if kind := by_gvk(api_version, name):
            return kind
        response = await self._client.raw("GET", f"/apis/{api_version}")
        if response.status not in (200, 404):
            raise error_of(response)
        group, _, version = api_version.partition("/")
        for row in orjson.loads(response.body)["resources"] if response.status == 200 else ():
            if row["kind"] == name and "/" not in row["name"]:
                return Kind(group, version, name, row["name"], namespaced=row["namespaced"])
        raise ApiError(404, "NotFound", f"the cluster has no kind {name} in {api_version}")

    async def _attempt(self, method: str, obj: Obj, query: str) -> tuple[int, Obj]:
        metadata = obj["metadata"]
        namespace = quote(metadata.get("namespace") or "default", "")
        name = "" if method == "POST" else quote(metadata["name"], ":")
        path = (await self._kind_of(obj)).path(namespace, name) + query
        body = orjson.dumps(obj, str) if method in ("POST", "PATCH") else None
        content_type = PATCH_TYPES["apply"] if method == "PATCH" else JSON
        response = await self._client.raw(method, path, body, content_type=content_type)
        if response.status >= 300:
            raise error_of(response)
        return response.status, orjson.loads(response.body)

    async def _send(self, method: str, obj: Obj, query: str = "") -> tuple[int, Obj]:
        settled_at = trio.current_time() + SETTLE_SECONDS
        while True:
            try:
                with trio.fail_after(ATTEMPT_SECONDS):
                    return await self._attempt(method, obj, query)
            except ApiError as error:
                if method == "DELETE" and error.code == 404:
                    return error.code, obj
                may_settle = error.code in (403, 404, 409) and trio.current_time() < settled_at
                if error.code < 500 and error.code != 429 and not may_settle:
                    raise Refused(f"{label_of(obj)}: {error.message}") from None
            except (ClientError, trio.TooSlowError):
                pass
            await trio.sleep(RETRY_SECONDS)
