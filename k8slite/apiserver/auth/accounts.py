"""Authenticates service account tokens: those of TokenRequests, and those in Secrets.

Caches the claims of verified tokens. Whether the account and the object that a token is bound to
still exist is checked each time.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable
from typing import Any

from k8slite.api.kinds import NODES, PODS, SECRETS, SERVICE_ACCOUNTS, Kind
from k8slite.api.meta import Obj, format_time, parse_time
from k8slite.apiserver.auth.jose import InvalidToken
from k8slite.apiserver.auth.jwt import LEGACY_ISSUER, Verifier
from k8slite.apiserver.user import User
from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.watch_cache import WatchCache

CACHE_MAX = 4096
CREDENTIAL = "authentication.kubernetes.io/credential-id"
LEEWAY_SECONDS = 60
"""How long tokens outlive the deletionTimestamp of an object that finalizers keep."""
_BOUND_KINDS = {"pod": PODS, "secret": SECRETS}
_LEGACY = "kubernetes.io/serviceaccount/"
LAST_USED = "kubernetes.io/legacy-token-last-used"
INVALID_SINCE = "kubernetes.io/legacy-token-invalid-since"
"""Labels of a Secret with a token."""


class ServiceAccountTokens:
    """Authenticates service account tokens."""

    def __init__(self, watch_cache: WatchCache, verifier: Verifier, issuer: str) -> None:
        self._watch_cache = watch_cache
        self._verifier = verifier
        self._issuer = issuer
        self._claims: dict[str, dict[str, Any]] = {}
        self.on_secret_use: Callable[[Entry], None] = lambda _: None
        """Called if a Secret's token is used on another day than its label says."""

    def key_set(self) -> dict[str, Any]:
        """Return the public keys of tokens, as a JSON Web Key Set."""
        return self._verifier.key_set()

    def user_of(self, token: str, now: float, audiences: tuple[str, ...]) -> User | None:
        """Return the token's user, or None if the token is invalid or expired."""
        claims = self._claims.get(token)
        if claims is None or now >= claims.get("exp", now + 1):
            try:
                claims = self._verifier.claims(token, now)
            except InvalidToken:
                return None
            if len(self._claims) >= CACHE_MAX:
                self._claims.clear()
            self._claims[token] = claims
        if claims.get("iss") == LEGACY_ISSUER:
            return self._of_secret(claims, token, now, audiences)
        audience = claims.get("aud") or []
        wanted = audiences or (self._issuer,)
        if claims.get("iss") != self._issuer or not any(a in audience for a in wanted):
            return None
        return self._of_claims(claims, now)

    def _of_claims(self, claims: dict[str, Any], now: float) -> User | None:
        private = claims.get("kubernetes.io") or {}
        namespace = private.get("namespace", "")
        account = private.get("serviceaccount") or {}
        name = account.get("name", "")
        uid = account.get("uid", "")
        if self._find(SERVICE_ACCOUNTS, namespace, name, uid, now) is None:
            return None
        extra: dict[str, tuple[str, ...]] = {
            CREDENTIAL: (f"JTI={claims.get('jti', '')}",),
        }
        for word, kind in _BOUND_KINDS.items():
            bound = private.get(word)
            if bound is None:
                continue
            if self._find(kind, namespace, bound["name"], bound["uid"], now) is None:
                return None
            extra[f"authentication.kubernetes.io/{word}-name"] = (bound["name"],)
            extra[f"authentication.kubernetes.io/{word}-uid"] = (bound["uid"],)
        node = private.get("node")
        if node is not None:
            if not {"pod", "secret"} & private.keys() and (
                self._find(NODES, "", node["name"], node.get("uid", ""), now) is None
            ):
                return None
            extra["authentication.kubernetes.io/node-name"] = (node["name"],)
            if node.get("uid"):
                extra["authentication.kubernetes.io/node-uid"] = (node["uid"],)
        return _user(namespace, name, uid, extra)

    def _of_secret(
        self, claims: dict[str, Any], token: str, now: float, audiences: tuple[str, ...]
    ) -> User | None:
        """Return the user of a Secret's token, which is valid as long as the Secret contains it."""
        namespace = str(claims.get(f"{_LEGACY}namespace", ""))
        name = str(claims.get(f"{_LEGACY}service-account.name", ""))
        uid = str(claims.get(f"{_LEGACY}service-account.uid", ""))
        if audiences and self._issuer not in audiences:
            return None
        if self._find(SERVICE_ACCOUNTS, namespace, name, uid, now) is None:
            return None
        secret = self._watch_cache.cache(SECRETS).get(
            namespace, str(claims.get(f"{_LEGACY}secret.name", ""))
        )
        if secret is None or secret.parsed()["metadata"].get("deletionTimestamp"):
            return None
        labels = secret.parsed()["metadata"].get("labels") or {}
        if labels.get(INVALID_SINCE):
            return None
        try:
            held = base64.b64decode((secret.parsed().get("data") or {}).get("token") or "")
        except binascii.Error:
            return None
        if held != token.encode():
            return None
        if labels.get(LAST_USED) != format_time(now)[:10]:
            self.on_secret_use(secret)
        return _user(namespace, name, uid, {})

    def _find(self, kind: Kind, namespace: str, name: str, uid: str, now: float) -> Obj | None:
        """Return the object with this name and uid, or None if it is deleted."""
        entry = self._watch_cache.cache(kind).get(namespace, name)
        if entry is None or entry.parsed()["metadata"].get("uid") != uid:
            return None
        deleted = entry.parsed()["metadata"].get("deletionTimestamp")
        return None if deleted and parse_time(deleted) < now - LEEWAY_SECONDS else entry.parsed()


def _user(namespace: str, name: str, uid: str, extra: dict[str, tuple[str, ...]]) -> User:
    groups = ("system:serviceaccounts", f"system:serviceaccounts:{namespace}")
    return User(f"system:serviceaccount:{namespace}:{name}", uid, groups, extra)
