"""The proxy subresources: HTTP requests to pods, services and nodes, including upgrades.

Credentials and impersonation headers are not forwarded. Redirects and links are rewritten to lead
through the API server.
"""

from __future__ import annotations

import re
from urllib.parse import quote

from k8slite.apiserver.http.message import Response
from k8slite.apiserver.outbound.connection import Header
from k8slite.apiserver.registry.subresource.proxy_targets import Target, locate
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.streaming.dial import open_backend, open_kubelet, open_pod
from k8slite.apiserver.streaming.links import LinkRewriter, turned
from k8slite.apiserver.streaming.passing import HOP_BY_HOP, Answer, pass_on, upgrade_headers
from k8slite.streaming.upgrade import is_upgrade

_NAMESPACED = re.compile(r"((?:/+[^/]+){7})(.*)", re.DOTALL)  # /api/v1/namespaces/N/pods/P/proxy
_CLUSTER = re.compile(r"((?:/+[^/]+){5})(.*)", re.DOTALL)  # /api/v1/nodes/N/proxy
_SAFE = "/:@!$&'()*+,;=~"
_KEPT_BACK = HOP_BY_HOP | {b"authorization", b"host", b"content-length", b"expect"}


async def proxy(call: Call) -> Answer:
    """Handles all methods for NAME/proxy and the paths below it."""
    request = call.request
    match = (_NAMESPACED if call.kind.namespaced else _CLUSTER).fullmatch(request.path)
    assert match is not None, "the route has such a path"
    prefix, path = match.groups()
    query = f"?{request.query_string}" if request.query_string else ""
    if not path and request.method in ("GET", "HEAD"):
        # Without the trailing slash, relative links of the page would be wrong.
        location = f"{quote(prefix, safe=_SAFE)}/{query}".encode()
        return Response(301, b"", b"", ((b"Location", location),))
    target = await locate(call)
    if target.kubelet:
        backend = await open_kubelet(call, target.address)
    elif target.pod is not None:
        backend = await open_pod(call, target.pod, target.address, target.tls)
    else:
        backend = await open_backend(call, target.address, target.tls)

    here = request.header(b"host")
    hosts = (str(target.address), target.address.host, *([here] if here else ()))

    def turn(link: str) -> str:
        return turned(quote(prefix, safe=_SAFE), hosts, link)

    def change(name: bytes, value: bytes) -> bytes:
        if name != b"location":
            return value
        return turn(value.decode("latin-1")).encode("latin-1", "replace")

    headers = _headers(call, target, prefix, path)
    url = quote(path or "/", safe=_SAFE) + query
    return await pass_on(
        *(backend, request.method, url, headers, request.body),
        change=change,
        links=lambda: LinkRewriter(turn),
    )


def _headers(call: Call, target: Target, prefix: str, path: str) -> list[Header]:
    request = call.request
    headers: list[Header] = [(b"Host", str(target.address).encode())]
    given = request.headers
    for name, value in given.items():
        if name in _KEPT_BACK or name.startswith((b"impersonate-", b"sec-websocket-")):
            continue
        if name != b"x-stream-protocol-version":
            headers.append((name, value))
    if is_upgrade(given):
        headers += upgrade_headers(given)
    if request.body or request.method in ("POST", "PUT", "PATCH"):
        headers.append((b"Content-Length", b"%d" % len(request.body)))
    scheme = b"https" if call.context.config.tls is not None else b"http"
    uri = quote(prefix + path, safe=_SAFE).encode()
    forwarded: list[Header] = [(b"X-Forwarded-Uri", uri), (b"X-Forwarded-Proto", scheme)]
    if b"host" in given:
        forwarded.append((b"X-Forwarded-Host", given[b"host"]))
    return headers + forwarded


PROXY = dict.fromkeys(("get", "create", "update", "patch", "delete", ""), proxy)
"""By verb. Other methods, such as OPTIONS, have none, and need a rule that allows all verbs."""
