"""HTTP requests to registries, token servers and the hosts that they redirect to.

Each request has a connection of its own: directly, or through a proxy. Every failure becomes a
RegistryError, which says whether another attempt may succeed. Nothing is retried here.
"""

from __future__ import annotations

import contextlib
import math
import os
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple
from urllib.parse import urlsplit

import attrs
import trio

from k8slite.client.proxy import Proxy, proxy_for, tunnel
from k8slite.kubelet.images import advice
from k8slite.kubelet.images.node_network import current_node
from k8slite.kubelet.images.offline import VARIABLE, is_local, is_loopback
from raftkv.base.host import Address, Net
from raftkv.base.http.client import Connection, ConnectionLost, encode_request
from raftkv.base.tls import explain, verifying_context

CONNECT_SECONDS: Final = 30.0
SILENCE_SECONDS: Final = 60.0
"""The timeout without receiving any data."""
HINT: Final = "an image from a file: k8slite image load FILE"
USER_AGENT: Final = "k8slite"
NOT_TLS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
CLIENT_CERTIFICATE_ALERTS: Final = ("_CERTIFICATE_REQUIRED", "_BAD_CERTIFICATE", "_UNKNOWN_CA")


class RegistryError(Exception):
    """Raised when the registry returned an error or could not be reached.

    The message is shown to users.

    `transient` means that a retry may succeed. `status` gives the HTTP status, or 0 for no
    response. `retry_after` gives the seconds that the server asks us to wait. `unreachable` means
    that the host has never responded.
    """

    def __init__(
        self,
        text: str,
        *,
        transient: bool = False,
        status: int = 0,
        retry_after: float | None = None,
        unreachable: bool = False,
    ) -> None:
        super().__init__(text)
        self.transient = transient
        self.status = status
        self.retry_after = retry_after
        self.unreachable = unreachable


class NoTls(RegistryError):
    """Raised when the TLS handshake failed, for another reason than the server's certificate."""


class PlainHttp(NoTls):
    """Raised when the server answered the TLS handshake with something other than TLS."""


class Response(NamedTuple):
    """A response whose body has not been read yet. Header names are in lower case."""

    url: str
    status: int
    headers: dict[str, str]
    connection: Connection

    async def receive(self) -> bytes:
        """Return the next part of the body, or b"" at its end. Raises RegistryError."""
        with _exchange(self.connection.address):
            return await self.connection.receive()

    async def read(self, limit: int) -> bytes:
        """Read a small body. Raises RegistryError if it is larger than `limit`."""
        body = bytearray()
        while chunk := await self.receive():
            body += chunk
            if len(body) > limit:
                text = f"{self.connection.address}: a response of more than {limit} bytes"
                raise RegistryError(text)
        return bytes(body)


@attrs.define
class Transport:
    """Sends the requests of one pull.

    `context_for` returns the TLS context for a `HOST[:PORT]`. If `offline` is true, refuse all
    hosts outside this machine. `contact_seconds` is the timeout for a host's first response,
    including DNS and TLS. `dial_seconds` is the timeout for connecting, or 0 for the default.
    `sockets` has the Unix socket to use instead of TCP, by `HOST[:PORT]`.
    """

    net: Net
    context_for: Callable[[str], ssl.SSLContext]
    offline: bool = False
    contact_seconds: float = math.inf
    dial_seconds: float = attrs.field(default=0.0, kw_only=True)
    sockets: Mapping[str, str] = attrs.field(factory=dict, kw_only=True)
    _responded: set[str] = attrs.field(factory=set, init=False)

    @contextlib.asynccontextmanager
    async def request(
        self,
        method: str,
        url: str,
        headers: Mapping[str, str] | Sequence[tuple[str, str]],
        body: bytes | None = None,
    ) -> AsyncIterator[Response]:
        """Send one request, without following redirects. Raises RegistryError."""
        address = _address_of(url)
        parts = urlsplit(url)
        target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        given = headers.items() if isinstance(headers, Mapping) else headers
        fields = [field for field in given if field[0].lower() not in ("host", "connection")]
        if not any(name.lower() == "user-agent" for name, _ in fields):
            fields.append(("User-Agent", USER_AGENT))
        fields.append(("Connection", "close"))
        is_plain_tcp = parts.scheme == "http" and parts.netloc not in self.sockets
        if is_plain_tcp and (proxy := _proxy_for(address, "http")):
            # Proxies pass plain requests on by their whole URL, and often refuse to tunnel them.
            target = f"http://{parts.netloc}{target}"
            fields += [("Proxy-Authorization", proxy.authorization)] if proxy.authorization else []
        data = encode_request(method, target, parts.netloc, fields, body)
        is_first = origin_of(url) not in self._responded
        async with contextlib.AsyncExitStack() as stack:
            try:
                with trio.fail_after(self.contact_seconds if is_first else math.inf):
                    connection = await self._connect(url, address, is_first=is_first)
                    stack.push_async_callback(connection.aclose)
                    with _exchange(address), _client_certificate_check(parts.netloc):
                        head = await connection.request(data)
            except trio.TooSlowError:
                text = f"{address} does not answer within {self.contact_seconds:g} s"
                raise RegistryError(text, unreachable=True) from None
            self._responded.add(origin_of(url))
            yield Response(url, head.status, head.headers, connection)

    async def _connect(self, url: str, address: Address, *, is_first: bool) -> Connection:
        parts = urlsplit(url)
        if self.offline and not is_local(address.host) and parts.netloc not in self.sockets:
            text = f"{address} is not contacted, because {VARIABLE} is set ({HINT})"
            raise RegistryError(text, unreachable=True)
        seconds = self.dial_seconds if self.dial_seconds > 0 else CONNECT_SECONDS
        try:
            context = self.context_for(parts.netloc) if parts.scheme == "https" else None
            with trio.fail_after(seconds):
                stream = await self._dial(url, address)
            if context is None:
                return Connection(stream, address)
            with trio.fail_after(seconds := CONNECT_SECONDS):
                try:
                    with _client_certificate_check(parts.netloc):
                        return Connection(await _start_tls(stream, context, address), address)
                except trio.BrokenResourceError as error:
                    raise _handshake_failure(error, url, is_first=is_first) from error
        except trio.TooSlowError:
            text = f"{address} does not answer within {seconds:g} s ({HINT})"
            raise RegistryError(text, transient=not is_first, unreachable=is_first) from None
        except OSError as error:
            hint = HINT
            if parts.netloc in self.sockets:
                hint = f"its dial_addr is {self.sockets[parts.netloc]}"
            elif is_loopback(address.host) and current_node() is None:
                hint = f"{advice.for_unpublished(address.port)}; {HINT}"
            text = f"{address} cannot be reached: {error.strerror or error} ({hint})"
            is_unknown = is_first and error.errno == socket.EAI_NONAME
            raise RegistryError(text, transient=not is_unknown, unreachable=is_first) from error

    async def _dial(self, url: str, address: Address) -> trio.abc.Stream:
        """Connect to a URL's server, through its socket or proxy if it has one. Raises OSError."""
        parts = urlsplit(url)
        if path := self.sockets.get(parts.netloc, "").removeprefix("unix://"):
            return await trio.open_unix_socket(f"\0{path[1:]}" if path[0] == "@" else path)
        proxy = _proxy_for(address, parts.scheme)
        if proxy is None:
            return await self._open_directly(address)
        stream = await self._open_proxy(proxy)
        if parts.scheme == "https":
            await tunnel(stream, address, proxy)
        return stream

    async def _open_directly(self, address: Address) -> trio.abc.Stream:
        # RFC 6761 reserves NAME.localhost for loopback, but many resolvers do not know it.
        host = "localhost" if address.host.endswith(".localhost") else address.host
        return await self.net.open_stream(Address(host, address.port))

    async def _open_proxy(self, proxy: Proxy) -> trio.abc.Stream:
        try:
            stream = await self.net.open_stream(proxy.address)
            if proxy.tls:
                stream = await _start_tls(stream, verifying_context(), proxy.address)
        except (OSError, trio.BrokenResourceError) as error:
            raise OSError(f"the proxy {proxy.address}: {_reason(error)}") from error
        return stream


def origin_of(url: str) -> str:
    """Return the scheme, host and port of a URL."""
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc}"


def _proxy_for(address: Address, scheme: str) -> Proxy | None:
    if is_local(address.host):
        return None
    try:
        return proxy_for(address, os.environ, scheme)
    except ValueError as error:
        raise RegistryError(str(error)) from None


def _address_of(url: str) -> Address:
    with contextlib.suppress(ValueError):
        parts = urlsplit(url)
        if parts.scheme in ("http", "https") and parts.hostname:
            parts.hostname.encode("idna")
            return Address(parts.hostname, parts.port or (443 if parts.scheme == "https" else 80))
    raise RegistryError(f"{url.partition('?')[0]} is not a registry address")


async def _start_tls(
    stream: trio.abc.Stream, context: ssl.SSLContext, address: Address
) -> trio.abc.Stream:
    """Perform a TLS handshake. On failure, close the stream and raise BrokenResourceError."""
    try:
        secure = trio.SSLStream(
            stream, context, server_hostname=address.host, https_compatible=True
        )
        await secure.do_handshake()
    except BaseException:
        await trio.aclose_forcefully(stream)
        raise
    return secure


def _handshake_failure(error: Exception, url: str, *, is_first: bool) -> RegistryError:
    host = urlsplit(url).netloc
    cause = error.__cause__
    if isinstance(cause, ssl.SSLCertVerificationError):
        return RegistryError(
            f"the certificate of {host} is not trusted: {cause.verify_message} "
            f"({advice.for_untrusted(host, cause)})"
        )
    was_cut = not isinstance(cause, ssl.SSLError) or isinstance(cause, ssl.SSLEOFError)
    text = f"{host}: the TLS handshake failed: {_reason(error)}"
    kind = PlainHttp if getattr(cause, "reason", "") in NOT_TLS else NoTls
    return kind(text, transient=was_cut or not is_first, unreachable=is_first)


@contextlib.contextmanager
def _client_certificate_check(host: str) -> Iterator[None]:
    """Explain a server's demand for a client certificate.

    TLS 1.2 reports it during the handshake, but TLS 1.3 only with the first response.
    """
    try:
        yield
    except (trio.BrokenResourceError, ConnectionLost) as error:
        cause: BaseException | None = error
        while cause is not None and not isinstance(cause, ssl.SSLError):
            cause = cause.__cause__ or cause.__context__
        if cause is None or not (cause.reason or "").endswith(CLIENT_CERTIFICATE_ALERTS):
            raise
        text = f"{host}: {explain(cause)} ({advice.for_client_certificate(host)})"
        raise RegistryError(text) from error


def _reason(error: BaseException) -> str:
    if isinstance(error, trio.BrokenResourceError) and error.__cause__ is not None:
        return _reason(error.__cause__)
    if isinstance(error, ssl.SSLError):
        return explain(error)
    return getattr(error, "strerror", None) or str(error)


@contextlib.contextmanager
def _exchange(address: Address) -> Iterator[None]:
    """Convert timeouts and lost connections into transient errors."""
    try:
        with trio.fail_after(SILENCE_SECONDS):
            yield
    except trio.TooSlowError:
        text = f"{address} has been silent for {SILENCE_SECONDS:g} s"
        raise RegistryError(text, transient=True) from None
    except ConnectionLost as error:
        raise RegistryError(f"{address}: connection lost: {error}", transient=True) from error
