"""Finds kinds by discovery, and makes the requests that apply and delete objects. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import quote

import attrs

from k8slite.api.status import ApiError

JSON: Final = "application/json"
DISCOVERY: Final = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
"""The Accept header with which `/api` and `/apis` list all their kinds."""


class Request(NamedTuple):
    """A request to the API, whose body is not encoded yet."""

    method: str
    path: str
    body: Any = None
    content_type: str = JSON


class UnknownResource(LookupError):
    """The cluster serves no such kind."""


@attrs.frozen
class Resource:
    """A kind in one version, as discovery describes it."""

    group: str
    version: str
    kind: str
    plural: str
    namespaced: bool
    verbs: tuple[str, ...] = ()
    aliases: tuple[str, ...] = ()
    """All names that kubectl accepts for it, in lower case."""

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}" if self.group else self.version

    def path(self, namespace: str | None = None, name: str = "") -> str:
        """The path of an object or a list. Without a namespace: of all namespaces."""
        parts = ["apis" if self.group else "api", self.api_version]
        if self.namespaced and namespace:
            parts += "namespaces", quote(namespace, safe="")
        parts += self.plural, quote(name, safe=":")
        return "/" + "/".join(filter(None, parts))

    def apply(self, obj: Mapping[str, Any], namespace: str, manager: str) -> Request:
        """A forced server-side apply, which refuses unknown fields; without a name, a creation."""
        # An object that was read from a cluster can be applied again.
        stale = ("managedFields", "resourceVersion")
        metadata = {key: each for key, each in obj["metadata"].items() if key not in stale}
        body = {**obj, "metadata": metadata}
        name = str(metadata.get("name") or "")
        path = f"{self.path(namespace, name)}?fieldManager={manager}&fieldValidation=Strict"
        if not name:
            return Request("POST", path, body)
        return Request("PATCH", f"{path}&force=true", body, "application/apply-patch+yaml")

    def delete(self, namespace: str, name: str) -> Request:
        """Build a DELETE request that does not wait for the object's dependents."""
        return Request("DELETE", self.path(namespace, name), {"propagationPolicy": "Background"})


def resources_in(document: dict[str, Any]) -> Iterator[Resource]:
    """The kinds of a discovery document, each group with its preferred version first."""
    for item in document.get("items") or ():
        group = item["metadata"].get("name", "")
        for version in item.get("versions") or ():
            for each in version.get("resources") or ():
                kind = (each.get("responseKind") or {}).get("kind", "")
                names = each["resource"], each.get("singularResource") or kind, kind
                suffixes = "", f".{group}", f".{version['version']}.{group}"
                yield Resource(
                    group,
                    version["version"],
                    kind,
                    each["resource"],
                    each["scope"] == "Namespaced",
                    tuple(each["verbs"]),
                    tuple(
                        (name + suffix).lower()
                        for name in (*names, *each.get("shortNames", ()))
                        for suffix in suffixes
                    ),
                )


def find_resource(resources: Iterable[Resource], name: str, api_version: str = "") -> Resource:
    """The kind with a name such as `deploy` or `widgets.example.com`. Raises UnknownResource."""
    for each in resources:
        if name.lower() in each.aliases and api_version in ("", each.api_version):
            return each
    version = f" in version {api_version}" if api_version else ""
    raise UnknownResource(
        f"the cluster has no kind {name!r}{version}: check the spelling, or apply its "
        "CustomResourceDefinition first"
    )


def label_of(obj: Mapping[str, Any]) -> str:
    """An object's name as kubectl writes it, such as `deployment/web`."""
    metadata = obj["metadata"]
    return f"{obj['kind'].lower()}/{metadata.get('name') or metadata.get('generateName')}"


def is_transient(error: ApiError) -> bool:
    """Whether the answer is about the server's state, so that the request is worth repeating."""
    # Like Kubernetes, the server answers an unknown field in a server-side apply with 500.
    is_mistake = "failed to create typed patch object" in error.message
    return (error.code >= 500 and not is_mistake) or error.code == 429
