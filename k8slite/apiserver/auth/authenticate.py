"""Authenticates requests: by front proxy, client certificate or token, or as anonymous.

Tokens are tried in kube-apiserver's order: token file, service accounts, bootstrap tokens, OpenID
Connect, webhook. Owns a cache of examined certificates.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from math import inf
from typing import Any

from attrs import frozen
from cryptography import x509
from cryptography.x509.oid import NameOID

from k8slite.api.status import unauthorized
from k8slite.apiserver.auth.accounts import CREDENTIAL, ServiceAccountTokens
from k8slite.apiserver.auth.bootstrap_tokens import user_of_bootstrap_token
from k8slite.apiserver.auth.configuration import Anonymous
from k8slite.apiserver.auth.front_proxy import FrontProxy
from k8slite.apiserver.auth.oidc import OpenIdConnect
from k8slite.apiserver.auth.webhooks import TokenWebhook
from k8slite.apiserver.config import StaticToken
from k8slite.apiserver.http.message import Request
from k8slite.apiserver.user import ANONYMOUS, User
from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.watch_cache import WatchCache
from k8slite.streaming.upgrade import is_websocket, split_protocols
from raftkv.base import base64url

CACHE_MAX = 4096
_BASE64URL = re.compile("[A-Za-z0-9_-]*")
UID = x509.ObjectIdentifier("1.3.6.1.4.1.57683.2")
ANYBODY = Anonymous()
AUTHENTICATED = "system:authenticated"


@frozen
class Authenticators:
    """The configured methods of authentication."""

    tokens: tuple[StaticToken, ...] = ()
    accounts: ServiceAccountTokens | None = None
    oidc: OpenIdConnect | None = None
    webhook: TokenWebhook | None = None
    proxy: FrontProxy | None = None
    anonymous: Anonymous = ANYBODY
    audience: str = ""
    """The server's own. Tokens that name no audience are valid only for this one."""


class Authenticator:
    """Identifies the user of a request with the configured authentication methods."""

    def __init__(self, watch_cache: WatchCache, ways: Authenticators) -> None:
        self._watch_cache = watch_cache
        self._ways = ways
        self._static = {t.token: _known(User(t.user, t.uid, t.groups)) for t in ways.tokens}
        self._certificates: dict[bytes, tuple[User | None, float]] = {}
        """The user of each certificate (DER), and when it expires (wall clock)."""

    async def authenticate(self, request: Request, now: float) -> User:
        """Return the user. Raises ApiError 401."""
        # A connection may outlive its certificate, which TLS checks only in the handshake.
        user, until = self._of_certificate(request)
        if user is not None and now <= until:
            return _known(user)
        authorization = request.headers.get(b"authorization")
        if authorization is not None:
            scheme, _, token = authorization.decode("latin-1").partition(" ")
            if scheme.lower() == "bearer":
                found = await self.of_token(token.strip(), now)
                if found is None:
                    raise unauthorized()
                return found
        token = _websocket_token(request)
        if token:
            found = await self.of_token(token, now)
            if found is None:
                raise unauthorized()
            return found
        # With a front proxy, kube-apiserver checks a certificate against two CAs. One of the checks
        # fails, and a request with a failed check cannot be anonymous.
        has_failed_check = request.peer.certificate is not None and self._ways.proxy is not None
        if now > until or has_failed_check or not self._ways.anonymous.allows(request.path):
            raise unauthorized()
        return ANONYMOUS

    def _of_certificate(self, request: Request) -> tuple[User | None, float]:
        der, proxy = request.peer.certificate, self._ways.proxy
        if der is None:
            return None, inf
        user, until = self._examine(der)
        if proxy is not None and proxy.issued(der):
            user = proxy.user_of(request)
        return user, until

    def _examine(self, der: bytes) -> tuple[User | None, float]:
        if der in self._certificates:
            return self._certificates[der]
        certificate = x509.load_der_x509_certificate(der)
        subject = certificate.subject
        names = [str(a.value) for a in subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
        groups = [str(a.value) for a in subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)]
        uids = [str(a.value) for a in subject.get_attributes_for_oid(UID)]
        extra = {CREDENTIAL: (f"X509SHA256={hashlib.sha256(der).hexdigest()}",)}
        user = _known(User(names[-1], "".join(uids[:1]), tuple(groups), extra)) if names else None
        if len(self._certificates) >= CACHE_MAX:
            self._certificates.clear()
        found = self._certificates[der] = user, certificate.not_valid_after_utc.timestamp()
        return found

    def key_set(self) -> dict[str, Any]:
        """Return the public keys of service account tokens, as a JSON Web Key Set."""
        accounts = self._ways.accounts
        return {"keys": []} if accounts is None else accounts.key_set()

    def watch_secret_tokens(self, told: Callable[[Entry], None]) -> None:
        """Call `told` with each Secret whose token is used for the first time on a day."""
        if self._ways.accounts is not None:
            self._ways.accounts.on_secret_use = told

    async def of_token(
        self, token: str, now: float, audiences: tuple[str, ...] = ()
    ) -> User | None:
        """Return the user of a bearer token, or None if it is invalid or expired."""
        ways = self._ways
        for_us = not audiences or ways.audience in audiences
        user = self._static.get(token) if for_us else None
        if user is None and ways.accounts is not None:
            user = ways.accounts.user_of(token, now, audiences)
        if user is None and for_us:
            user = user_of_bootstrap_token(self._watch_cache, token, now)
        if user is None and for_us and ways.oidc is not None:
            user = await ways.oidc.user_of(token, now)
        if user is None and ways.webhook is not None:
            user = await ways.webhook.user_of(token, audiences)
        return None if user is None else _known(user)


def _known(user: User) -> User:
    """Add the group of authenticated users, unless the user is anonymous."""
    if AUTHENTICATED in user.groups or "system:unauthenticated" in user.groups:
        return user
    return user._replace(groups=(*user.groups, AUTHENTICATED))


def _websocket_token(request: Request) -> str:
    """Return the bearer token in a WebSocket's subprotocols, if any. Raises ApiError 401."""
    tokens, others = split_protocols(request.headers)
    if not tokens or not is_websocket(request.headers):
        return ""
    # The response must name one of the other subprotocols, because it may not repeat the token.
    if len(tokens) > 1 or not others or not _BASE64URL.fullmatch(tokens[0]):
        raise unauthorized()
    try:
        return base64url.decode(tokens[0]).decode()
    except ValueError:
        raise unauthorized() from None
