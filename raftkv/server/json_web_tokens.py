"""JSON Web Tokens with etcd's claims, as `--auth-token jwt,...` configures them."""

from __future__ import annotations

import functools
import math
from pathlib import Path
from typing import Any, Final

import jwt
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from raftkv.base.duration import seconds_of
from raftkv.errors import InvalidAuthToken, NotCapable
from raftkv.mvcc.permissions import Principal

OPTIONS: Final = ("sign-method", "priv-key", "pub-key", "ttl")
METHODS: Final = (
    *(f"{family}{bits}" for family in ("RS", "PS", "ES", "HS") for bits in (256, 384, 512)),
    "EdDSA",
)
KEY_ERRORS: Final = (jwt.PyJWTError, UnsupportedAlgorithm, ValueError, TypeError, AttributeError)


class JsonWebTokens:
    def __init__(self, text: str) -> None:
        """Read the options after `jwt,`, and try the keys. Raises ValueError, OSError."""
        options = dict(part.partition("=")[::2] for part in text.split(",") if part)
        if unknown := sorted(options.keys() - OPTIONS):
            raise ValueError(f"{unknown[0]!r} is none of the options {', '.join(OPTIONS)}")
        self._method = options.get("sign-method", "")
        if self._method not in METHODS:
            raise ValueError(f"sign-method must be one of {', '.join(METHODS)}")
        self._ttl_seconds = seconds_of(options.get("ttl", "5m"))
        if self._ttl_seconds <= 0:
            raise ValueError("ttl must be above zero")
        # Signing takes a millisecond or more, which a storm of logins must not add up.
        self._signed = functools.lru_cache(maxsize=1024)(self._sign)
        try:
            self._private, self._public = self._keys(
                options.get("priv-key"), options.get("pub-key")
            )
            if self._private is not None:
                self.verify(self.issue("probe", 1, 0.0))
        except InvalidAuthToken:
            raise ValueError("pub-key does not belong to priv-key") from None
        except KEY_ERRORS as error:
            raise ValueError(f"no keys for {self._method}: {error}") from None

    def _keys(self, private_file: str | None, public_file: str | None) -> tuple[Any, Any]:
        prepare = jwt.get_algorithm_by_name(self._method).prepare_key
        private = prepare(Path(private_file).read_bytes()) if private_file else None
        is_symmetric = self._method.startswith("HS")
        if public_file and not is_symmetric:
            data = Path(public_file).read_bytes()
            if b"BEGIN CERTIFICATE" in data:
                return private, x509.load_pem_x509_certificate(data).public_key()
            return private, prepare(data)
        if not private:
            raise ValueError("give priv-key=FILE")
        return private, private if is_symmetric else private.public_key()

    def issue(self, user: str, auth_revision: int, now: float) -> str:
        if self._private is None:
            raise NotCapable("the leader cannot issue tokens: its --auth-token has no priv-key")
        return self._signed(user, auth_revision, math.ceil(now + self._ttl_seconds))

    def _sign(self, user: str, auth_revision: int, expiry: int) -> str:
        claims = {"username": user, "revision": auth_revision, "exp": expiry}
        return jwt.encode(claims, self._private, self._method)

    def verify(self, token: str) -> tuple[Principal, float]:
        try:
            # The caller compares the expiry with the member's clock, at each use.
            claims = jwt.decode(
                token, self._public, [self._method], {"verify_exp": False, "verify_aud": False}
            )
        except KEY_ERRORS:
            raise InvalidAuthToken from None
        match claims:
            case {"username": str(user), "revision": int(revision), "exp": int() | float() as end}:
                if user and user.isprintable() and 0 <= revision < 2**63:
                    return Principal(user, auth_revision=revision), end
        raise InvalidAuthToken
