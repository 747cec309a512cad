"""Creates, reads and deletes objects of a cluster, and waits for them."""

from __future__ import annotations

import builtins
import os
import re
import time
from collections.abc import Callable, Mapping
from typing import Any, Final, TypeVar
from urllib.parse import urlencode

import attrs

from k8slite.api.encoding import yaml_codec
from k8slite.api.meta import Obj
from k8slite.api.status import NOT_FOUND, ApiError, ignoring
from k8slite.lab.clusters.base.manifests import Manifests, read_manifests
from k8slite.lab.clusters.base.projects import placeholder_definition, without_placeholder_bundle
from k8slite.lab.clusters.base.rest import Rest
from k8slite.lab.objects.requests import Resource, UnknownResource, is_transient, label_of
from k8slite.lab.objects.states import NOT_YET, Expectation
from raftkv.base.duration import Duration, seconds_of

__all__ = ["Objects", "Target", "WaitFailed"]
__tracebackhide__ = True  # pytest then shows the line of the test that has failed

T = TypeVar("T")
Target = str | Mapping[str, Any]
"""An object as kubectl names it ("deployment/web"), or the object itself."""

WAIT_SECONDS: Final = 30.0
POLL_SECONDS: Final = (0.005, 0.1)
"""The first and the longest pause between two polls."""
ANSWER_SECONDS: Final = 5.0
"""How long a wait lets the API server take, even after its own timeout."""
PATCH_TYPES: Final = {
    "merge": "application/merge-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "json": "application/json-patch+json",
}


class WaitFailed(AssertionError, TimeoutError):
    """Raised when an awaited condition is not met. The message includes the last state seen."""


@attrs.frozen
class Objects:
    """Cluster methods for working with Kubernetes objects, represented as plain dicts.

    They act as the administrator, and raise ApiError with the server's message.
    """

    _rest: Rest = attrs.field(init=False, eq=False, repr=False)

    def request(self, method: str, path: str, body: Any = None) -> Any:
        """Send any request, such as ("GET", "/version"). A PATCH is a merge patch."""
        content_type = PATCH_TYPES["merge"] if method == "PATCH" else "application/json"
        return self._rest.request(method, path, body, content_type)

    def resources(self) -> builtins.list[Resource]:
        """List every kind and version that the cluster serves, with preferred versions first."""
        return self._rest.resources()

    def apply(self, *manifests: Manifests, namespace: str = "default") -> builtins.list[Obj]:
        """Apply files, directories, YAML text or objects in order; return the stored objects.

        This is a forced server-side apply, which refuses unknown fields. Objects with only a
        `generateName` are created. A CustomResourceDefinition can be used when this returns.
        Kinds of cert-manager and Prometheus that the cluster lacks are defined without a schema.
        """
        objects = read_manifests(manifests)
        if not objects:
            raise ValueError(f"there are no objects to apply in {', '.join(map(str, manifests))}")
        return [self._apply(without_placeholder_bundle(obj), namespace) for obj in objects]

    def _apply(self, obj: Obj, namespace: str) -> Obj:
        try:
            resource, space, _ = self._locate(obj, namespace)
        except UnknownResource:
            if (definition := placeholder_definition(obj)) is None:
                raise
            self._apply(definition, namespace)
            resource, space, _ = self._locate(obj, namespace)
        stored: Obj = self._rest.request(*resource.apply(obj, space, "k8slite-test"))
        if resource.kind == "CustomResourceDefinition":
            return self.wait_for(stored, "Established")
        return stored

    def get(self, target: Target, *, namespace: str = "default") -> Obj:
        """Fetch an object. Raises ApiError with code 404 if it does not exist."""
        resource, space, name = self._locate_one(target, namespace)
        found: Obj = self._rest.request("GET", resource.path(space, name))
        return found

    def list(
        self, kind: str, *, namespace: str | None = "default", selector: str = ""
    ) -> builtins.list[Obj]:
        """List objects of a kind by label selector. Pass `namespace=None` for all namespaces."""
        resource = self._rest.resource(kind)
        path = f"{resource.path(namespace)}?{urlencode({'labelSelector': selector})}"
        items = self._rest.request("GET", path)["items"]
        return [{"apiVersion": resource.api_version, "kind": resource.kind, **i} for i in items]

    def patch(
        self,
        target: Target,
        patch: Any,
        *,
        namespace: str = "default",
        subresource: str = "",
        strategy: str = "merge",
    ) -> Obj:
        """Patch an object. `strategy` is `merge`, `strategic` or `json`."""
        if strategy not in PATCH_TYPES:
            raise ValueError(f"strategy {strategy!r}: must be one of {', '.join(PATCH_TYPES)}")
        resource, space, name = self._locate_one(target, namespace)
        path = f"{resource.path(space, name)}/{subresource}".rstrip("/")
        stored: Obj = self._rest.request("PATCH", path, patch, PATCH_TYPES[strategy])
        return stored

    def delete(self, *targets: Manifests, namespace: str = "default") -> None:
        """Delete objects, given as "kind/name" or as for `apply`. Missing ones are ignored.

        This does not wait for finalizers: see `wait_for`.
        """
        for target in targets:
            objects: builtins.list[Target]
            if isinstance(target, str) and _is_name(target):
                objects = [target]
            else:
                objects = [*reversed(read_manifests(target))]
            for each in objects:
                resource, space, name = self._locate_one(each, namespace)
                with ignoring(NOT_FOUND):
                    self._rest.request(*resource.delete(space, name))

    def wait_for(
        self,
        target: Target,
        condition: str = "",
        *,
        fields: Mapping[str, Any] | None = None,
        check: Callable[[Obj], object] | None = None,
        deleted: bool = False,
        namespace: str = "default",
        timeout: Duration = WAIT_SECONDS,
    ) -> Obj:
        """Wait until an object exists and meets the given conditions, then return it.

        `condition`: such as "Ready" or "Ready=False". `fields`: values by path, such as
        {"status.phase": "Running"}. `check`: any function of the object. With `deleted`, wait until
        the object is gone instead, and return {}. `timeout` is in real time. Raises WaitFailed.
        """
        expectation = Expectation(condition, fields or {}, check)

        def poll() -> tuple[str, Obj]:
            try:
                obj = self.get(target, namespace=namespace)
            except ApiError as error:
                if error.code != NOT_FOUND:
                    raise
                return "" if deleted else "it does not exist", {}
            if not deleted:
                return expectation.problem(obj), obj
            finalizers = obj["metadata"].get("finalizers")
            return "it still exists" + (
                f", with finalizers {finalizers}" if finalizers else ""
            ), obj

        return self._wait(target if isinstance(target, str) else label_of(target), poll, timeout)

    def wait_for_all(
        self,
        kind: str,
        condition: str = "",
        *,
        count: int | None = None,
        selector: str = "",
        fields: Mapping[str, Any] | None = None,
        check: Callable[[Obj], object] | None = None,
        namespace: str | None = "default",
        timeout: Duration = WAIT_SECONDS,
    ) -> builtins.list[Obj]:
        """Wait until `count` objects match, as in `wait_for`. None means at least one."""
        expectation = Expectation(condition, fields or {}, check)

        def poll() -> tuple[str, builtins.list[Obj]]:
            found = self.list(kind, namespace=namespace, selector=selector)
            names = [obj["metadata"]["name"] for obj in found]
            if not found if count is None else len(found) != count:
                return f"there are {len(found)}" + (f" ({', '.join(names)})" if names else ""), []
            problems = zip(names, map(expectation.problem, found), strict=True)
            return "; ".join(f"{name}: {problem}" for name, problem in problems if problem), found

        what = " ".join(str(word) for word in (count, kind, selector) if word not in (None, ""))
        return self._wait(what, poll, timeout)

    def eventually(self, check: Callable[[], T], *, timeout: Duration = WAIT_SECONDS) -> T:
        """Poll `check` until it returns a truthy value, and return that value.

        Raises WaitFailed on timeout.

        Missing objects, missing fields and failed assertions count as false.
        """

        def poll() -> tuple[str, Any]:
            try:
                found = check()
            except (*NOT_YET, ApiError) as error:
                return f"it raises {error!r}", None
            return "" if found else f"it returns {found!r}", found

        result: T = self._wait(getattr(check, "__name__", "the check"), poll, timeout)
        return result

    def _wait(self, what: str, poll: Callable[[], tuple[str, T]], timeout: Duration) -> T:
        """Call `poll` until it reports no problem, retrying through API outages."""
        seconds = seconds_of(timeout)
        deadline = time.monotonic() + seconds
        pause, pause_max = POLL_SECONDS
        while True:
            hopeless = self._why_hopeless()
            found = None
            try:
                with self._rest.limited(max(deadline - time.monotonic(), ANSWER_SECONDS)):
                    problem, found = poll()
                if not problem:
                    return found
            except UnknownResource as error:  # an operator may be about to install it
                problem = str(error)
            except (ApiError, OSError) as error:
                if isinstance(error, ApiError) and not is_transient(error):
                    raise
                problem = f"the API server does not answer ({error})"
            if hopeless or time.monotonic() >= deadline:
                why = hopeless or f"timed out after {seconds:g} s"
                raise WaitFailed(f"waiting for {what}: {problem}; {why}{_status_of(found)}")
            time.sleep(pause)
            pause = min(1.3 * pause, pause_max)

    def _why_hopeless(self) -> str:
        """Return a reason to stop waiting early, or "" if the wait may still succeed."""
        return ""

    def _locate(self, target: Target, namespace: str) -> tuple[Resource, str, str]:
        """Resolve a target to its resource, namespace and name. Raises UnknownResource."""
        if isinstance(target, str):
            kind, _, name = target.partition("/")
            return self._rest.resource(kind), namespace, name
        metadata = target["metadata"]
        resource = self._rest.resource(target["kind"], target["apiVersion"])
        return resource, metadata.get("namespace") or namespace, str(metadata.get("name") or "")

    def _locate_one(self, target: Target, namespace: str) -> tuple[Resource, str, str]:
        resource, space, name = self._locate(target, namespace)
        if not name:
            raise ValueError(f"which {resource.kind}? Name it as {resource.kind.lower()}/NAME")
        return resource, space, name


def _is_name(text: str) -> bool:
    """Whether the text is "kind/name", and neither a manifest nor the path of one."""
    return bool(re.fullmatch(r"\w[\w.-]*(/[^/\s]+)?", text)) and not os.path.exists(text)


def _status_of(found: object) -> str:
    if not isinstance(found, dict) or not found.get("status"):
        return ""
    return "\n" + yaml_codec.dump({"status": found["status"]})
