"""Verifies JSON Web Tokens by public keys: RS, PS and ES with 256, 384 and 512 bits. Pure.

PyJWT reads keys and checks signatures. It is imported when the first token arrives.
"""

from __future__ import annotations

import binascii
from typing import Any

import orjson
from attrs import frozen
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from raftkv.base import base64url

PublicKey = rsa.RSAPublicKey | ec.EllipticCurvePublicKey
_RSA = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512")
_BY_CURVE = {"secp256r1": ("ES256",), "secp384r1": ("ES384",), "secp521r1": ("ES512",)}


class InvalidToken(Exception):
    """Raised when the token is malformed, expired, or not signed by a known key."""


@frozen
class Token:
    """A parsed JSON Web Token. Its signature is not verified."""

    algorithm: str
    key_id: str
    claims: dict[str, Any]
    signed: bytes
    signature: bytes


def read_token(text: str) -> Token:
    """Parse a JSON Web Token without verifying it. Raises InvalidToken."""
    parts = text.split(".")
    if len(parts) != 3:
        raise InvalidToken("not a JSON Web Token")
    try:
        header, claims = (orjson.loads(_decode(part)) for part in parts[:2])
        signature = _decode(parts[2])
    except (ValueError, binascii.Error) as error:
        raise InvalidToken("malformed token") from error
    if not isinstance(header, dict) or not isinstance(claims, dict):
        raise InvalidToken("malformed token")
    algorithm = str(header.get("alg", ""))
    key_id = str(header.get("kid", ""))
    return Token(algorithm, key_id, claims, f"{parts[0]}.{parts[1]}".encode(), signature)


def read_key_set(document: Any) -> list[tuple[str, PublicKey]]:
    """Return the supported keys of a JSON Web Key Set, with ids that may repeat.

    Raises ValueError.
    """
    if not isinstance(document, dict) or not isinstance(document.get("keys"), list):
        raise ValueError("not a JSON Web Key Set")
    keys = []
    for number, jwk in enumerate(document["keys"]):
        key = _public_key(jwk) if isinstance(jwk, dict) else None
        if key is not None and jwk.get("use", "sig") == "sig":
            keys.append((str(jwk.get("kid", number)), key))
    return keys


def _public_key(jwk: dict[str, Any]) -> PublicKey | None:
    import jwt

    public: dict[str, Any] = {
        name: jwk[name] for name in ("kty", "n", "e", "crv", "x", "y") if name in jwk
    }
    try:
        key = jwt.PyJWK(public).key
    except (jwt.PyJWTError, KeyError, TypeError, ValueError):
        return None
    return key if isinstance(key, PublicKey) and _algorithms(key) else None


def _algorithms(key: PublicKey) -> tuple[str, ...]:
    """Return the algorithms that fit a key.

    A token must not choose another, such as HS256 or none.
    """
    return _RSA if isinstance(key, rsa.RSAPublicKey) else _BY_CURVE.get(key.curve.name, ())


def verifies(key: PublicKey, token: Token) -> bool:
    """Return whether the key signed the token, with an algorithm that fits the key."""
    import jwt

    if token.algorithm not in _algorithms(key):
        return False
    return jwt.get_algorithm_by_name(token.algorithm).verify(token.signed, key, token.signature)


def _decode(text: str) -> bytes:
    return base64url.decode(text, validate=True)
