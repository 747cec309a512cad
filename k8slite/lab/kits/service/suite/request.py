"""Chooses the protocol, host and path that the user's flags leave open. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from k8slite.api.meta import Obj
from k8slite.grammar.fields import Invalid
from k8slite.lab.objects.routes import Route
from k8slite.lab.objects.templates import Template
from k8slite.lab.workloads.http import HttpLoad
from k8slite.lab.workloads.table import LOAD
from k8slite.lab.worlds.services import port_of

APP_PROTOCOLS: Final = {
    "http": "http",
    "https": "https",
    "tls": "https",
    "grpc": "grpc",
    "grpcs": "grpcs",
    "kubernetes.io/wss": "https",
}
SECURE: Final = ("https", "grpcs")
SECURE_ENTRIES: Final = (443, 8443, "https", "websecure")
PLAIN_ENTRIES: Final = (80, "http", "web")
"""The usual numbers and names of a proxy's ports."""
HTTP_OPTIONS: Final = frozenset({"path", "method", "status"})
FLAGS: Final = {"service": "the Service", "headers": "--header", "grpcMethod": "--grpc-method"}


def read_load(options: Mapping[str, Any]) -> HttpLoad:
    """Read the options of an `http` load. Raises Invalid, which names the flag."""
    try:
        load: HttpLoad = LOAD.read({"http": provisional(options)})
    except Invalid as error:
        option = str(error.path[1])
        raise Invalid(f"{FLAGS.get(option, f'--{option}')}: {error.message}") from None
    return load


def provisional(options: Mapping[str, Any]) -> dict[str, Any]:
    """Make the options valid before the manifests have shown whether a gRPC port uses TLS."""
    return {"protocol": "grpc", **options} if "grpcMethod" in options else dict(options)


def complete_request(
    given: Mapping[str, Any],
    service: Obj,
    proxy: Obj | None,
    pods: Sequence[Template],
    routes: Sequence[Route],
) -> dict[str, Any]:
    """Add defaults to the options of an `http` load. Raises WorldError for an unknown port."""
    load = dict(given)
    route = _best_route(given, service, routes) if proxy else None
    port = given["service"].partition(":")[2] or (route.port if route else "")
    spoken = _protocol_of(service, port_of(service, port), pods)
    is_secure = spoken in SECURE
    if proxy:
        key, _, port = given["via"].partition(":")
        wants_tls = route.has_tls if route else is_secure
        if "protocol" in given:
            wants_tls = given["protocol"] in SECURE
        entry = port_of(proxy, port or _usual_entry(proxy, wants_tls))
        load["via"] = f"{key}:{entry['port']}"
        declared = _protocol_of(proxy, entry, pods)
        is_secure = declared in SECURE if declared else _is_among(entry, SECURE_ENTRIES)
    is_grpc = "grpcMethod" in given or (spoken.startswith("grpc") and not HTTP_OPTIONS & {*given})
    if is_grpc or is_secure:
        load.setdefault("protocol", ("grpc" if is_grpc else "http") + "s" * is_secure)
    if route:
        own = given.get("headers", {})
        routed = {"Host": route.host, **route.headers}
        taken = set(map(str.lower, own))
        load["headers"] = {k: v for k, v in routed.items() if v and k.lower() not in taken} | own
        if not load.get("protocol", "").startswith("grpc"):
            load.setdefault("path", route.path)
    return load


def _best_route(given: Mapping[str, Any], service: Obj, routes: Sequence[Route]) -> Route | None:
    """Choose the first route that agrees best with the user's port, host and path."""
    port = port_of(service, given["service"].partition(":")[2])
    hosts = [value for name, value in given.get("headers", {}).items() if name.lower() == "host"]

    def agreement(route: Route) -> tuple[bool, ...]:
        has_path = "path" in given and given["path"].startswith(route.path)
        return route.host in hosts, has_path, route.port in (str(port["port"]), port.get("name"))

    return max(routes, key=agreement, default=None)


def _usual_entry(proxy: Obj, wants_tls: bool) -> str:
    ports = proxy["spec"].get("ports") or ()
    orders = (SECURE_ENTRIES, PLAIN_ENTRIES) if wants_tls else (PLAIN_ENTRIES, SECURE_ENTRIES)
    return next((str(p["port"]) for words in orders for p in ports if _is_among(p, words)), "")


def _is_among(port: Obj, words: Sequence[int | str]) -> bool:
    return port["port"] in words or port.get("name") in words


def _protocol_of(service: Obj, port: Obj, pods: Sequence[Template]) -> str:
    """Return the protocol that the manifests declare for a Service's port, or "".

    The name `https` proves nothing, because a cloud's load balancer may end TLS before the port.
    """
    declared = APP_PROTOCOLS.get(port.get("appProtocol", "").lower(), "")
    own = (pod for pod in pods if pod.is_behind(service))
    probed = next((found for pod in own for found in _probed(pod, port["targetPort"])), "")
    if declared == "grpc" and probed in SECURE:  # appProtocol has no usual word for this
        return "grpcs"
    return declared or probed or ("grpc" if port.get("name") == "grpc" else "")


def _probed(pod: Template, target: int | str) -> Iterator[str]:
    """Yield the protocol of each probe that connects to this port."""
    named = {p.get("name"): p["containerPort"] for c in pod.containers for p in c.get("ports", ())}
    number = named.get(target, target)
    for container in pod.containers:
        for kind in ("readinessProbe", "startupProbe", "livenessProbe"):
            probe = container.get(kind) or {}
            action = probe.get("grpc") or probe.get("httpGet")
            command = " ".join(probe.get("exec", {}).get("command", ()))
            if action and named.get(action["port"], action["port"]) == number:
                yield "grpc" if "grpc" in probe else action.get("scheme", "HTTP").lower()
            elif (
                "grpc_health_probe" in command.replace("-", "_") and f":{number} " in f"{command} "
            ):
                yield "grpcs" if "-tls" in command else "grpc"
