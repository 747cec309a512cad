"""Issues auth tokens and resolves them to users (pure).

A simple token is signed with the store's secret, so every member can verify it, and a login needs
no log entry. It ends at a member that has not seen it for its time to live.

A voucher has the same form, but does not expire and never reaches a client. With it, a member tells
the leader for whom it forwards a request, after it has verified a token or a certificate.
"""

from __future__ import annotations

import base64
import functools
import hmac
from collections import OrderedDict
from collections.abc import Callable
from math import inf
from typing import Final, Protocol

import attrs

from raftkv.base import base64url
from raftkv.errors import InvalidAuthToken, Unavailable
from raftkv.mvcc.auth import AuthTable
from raftkv.mvcc.permissions import Principal
from raftkv.wire.framing import pack, unpack

REMEMBERED_MAX: Final = 65_536
TOKEN_LENGTH_MAX: Final = 16_384


class Signer(Protocol):
    """Makes and reads JSON Web Tokens."""

    def issue(self, user: str, auth_revision: int, now: float) -> str: ...

    def verify(self, token: str) -> tuple[Principal, float]:
        """The token's principal, and when it expires. Raises InvalidAuthToken."""
        ...


@attrs.define
class _Verified:
    principal: Principal
    expires_at: float
    is_renewed_by_use: bool = False


class Tokens:
    def __init__(
        self, now: Callable[[], float], ttl_seconds: float = 300.0, signer: Signer | None = None
    ) -> None:
        self._now = now
        self._ttl_seconds = ttl_seconds
        self._signer = signer
        self._secret = b""
        self._verified: OrderedDict[str, _Verified] = OrderedDict()  # least recently used first

    def issue(self, table: AuthTable, user: str) -> str:
        """A token for a user whose password was checked. Raises KvError."""
        if self._signer is not None:
            return self._signer.issue(user, table.revision, self._now())
        principal = Principal(user, password_revision=table.user(user).password_revision)
        return _signed(table.secret, principal, table.revision, self._now())

    def principal_of(self, table: AuthTable, token: str) -> Principal:
        """Verify a token and return whom it identifies.

        Raises InvalidAuthToken, or Unavailable if the token is newer than the table.
        """
        remembered = self._verified
        if table.secret != self._secret:
            self._secret = table.secret
            remembered.clear()
        found = remembered.get(token)
        if found is None:
            found = remembered[token] = self._verify(table, token)
            if len(remembered) > REMEMBERED_MAX:
                remembered.popitem(last=False)
        now = self._now()
        if now >= found.expires_at:
            raise InvalidAuthToken
        if found.is_renewed_by_use:
            found.expires_at = now + self._ttl_seconds
            remembered.move_to_end(token)
        return found.principal

    def _verify(self, table: AuthTable, token: str) -> _Verified:
        if len(token) > TOKEN_LENGTH_MAX or not token.isascii():
            raise InvalidAuthToken
        if self._signer is not None and token.count(".") == 2:
            return _Verified(*self._signer.verify(token))
        body, _, signature = token.partition(".")
        if not hmac.compare_digest(signature, _signature(table.secret, body)):
            raise InvalidAuthToken
        fields, revision, issued_at = unpack(base64url.decode(body))
        if revision > table.revision:
            raise Unavailable("etcdserver: this member lacks the latest users and roles")
        if issued_at is None:
            return _Verified(Principal(*fields), inf)
        return _Verified(Principal(*fields), issued_at + self._ttl_seconds, is_renewed_by_use=True)


@functools.lru_cache(maxsize=4096)
def voucher_for(secret: bytes, principal: Principal) -> str:
    """Sign a token with which a member forwards requests. Raises Unavailable without a secret."""
    return _signed(secret, principal, principal.password_revision or 0, None)


def _signed(secret: bytes, principal: Principal, revision: int, issued_at: float | None) -> str:
    body = _text(pack([principal, revision, issued_at]))
    return f"{body}.{_signature(secret, body)}"


def _signature(secret: bytes, body: str) -> str:
    if not secret:
        raise Unavailable("etcdserver: the restored store has no key for tokens yet")
    return _text(hmac.digest(secret, body.encode(), "sha256"))


def _text(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")
