"""A client for registries (OCI distribution specification): manifests and blobs.

Supports Basic authentication and token servers. Redirects are followed, and each host is authorized
on its own: it never gets the password or token of another. Registries on loopback addresses may use
any certificate or plain HTTP, as with docker and containerd. So may those at cluster addresses.

https://github.com/opencontainers/distribution-spec/blob/main/spec.md
https://distribution.github.io/distribution/spec/auth/token/
"""

from __future__ import annotations

import base64
import contextlib
import email.utils
import http.client
import math
import re
import ssl
import time
from collections.abc import AsyncIterator, Callable, Mapping
from datetime import UTC
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlencode, urljoin, urlsplit

import orjson

from k8slite.kubelet.images import advice
from k8slite.kubelet.images.challenge import parse_challenges
from k8slite.kubelet.images.credentials import Credential, Keyring
from k8slite.kubelet.images.mirrors import BadHosts, Host, is_mirror, own_host, with_certificates
from k8slite.kubelet.images.offline import is_local
from k8slite.kubelet.images.transport import (
    USER_AGENT,
    NoTls,
    PlainHttp,
    RegistryError,
    Response,
    Transport,
    origin_of,
)
from raftkv.base.duration import parse_duration
from raftkv.base.host import Net

HUB: Final = "docker.io"
HUB_URL: Final = "https://registry-1.docker.io"
MANIFEST_BYTES_MAX: Final = 4 * 1024 * 1024
"""A manifest is read into memory, so a larger one fails the pull."""
TOKEN_BYTES_MAX: Final = 1024 * 1024
REDIRECTS_MAX: Final = 10
REDIRECTS: Final = (301, 302, 303, 307, 308)
SHA256: Final = re.compile(r"sha256:[0-9a-f]{64}")
REPOSITORY: Final = re.compile(r"/v2/(.+)/(?:manifests|blobs)/[^/]+")
ACCEPT: Final = ", ".join(
    (
        "application/vnd.oci.image.index.v1+json",
        "application/vnd.oci.image.manifest.v1+json",
        "application/vnd.docker.distribution.manifest.list.v2+json",
        "application/vnd.docker.distribution.manifest.v2+json",
    )
)


class Manifest(NamedTuple):
    body: bytes
    digest: str
    """As reported by the registry, or ""."""


def base_url(domain: str) -> tuple[str, bool]:
    """Return a registry's base URL, and whether it is on this machine."""
    if domain == HUB:
        return HUB_URL, False
    return f"https://{domain}", _is_local(domain)


def repository_at(host: Host, repository: str) -> str:
    """Return the `HOST/PATH` under which a configured host serves an image's `DOMAIN/PATH`."""
    prefix = urlsplit(host.root).path.removeprefix("/v2").removesuffix("/v2")
    return f"{host.netloc}{prefix}/{repository.partition('/')[2]}"


class Registry:
    """A repository in a registry, for one pull with one credential.

    All methods raise RegistryError.

    `repository` is `DOMAIN/PATH`. `host` is the mirror or the settings to use, if any. `keyring`
    gives the credentials for mirrors and for the targets of redirects. See `Transport` for the
    other arguments.
    """

    def __init__(
        self,
        net: Net,
        repository: str,
        credential: Credential | None = None,
        host: Host | None = None,
        *,
        keyring: Keyring | None = None,
        offline: bool = False,
        contact_seconds: float = math.inf,
    ) -> None:
        domain, _, self._path = repository.partition("/")
        self._repository = repository
        self._host = host or Host("")
        default, on_machine = base_url(domain)
        self._root = self._host.root or f"{default}/v2"
        self._netloc = urlsplit(default if not self._host.root else self._root).netloc
        self._is_local = on_machine and not self._host.root
        self._mirrored = domain if is_mirror(self._host, domain) else ""
        self._may_use_http = self._is_local or _may_speak_tls(self._host)
        if self._may_use_http:
            self._root = self._root.replace("http://", "https://", 1)
        is_withheld = credential and not credential.only_for and self._mirrored
        self._credential = None if is_withheld else credential
        self._keyring = keyring or Keyring()
        self._authorizations: dict[str, str] = {}
        self._contexts: dict[str, ssl.SSLContext] = {}
        self._transport = Transport(
            net,
            self._context_for,
            offline,
            contact_seconds,
            dial_seconds=parse_duration(self._host.dial_timeout or "0"),
            sockets={self._netloc: self._host.dial_addr} if self._host.dial_addr else {},
        )
        self.sent: set[Credential] = set()
        """The credentials that were sent to any server."""

    @property
    def resolves(self) -> bool:
        """Whether the host is trusted to say which digest a tag has."""
        return self._host.resolves

    async def resolve(self, reference: str) -> str:
        """Return the digest of a manifest, by a HEAD request, which registries do not count as a
        pull.

        Returns "" if only a GET request can tell the digest, or the reason for a refusal.
        """
        async with self._open("HEAD", _manifest_path(reference), {"accept": ACCEPT}) as response:
            if _is_transient(response.status):
                raise _failure(response, b"", f"{self._repository}: {reference}")
            digest = response.headers.get("docker-content-digest", "")
            if response.status != 200:
                return ""
            return next((each for each in (reference, digest) if SHA256.fullmatch(each)), "")

    async def manifest(self, reference: str) -> Manifest:
        """Get a manifest by tag or digest."""
        async with self._open("GET", _manifest_path(reference), {"accept": ACCEPT}) as response:
            await self._check(response, reference)
            body = await response.read(MANIFEST_BYTES_MAX)
            return Manifest(body, response.headers.get("docker-content-digest", ""))

    async def blob(self, digest: str, offset: int, write: Callable[[bytes], Any]) -> None:
        """Pass all bytes from `offset` on to `write`. If the registry sends earlier bytes too,
        they are skipped here.
        """
        path = f"blobs/{digest}"
        for headers in ({"range": f"bytes={offset}-"}, {}) if offset else ({},):
            async with self._open("GET", path, headers) as response:
                skip = offset - _first_byte(response, offset)
                if headers and (response.status == 416 or skip < 0):
                    continue
                await self._check(response, digest)
                while chunk := await response.receive():
                    if len(chunk) > skip:
                        write(chunk[skip:])
                    skip = max(0, skip - len(chunk))
                return

    async def _check(self, response: Response, what: str) -> None:
        if response.status in (200, 206):
            return
        body = await _error_body(response)
        if response.status == 404:
            text = f"{self._repository}: {what}: not found ({_describe(response.status, body)})"
            raise RegistryError(text, status=404)
        raise _failure(response, body, f"{self._repository}: {what}")

    # ------------------------------------------------------------ requests

    @contextlib.asynccontextmanager
    async def _open(
        self, method: str, path: str, headers: Mapping[str, str]
    ) -> AsyncIterator[Response]:
        """The final response for a path of the repository, after redirects and authentication."""
        url = f"{self._root}/{self._path}/{path}"
        if self._mirrored:
            url += f"?ns={quote(self._mirrored)}"
        async with contextlib.AsyncExitStack() as stack:
            try:
                response = await stack.enter_async_context(self._follow(method, url, headers))
            except NoTls as error:
                if not url.startswith("https://"):
                    raise
                if not self._may_use_http:
                    if not isinstance(error, PlainHttp) or error.transient:
                        raise
                    fix = advice.for_plain_http(self._netloc, is_configured=bool(self._host.root))
                    raise NoTls(f"{error} ({fix})", unreachable=True) from error
                self._root = self._root.replace("https://", "http://", 1)
                response = await stack.enter_async_context(self._open(method, path, headers))
            yield response

    @contextlib.asynccontextmanager
    async def _follow(
        self, method: str, url: str, headers: Mapping[str, str]
    ) -> AsyncIterator[Response]:
        challenged: set[str] = set()
        for _ in range(2 * REDIRECTS_MAX):  # each host may take a second request, with a token
            origin = origin_of(url)
            more = dict(headers)
            if origin in self._authorizations:
                more["authorization"] = self._authorizations[origin]
            async with self._transport.request(method, url, self._headers(url, more)) as response:
                if target := _redirect_of(response):
                    url = target
                    continue
                if response.status == 401 and origin not in challenged:
                    challenged.add(origin)
                    if authorization := await self._authorize(response):
                        self._authorizations[origin] = authorization
                        continue
                yield response
                return
        raise RegistryError(f"{self._netloc}: more than {REDIRECTS_MAX} redirects")

    def _headers(self, url: str, ours: Mapping[str, str]) -> list[tuple[str, str]]:
        """Add the host's configured headers, if the URL is the host's: they may hold a secret."""
        configured = self._host.headers if origin_of(url) == origin_of(self._root) else ()
        return [*(each for each in configured if each[0].lower() not in ours), *ours.items()]

    def _context_for(self, netloc: str) -> ssl.SSLContext:
        """Return the TLS context for a host.

        Other hosts use the registry's TLS settings, unless they have their own.
        """
        if netloc not in self._contexts:
            try:
                own = None if netloc == self._netloc else own_host(netloc)
                host = with_certificates(own or with_certificates(self._host, self._netloc), netloc)
                verify = not (self._is_local and _is_local(netloc))
                self._contexts[netloc] = host.context(verify=verify)
            except (OSError, BadHosts) as error:
                raise RegistryError(f"certificates for {netloc}: {error}") from None
        return self._contexts[netloc]

    # ------------------------------------------------------------ authentication

    async def _authorize(self, refusal: Response) -> str:
        """Return the Authorization header that answers a 401 response, or "" if there is none."""
        found = REPOSITORY.search(urlsplit(refusal.url).path)
        path = found[1] if found else self._path
        credential = self._credential_for(refusal.url, path)
        self.sent |= {credential} - {Credential()}
        challenges = parse_challenges(refusal.headers.get("www-authenticate", ""))
        for challenge in sorted(challenges, key=lambda each: each.scheme != "bearer"):
            if challenge.scheme == "bearer":
                realm = challenge.parameters.get("realm", "")
                fields = {"scope": f"repository:{path}:pull"}
                fields |= {k: v for k in ("service", "scope") if (v := challenge.parameters.get(k))}
                if credential.registry_token:
                    return f"Bearer {credential.registry_token}"
                registry = urlsplit(refusal.url).netloc
                return f"Bearer {await self._token(realm, fields, credential, registry)}"
            if challenge.scheme == "basic" and credential.username:
                return _basic(credential)
        return ""

    def _credential_for(self, url: str, path: str) -> Credential:
        """Return the credential for the host of a URL; an empty one for anonymous requests."""
        parts = urlsplit(url)
        is_downgrade = parts.scheme == "http" and self._root.startswith("https://")
        if is_downgrade and not _is_local(parts.netloc):
            return Credential()
        if parts.netloc == self._netloc and self._credential:
            return self._credential
        return next(iter(self._keyring.lookup(f"{parts.netloc}/{path}")), Credential())

    async def _token(
        self, realm: str, fields: dict[str, str], credential: Credential, registry: str
    ) -> str:
        if not realm.startswith(("https://", "http://")):
            raise RegistryError(f"{self._netloc} names no realm for tokens")
        method, url, headers, form = "GET", realm, {}, None
        if credential.identity_token:
            fields = {**fields, "grant_type": "refresh_token", "client_id": USER_AGENT}
            method = "POST"
            form = urlencode({**fields, "refresh_token": credential.identity_token}).encode()
            headers["content-type"] = "application/x-www-form-urlencoded"
        else:
            url += ("&" if "?" in realm else "?") + urlencode(fields)
            if credential.username:
                headers["authorization"] = _basic(credential)
        for _ in range(REDIRECTS_MAX):
            sent = self._headers(url, headers)
            async with self._transport.request(method, url, sent, form) as response:
                target = _redirect_of(response)
                if not target:
                    return await _read_token(response, registry)
            if origin_of(target) != origin_of(url):
                method, headers, form = "GET", {}, None
            url = target
        raise RegistryError(f"{realm}: more than {REDIRECTS_MAX} redirects")


async def _read_token(response: Response, registry: str) -> str:
    if response.status != 200:
        raise _failure(response, await _error_body(response), "token request", registry)
    try:
        document = orjson.loads(await response.read(TOKEN_BYTES_MAX))
        token = document.get("token") or document.get("access_token")
    except (orjson.JSONDecodeError, AttributeError):
        token = None
    if not isinstance(token, str) or not token:
        raise RegistryError(f"{urlsplit(response.url).netloc} answers without a token")
    return token


def _may_speak_tls(host: Host) -> bool:
    """Return whether an `http://` host has TLS settings, so that containerd tries HTTPS first."""
    has_settings = bool(host.skip_verify or host.authorities or host.certificates)
    is_ambiguous = host.root.startswith("http://") and urlsplit(host.root).port not in (None, 80)
    return has_settings and is_ambiguous


def _is_local(netloc: str) -> bool:
    try:
        return is_local(urlsplit(f"//{netloc}").hostname or "")
    except ValueError:
        return False


def _manifest_path(reference: str) -> str:
    return f"manifests/{quote(reference, safe=':')}"


def _basic(credential: Credential) -> str:
    pair = f"{credential.username}:{credential.password}".encode()
    return f"Basic {base64.b64encode(pair).decode()}"


def _redirect_of(response: Response) -> str:
    location = response.headers.get("location", "")
    if response.status not in REDIRECTS or not location:
        return ""
    try:
        return urljoin(response.url, location)
    except ValueError:
        raise RegistryError(f"{response.connection.address} redirects to an invalid URL") from None


def _first_byte(response: Response, requested: int) -> int:
    """Return the position in the blob at which a response starts."""
    if response.status != 206:
        return 0
    found = re.match(r"bytes (\d{1,18})-", response.headers.get("content-range", ""))
    return int(found[1]) if found else requested


# ---------------------------------------------------------------- errors


def _is_transient(status: int) -> bool:
    return status in (408, 429) or (status >= 500 and status != 501)


async def _error_body(response: Response) -> bytes:
    """Return the body of an error. If it cannot be read, the status is still worth reporting."""
    try:
        return await response.read(TOKEN_BYTES_MAX)
    except RegistryError:
        return b""


def _failure(response: Response, body: bytes, what: str, registry: str = "") -> RegistryError:
    """Describe an error response. `registry` is where to log in, if a token server sent it."""
    status = response.status
    server = urlsplit(response.url).netloc
    text = f"{what}: {server} answers {_describe(status, body)}"
    if status in (401, 403):
        denied = "pull access denied, repository does not exist or may require authorization"
        fix = advice.for_denied(registry or server)
        return RegistryError(f"{denied}: {text} ({fix})", status=status)
    if not _is_transient(status):
        return RegistryError(text, status=status)
    wait = retry_after_of(response.headers, time.time())
    text += "; its rate limit is reached" if status == 429 else ""
    text += f"; retry after {wait:.0f} s" if wait else ""
    return RegistryError(text, transient=True, status=status, retry_after=wait)


def _describe(status: int, body: bytes) -> str:
    """Return the status, and the error messages in the JSON body."""
    phrase = http.client.responses.get(status, "")
    try:
        errors = orjson.loads(body)["errors"]
        messages = "; ".join(f"{each.get('code')}: {each.get('message')}" for each in errors)[:500]
    except (orjson.JSONDecodeError, KeyError, TypeError, AttributeError):
        messages = ""
    if messages and _is_transient(status):
        return f"{status} {phrase} ({messages})"
    return f"{status} {messages or phrase}".strip()


def retry_after_of(headers: Mapping[str, str], now: float) -> float | None:
    """Return the seconds that Retry-After asks for, or None if it is missing or invalid.

    A date is compared with the server's own clock if possible, as ours may be wrong.
    """
    text = headers.get("retry-after", "").strip()
    if re.fullmatch(r"[0-9]{1,12}(\.[0-9]+)?", text):
        return float(text)
    until = _timestamp(text)
    if until is None:
        return None
    return max(0.0, until - (_timestamp(headers.get("date", "")) or now))


def _timestamp(text: str) -> float | None:
    try:
        moment = email.utils.parsedate_to_datetime(text)
    except (ValueError, OverflowError):
        return None
    return moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()
