"""HTTP client for webhooks and aggregated API servers, addressed by URL or by Service.

Owns a small pool of idle connections, and the TLS contexts. If a reused connection fails before the
response began, the request is sent again on a new one. Nothing else is retried. Redirects are
followed, as by Go's client. Pods in a network that this machine cannot reach are connected to
through the kubelets of their nodes.
"""

from __future__ import annotations

import contextlib
import os
import ssl
from collections.abc import Awaitable, Callable, Sequence
from functools import lru_cache
from random import Random
from typing import NamedTuple
from urllib.parse import unquote, urljoin, urlsplit

import trio

from k8slite.api.kinds import SERVICES
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.apiserver.outbound.connection import secured
from k8slite.apiserver.outbound.endpoints import Endpoint, PodOnNode, ready_endpoints
from k8slite.apiserver.outbound.kubelets import address_of_kubelet, forward_to_pod
from k8slite.apiserver.outbound.urls import webhook_path
from k8slite.apiserver.watching.watch_cache import WatchCache
from k8slite.client.proxy import Proxy, proxy_for, tunnel
from k8slite.streaming.bytes import why
from raftkv.base.host import Address, Host
from raftkv.base.http.client import Connection, ConnectionLost, Response, encode_request
from raftkv.base.tls import unverified_context, verifying_context

IDLE_MAX = 32
IDLE_SECONDS_MAX = 20.0
CONNECT_SECONDS = 5.0
ANSWER_BYTES_MAX = 8 * 1024 * 1024
REDIRECTS_MAX = 10
REDIRECTS_OF_BODY = (307, 308)
REDIRECTS = (301, 302, 303, *REDIRECTS_OF_BODY)
BROKEN = (trio.BrokenResourceError, trio.ClosedResourceError, OSError)


class BackendError(Exception):
    """Raised when there was no complete response. The message says why."""


_REFUSALS = {
    400: "the server rejected our request for an unknown reason",
    401: "the server has asked for the client to provide credentials",
    404: "the server could not find the requested resource",
    405: "the server does not allow this method on the requested resource",
    422: "the server rejected our request due to an error in our request",
    429: "the server has received too many requests and has asked us to try again later",
    503: "the server is currently unable to handle the request",
    504: "the server was unable to return a response in the time allotted, but may still be "
    "processing the request",
}
REASON_BYTES_MAX = 2048


def refusal_words(answer: Response) -> str:
    """Describe an unsuccessful response with the same message as client-go."""
    if answer.status in _REFUSALS:
        return _REFUSALS[answer.status]
    if answer.status >= 500:
        text = answer.body[:REASON_BYTES_MAX].decode("utf-8", "replace").strip() or "unknown"
        shown = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
        return f'an error on the server ("{shown}") has prevented the request from succeeding'
    return (
        f"the server responded with the status code {answer.status} but did not return more "
        "information"
    )


class Place(NamedTuple):
    """The address and TLS identities of a backend. `url` is used in messages."""

    address: Address
    server_name: str
    host: str
    path: str
    url: str
    ca: str
    pod: PodOnNode | None = None
    insecure: bool = False
    """Do not verify the server's certificate."""
    as_proxy: bool = False
    """Present the proxy client certificate, which aggregated servers trust to name the user."""
    proxy: Proxy | None = None
    """The connection is tunnelled through it."""
    obeys_https_proxy: bool = False
    """Without `proxy`, the environment decides on one."""
    is_local: bool = False
    """A process of the cluster's owner has registered for it, so no guard is asked."""


def place_at(url: str, ca: str) -> Place:
    """Parse a URL into a backend location without normalizing it. Raises ValueError."""
    parts = urlsplit(url)
    if parts.scheme != "https" or not parts.hostname:
        raise ValueError(f"must be an https URL: {url!r}")
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    address = Address(parts.hostname, parts.port or 443)
    host = parts.netloc.rpartition("@")[2]
    return Place(address, parts.hostname, host, path, f"https://{host}{path}", ca)


def place_of_webhook(url: str, ca: str) -> Place:
    """Parse a webhook URL into a backend location. Raises ValueError.

    As in client-go, the path is cleaned and any query is dropped.
    """
    place = place_at(url, ca)
    path = webhook_path(unquote(urlsplit(url).path, errors="surrogateescape"))
    return place._replace(path=path, url=f"https://{place.host}{path}")


def place_of_service(service: Obj, ca: str, endpoint: Endpoint) -> Place:
    """Return the location of a Service-backed webhook at one of the Service's endpoints."""
    name = f"{service.get('name', '')}.{service.get('namespace', '')}.svc"
    host = f"{name}:{service.get('port') or 443}"
    path = webhook_path(service.get("path") or "")
    return Place(endpoint.address, name, host, path, f"https://{host}{path}", ca, endpoint.pod)


def place_of(watch_cache: WatchCache, config: Obj, ca: str, rng: Random) -> Place:
    """Resolve a webhook's clientConfig. Raises BackendError."""
    if config.get("url"):
        try:
            return place_of_webhook(config["url"], ca)
        except ValueError as error:
            raise BackendError(str(error)) from None
    service = config.get("service") or {}
    name = service.get("name", "")
    namespace = service.get("namespace", "")
    endpoint = service_endpoint(watch_cache, namespace, name, service.get("port") or 443, rng)
    return place_of_service(service, ca, endpoint)


def _redirected(place: Place, target: str, location: str) -> Place:
    """Return where a redirect of a request for `target` leads. Raises BackendError."""
    try:
        new = place_at(urljoin(f"https://{place.host}{target}", location), place.ca)
        old = place_at(f"https://{place.host}", place.ca)
    except ValueError as error:
        raise BackendError(f"a redirect {error}") from None
    if new.address == old.address:
        return place._replace(path=new.path, url=new.url)
    return new._replace(obeys_https_proxy=place.obeys_https_proxy)


def service_endpoint(
    watch_cache: WatchCache, namespace: str, name: str, port: int, rng: Random
) -> Endpoint:
    """Return a random ready endpoint of a Service. Raises BackendError."""
    entry = watch_cache.cache(SERVICES).get(namespace, name)
    if entry is None:
        raise BackendError(f'service "{name}" not found')
    spec = entry.parsed().get("spec") or {}
    if spec.get("type") == "ExternalName":
        return Endpoint(Address(spec.get("externalName", ""), port))
    found = next((p for p in spec.get("ports") or () if p.get("port") == port), None)
    if found is None:
        raise BackendError(f'no service port {port} found for service "{name}"')
    endpoints = ready_endpoints(watch_cache, namespace, name, found.get("name") or "")
    if not endpoints:
        raise BackendError(f'no endpoints available for service "{name}"')
    return rng.choice(endpoints)


@lru_cache(maxsize=128)
def _context(ca: str, insecure: bool, identity: tuple[str, str] | None) -> ssl.SSLContext:
    """Return a context that trusts this CA bundle (PEM), or the system's if empty.

    Raises ssl.SSLError.
    """
    context = unverified_context() if insecure else verifying_context(cadata=ca or None)
    if identity is not None:
        context.load_cert_chain(*identity)
    return context


class Backends:
    """The HTTP client that the API server uses for outbound requests.

    `identity` holds the paths of the client certificate and key, used where `as_proxy` is set.
    For `guard`, see `ApiserverConfig.egress_guard`.
    """

    def __init__(
        self,
        host: Host,
        watch_cache: WatchCache,
        kubelet_tls: ssl.SSLContext | None = None,
        identity: tuple[str, str] | None = None,
        guard: Callable[[Address], Awaitable[list[Address]]] | None = None,
    ) -> None:
        self._guard = guard
        self._host = host
        self._watch_cache = watch_cache
        self._kubelet_tls = kubelet_tls
        self._identity = identity
        self._idle: list[tuple[Place, Connection]] = []

    def identified_by(self, identity: tuple[str, str]) -> Backends:
        """Return a new client with another client certificate and its own connections."""
        return Backends(self._host, self._watch_cache, self._kubelet_tls, identity, self._guard)

    async def post(self, place: Place, query: str, body: bytes) -> Response:
        """POST JSON and return the whole response.

        Raises BackendError. The caller sets the timeout.
        """
        headers = [
            ("Content-Type", "application/json"),
            ("Accept", "application/json, */*"),
            ("User-Agent", "kube-apiserver-admission"),
        ]
        return await self.fetch(place, "POST", f"{place.path}?{query}", headers, body)

    async def fetch(
        self,
        place: Place,
        method: str,
        target: str,
        headers: Sequence[tuple[str, str]],
        body: bytes | None,
    ) -> Response:
        """Send a request and follow redirects. Credentials go only to the first server."""
        for _ in range(REDIRECTS_MAX):
            answer = await self.send(place, method, target, headers, body)
            if answer.status not in REDIRECTS or "location" not in answer.headers:
                return answer
            if answer.status not in REDIRECTS_OF_BODY:
                method, body = "GET", None
            new = _redirected(place, target, answer.headers["location"])
            if new.host != place.host:
                headers = [header for header in headers if header[0] != "Authorization"]
            place, target = new, new.path
        raise BackendError(f"stopped after {REDIRECTS_MAX} redirects")

    async def send(
        self,
        place: Place,
        method: str,
        target: str,
        headers: Sequence[tuple[str, str]],
        body: bytes | None,
    ) -> Response:
        """Send a request and read the whole response. Raises BackendError."""
        data = encode_request(method, target, place.host, headers, body)
        connection = await self._reuse(place)
        if connection is not None:
            try:
                return await self._exchange(place, connection, data)
            except ConnectionLost:
                pass  # it was closed while idle, before a response began
        try:
            return await self._exchange(place, await self._connect(place), data)
        except ConnectionLost as error:
            raise BackendError(str(error)) from None

    async def _exchange(self, place: Place, connection: Connection, data: bytes) -> Response:
        kept = False
        try:
            head = await connection.request(data)
            parts, size = [], 0
            while part := await connection.receive():
                parts.append(part)
                size += len(part)
                if size > ANSWER_BYTES_MAX:
                    raise BackendError("the answer is too large")
            if connection.reusable:
                self._idle.append((place, connection))
                kept = True
                if len(self._idle) > IDLE_MAX:  # the oldest may lead to a pod that is long gone
                    await self._idle.pop(0)[1].aclose()
            return Response(head.status, head.headers, b"".join(parts))
        finally:
            if not kept:
                with trio.CancelScope(shield=True):
                    await connection.aclose()

    async def _reuse(self, place: Place) -> Connection | None:
        now = trio.current_time()
        for i, (other, connection) in enumerate(self._idle):
            if other._replace(path="", url="") == place._replace(path="", url=""):
                del self._idle[i]
                young = now - connection.heard_at < IDLE_SECONDS_MAX
                if young and not connection.looks_closed():
                    return connection
                await connection.aclose()
                return None
        return None

    async def _connect(self, place: Place) -> Connection:
        return Connection(await self.open_stream(place), place.address)

    async def open_stream(self, place: Place) -> trio.abc.Stream:
        """Open a TLS connection. Raises BackendError."""
        stream: trio.abc.Stream | None = None
        try:
            with trio.fail_after(CONNECT_SECONDS):
                stream = await self._dial(place)
                identity = self._identity if place.as_proxy else None
                secure = trio.SSLStream(
                    stream,
                    _context(place.ca, place.insecure, identity),
                    server_hostname=place.server_name,
                    https_compatible=True,
                )
                await secure.do_handshake()
                return secure
        except BaseException as error:
            if stream is not None:
                await trio.aclose_forcefully(stream)
            if isinstance(error, trio.TooSlowError):
                raise BackendError(f"dial tcp {place.address}: i/o timeout") from None
            if isinstance(error, (*BROKEN, ssl.SSLError, ValueError)):  # an impossible name
                raise BackendError(f"dial tcp {place.address}: {why(error)}") from None
            raise

    async def _dial(self, place: Place) -> trio.abc.Stream:
        """Open the TCP connection, through the kubelet if the pod cannot be reached directly."""
        proxy = place.proxy
        if proxy is None and place.obeys_https_proxy:
            proxy = proxy_for(place.address, os.environ)
        addresses = [place.address]
        if self._guard is not None and place.pod is None and not place.is_local:
            addresses = await self._guard(place.address)
        if proxy is not None:
            return await self._tunnel(proxy, place.address)
        if place.pod is None:
            for address in addresses[:-1]:
                with contextlib.suppress(OSError):
                    return await self._host.net.open_stream(address)
            return await self._host.net.open_stream(addresses[-1])
        try:
            kubelet = address_of_kubelet(self._watch_cache, place.pod.node)
        except ApiError as error:
            raise BackendError(f"dial tcp {place.address}: {error.message}") from None
        stream = await self._host.net.open_stream(kubelet)
        try:
            backend = await secured(stream, kubelet, self._kubelet_tls)
            await forward_to_pod(backend, place.pod, place.address)
        except BaseException:
            await trio.aclose_forcefully(stream)
            raise
        return backend.detach()

    async def _tunnel(self, proxy: Proxy, address: Address) -> trio.abc.Stream:
        stream = await self._host.net.open_stream(proxy.address)
        if proxy.tls:
            context = _context("", False, None)
            name = proxy.address.host
            stream = trio.SSLStream(stream, context, server_hostname=name, https_compatible=True)
        await tunnel(stream, address, proxy)
        return stream

    async def aclose(self) -> None:
        """Close the idle connections."""
        for _, connection in self._idle:
            await connection.aclose()
        self._idle.clear()
