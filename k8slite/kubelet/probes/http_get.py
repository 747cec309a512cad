"""HTTP GET requests for probes and hooks. Certificates are not verified, and redirects are followed
only on the same host.
"""

from __future__ import annotations

import ssl
from typing import Final, NamedTuple
from urllib.parse import urljoin, urlsplit

import trio

from k8slite.api.meta import Obj
from k8slite.kubelet.probes.outcome import BODY_MAX, os_words
from raftkv.base.host import Address, Host
from raftkv.base.http.client import Connection, ConnectionLost, encode_request
from raftkv.base.tls import unverified_context

USER_AGENT: Final = "kube-probe/1.36"
REDIRECTS_MAX: Final = 10
REDIRECTS: Final = (301, 302, 303, 307, 308)
PORTS: Final = {"http": 80, "https": 443}


class Answer(NamedTuple):
    """The status code and the start of the body of an HTTP response."""

    status: int
    body: bytes


class NoAnswer(Exception):
    """Raised when the request failed, with the same message as Go's HTTP client."""


async def http_get(host: Host, action: Obj, address: str, port: int, seconds: float) -> Answer:
    """Send the request of an `httpGet` action. Raises NoAnswer if there is no response."""
    scheme = (action.get("scheme") or "HTTP").lower()
    path = action.get("path") or "/"
    where = Address(address, port)
    url = f"{scheme}://{where}{path if path.startswith('/') else f'/{path}'}"
    given = {
        h["name"].lower(): (h["name"], h.get("value", "")) for h in action.get("httpHeaders") or ()
    }
    name = given.pop("host", ("", ""))[1]
    headers = {
        "user-agent": ("User-Agent", USER_AGENT),
        "accept": ("Accept", "*/*"),
        **given,
        "connection": ("Connection", "close"),
    }
    with trio.move_on_after(seconds):
        for _ in range(REDIRECTS_MAX):
            answer, location = await _ask(host, url, name, [*headers.values()])
            if answer.status not in REDIRECTS or not location:
                return answer
            try:
                target = urljoin(url, location)
            except ValueError:
                raise NoAnswer(f'Get "{url}": failed to parse Location header') from None
            if urlsplit(target).hostname != urlsplit(url).hostname:
                return answer
            if urlsplit(location).scheme:
                name = ""  # the name was for the original URL
            url = target
        raise NoAnswer(f'Get "{url}": stopped after {REDIRECTS_MAX} redirects')
    raise NoAnswer(
        f'Get "{url}": context deadline exceeded (Client.Timeout exceeded while awaiting headers)'
    )


async def _ask(
    host: Host, url: str, name: str, headers: list[tuple[str, str]]
) -> tuple[Answer, str]:
    """Send one request, and return the response and the redirect URL."""
    try:
        parts = urlsplit(url)
        where = Address(parts.hostname or "", parts.port or PORTS[parts.scheme])
    except (KeyError, ValueError):
        raise NoAnswer(f'Get "{url}": unsupported URL') from None
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    try:
        stream = await host.net.open_stream(where)
    except OSError as error:
        raise NoAnswer(f'Get "{url}": dial tcp {where}: connect: {os_words(error)}') from None
    if parts.scheme == "https":
        context = unverified_context()  # probes do not verify certificates
        stream = trio.SSLStream(stream, context, server_hostname=where.host, https_compatible=True)
    connection = Connection(stream, where)
    try:
        request = encode_request("GET", target, name or parts.netloc, headers, None)
        head = await connection.request(request)
        body = b""  # read it, as otherwise the server would see a connection reset
        while len(body) < BODY_MAX and (more := await connection.receive()):
            body += more
    except (ConnectionLost, trio.BrokenResourceError, ssl.SSLError) as error:
        raise NoAnswer(f'Get "{url}": {str(error) or repr(error)}') from None
    finally:
        with trio.CancelScope(shield=True):
            await connection.aclose()
    return Answer(head.status, body[:BODY_MAX]), head.headers.get("location", "")
