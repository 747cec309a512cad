"""Connects to servers through an HTTP or HTTPS proxy: HTTPS_PROXY and NO_PROXY.

The variables have the same meaning as for docker and other Go programs. Loopback addresses are
never proxied. The connection is tunnelled, so the proxy sees only its destination.
"""

from __future__ import annotations

import base64
import ipaddress
from collections.abc import Mapping
from typing import Final
from urllib.parse import unquote, urlsplit

import attrs
import trio

from raftkv.base.host import Address

HEAD_BYTES_MAX: Final = 16 * 1024


class ProxyRefused(OSError):
    """Raised when the proxy refused the connection. The message is shown to users."""


@attrs.frozen
class Proxy:
    """An HTTP proxy through which to connect.

    `authorization` is the Proxy-Authorization header, if the URL contains credentials. `tls` means
    that the connection to the proxy itself is encrypted.
    """

    address: Address
    authorization: str = ""
    tls: bool = False


def proxy_for(target: Address, environ: Mapping[str, str], scheme: str = "https") -> Proxy | None:
    """Return the proxy for a server of this scheme, or None to connect directly.

    Pure. Raises ValueError if the variable is not a valid URL.
    """
    variable = f"{scheme.upper()}_PROXY"
    text = environ.get(variable) or environ.get(variable.lower()) or ""
    exempt = environ.get("NO_PROXY") or environ.get("no_proxy") or ""
    if not text or _is_exempt(target, exempt):
        return None
    parts = urlsplit(text if "://" in text else f"http://{text}")
    if parts.scheme not in ("http", "https") or not parts.hostname:
        shown = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"  # without the password
        raise ValueError(f"{variable} {shown!r} is not an http:// URL or an https:// URL")
    authorization = ""
    if parts.username is not None:
        pair = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
        authorization = f"Basic {base64.b64encode(pair.encode()).decode()}"
    tls = parts.scheme == "https"
    return Proxy(Address(parts.hostname, parts.port or (443 if tls else 80)), authorization, tls)


def _is_exempt(target: Address, exempt: str) -> bool:
    """Return whether NO_PROXY contains the host: as a domain (with its subdomains; `.name`: only
    those), address, range or `*`, each with an optional port.
    """
    host = target.host.lower().strip("[]").rstrip(".")
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        ip = None
    if host == "localhost" or (ip is not None and ip.is_loopback):
        return True
    for each in exempt.lower().replace(" ", ",").split(","):
        name, colon, port = each.rpartition(":")
        if colon and port.isdigit() and ":" not in name:
            if int(port) != target.port:
                continue
            each = name
        if each == "*" or (each and _covers(each, host, ip)):
            return True
    return False


def _covers(each: str, host: str, ip: ipaddress.IPv4Address | ipaddress.IPv6Address | None) -> bool:
    if ip is not None:
        try:
            return ip in ipaddress.ip_network(each, strict=False)
        except ValueError:
            return False
    below = each.removeprefix("*")
    return host.endswith(below) if below.startswith(".") else f".{host}".endswith(f".{below}")


async def tunnel(stream: trio.abc.Stream, target: Address, proxy: Proxy) -> None:
    """Open a tunnel to the target with CONNECT. Raises ProxyRefused or OSError, after closing the
    stream."""
    try:
        await _connect(stream, target, proxy)
    except BaseException:
        await trio.aclose_forcefully(stream)
        raise


async def _connect(stream: trio.abc.Stream, target: Address, proxy: Proxy) -> None:
    where = f"[{target.host}]" if ":" in target.host else target.host
    lines = [f"CONNECT {where}:{target.port} HTTP/1.1", f"Host: {where}:{target.port}"]
    if proxy.authorization:
        lines.append(f"Proxy-Authorization: {proxy.authorization}")
    head = b""
    try:
        await stream.send_all("\r\n".join([*lines, "", ""]).encode())
        while not head.endswith(b"\r\n\r\n"):  # by bytes: what follows is the tunnel's
            received = await stream.receive_some(1)
            if not received or len(head) > HEAD_BYTES_MAX:
                raise ProxyRefused("the proxy's response is incomplete or too long")
            head += bytes(received)
    except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
        raise ProxyRefused("the proxy has closed the connection") from error
    status = head.partition(b"\r\n")[0].decode(errors="replace").partition(" ")[2]
    if not status.startswith("2"):
        raise ProxyRefused(f"the proxy answers {status}")
