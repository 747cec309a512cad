"""The aggregated API servers, by group and version, with their discovery and OpenAPI documents.

Documents are kept until the APIService is deleted.
"""

from __future__ import annotations

import base64
import binascii
from typing import NamedTuple

from k8slite.api.discovery import Remote
from k8slite.api.kinds import API_SERVICES
from k8slite.api.meta import Obj, condition_is
from k8slite.apiserver.kind_table import KindTable
from k8slite.apiserver.outbound.backends import BackendError, Place, service_endpoint
from k8slite.apiserver.watching.watch_cache import WatchCache
from raftkv.base.host import Host


class Service(NamedTuple):
    """An APIService of an aggregated API server."""

    name: str
    obj: Obj

    @property
    def group(self) -> str:
        return str(self.obj["spec"].get("group", ""))

    @property
    def version(self) -> str:
        return str(self.obj["spec"].get("version", ""))

    @property
    def reference(self) -> Obj:
        """Namespace, name and port of the Service."""
        found: Obj = self.obj["spec"]["service"]
        return found

    @property
    def port(self) -> int:
        return int(self.reference.get("port") or 443)

    @property
    def is_available(self) -> bool:
        return condition_is(self.obj, "Available")

    @property
    def path(self) -> str:
        """The path of its resources."""
        return f"/apis/{self.group}/{self.version}" if self.group else f"/api/{self.version}"


class DiscoveryDocuments(NamedTuple):
    """The documents of one APIService: its resources in aggregated discovery, and its OpenAPI v3.

    `document` is the path of the OpenAPI document, with its hash. `text` is empty if it was
    invalid.
    """

    resources: list[Obj]
    document: str = ""
    text: bytes = b""
    is_fresh: bool = True


class Remotes:
    """Tracks aggregated API servers and their discovery documents."""

    def __init__(self, watch_cache: WatchCache, kinds: KindTable, host: Host) -> None:
        self._watch_cache = watch_cache
        self._kinds = kinds
        self._host = host
        self._cache = watch_cache.cache(API_SERVICES)
        self._heard: dict[str, DiscoveryDocuments] = {}
        self._seen_at = -1
        self._found: dict[tuple[str, str], Service] = {}
        self._found_at = -1

    def find(self, group: str, version: str) -> Service | None:
        """Return the server for a group and version, or None if it is this server."""
        if self._found_at != self._cache.revision:
            self._found = {(each.group, each.version): each for each in self.all()}
            self._found_at = self._cache.revision
        return self._found.get((group, version))

    def all(self) -> list[Service]:
        """Return all aggregated API servers, by name."""
        return [
            Service(entry.name, entry.parsed())
            for entry in self._cache.entries.values()
            if (entry.parsed().get("spec") or {}).get("service")
        ]

    def place(self, service: Service, *, insecure: bool = False) -> Place:
        """Return the current address of a server. Raises BackendError."""
        spec, reference = service.obj["spec"], service.reference
        name = reference.get("name", "")
        namespace = reference.get("namespace", "")
        try:
            ca = base64.b64decode(spec.get("caBundle") or "").decode()
        except (binascii.Error, UnicodeDecodeError) as error:
            raise BackendError(f"caBundle cannot be read: {error}") from None
        found = service_endpoint(self._watch_cache, namespace, name, service.port, self._host.rng)
        server_name = f"{name}.{namespace}.svc"
        host = f"{server_name}:{service.port}"
        return Place(
            found.address,
            server_name,
            host,
            service.path,
            f"https://{found.address}{service.path}",
            ca,
            found.pod,
            insecure or bool(spec.get("insecureSkipTLSVerify")),
            as_proxy=True,
        )

    # --- documents of other servers -------------------------------------------------------------

    def heard(self, name: str) -> DiscoveryDocuments | None:
        """Return the latest documents of an APIService."""
        return self._heard.get(name)

    def hear(self, name: str, heard: DiscoveryDocuments) -> None:
        """Store new documents, and clear what was derived from older ones."""
        if self._heard.get(name) != heard:
            self._heard[name] = heard
            self._kinds.memo.clear()

    def documents(self) -> list[bytes]:
        """Return the valid OpenAPI v3 documents."""
        return [heard.text for _, heard in sorted(self._heard.items()) if heard.text]

    def served(self) -> list[Remote]:
        """Return the aggregated servers in the form that discovery needs."""
        found = []
        for service in self.all():
            if not service.group:
                continue
            spec = service.obj["spec"]
            heard = self._heard.get(service.name)
            found.append(
                Remote(
                    service.group,
                    service.version,
                    spec.get("groupPriorityMinimum", 0),
                    spec.get("versionPriority", 0),
                    [] if heard is None else heard.resources,
                    heard is not None and heard.is_fresh and service.is_available,
                )
            )
        return found

    def refresh(self) -> None:
        """Clear cached documents if APIServices have changed."""
        at = self._cache.revision
        if at != self._seen_at:
            self._seen_at = at
            self._kinds.memo.clear()
            known = self._cache.entries
            self._heard = {name: heard for name, heard in self._heard.items() if name in known}
