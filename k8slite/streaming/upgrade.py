"""Negotiates the protocol of an upgrade request, and builds the response headers.

Pure. Supports WebSocket (RFC 6455, version 13, without extensions) and SPDY/3.1 with the protocols
in X-Stream-Protocol-Version, as in Kubernetes. The client's first supported protocol is chosen.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from wsproto.utilities import generate_accept_token

STREAM_PROTOCOL = b"x-stream-protocol-version"
_TOKEN_PREFIX = "base64url.bearer.authorization.k8s.io."
_Header = tuple[bytes, bytes]


class UpgradeRefused(Exception):
    """Raised if there is no common protocol (403) or the upgrade request is invalid (400)."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.message = message


class Upgrade(NamedTuple):
    """The negotiated protocol; `protocol` is "" if the client named none."""

    protocol: str
    headers: tuple[_Header, ...]


def _tokens(headers: Mapping[bytes, bytes], name: bytes) -> list[str]:
    text = headers.get(name, b"").decode("latin-1")
    return [token.strip() for token in text.split(",") if token.strip()]


def is_upgrade(headers: Mapping[bytes, bytes]) -> bool:
    """Return whether this is an upgrade request. Header names are lower case."""
    wanted = [token.lower() for token in _tokens(headers, b"connection")]
    return "upgrade" in wanted and b"upgrade" in headers


def is_websocket(headers: Mapping[bytes, bytes]) -> bool:
    return is_upgrade(headers) and headers[b"upgrade"].lower() == b"websocket"


def is_spdy(headers: Mapping[bytes, bytes]) -> bool:
    return is_upgrade(headers) and headers[b"upgrade"].lower().startswith(b"spdy/3.1")


def split_protocols(headers: Mapping[bytes, bytes]) -> tuple[list[str], list[str]]:
    """Return the bearer tokens (in base64url) among a WebSocket's subprotocols, and the others.

    Browsers have no other way to send a token.
    """
    offered = _tokens(headers, b"sec-websocket-protocol")
    tokens = [name[len(_TOKEN_PREFIX) :] for name in offered if name.startswith(_TOKEN_PREFIX)]
    return tokens, [name for name in offered if not name.startswith(_TOKEN_PREFIX)]


def choose_websocket(headers: Mapping[bytes, bytes], spoken: Sequence[str]) -> Upgrade:
    """Negotiate a WebSocket upgrade and its subprotocol. Raises UpgradeRefused.

    `spoken` lists the supported protocols, including "" if the client need not name one.
    """
    if headers.get(b"sec-websocket-version", b"").strip() != b"13":
        raise UpgradeRefused(400, "Bad Request: Sec-WebSocket-Version must be 13")
    key = headers.get(b"sec-websocket-key", b"").strip()
    if not key:  # Kubernetes accepts any other key, although RFC 6455 asks for 16 bytes in base64
        raise UpgradeRefused(400, "Bad Request: Sec-WebSocket-Key is missing")
    _, asked = split_protocols(headers)
    protocol = next((p for p in (asked or [""]) if p in spoken), None)
    if protocol is None:
        raise UpgradeRefused(
            403, f"requested protocol(s) are not supported: {_go(asked)}; supports {_go(spoken)}"
        )
    answer: list[_Header] = [
        (b"Upgrade", b"websocket"),
        (b"Connection", b"Upgrade"),
        (b"Sec-WebSocket-Accept", generate_accept_token(key)),
    ]
    if protocol:
        answer.append((b"Sec-WebSocket-Protocol", protocol.encode("latin-1")))
    return Upgrade(protocol, tuple(answer))


def choose_spdy(headers: Mapping[bytes, bytes], spoken: Sequence[str]) -> Upgrade:
    """Negotiate a SPDY upgrade and its stream protocol. Raises UpgradeRefused.

    If the client names no protocol, the oldest (the last in `spoken`) is chosen.
    """
    asked = _tokens(headers, STREAM_PROTOCOL)
    protocol = next((p for p in asked if p in spoken), None)
    if protocol is None and asked:
        raise UpgradeRefused(
            403,
            f"unable to upgrade: unable to negotiate protocol: client supports {_go(asked)}, "
            f"server accepts {_go(spoken)}",
        )
    answer: list[_Header] = [(b"Connection", b"Upgrade"), (b"Upgrade", b"SPDY/3.1")]
    if protocol is None:
        return Upgrade(spoken[-1], tuple(answer))
    answer.append((b"X-Stream-Protocol-Version", protocol.encode("latin-1")))
    return Upgrade(protocol, tuple(answer))


def _go(names: Sequence[str]) -> str:
    return f"[{' '.join(names)}]"
