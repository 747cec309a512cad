"""Finds the Ingresses and Gateway API routes that lead to a Service. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Any, Final
from urllib.parse import urlencode

import attrs

from k8slite.api import meta
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj

GATEWAY_API: Final = "gateway.networking.k8s.io"
ROUTE_KINDS: Final = (
    Kind("networking.k8s.io", "v1", "Ingress", "ingresses"),
    Kind(GATEWAY_API, "v1", "HTTPRoute", "httproutes"),
    Kind(GATEWAY_API, "v1", "GRPCRoute", "grpcroutes"),
)
GATEWAYS: Final = Kind(GATEWAY_API, "v1", "Gateway", "gateways")
PATTERN: Final = re.compile(r"\.[*+]|[*?(\[$\\{]")
"""Where the literal beginning of a path ends, if it is a regular expression or a glob."""


@attrs.frozen
class Route:
    """A request that a rule of `owner` sends to the Service's `port`, a name or a number."""

    owner: Obj
    port: str
    host: str = ""
    path: str = "/"
    headers: Mapping[str, str] = attrs.field(factory=dict)
    has_tls: bool = False


def routes_to(service: str, objects: Iterable[Obj]) -> list[Route]:
    """Return the routes to the Service NAMESPACE/NAME, in the order of their manifests."""
    found: list[Route] = []
    objects = list(objects)
    gateways = [obj for obj in objects if _is_of(obj, GATEWAYS)]
    for obj in objects:
        if _is_of(obj, ROUTE_KINDS[0]):
            found += _ingress_routes(obj, service)
        elif any(_is_of(obj, kind) for kind in ROUTE_KINDS):
            found += _gateway_routes(obj, service, gateways)
    return found


def _is_of(obj: Obj, kind: Kind) -> bool:
    return (obj["apiVersion"].partition("/")[0], obj["kind"]) == (kind.group, kind.kind)


def bypass_warning(routes: Iterable[Route]) -> str:
    """Say that the load does not take these routes, or return "" if there are none."""
    titles = dict.fromkeys(f"{route.owner['kind']} {meta.key(route.owner)}" for route in routes)
    remedy = "deploy the controller, and name its Service with --via"
    return f"the load bypasses {', '.join(titles)}: {remedy}" if titles else ""


def _ingress_routes(ingress: Obj, service: str) -> Iterator[Route]:
    spec = ingress.get("spec") or {}
    secured = [host for tls in _items(spec, "tls") for host in tls.get("hosts") or ["*"]]
    fallback = {"http": {"paths": [{"backend": spec.get("defaultBackend") or {}}]}}
    for rule in (*_items(spec, "rules"), fallback):
        host = _example_host(rule.get("host") or "")
        for entry in _items(rule.get("http"), "paths"):
            backend = entry["backend"].get("service") or {}
            if f"{meta.namespace(ingress)}/{backend.get('name')}" == service:
                port = str(backend["port"].get("number") or backend["port"].get("name"))
                has_tls = any(fnmatchcase(host, pattern) for pattern in secured)
                yield Route(ingress, port, host, _example_path(entry.get("path")), has_tls=has_tls)


def _gateway_routes(route: Obj, service: str, gateways: Iterable[Obj]) -> Iterator[Route]:
    hosts = _items(route.get("spec"), "hostnames", str) or _listener_hosts(route, gateways) or [""]
    for rule in _items(route.get("spec"), "rules"):
        for backend in _items(rule, "backendRefs"):
            namespace = backend.get("namespace") or meta.namespace(route) or "default"
            is_used = backend.get("kind", "Service") == "Service" and backend.get("weight") != 0
            if not is_used or f"{namespace}/{backend.get('name')}" != service:
                continue
            for match in sorted(_items(rule, "matches") or [{}], key=_needs_users_help):
                path = match["path"].get("value") if isinstance(match.get("path"), dict) else ""
                query = urlencode(_example_values(match, "queryParams"))
                target = "?".join(filter(None, [_example_path(path), query]))
                headers = _example_values(match, "headers")
                for host in hosts:
                    yield Route(
                        route, str(backend.get("port")), _example_host(host), target, headers
                    )


def _listener_hosts(route: Obj, gateways: Iterable[Obj]) -> list[str]:
    """Return the host names of the listeners that a route is attached to."""
    hosts = []
    for parent in _items(route.get("spec"), "parentRefs"):
        namespace = parent.get("namespace") or meta.namespace(route) or "default"
        for gateway in gateways:
            key = meta.namespace(gateway) or "default", gateway["metadata"].get("name")
            if key == (namespace, parent.get("name")):
                hosts += [
                    str(listener.get("hostname") or "")
                    for listener in _items(gateway.get("spec"), "listeners")
                    if parent.get("sectionName") in (None, listener.get("name"))
                ]
    return hosts


def _needs_users_help(match: Obj) -> bool:
    """Whether a match needs another method than GET, or a value that we can only guess."""
    values = [*_items(match, "headers"), *_items(match, "queryParams")]
    has_pattern = any(value.get("type") == "RegularExpression" for value in values)
    return has_pattern or match.get("method", "GET") != "GET"


def _example_values(match: Obj, field: str) -> dict[str, str]:
    examples = {}
    for entry in _items(match, field):
        value = str(entry.get("value"))
        is_pattern = entry.get("type") == "RegularExpression"
        examples[str(entry.get("name"))] = (
            PATTERN.split(value)[0].lstrip("^") if is_pattern else value
        )
    return examples


def _items(part: Any, field: str, kind: type = dict) -> list[Any]:
    """Read a list leniently, because nothing validates a custom object whose CRD is missing."""
    items = part.get(field) if isinstance(part, dict) else None
    return [item for item in items if isinstance(item, kind)] if isinstance(items, list) else []


def _example_host(host: str) -> str:
    return host.replace("*", "k8slite")


def _example_path(path: Any) -> str:
    return "/" + PATTERN.split(str(path or ""))[0].lstrip("^/")
